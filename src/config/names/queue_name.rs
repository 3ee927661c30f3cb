//! Parses `from.queue`, in any notation that MSMQ has for a local queue.

use std::fmt::Display;
use std::net::IpAddr;

use msmq::wire::{FormatName, Protocol, QueuePath, QueueSuffix, SystemQueue};

use super::machine_address::MachineAddress;
use super::queue_name_error::{Misspelling, QueueNameError};
use super::{name_doubts, wcf_address};
use crate::config::reading::problem::with_backslash;
use crate::config::reading::raw::{Located, Section};
use crate::text::{Escaped, Quoted, breaks_lines};

/// `name` and `accept_as` of a queue manager.
#[derive(Clone, Copy)]
pub(crate) struct MachineNames<'a> {
    pub(in crate::config) name: &'a str,
    pub(in crate::config) accept_as: &'a [String],
}

impl MachineNames<'_> {
    /// Returns whether a name or address refers to this machine: its own names, `.`, `localhost` and loopback
    /// addresses.
    pub(in crate::config) fn is_called(self, address: &str) -> bool {
        let address = address.strip_suffix('.').filter(|rest| !rest.is_empty()).unwrap_or(address);
        if address == "." || address.eq_ignore_ascii_case("localhost") || address.eq_ignore_ascii_case(self.name) {
            return true;
        }
        let ip_of = |text: &str| text.parse::<IpAddr>().ok().map(|ip| ip.to_canonical());
        let ip = ip_of(address);
        ip.is_some_and(|ip| ip.is_loopback())
            || self
                .accept_as
                .iter()
                .any(|name| address.eq_ignore_ascii_case(name) || (ip.is_some() && ip == ip_of(name)))
    }
}

/// Parses the name of a queue that this machine receives for. If `machine` is `None`, any machine name is accepted.
///
/// # Errors
/// The text is not the name of a local queue that can be sent to.
pub(crate) fn parse_local(text: &str, machine: Option<MachineNames<'_>>) -> Result<QueuePath, QueueNameError> {
    parse_exactly(text, machine).map_err(|why| match stray_characters(text) {
        Some(hint) if parse_exactly(&tidied(text), machine).is_ok() => hint.into(),
        _ => local_misspelling(text, machine).map_or(why, Into::into),
    })
}

/// Like [`parse_local`] for any machine, and also accepts the queues that can only be read: journals, sub-queues and
/// system queues.
pub(in crate::config) fn parse_readable(text: &str) -> Result<QueuePath, QueueNameError> {
    let refused = match parse_local(text, None) {
        Err(QueueNameError::SystemQueue(_) | QueueNameError::SubQueue(_)) => split(text)?.1,
        other => return other,
    };
    if let QueuePath::Private { name, suffix } | QueuePath::Public { name, suffix } = &refused {
        let of_suffix = if let Some(QueueSuffix::SubQueue(name)) = suffix { check_sub_queue(name) } else { Ok(()) };
        check_name(name).and(of_suffix).map_err(|why| QueueNameError::Invalid { text: text.to_owned(), why })?;
    }
    Ok(refused)
}

/// Returns the value of the placeholder `{queue}`.
pub(crate) fn short_name(queue: &QueuePath) -> &str {
    match queue {
        QueuePath::Private { name, .. } | QueuePath::Public { name, .. } => name,
        QueuePath::System(SystemQueue::Journal) => "journal",
        QueuePath::System(SystemQueue::DeadLetter) => "deadletter",
        QueuePath::System(SystemQueue::TransactionalDeadLetter) => "deadxact",
    }
}

/// Returns whether `queue` is the journal of another queue.
pub(crate) const fn is_journal(queue: &QueuePath) -> bool {
    matches!(
        queue,
        QueuePath::Private { suffix: Some(QueueSuffix::Journal), .. }
            | QueuePath::Public { suffix: Some(QueueSuffix::Journal), .. }
    )
}

/// Returns whether other machines can send to this path. Journals, sub-queues and system queues are not destinations.
pub(crate) const fn is_destination(path: &QueuePath) -> bool {
    matches!(path, QueuePath::Private { suffix: None, .. } | QueuePath::Public { suffix: None, .. })
}

