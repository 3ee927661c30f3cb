//! `from.ledger`: the stream in which the bridges of a route record what they send.

use std::collections::HashMap;

use connector_api::{Fault, QueueDeclaration};

use super::draft::RouteDraft;
use super::msmq_source::Acknowledge;
use super::return_route::{Delivery, ReturnRoute};
use crate::config::connector::{BrokerKind, Connectors};
use crate::config::reading::problem::Severity;
use crate::config::reading::raw::{Context, Located, Section};
use crate::text::Quoted;

/// The size of the stream that `declare = true` creates. It has to hold the records of the open deliveries,
/// which take about 100 bytes each and a share of the entry that they are in.
pub(crate) const LEDGER_BYTES: u32 = 20_000_000;

/// Checks that a route can have the ledger that a key names or implies. Returns its name.
pub(in crate::config) fn check(
    (section, key): (&Section<'_>, &str),
    ledger: Located<String>,
    route: &ReturnRoute,
    connectors: Option<&Connectors>,
) -> String {
    let connector = &route.from.connector;
    let error = if let Some(kind) = connectors.and_then(|all| all.kind_of(connector)).filter(|kind| !kind.has_streams) {
        format!(
            "a shared ledger is a RabbitMQ stream and needs a connector of the type {}, but {connector} has the type \
             \"{}\"; remove this line, and run the route on one bridge",
            BrokerKind::names(|kind| kind.has_streams),
            kind.name
        )
    } else if ledger.value.is_empty() || ledger.value.len() > 255 || ledger.value.starts_with("amq.") {
        "the name of a stream has 1 to 255 bytes, and does not begin with \"amq.\"; write another in from.ledger"
            .to_owned()
    } else if ledger.value == route.from.queue {
        format!(
            "the ledger is a stream of its own; write another name, such as {:?}",
            format!("{}.ledger", ledger.value)
        )
    } else if route.to.delivery != Some(Delivery::Transactional) {
        "a shared ledger records sequence numbers, which only transactional messages have; write to.delivery = \
         \"transactional\", or remove this line"
            .to_owned()
    } else if route.from.acknowledge != Acknowledge::Confirmed {
        "another bridge can take over only what the broker still has; write acknowledge = \"confirmed\"".to_owned()
    } else {
        return ledger.value;
    };
    section.error(key, ledger.line, error);
    ledger.value
}

/// Reports each route that has the ledger of an earlier one. Its first entry would make the stream unusable for both.
pub(in crate::config) fn check_unique(drafts: &[RouteDraft], context: &Context<'_>) {
    let mut owners = HashMap::new();
    for (route, file, ledger) in drafts.iter().filter_map(RouteDraft::ledger) {
        let owner = *owners.entry((&route.from.connector, ledger)).or_insert(&route.name);
        if *owner != route.name {
            let text = format!(
                "{} is also the ledger of route {}, and each route needs its own; write another name, such as {}",
                Quoted(ledger),
                Quoted(owner),
                Quoted(&format!("{}.ledger", route.name))
            );
            context.report(Severity::Error, file, None, Some("from.ledger".to_owned()), text);
        }
    }
}

pub(super) fn declaration(name: &str) -> QueueDeclaration {
    QueueDeclaration::stream(name, LEDGER_BYTES)
}

/// Describes why a ledger can't be opened, given the connector's fault.
pub(crate) fn unopened_ledger(name: &str, fault: Fault) -> Fault {
    let remedy = "it must be a queue of the type stream that the bridge's user may read, so give it a name that no other \
                  queue has, and let declare = true create it";
    fault.within(&format!("cannot open the shared ledger {name:?}")).or_remedy(remedy)
}
