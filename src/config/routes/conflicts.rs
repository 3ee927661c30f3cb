//! Checks the routes against each other.

use std::collections::HashMap;

use msmq::wire::{FormatName, Guid};

use super::draft::{AnyRoute, RouteContext, RouteDraft};
use super::msmq_source::Privacy;
use super::replies::ResponseQueue;
use super::route::{Route, SecurityMode};
use crate::config::main_file::process::QueueManagerConfig;
use crate::config::names::queue_name;
use crate::config::reading::problem::Severity;
use crate::config::reading::raw::Context;
use crate::text::Quoted;

/// Checks for conflicts between routes: no two may receive for the same queue under any of its names.
pub(in crate::config) fn check_all(context: &Context<'_>, drafts: &[RouteDraft], route_context: RouteContext<'_>) {
    let mut names: HashMap<String, &RouteDraft> = HashMap::new();
    let mut queues: HashMap<(Option<&str>, String), &RouteDraft> = HashMap::new();
    let mut private_ids: HashMap<(Option<&str>, u32), &RouteDraft> = HashMap::new();
    let mut guids: HashMap<Guid, &RouteDraft> = HashMap::new();
    for draft in drafts {
        let report = |line: Option<u32>, key: Option<&str>, what: String, other: &RouteDraft| {
            let text = format!("{what} of route {} ({})", Quoted(&other.name), other.file.display());
            context.report(Severity::Error, &draft.file, line, key.map(str::to_owned), text);
        };
        if let Some(other) = names.insert(draft.name.to_lowercase(), draft) {
            report(None, None, "the file's name differs only in case from that".to_owned(), other);
        }
        // Without the bridge's name, queues of different machines can't be distinguished.
        if route_context.machine.is_some()
            && let Some(queue) = &draft.queue
            && let Some(other) = queues.insert((draft.computer.as_deref(), queue_name::identity(&queue.value)), draft)
        {
            report(Some(queue.line), Some("from.queue"), format!("{} is also the queue", queue.value), other);
        }
        if let Some(id) = &draft.private_id
            && let Some(other) = private_ids.insert((draft.computer.as_deref(), id.value), draft)
        {
            report(Some(id.line), Some("from.private_id"), format!("{} is also the number", id.value), other);
        }
        if let (Some(AnyRoute::ToAmqp(route)), Some(computer), Some(queue)) =
            (&draft.route, &draft.computer, &draft.queue)
            && let Some(text) = fault_of_foreign_route(route, computer)
        {
            context.report(Severity::Error, &draft.file, Some(queue.line), Some("from.queue".to_owned()), text);
        }
        if let Some(guid) = &draft.guid
            && let Some(other) = guids.insert(guid.value, draft)
        {
            report(Some(guid.line), Some("from.guid"), format!("{} is also the GUID", guid.value), other);
        }
    }
    if let Some(machine) = route_context.machine {
        check_response_queues(context, machine, drafts, &queues);
    }
}

/// Checks that each `to.response_queue` is the queue of a route with `{reply_to}`, or one that a route pulls from.
fn check_response_queues(
    context: &Context<'_>,
    own: &QueueManagerConfig,
    drafts: &[RouteDraft],
    queues: &HashMap<(Option<&str>, String), &RouteDraft>,
) {
    for draft in drafts {
        let Some(AnyRoute::ToMsmq(route)) = &draft.route else { continue };
        let ResponseQueue::Named(FormatName::Direct(name)) = &route.to.replies.response_queue else { continue };
        let report =
            |text| context.report(Severity::Error, &draft.file, None, Some("to.response_queue".to_owned()), text);
        let mut sources = drafts.iter().filter(|other| other.pull.is_some()).map(RouteDraft::pull_source);
        // A route without a source has its own error.
        if sources.any(|source| source.is_none_or(|source| source.is_named(name))) {
            continue;
        }
        if !own.is_called(&name.address) && !queue_name::is_with_domain(&name.address, &own.name) {
            report(format!("DIRECT={name} is neither a queue of this bridge nor one that a route pulls from"));
            continue;
        }
        let is_usable =
            queues.get(&(None, queue_name::identity(&name.queue))).is_some_and(|other| match &other.route {
                Some(AnyRoute::ToAmqp(route)) => route.to.routing_key.is_reply_to(),
                // Its own errors are reported already.
                _ => true,
            });
        if !is_usable {
            let text = format!(
                "{} is not from.queue of a route with \"{{reply_to}}\" as its routing key or address",
                name.queue
            );
            report(text);
        }
    }
}

/// Returns an error message if the route can't serve a queue of a foreign computer.
fn fault_of_foreign_route(route: &Route, computer: &str) -> Option<String> {
    (route.mode == SecurityMode::NonTransparent && route.from.privacy != Privacy::None).then(|| {
        format!(
            "the bridge has no private key for foreign computer {computer}, so it can't decrypt for this queue; write \
             security.mode = \"transparent\", or from.privacy = \"none\""
        )
    })
}
