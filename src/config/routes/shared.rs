//! `shared = true`: the settings that a route needs to run on several bridges.

use super::msmq_source::Acknowledge;
use super::on_failure::FailureDestination;
use crate::config::reading::raw::{Located, Section};

/// The key `shared` of a route, with its line if it is `true`.
#[derive(Clone, Copy, Debug)]
pub(in crate::config) struct Shared(Option<u32>);

impl Shared {
    pub(in crate::config) fn read(root: &Section<'_>) -> Self {
        Self(root.flag("shared").filter(|flag| flag.value).map(|flag| flag.line))
    }

    pub(in crate::config) const fn is_set(self) -> bool {
        self.0.is_some()
    }

    /// Returns `from.acknowledge`, of which `written` is the value in the file.
    pub(in crate::config) fn acknowledge(
        self,
        from: &Section<'_>,
        written: Option<Located<Acknowledge>>,
    ) -> Acknowledge {
        if !self.is_set() {
            return written.map_or_default(|written| written.value);
        }
        if let Some(other) = written.filter(|written| written.value != Acknowledge::Confirmed) {
            let text = "a shared route leaves each message with its sender until the next hop has it, because another \
                        bridge can't read this disk; remove this line";
            from.error("acknowledge", other.line, text.to_owned());
        }
        Acknowledge::Confirmed
    }

    /// Returns the default of `from.ledger` for a transactional route.
    pub(in crate::config) fn ledger(self, queue: &str) -> Option<Located<String>> {
        self.0.map(|line| Located { value: format!("{queue}.ledger"), line, from_environment: false })
    }

    /// Returns the default of `on_failure.refused`, if it differs from the usual one.
    pub(in crate::config) fn refused(self) -> Option<FailureDestination> {
        self.0.map(|_| FailureDestination::Exchange("refused".to_owned()))
    }
}
