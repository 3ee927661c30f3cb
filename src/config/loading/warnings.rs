//! Warns of what is wrong only with the main file and the routes together.

use std::cell::LazyCell;
use std::path::{Path, PathBuf};

use msmq::wire::FormatName;

use crate::config::describing::brokers::Brokers;
use crate::config::main_file::process::StoreConfig;
use crate::config::names::queue_name;
use crate::config::reading::problem::{Problem, Severity};
use crate::config::reading::raw::Context;
use crate::config::reading::{files, values};
use crate::config::routes::admissibility;
use crate::config::routes::replies::ResponseQueue;
use crate::config::routes::return_route::ReturnRoute;
use crate::config::routes::route::Route;
use crate::config::validated::{Config, route_file};
use crate::text::Quoted;

/// Warns if dead letters and journals can fill the store and leave no space for incoming messages.
pub(super) fn warn_of_store_quota(store: StoreConfig, routes: &[Route], path: &Path, context: &Context<'_>) {
    let journals: u64 = routes.iter().filter_map(|route| route.from.journal).sum();
    let kept = journals.saturating_add(2 * store.dead_letter_quota);
    if kept >= store.quota {
        let text = format!(
            "failed messages and the journals may hold {} together, and [store] quota is {}: once \
             they are full, no more messages are accepted; raise quota, or lower dead_letter_quota and \
             journal_quota",
            values::Size(kept),
            values::Size(store.quota)
        );
        context.report(Severity::Warning, path, None, None, text);
    }
}

pub(super) fn warn_of_refusals(routes: &[Route], has_directory: bool, source_files: &[PathBuf], context: &Context<'_>) {
    for route in routes {
        for (key, text) in admissibility::warnings(route, has_directory) {
            let file = route_file(source_files, &route.name);
            context.report(Severity::Warning, &file, None, Some(key.to_owned()), text);
        }
    }
}

/// Warns of routes that need to identify senders when no directory is configured.
pub(super) fn warn_without_directory(routes: &[Route], path: &Path, context: &Context<'_>) {
    for route in routes {
        let from = &route.from;
        // A user name gets its own error elsewhere.
        if let Some(group) = from.senders.named().find(|name| !name.contains('\\')) {
            let text = format!(
                "route {} admits the group {}, but there is no [directory] that lists its members, so none of \
                 them can send",
                route.name,
                Quoted(group)
            );
            context.report(Severity::Warning, path, None, None, text);
        }
        if from.is_proven_by_directory() {
            let text = format!(
                "route {} accepts only verified senders, but there is no [directory] with their certificates, \
                 so it accepts nothing",
                route.name
            );
            context.report(Severity::Warning, path, None, None, text);
        }
    }
}

/// Warns of each `to.response_queue` that leads to a `{reply_to}` route of another broker or virtual host.
pub(super) fn warn_of_other_brokers(config: &Config) -> Vec<Problem> {
    let brokers = LazyCell::new(|| Brokers::of(config));
    let warning = |route: &ReturnRoute| {
        let ResponseQueue::Named(FormatName::Direct(name)) = &route.to.replies.response_queue else {
            return None;
        };
        let own = &config.queue_manager;
        let is_own = own.is_called(&name.address) || queue_name::is_with_domain(&name.address, &own.name);
        let has_queue = |other: &Route| {
            other.addressed_machine(&own.name) == own.name
                && queue_name::identity(&other.from.queue) == queue_name::identity(&name.queue)
        };
        let is_named = |other: &&Route| {
            other.from.pull.as_ref().map_or_else(|| is_own && has_queue(other), |source| source.is_named(name))
        };
        let other = config.routes.iter().find(is_named).filter(|other| other.to.routing_key.is_reply_to())?;
        let (asks, answers) = (&route.from.connector, &other.to.connector);
        let text = format!(
            "requests come from connector {asks}, but route {} publishes their replies through connector {answers}, which \
             has another broker or virtual host. A reply goes to the queue there that has the name of the client's \
             reply-to; unless the clients read it there, name a queue whose route uses connector {asks}",
            other.name
        );
        let (file, key) = (config.route_file(&route.name), Some("to.response_queue".to_owned()));
        (asks != answers && !brokers.is_same(asks, answers)).then_some(Problem {
            severity: Severity::Warning,
            file,
            line: None,
            key,
            text,
        })
    };
    config.return_routes.iter().filter_map(warning).collect()
}

/// Warns if other users can read a password in the file, or can write to it.
pub(crate) fn warn_of_modes(path: &Path, secret_line: Option<u32>, context: &Context<'_>) {
    const OTHERS_READ: u32 = 0o004;
    const OTHERS_WRITE: u32 = 0o002;
    let mode = files::mode(path).unwrap_or(0);
    let shown = path.display();
    if mode & OTHERS_READ != 0
        && let Some(line) = secret_line
    {
        let text = format!("all users can read this password; keep it in a file of its own, or chmod o-r {shown}");
        context.report(Severity::Warning, path, Some(line), None, text);
    }
    if mode & OTHERS_WRITE != 0 {
        let text = format!("all users can write to this file; chmod o-w {shown}");
        context.report(Severity::Warning, path, None, None, text);
    }
}