/// Returns a warning if a valid name is probably not what was meant.
pub(in crate::config) fn doubt(text: &str, machine: Option<MachineNames<'_>>) -> Option<String> {
    let Some(meant) = endpoint_meant(text) else {
        let hint = local_misspelling(text, machine).or_else(|| stray_characters(text));
        return hint.or_else(|| name_doubts::of_queue(text)).map(|hint| hint.to_string());
    };
    let (text, meant) = (Quoted(text), Escaped(&meant));
    Some(format!("{text} is treated as a public queue; for this address of NServiceBus or Rebus write '{meant}'"))
}

/// Like [`check_spelling`], for a queue of another machine.
pub(in crate::config) fn destination_misspelling(text: &str) -> Option<Misspelling> {
    let is_valid = |text: &str| check_destination(text).is_ok() && text.parse::<FormatName>().is_ok();
    check_spelling(text).err().or_else(|| stray_characters(text).filter(|_| is_valid(&tidied(text))))
}

fn local_misspelling(text: &str, machine: Option<MachineNames<'_>>) -> Option<Misspelling> {
    // A machine may be called "private", and a public queue "orders@shop".
    let is_intended = machine.is_some_and(|machine| machine.is_called("private")) || endpoint_meant(text).is_some();
    check_spelling(text).err().filter(|_| !is_intended)
}

/// Parses a name. A spelling `hint` is a warning if the name is valid, and replaces the error otherwise.
pub(crate) fn parse_with_hint<T, E: Display>(
    section: &Section<'_>,
    key: &'static str,
    text: &Located<String>,
    hint: Option<Misspelling>,
    parse: impl FnOnce(&str) -> Result<T, E>,
) -> Option<Located<T>> {
    let hint = hint.map(|hint| hint.to_string());
    let name =
        section.parsed(key, text, |text| parse(text).map_err(|why| hint.clone().unwrap_or_else(|| why.to_string())))?;
    if let Some(hint) = hint {
        section.warning(key, text.line, hint);
    }
    Some(name)
}

/// Returns a hint about a doubled backslash, or a space around a part of the name.
fn stray_characters(text: &str) -> Option<Misspelling> {
    let what = if text.contains(r"\\") {
        "two backslashes in a row"
    } else if text.split('\\').any(|part| part != part.trim_matches(is_space)) {
        "a space before or after a name"
    } else {
        return None;
    };
    Some(Misspelling::StrayCharacters { text: text.to_owned(), what, meant: tidied(text) })
}

fn tidied(text: &str) -> String {
    let parts = text.split('\\').map(|part| part.trim_matches(is_space));
    parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().join("\\")
}

/// Excludes tabs and line breaks, which come from escapes in double quotes and have their own message.
fn is_space(character: char) -> bool {
    character.is_whitespace() && !breaks_lines(character)
}

fn parse_exactly(text: &str, machine: Option<MachineNames<'_>>) -> Result<QueuePath, QueueNameError> {
    let (address, queue) = split(text)?;
    if let (Some(address), Some(machine)) = (address, machine)
        && !machine.is_called(&address)
        && !is_with_domain(&address, machine.name)
    {
        if !address.parse().is_ok_and(|it: MachineAddress| it.port.is_none()) {
            let why = r"its machine is no computer name; write only the path, such as 'private$\orders'";
            return Err(QueueNameError::Invalid { text: text.to_owned(), why });
        }
        return Err(QueueNameError::OtherMachine { text: text.to_owned(), machine: address });
    }
    let (name, suffix) = match &queue {
        QueuePath::System(_) => return Err(QueueNameError::SystemQueue(text.to_owned())),
        QueuePath::Private { name, suffix } | QueuePath::Public { name, suffix } => (name, suffix),
    };
    if suffix.is_some() {
        return Err(QueueNameError::SubQueue(text.to_owned()));
    }
    check_name(name).map_err(|why| QueueNameError::Invalid { text: text.to_owned(), why })?;
    if matches!(queue, QueuePath::Private { .. }) && name.eq_ignore_ascii_case(ORDER_QUEUE) {
        return Err(QueueNameError::OrderQueue(text.to_owned()));
    }
    Ok(queue)
}

