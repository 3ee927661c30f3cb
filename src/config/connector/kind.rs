//! What the rest of the configuration needs to know about a kind of broker.

use super::{ConnectorConfig, KINDS};
use crate::config::reading::raw::Section;
use crate::text::Quoted;

/// Reads a connector's section. It gets the bridge's name, and notes the line of the first secret in the file.
type ReadSection = fn(&Section<'_>, &str, &mut Option<u32>) -> ConnectorConfig;

/// A value of `type`, and what follows from it.
pub(crate) struct BrokerKind {
    /// The value of `type`.
    pub(crate) name: &'static str,
    /// The protocol, for the summary.
    pub(in crate::config) protocol: &'static str,
    /// The brokers to choose it for.
    pub(super) brokers: &'static str,
    pub(super) read: ReadSection,
    /// The keys that other kinds refuse with a pointer to this one.
    pub(super) own_keys: &'static [&'static str],
    /// How a route names its target in the broker.
    pub(in crate::config) target: TargetForm,
    /// Why routes can't have `declare = true`; `None` if they can.
    pub(in crate::config) why_no_declare: Option<&'static str>,
    /// Whether the connector reads streams, which a shared ledger needs.
    pub(in crate::config) has_streams: bool,
}

impl BrokerKind {
    /// Reads `type`. Guesses a misspelled one, so that it causes one error instead of one for each key.
    pub(super) fn of_section(entry: &Section<'_>) -> &'static Self {
        if let Some(text) = entry.text("type") {
            if let Some(kind) = KINDS.into_iter().find(|kind| kind.name == text.value) {
                return kind;
            }
            // The nearest spelling says nothing about the broker.
            let choices = KINDS.map(|kind| format!("\"{}\" for {}", kind.name, kind.brokers)).join(", or ");
            entry.error(
                "type",
                text.line,
                format!("{} is not a type of connector; write {choices}", Quoted(&text.value)),
            );
        } else if !entry.has("type") {
            entry.missing("type", &format!("write type = {}", Self::names(|_| true)));
        }
        let is_likely = |kind: &&Self| kind.own_keys.iter().any(|key| entry.has(key));
        KINDS.into_iter().find(is_likely).unwrap_or(KINDS[0])
    }

    /// Lists the selected kinds for an error message, such as `"amqp091" or "amqp10"`.
    pub(in crate::config) fn names(is_selected: impl Fn(&Self) -> bool) -> String {
        let names: Vec<_> =
            KINDS.iter().filter(|kind| is_selected(kind)).map(|kind| format!("\"{}\"", kind.name)).collect();
        names.join(" or ")
    }

    /// Returns the error for a key that only the selected kinds have.
    pub(in crate::config) fn only_for(is_selected: impl Fn(&Self) -> bool) -> String {
        format!("is for connectors of the type {}", Self::names(is_selected))
    }

    /// Returns whether `key` is one of the kind's [own](Self::own_keys).
    pub(in crate::config) fn has_key(&self, key: &str) -> bool {
        self.own_keys.contains(&key)
    }

    pub(super) fn refuse_keys_of_others(&self, entry: &Section<'_>) {
        for key in KINDS.iter().flat_map(|kind| kind.own_keys).filter(|key| !self.has_key(key)) {
            entry.refuse(key, &Self::only_for(|kind| kind.has_key(key)));
        }
    }
}

/// How a route names its target. Each [kind of broker](BrokerKind) takes one of these forms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TargetForm {
    /// `to.exchange` and `to.routing_key`, as in AMQP 0-9-1.
    RoutingKey,
    /// `to.address` and `to.group_id`, as in AMQP 1.0.
    Address,
}
