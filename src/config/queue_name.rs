//! `from.queue`: any spelling that MSMQ has for a queue of this machine.

use crate::mqqb::wire::{FormatName, Protocol, QueuePath};

use super::problem::{Quoted, Visible, breaks_lines, with_backslash};
use super::process::QueueManagerConfig;
use super::raw::{At, Section};

/// Reads the name of a queue that this machine is to receive for. While it isn't known which machine this is, any
/// will do.
///
/// # Errors
/// A sentence that says what is wrong.
pub(crate) fn parse_local(text: &str, machine: Option<&QueueManagerConfig>) -> Result<QueuePath, String> {
    parse_exactly(text, machine).map_err(|why| match stray_characters(text) {
        Some(hint) if parse_exactly(&tidied(text), machine).is_ok() => hint,
        _ => local_misspelling(text, machine).unwrap_or(why),
    })
}

/// Why a valid name may not be the one that was meant.
pub(super) fn doubt(text: &str, machine: Option<&QueueManagerConfig>) -> Option<String> {
    let Some(meant) = endpoint_meant(text) else {
        return local_misspelling(text, machine).or_else(|| stray_characters(text));
    };
    let (text, meant) = (Quoted(text), Visible(&meant));
    Some(format!("{text} is taken as a public queue; for this address of NServiceBus or Rebus write '{meant}'"))
}

fn local_misspelling(text: &str, machine: Option<&QueueManagerConfig>) -> Option<String> {
    // A machine may be called "private", and a public queue "orders@shop".
    let is_intended = machine.is_some_and(|machine| machine.is_called("private")) || endpoint_meant(text).is_some();
    check_spelling(text).err().filter(|_| !is_intended)
}

/// Parses a name. A spelling `hint` is a warning if the name is valid, and replaces the error otherwise.
pub(crate) fn parse_with_hint<T>(
    section: &Section<'_>,
    key: &'static str,
    text: &At<String>,
    hint: Option<String>,
    parse: impl FnOnce(&str) -> Result<T, String>,
) -> Option<At<T>> {
    let name = section.parsed(key, text, |text| parse(text).map_err(|why| hint.clone().unwrap_or(why)))?;
    if let Some(hint) = hint {
        section.warning(key, text.line, hint);
    }
    Some(name)
}

/// Points out a doubled backslash, or a space around a part of the name.
fn stray_characters(text: &str) -> Option<String> {
    let what = if text.contains(r"\\") {
        "two backslashes in a row"
    } else if text.split('\\').any(|part| part != part.trim_matches(is_space)) {
        "a space before or after a name"
    } else {
        return None;
    };
    Some(format!("{} has {what}; did you mean '{}'?", Quoted(text), Visible(&tidied(text))))
}

fn tidied(text: &str) -> String {
    let parts = text.split('\\').map(|part| part.trim_matches(is_space));
    parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().join("\\")
}

/// Tabs and line breaks come from double quotes, and have a message of their own.
fn is_space(character: char) -> bool {
    character.is_whitespace() && !breaks_lines(character)
}

fn parse_exactly(text: &str, machine: Option<&QueueManagerConfig>) -> Result<QueuePath, String> {
    let (address, queue) = split(text)?;
    if let (Some(address), Some(machine)) = (address, machine)
        && !machine.is_called(&address)
        && !is_with_domain(&address, &machine.name)
    {
        return Err(format!(
            "{} is a queue of {}, not of this machine; add that name to queue_manager.accept_as if it means this one",
            Quoted(text),
            Quoted(&address)
        ));
    }
    let (name, suffix) = match &queue {
        QueuePath::System(_) => return Err(format!("{} is a machine's own queue; nobody sends to it", Quoted(text))),
        QueuePath::Private { name, suffix } | QueuePath::Public { name, suffix } => (name, suffix),
    };
    if suffix.is_some() {
        return Err(format!("{} is a journal or sub-queue; nobody sends to it", Quoted(text)));
    }
    check_name(name).map_err(|why| format!("{} is not the name of a queue: {why}", Quoted(text)))?;
    if matches!(queue, QueuePath::Private { .. }) && name.eq_ignore_ascii_case(ORDER_QUEUE) {
        return Err(format!("{} is the queue manager's own, for acknowledgments", Quoted(text)));
    }
    Ok(queue)
}

