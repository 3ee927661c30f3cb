use msmq::wire::Sid;

use crate::config::reading::problem::with_backslash;
use crate::config::reading::raw::{Located, Section};
use crate::security::{Access, AccessEntry, AccessList, Trustee};
use crate::text::{Quoted, breaks_lines};

/// `from.senders`: the senders that a route admits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Senders {
    /// Any sender that reaches the port.
    Everyone,
    /// These SIDs, and users and groups by their names in the directory.
    Listed(Vec<String>),
}

impl Senders {
    /// Returns the entries that need a directory: groups, and users by name.
    pub fn named(&self) -> impl Iterator<Item = &str> {
        let listed = match self {
            Self::Everyone => [].as_slice(),
            Self::Listed(listed) => listed,
        };
        listed.iter().map(String::as_str).filter(|name| !is_meant_as_sid(name))
    }

    /// Returns the access list, or `None` for everyone. SIDs are users or groups; any other entry is a name in the
    /// directory.
    pub(crate) fn access_list(&self) -> Option<AccessList> {
        let Self::Listed(listed) = self else { return None };
        let entry = |text: &String| {
            let trustee = text.parse().map_or_else(|_| Trustee::Group(text.clone()), Trustee::Sid);
            AccessEntry { access: Access::Allow, trustee }
        };
        Some(AccessList::new(listed.iter().map(entry)))
    }
}

/// Validates the entries of `from.senders`. A `DOMAIN\name` entry needs a directory.
pub(in crate::config) fn read(from: &Section<'_>, senders: Vec<Located<String>>, has_directory: bool) -> Senders {
    if from.is_empty_list("senders") {
        from.key_error(
            "senders",
            "the list is empty, so no sender is admitted; write senders = [\"everyone\"] or remove the route"
                .to_owned(),
        );
    }
    if senders.iter().any(|sender| sender.value.eq_ignore_ascii_case("everyone")) {
        return Senders::Everyone;
    }
    for sender in senders.iter().filter(|sender| is_meant_as_sid(&sender.value)) {
        if let Err(error) = sender.value.parse::<Sid>() {
            from.error("senders", sender.line, error.to_string());
        }
    }
    for sender in senders.iter().filter(|sender| sender.value.chars().any(breaks_lines)) {
        from.warning("senders", sender.line, why_not_a_name(&sender.value));
    }
    for sender in senders.iter().filter(|sender| sender.value.contains('\\') && !has_directory) {
        let text = format!("{} is a user's name; write the SID, or a group that the user is in", Quoted(&sender.value));
        from.error("senders", sender.line, text);
    }
    Senders::Listed(senders.into_iter().map(|sender| sender.value).collect())
}

/// Explains a control character in a name: in double quotes, the `\b` of `CORP\bob` is a backspace.
fn why_not_a_name(text: &str) -> String {
    match with_backslash(text) {
        Some(why) => why,
        None => format!(
            "{} holds a control character; a name with a backslash needs single quotes: 'CORP\\order-senders'",
            Quoted(text)
        ),
    }
}

/// Returns whether an entry is meant as a SID, even an invalid one.
fn is_meant_as_sid(text: &str) -> bool {
    text.get(..4).is_some_and(|start| start.eq_ignore_ascii_case("S-1-"))
}