/// Detects misspellings that turn the name of a private queue into another name.
pub(crate) fn check_spelling(text: &str) -> Result<(), Misspelling> {
    // A hint would hide the error about the list.
    if FormatName::is_list(text) {
        return Ok(());
    }
    if let Some(why) = with_backslash(text) {
        return Err(Misspelling::Escape(why));
    }
    if let Some((framework, meant)) = framework_meant(text) {
        return Err(Misspelling::Framework { text: text.to_owned(), framework, meant });
    }
    if ["rabbitmq://", "rabbitmqs://", "queue:", "exchange:"].iter().any(|start| after(text, start).is_some()) {
        return Err(Misspelling::InBroker(text.to_owned()));
    }
    match private_queue_meant(text) {
        Some(meant) => Err(Misspelling::NotPrivate { text: text.to_owned(), meant }),
        None => Ok(()),
    }
}

/// Recognises a framework's own queue notation, and returns the framework with the equivalent MSMQ name. A name with a
/// machine part is not one: `bridge01\orders@2` is a public queue.
fn framework_meant(text: &str) -> Option<(&'static str, String)> {
    if let Some(rest) = after(text, "msmq.formatname:").or_else(|| after(text, "FormatName:")) {
        // Before a format name the prefix is accepted.
        return (!rest.contains('=')).then(|| ("System.Messaging or WCF", rest.to_owned()));
    }
    if let Some(name) = wcf_address::to_format_name(text) {
        return Some(("WCF", name));
    }
    if let Some(path) = after(text, "msmq://") {
        let (machine, queue) = path.split('?').next()?.split_once('/')?;
        return (!queue.is_empty()).then(|| ("MassTransit", format!("DIRECT=OS:{machine}\\private$\\{queue}")));
    }
    Some(("NServiceBus or Rebus", endpoint_meant(text)?))
}

/// Converts `queue@machine` to a format name.
fn endpoint_meant(text: &str) -> Option<String> {
    let (queue, machine) = text.split_once('@').filter(|_| !text.contains(['\\', '/', '=']))?;
    (!queue.is_empty() && !machine.is_empty()).then(|| format!("DIRECT=OS:{machine}\\private$\\{queue}"))
}

pub(in crate::config) fn after<'a>(text: &'a str, start: &str) -> Option<&'a str> {
    text.get(..start.len()).filter(|begin| begin.eq_ignore_ascii_case(start)).and(text.get(start.len()..))
}

/// Corrects `private\orders`, `private/orders`, `private$/orders` and `private$orders` to `private$\orders`, with or
/// without a machine.
fn private_queue_meant(text: &str) -> Option<String> {
    const PRIVATE: &str = "private$";
    // Slashes are valid in DIRECT=HTTP: names and inside a queue name, where WCF uses them.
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

/// Returns whether `full` is `name` followed by a domain, ignoring case.
pub(crate) fn is_with_domain(full: &str, name: &str) -> bool {
    let domain = full.get(..name.len()).filter(|start| start.eq_ignore_ascii_case(name)).and(full.get(name.len()..));
    domain.is_some_and(|domain| domain.len() > 1 && domain.starts_with('.'))
}

/// Checks a queue name against the rules of Windows (MS-MQMQ 2.1.1). Letters of all languages are allowed.
pub(crate) fn check_name(name: &str) -> Result<(), &'static str> {
    const MAX_CHARACTERS: usize = 124;
    if name.eq_ignore_ascii_case("private$") {
        return Err("private$\\ must be followed by the queue's name");
    }
    if name.encode_utf16().count() > MAX_CHARACTERS {
        return Err("it has more than 124 characters");
    }
    check_characters(name)
}

fn check_characters(name: &str) -> Result<(), &'static str> {
    if name.chars().any(|character| breaks_lines(character) || matches!(character, '\\' | ';' | '+' | ',' | '"')) {
        return Err("it can't contain a backslash, semicolon, plus, comma, quote or control character");
    }
    Ok(())
}

/// Checks a sub-queue name, given without its semicolon (MS-MQMQ 2.1).
///
/// # Errors
/// Why the name is invalid, worded to follow a colon.
pub(crate) fn check_sub_queue(name: &str) -> Result<(), &'static str> {
    const MAX_CHARACTERS: usize = 32;
    if name.is_empty() || name.encode_utf16().count() > MAX_CHARACTERS {
        return Err("it must have 1 to 32 characters after the semicolon");
    }
    if ["journal", "deadletter", "deadxact"].iter().any(|taken| name.eq_ignore_ascii_case(taken)) {
        return Err("that name is reserved for a system queue");
    }
    if name.chars().any(|character| character.is_control() || matches!(character, '\\' | ';' | '+' | ',' | '"')) {
        return Err("it can't contain a backslash, semicolon, plus, comma, quote or control character");
    }
    Ok(())
}