/// Finds the slips in the name of a private queue that make it another name.
///
/// # Errors
/// A sentence with the name that was probably meant.
pub(crate) fn check_spelling(text: &str) -> Result<(), String> {
    if let Some(why) = with_backslash(text) {
        return Err(why);
    }
    if let Some((framework, meant)) = framework_meant(text) {
        let (text, meant) = (Quoted(text), Visible(&meant));
        return Err(format!("{text} is how {framework} writes the name of a queue; write '{meant}'"));
    }
    match private_queue_meant(text) {
        Some(meant) => Err(format!("{} is no private queue; did you mean '{}'?", Quoted(text), Visible(&meant))),
        None => Ok(()),
    }
}

/// Whose spelling a name has, and what it is here: frameworks have names of their own for private queues. A part behind the name
/// of the machine is what decides; `bridge01\orders@2` is a public queue.
fn framework_meant(text: &str) -> Option<(&'static str, String)> {
    if let Some(rest) = after(text, "msmq.formatname:").or_else(|| after(text, "FormatName:")) {
        return Some(("System.Messaging or WCF", rest.to_owned()));
    }
    if let Some(path) = after(text, "net.msmq://") {
        let (machine, queue) = path.split_once('/')?;
        let queue = after(queue, "private/").map_or_else(|| queue.to_owned(), |name| format!("private$\\{name}"));
        return (!queue.is_empty()).then(|| ("WCF", format!("DIRECT=OS:{machine}\\{queue}")));
    }
    Some(("NServiceBus or Rebus", endpoint_meant(text)?))
}

/// The format name for `queue@machine`.
fn endpoint_meant(text: &str) -> Option<String> {
    let (queue, machine) = text.split_once('@').filter(|_| !text.contains(['\\', '/', '=']))?;
    (!queue.is_empty() && !machine.is_empty()).then(|| format!("DIRECT=OS:{machine}\\private$\\{queue}"))
}

fn after<'a>(text: &'a str, start: &str) -> Option<&'a str> {
    text.get(..start.len()).filter(|begin| begin.eq_ignore_ascii_case(start)).and(text.get(start.len()..))
}

/// `private$\orders` for `private\orders`, `private/orders`, `private$/orders` and `private$orders`, with or without a machine.
fn private_queue_meant(text: &str) -> Option<String> {
    const PRIVATE: &str = "private$";
    // Slashes are right in DIRECT=HTTP: names, and in a queue's own name, as WCF has them.
    let is_private = text.rsplit('\\').nth(1).is_some_and(|part| part.eq_ignore_ascii_case(PRIVATE));
    if is_private || text.contains("://") {
        return None;
    }
    let parts: Vec<&str> = text.split(['/', '\\']).collect();
    let begins_private = |part: &&str| {
        part.eq_ignore_ascii_case("private")
            || part.get(..PRIVATE.len()).is_some_and(|start| start.eq_ignore_ascii_case(PRIVATE))
    };
    let at = parts.iter().take(2).position(begins_private)?;
    let (machine, path) = parts.split_at(at);
    let (first, rest) = path.split_first()?;
    let name: Vec<&str> =
        first.get(PRIVATE.len()..).filter(|glued| !glued.is_empty()).into_iter().chain(rest.iter().copied()).collect();
    if name.concat().is_empty() {
        return None;
    }
    let meant = machine.iter().copied().chain([PRIVATE]).chain(name).collect::<Vec<_>>().join("\\");
    (!meant.eq_ignore_ascii_case(text)).then_some(meant)
}

