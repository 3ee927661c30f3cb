//! Parses a format name on the command line, where an unquoted one has lost its backslashes to the shell.

use msmq::wire::{FormatName, FormatNameError};

use crate::text::shell_quoted;

pub(super) fn parse(text: &str) -> Result<FormatName, String> {
    text.parse().map_err(|error| explain(&error))
}

/// Returns the text of the error, with the quoted form of the name if that would have been valid.
pub(super) fn explain(error: &FormatNameError) -> String {
    match with_backslashes(&error.text) {
        Some(name) => format!("{error}; a shell removes backslashes outside quotes, so write {}", shell_quoted(&name)),
        None => error.to_string(),
    }
}

fn with_backslashes(text: &str) -> Option<String> {
    const PRIVATE: &str = "private$";
    const GUID_LENGTH: usize = 36;
    if text.contains(['\\', '/']) {
        return None;
    }
    let Some((kind, rest)) = text.split_once('=') else {
        // A path name, which the option would not take in quotes either.
        return with_backslashes(&format!("DIRECT=OS:{text}")).filter(|name| !name.ends_with("QUEUE"));
    };
    let name = if let Some(start) = rest.to_ascii_lowercase().find(PRIVATE) {
        let (machine, path) = rest.split_at(start);
        let (private, queue) = path.split_at(PRIVATE.len());
        format!(r"{kind}={machine}\{private}\{queue}")
    } else if let Some((protocol, _)) = rest.split_once(':') {
        // Nothing shows where the machine ends.
        format!(r"{kind}={protocol}:MACHINE\QUEUE")
    } else {
        let (machine, number) = rest.split_at_checked(GUID_LENGTH)?;
        format!(r"{kind}={machine}\{number}")
    };
    name.parse::<FormatName>().is_ok().then_some(name)
}
