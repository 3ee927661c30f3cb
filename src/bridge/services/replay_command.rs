//! The command line that replays a queue, as the log, `status` and the page print it.

use std::path::Path;
use std::sync::Arc;

use msmq::wire::MessageId;

use super::queue_names::{FAILED, short_name, system_queue};
use crate::config::SYSTEM_FILE;
use crate::text::shell_quoted;

/// Formats `mqbridge queue replay` so that it can be pasted into a shell in any folder. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplayCommand {
    /// The option `--config` with a leading space, or nothing.
    config: Arc<str>,
}

impl ReplayCommand {
    pub(crate) fn new(config_file: Option<&Path>) -> Self {
        Self { config: config_file.map_or_default(config_option).into() }
    }

    /// Returns the command for the failed messages of a route. Without a route, it names the queue, or `failed` in place
    /// of a system queue, so that an operator needs only the word that the guide teaches.
    pub(crate) fn of(&self, route: Option<&str>, queue: &str) -> String {
        let selection = match route {
            // These words have their own meaning.
            Some(route)
                if route.eq_ignore_ascii_case(FAILED) || system_queue(route).is_some() || route.starts_with('-') =>
            {
                format!("{FAILED} --where route={route}")
            }
            Some(route) => route.to_owned(),
            None if system_queue(short_name(queue)).is_some() => FAILED.to_owned(),
            None => shell_quoted(queue),
        };
        format!("mqbridge queue replay {selection}{}", self.config)
    }

    /// Returns the command that moves one message to the sub-queue `failed`, from where it can be replayed.
    pub(crate) fn to_set_aside(&self, queue: &str, failed: &str, id: MessageId) -> String {
        let [queue, failed, selection] = [queue, failed, &format!("id={id}")].map(shell_quoted);
        format!("mqbridge queue move {queue} {failed} --where {selection}{}", self.config)
    }
}

/// Returns `--config` with a leading space, or nothing for the file that commands use without it.
pub(crate) fn config_option(file: &Path) -> String {
    let file = std::path::absolute(file).ok().filter(|file| file != Path::new(SYSTEM_FILE));
    file.map_or_default(|file| format!(" --config {}", shell_quoted(&file.to_string_lossy())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_names_the_route_unless_its_name_means_something_else() {
        let command = |route| ReplayCommand::default().of(Some(route), "system$;refused");
        assert_eq!(command("orders"), "mqbridge queue replay orders");
        assert_eq!(command("deadletter"), "mqbridge queue replay failed --where route=deadletter");
    }

    #[test]
    fn the_command_names_every_configuration_but_the_default() {
        let command = |file, queue| ReplayCommand::new(Some(Path::new(file))).of(None, queue);
        assert_eq!(command(SYSTEM_FILE, "system$;refused"), "mqbridge queue replay failed");
        assert_eq!(command("/srv/a.toml", "orders"), "mqbridge queue replay orders --config /srv/a.toml");
        assert_eq!(
            command("/srv/my site/a.toml", r"private$\it's;failed"),
            r"mqbridge queue replay 'private$\it'\''s;failed' --config '/srv/my site/a.toml'"
        );
    }
}