/// Checks that a format name is not a list, and has no character that MSMQ forbids (MS-MQMQ 2.1.1). The bridge would
/// send such a name as it is, and the receiver would acknowledge and discard the message.
///
/// # Errors
/// The cause and the remedy.
pub(crate) fn check_destination(text: &str) -> Result<(), String> {
    check_single(text)?;
    let Ok(FormatName::Direct(name)) = text.parse() else { return Ok(()) };
    let (QueuePath::Private { name: queue, .. } | QueuePath::Public { name: queue, .. }) = &name.queue else {
        return Ok(());
    };
    let checked = match name.protocol {
        Protocol::Os | Protocol::Tcp if name.address.contains(|letter| letter == ',' || breaks_lines(letter)) => {
            Err("its machine can't contain a comma or control character")
        }
        Protocol::Os | Protocol::Tcp => check_characters(queue),
        _ => Ok(()),
    };
    checked.map_err(|why| QueueNameError::Invalid { text: text.to_owned(), why }.to_string())
}

/// Refuses a multiple-element format name (MS-MQMQ 2.1.7).
pub(in crate::config) fn check_single(text: &str) -> Result<(), String> {
    if FormatName::is_list(text) { Err(QueueNameError::List(text.to_owned()).to_string()) } else { Ok(()) }
}

/// The queue that receives order acknowledgments (MS-MQQB 2.2.4).
pub(in crate::config) const ORDER_QUEUE: &str = "order_queue$";

/// Returns a name in a form that all its spellings share. Windows lowers a name letter by letter, so it gives `σ` where
/// `to_lowercase` ends a word with `ς`. Stored names keep the form of `to_lowercase`.
pub(crate) fn folded(name: &impl ToString) -> String {
    let lower = name.to_string().to_lowercase();
    if lower.contains('ς') { lower.replace('ς', "σ") } else { lower }
}

/// Compares format names without regard to case, as MSMQ does.
pub(crate) fn is_same_name(one: &FormatName, other: &FormatName) -> bool {
    one == other || folded(one) == folded(other)
}

/// Returns the key for comparing queues: MSMQ names are case-insensitive.
pub(crate) fn identity(queue: &QueuePath) -> String {
    queue.to_string().to_lowercase()
}

/// Returns the machine part of a queue name, if there is one.
pub(in crate::config) fn machine_of(text: &str) -> Option<String> {
    split(text).ok()?.0
}

/// Splits a name into its machine, if any, and its queue path.
fn split(text: &str) -> Result<(Option<String>, QueuePath), QueueNameError> {
    if FormatName::is_list(text) {
        return Err(QueueNameError::List(text.to_owned()));
    }
    let is_format_name = text.find('=').is_some_and(|equals| !text[..equals].contains(['\\', ';']));
    if is_format_name {
        return match text.parse::<FormatName>() {
            Ok(FormatName::Direct(name)) if matches!(name.protocol, Protocol::Os | Protocol::Tcp) => {
                Ok((Some(name.address), name.queue))
            }
            Ok(FormatName::Direct(_)) => Err(QueueNameError::Protocol(text.to_owned())),
            Ok(FormatName::Public { .. } | FormatName::Private { .. }) => Err(QueueNameError::Number(text.to_owned())),
            Ok(_) => Err(QueueNameError::NotOneQueue(text.to_owned())),
            Err(error) => Err(error.into()),
        };
    }
    // `machine\queue`, unless the part before the backslash is `private$`.
    let (machine, path) = match text.split_once('\\') {
        Some((first, rest)) if !first.eq_ignore_ascii_case("private$") => (Some(first.to_owned()), rest),
        _ => (None, text),
    };
    if machine.as_deref() == Some("") {
        return Err(QueueNameError::LeadingBackslash(text.to_owned()));
    }
    let queue =
        path.parse::<QueuePath>().map_err(|error| QueueNameError::Invalid { text: text.to_owned(), why: error.why })?;
    Ok((machine, queue))
}
