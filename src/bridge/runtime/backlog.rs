//! Tells the operator that new security settings do not apply to the messages that already wait.
//!
//! Those keep the form in which they entered their queue. One for Windows may already have been sent, and holding it
//! would stop its whole sequence. One from Windows has been acknowledged, and its headers say what was verified.

use msmq::wire::{MessageClass, UserMessage};
use tokio::task::{JoinError, spawn_blocking};

use crate::bridge::operator::queue_admin::UNKNOWN_ROUTE;
use crate::bridge::routes::active_routes::ActiveRoutes;
use crate::bridge::routes::return_entry::routes_to;
use crate::bridge::routes::{RouteEntry, RouteTable};
use crate::bridge::security_checks::SecurityChecker;
use crate::bridge::services::queue_names::{DEAD_LETTERS, PREFIX, TRANSACTIONAL_DEAD_LETTERS, short_name};
use crate::bridge::services::stored::read_packet;
use crate::config::{Config, Problem, ReturnRoute, Severity};
use crate::protected_packet::RequiredProtection;
use crate::store::{RoutedMessage, Store};
use crate::text::{counted, shell_quoted};

/// How much of each outgoing queue is read. Messages from before a change are usually at its head.
const HEAD_MESSAGES: usize = 128;
const HEAD_BYTES: usize = 1 << 20;

pub(crate) struct BacklogWarnings<'a> {
    pub(crate) config: &'a Config,
    pub(crate) store: &'a Store,
}

impl BacklogWarnings<'_> {
    pub(super) async fn of_reload(&self, table: &RouteTable, before: &ActiveRoutes) -> Result<Vec<Problem>, JoinError> {
        let mut warnings: Vec<_> = table.entries().iter().filter_map(|route| self.of_route(route, before)).collect();
        warnings.extend(self.config.return_routes.iter().filter_map(|route| self.of_return_route(route, before)));
        let config = self.config.clone();
        let store = self.store.clone();
        warnings.extend(
            spawn_blocking(move || BacklogWarnings { config: &config, store: &store }.of_outgoing_queues()).await?,
        );
        Ok(warnings)
    }

    /// Warns if a reload changes what a route from MSMQ admits.
    fn of_route(&self, route: &RouteEntry, before: &ActiveRoutes) -> Option<Problem> {
        let checks = |route: &RouteEntry| {
            let from = &route.config.from;
            (from.authenticate, from.privacy, from.senders.clone(), from.trust.clone(), from.min_signature)
        };
        let old = before.routes.by_queue(route.queue);
        let may_be_stricter = old.is_some_and(|old| old.signatures.min_hash < route.signatures.min_hash)
            || (SecurityChecker::is_restricted(route) && old.is_none_or(|old| checks(old) != checks(route)));
        let waiting = self.store.depth(route.queue).messages;
        // A pulled message is checked when it is published.
        if !may_be_stricter || waiting == 0 || route.is_pulling() {
            return None;
        }
        let name = &route.config.name;
        let text = format!(
            "the new security checks apply to new and replayed messages. The route has already accepted {}, \
             which it will publish unchecked. To check those, run \"mqbridge queue move {} {}\" and \"mqbridge queue \
             replay {name}\"",
            counted(waiting, "message"),
            shell_quoted(&route.path()),
            shell_quoted(&format!("{};failed", route.path())),
        );
        Some(self.warning(name, "from", text))
    }

    /// Warns whenever a route to MSMQ gains protection, because the former route stores messages until it has stopped.
    fn of_return_route(&self, route: &ReturnRoute, before: &ActiveRoutes) -> Option<Problem> {
        const TEXT: &str =
            "the added protection applies to new and replayed messages, and not to any that already wait";
        let former = &before.return_routes.iter().find(|old| old.config.name == route.name)?.config;
        (RequiredProtection::of([former, route]) != RequiredProtection::of([former]))
            .then(|| self.warning(&route.name, "security", TEXT.to_owned()))
    }

    /// Warns of outgoing queues whose first messages have less protection than a route demands. Blocks on the disk.
    pub(crate) fn of_outgoing_queues(&self) -> Vec<Problem> {
        let routes = &self.config.return_routes;
        let mut warnings = Vec::new();
        if RequiredProtection::of(routes) == RequiredProtection::default() {
            return warnings;
        }
        for (queue, id) in self.store.occupied_queues() {
            let Some(destination) = queue.strip_prefix(PREFIX) else { continue };
            // The queue's sender reports a failure to read.
            let Ok(head) = self.store.reader(id).next_routed(HEAD_MESSAGES, HEAD_BYTES) else { continue };
            let others = routes_to(routes.iter(), destination);
            let waiting = counted(self.store.depth(id).messages, "message");
            for RoutedMessage { stored, route: recorded, .. } in head {
                let Ok(message) = read_packet(&stored.frame) else { continue };
                let demanding = match routes.iter().find(|route| recorded.as_ref() == Some(&route.name)) {
                    Some(own) => &[own][..],
                    None if message.properties.class == MessageClass::NORMAL => &others,
                    None => continue,
                };
                let Some(route) = demanding.iter().find(|it| RequiredProtection::of([**it]).check(&message).is_err())
                else {
                    continue;
                };
                let remedy = remedy(&message, &queue, &shell_quoted(recorded.as_deref().unwrap_or(UNKNOWN_ROUTE)));
                let text = format!(
                    "the bridge may still send up to {waiting} to {destination} with less protection than the route \
                     now demands. {remedy}"
                );
                let warning = self.warning(&route.name, "security", text);
                if !warnings.contains(&warning) {
                    warnings.push(warning);
                }
            }
        }
        warnings
    }

    fn warning(&self, route: &str, key: &str, text: String) -> Problem {
        let file = self.config.route_file(route);
        Problem { severity: Severity::Warning, file, line: None, key: Some(key.to_owned()), text }
    }
}

fn remedy(message: &UserMessage, queue: &str, route: &str) -> String {
    let dead_letters =
        short_name(if message.transaction().is_some() { TRANSACTIONAL_DEAD_LETTERS } else { DEAD_LETTERS });
    let withdraw = format!("\"mqbridge queue move {} {dead_letters} --where route={route}\"", shell_quoted(queue));
    if message.is_encrypted() {
        format!(
            "They are already encrypted, so the bridge cannot change them. If they must not be sent, run {withdraw}"
        )
    } else {
        format!(
            "To protect them, run {withdraw} and \"mqbridge queue replay failed --where route={route} \
             --where reason=operator\""
        )
    }
}