/// Whether `full` is the machine `name` with a domain behind it, in any case.
pub(crate) fn is_with_domain(full: &str, name: &str) -> bool {
    let domain = full.get(..name.len()).filter(|start| start.eq_ignore_ascii_case(name)).and(full.get(name.len()..));
    domain.is_some_and(|domain| domain.len() > 1 && domain.starts_with('.'))
}

/// What Windows lets a queue be called (MS-MQMQ 2.1.1), letters of all languages included.
pub(crate) fn check_name(name: &str) -> Result<(), &'static str> {
    const MAX_CHARACTERS: usize = 124;
    if name.eq_ignore_ascii_case("private$") {
        return Err("private$\\ and the queue's own name are expected");
    }
    if name.encode_utf16().count() > MAX_CHARACTERS {
        return Err("it has more than 124 characters");
    }
    if name.chars().any(|character| breaks_lines(character) || matches!(character, '\\' | ';' | '+' | ',' | '"')) {
        return Err("it can't hold a backslash, semicolon, plus, comma, quote or control character");
    }
    Ok(())
}

/// What a sub-queue can be called, without its semicolon (MS-MQMQ 2.1).
///
/// # Errors
/// What is wrong, as the end of a sentence.
pub fn check_sub_queue(name: &str) -> Result<(), &'static str> {
    const MAX_CHARACTERS: usize = 32;
    if name.is_empty() || name.encode_utf16().count() > MAX_CHARACTERS {
        return Err("it has 1 to 32 characters after the semicolon");
    }
    if ["journal", "deadletter", "deadxact"].iter().any(|taken| name.eq_ignore_ascii_case(taken)) {
        return Err("that is the name of a queue of its own");
    }
    if name.chars().any(|character| character.is_control() || matches!(character, '\\' | ';' | '+' | ',' | '"')) {
        return Err("it can't hold a backslash, semicolon, plus, comma, quote or control character");
    }
    Ok(())
}

/// Where order acknowledgments go (MS-MQQB 2.2.4).
const ORDER_QUEUE: &str = "order_queue$";

/// The text by which two queues are told apart: MSMQ compares names without regard to case.
pub(super) fn identity(queue: &QueuePath) -> String {
    queue.to_string().to_lowercase()
}

/// The machine in the name of a queue, if there is one.
pub(super) fn machine_of(text: &str) -> Option<String> {
    split(text).ok()?.0
}

/// Splits off the machine, when one is named.
fn split(text: &str) -> Result<(Option<String>, QueuePath), String> {
    let is_format_name = text.find('=').is_some_and(|equals| !text[..equals].contains(['\\', ';']));
    if is_format_name {
        return match text.parse::<FormatName>() {
            Ok(FormatName::Direct(name)) if matches!(name.protocol, Protocol::Os | Protocol::Tcp) => {
                Ok((Some(name.address), name.queue))
            }
            Ok(FormatName::Direct(_)) => Err(format!(
                "{} names a queue by a protocol that this bridge does not speak; write DIRECT=OS:",
                Quoted(text)
            )),
            Ok(FormatName::Public { .. } | FormatName::Private { .. }) => Err(format!(
                "{} is a number, not a name; write the queue's name here and its number as guid or private_id",
                Quoted(text)
            )),
            Ok(_) => Err(format!("{} does not name one queue", Quoted(text))),
            Err(error) => Err(error.to_string()),
        };
    }
    // `machine\queue`, unless what stands before the backslash is already part of the queue.
    let (machine, path) = match text.split_once('\\') {
        Some((first, rest)) if !first.eq_ignore_ascii_case("private$") => (Some(first.to_owned()), rest),
        _ => (None, text),
    };
    if machine.as_deref() == Some("") {
        return Err(format!("{} begins with a backslash; write private$\\NAME or .\\private$\\NAME", Quoted(text)));
    }
    let queue = path
        .parse::<QueuePath>()
        .map_err(|error| format!("{} is not the name of a queue: {}", Quoted(text), error.why))?;
    Ok((machine, queue))
}
