//! `to.priority`: how a route converts priorities, in either direction.

use std::fmt;

use crate::config::reading::raw::Section;

/// What a route does instead of passing the priority on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PriorityRule {
    /// Messages have no priority in the broker, and the default one in MSMQ.
    Omit,
    /// The new priority for 0, 1, 2 and so on. The last entry also applies to all higher ones.
    Map(Vec<u8>),
}

impl PriorityRule {
    /// `highest` is the highest priority of the side that the route sends to.
    pub(in crate::config) fn read(to: &Section<'_>, highest: u8) -> Option<Self> {
        if to.has_text("priority") {
            let is_omitted = to.choice("priority", &[("keep", false), ("omit", true)])?.value;
            return is_omitted.then_some(Self::Omit);
        }
        let list = to.integers("priority", 0..=highest.into())?;
        if list.is_empty() {
            to.key_error("priority", "the list is empty; write the new priority for 0, 1, 2 and so on".to_owned());
            return None;
        }
        Some(Self::Map(list.into_iter().filter_map(|priority| u8::try_from(priority).ok()).collect()))
    }

    /// Returns the new priority. A message without one keeps none, unless all messages get the same.
    pub(crate) fn apply(&self, priority: Option<u8>) -> Option<u8> {
        match self {
            Self::Omit => None,
            Self::Map(list) if list.len() == 1 => list.first().copied(),
            Self::Map(list) => list.get(usize::from(priority?)).or(list.last()).copied(),
        }
    }
}

/// Describes the rule for `mqbridge check`.
impl fmt::Display for PriorityRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Omit => f.write_str("priorities are left out"),
            Self::Map(list) if let [priority] = list[..] => write!(f, "every message gets priority {priority}"),
            Self::Map(list) => write!(f, "priorities from 0 upwards become {list:?}"),
        }
    }
}
