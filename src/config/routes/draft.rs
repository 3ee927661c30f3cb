//! Reads a route's file of either direction.

use std::path::{Path, PathBuf};

use msmq::wire::{Guid, QueuePath};

use super::amqp_target::{AmqpTarget, read_to_amqp};
use super::framework::Unpack;
use super::msmq_source::{Acknowledge, MsmqSource, read_from_msmq, read_guid, read_private_id, read_queue};
use super::on_failure::read_on_failure;
use super::pull::{PullDraft, PullingRoute};
use super::return_route::ReturnRoute;
use super::route::{Route, SecurityMode, read_reseal};
use super::shared::Shared;
use super::{pull, return_route, topology};
use crate::config::connector::{Connectors, is_name};
use crate::config::main_file::foreign::ForeignComputers;
use crate::config::main_file::machines::PullSource;
use crate::config::main_file::machines::section::Machines;
use crate::config::main_file::process::{LogLevel, QueueManagerConfig};
use crate::config::reading::problem::{Severity, suggestion};
use crate::config::reading::raw::{Document, Located, Section};
use crate::text::{Escaped, Quoted};

/// A route of either direction.
#[derive(Clone, Debug)]
pub(in crate::config) enum AnyRoute {
    ToAmqp(Box<Route>),
    ToMsmq(Box<ReturnRoute>),
}

/// A parsed route file, with the positions that the checks across files need.
pub(in crate::config) struct RouteDraft {
    pub(in crate::config) route: Option<AnyRoute>,
    pub(in crate::config) name: String,
    pub(in crate::config) file: PathBuf,
    /// The queue of this machine, if its name was valid.
    pub(in crate::config) queue: Option<Located<QueuePath>>,
    /// The foreign computer that has the queue.
    pub(in crate::config) computer: Option<String>,
    pub(in crate::config) private_id: Option<Located<u32>>,
    pub(in crate::config) guid: Option<Located<Guid>>,
    /// `Some` if the route has `from.machine`.
    pub(in crate::config) pull: Option<PullDraft>,
    log_level: Option<LogLevel>,
}

/// The parts of the main file that a route is checked against; all `None` if it could not be read.
#[derive(Clone, Copy, Default)]
pub(in crate::config) struct RouteContext<'a> {
    pub(in crate::config) machine: Option<&'a QueueManagerConfig>,
    pub(in crate::config) connectors: Option<&'a Connectors>,
    pub(in crate::config) foreign: Option<&'a ForeignComputers>,
    pub(in crate::config) machines: Option<&'a Machines>,
    /// Whether there is a section `[directory]`.
    pub(in crate::config) has_directory: Option<bool>,
    /// Whether that is Active Directory.
    pub(in crate::config) has_domain: bool,
}

impl RouteContext<'_> {
    /// Reports an error for a key that needs a directory, if there is none.
    pub(super) fn need_directory(&self, section: &Section<'_>, key: &str, line: u32) {
        if self.has_directory == Some(false) {
            let text = "needs the receiver's public key, and there is no [directory] in the main file to look it up in";
            section.error(key, line, text.to_owned());
        }
    }
}

/// Reads one route file.
pub(in crate::config) fn read(
    document: &Document<'_>,
    root: &Section<'_>,
    route_context: RouteContext<'_>,
) -> RouteDraft {
    let connectors = route_context.connectors;
    let name = document.path.file_stem().map_or_else(String::new, |stem| stem.to_string_lossy().into_owned());
    if !is_name(&name) {
        let text = format!(
            "{} can't be the name of a route: use at most 64 ASCII letters, digits, \"-\" and \"_\"",
            Quoted(&name)
        );
        document.context.report(Severity::Error, document.path, None, None, text);
    }
    let (from, to) = (root.section("from"), root.section("to"));
    let security = root.section("security");
    let required = root.flag("required").map(|required| required.value);
    let shared = Shared::read(root);
    let mode = security
        .choice(
            "mode",
            &[("transparent", SecurityMode::Transparent), ("non-transparent", SecurityMode::NonTransparent)],
        )
        .map_or(SecurityMode::NonTransparent, |mode| mode.value);

    let mut draft = RouteDraft {
        route: None,
        name: name.clone(),
        file: document.path.to_owned(),
        queue: None,
        computer: None,
        private_id: None,
        guid: None,
        pull: None,
        log_level: root.choice("log_level", &LogLevel::WORDS).map(|level| level.value),
    };
    // If `from.connector` is missing, `[to]` shows the route's direction.
    if from.has("connector") || (to.has("queue") && !to.has("connector")) {
        let route = return_route::read(name, root, &security, mode, route_context, required, shared);
        draft.route = route.map(|route| AnyRoute::ToMsmq(Box::new(route)));
    } else {
        draft.pull = PullDraft::read(&from, route_context.machines);
        if draft.pull.is_none() {
            (draft.queue, draft.computer) = read_queue(&from, mode, route_context)
                .map_or((None, None), |(queue, computer)| (Some(queue), computer));
        }
        draft.private_id = read_private_id(&from, draft.queue.as_ref());
        draft.guid = read_guid(&from, draft.queue.as_ref());
        let from = read_from_msmq(&from, &draft, route_context, shared);
        // Pulling promises the order of the queue, and is too slow to gain much from a window.
        let to = read_to_amqp(&to, connectors, mode, draft.pull_source().is_some_and(|pull| pull.exclusive));
        if let Some((from, to)) = from.as_ref().zip(to.as_ref()) {
            check_combinations(root, from, to);
        }
        let is_confirmed = from.as_ref().is_some_and(|from| from.acknowledge == Acknowledge::Confirmed);
        let routing_key = to.as_ref().map(|to| &to.routing_key);
        let (refused, unroutable) = read_on_failure(&root.section("on_failure"), is_confirmed, routing_key, shared);
        let reseal = read_reseal(&security, mode, route_context);
        let required = required.unwrap_or(true);
        let mut route = from.zip(to).map(|(from, to)| Route {
            name,
            from,
            to,
            mode,
            reseal,
            refused,
            unroutable,
            required,
            declare: false,
        });
        if let (Some(route), Some(_)) = (&mut route, &draft.pull) {
            pull::adapt(route, root);
        }
        if let Some(text) = route.as_ref().and_then(Route::refusal_warning) {
            document.context.report(
                Severity::Warning,
                document.path,
                None,
                Some("on_failure".to_owned()),
                text.to_owned(),
            );
        }
        draft.route = route.map(|route| AnyRoute::ToAmqp(Box::new(route)));
    }
    read_declare(root, draft.route.as_mut(), connectors);
    security.finish();
    root.finish();
    draft
}

/// Reports keys of a route from MSMQ that are valid alone, but not together.
fn check_combinations(root: &Section<'_>, from: &MsmqSource, to: &AmqpTarget) {
    if to.properties.correlation == Some(super::properties::Correlation::MsmqId) && to.routing_key.is_reply_to() {
        let text = "a route with {reply_to} publishes replies, which get the id of their request; remove this key";
        root.section("to").key_error("correlation_id", text.to_owned());
    }
    if let (QueuePath::Public { name, .. }, Some(Unpack::Only(_))) = (&from.queue, to.unpack) {
        let text = format!("is a public queue, but the framework sends to 'private$\\{}'", Escaped(name));
        root.section("from").key_warning("queue", text);
    }
}

fn read_declare(root: &Section<'_>, route: Option<&mut AnyRoute>, connectors: Option<&Connectors>) {
    let (Some(flag), Some(route)) = (root.flag("declare").filter(|flag| flag.value), route) else { return };
    if matches!(route, AnyRoute::ToAmqp(route) if route.to.routing_key.is_reply_to()) {
        return root.error(
            "declare",
            flag.line,
            "requesters create their own reply queues; remove this line".to_owned(),
        );
    }
    if let Some(text) = topology::obstacle(route, connectors) {
        root.error("declare", flag.line, text);
    }
    match route {
        AnyRoute::ToAmqp(route) => route.declare = true,
        AnyRoute::ToMsmq(route) => route.declare = true,
    }
}

pub(super) fn check_connector(section: &Section<'_>, connector: &Located<String>, connectors: Option<&Connectors>) {
    // Without a readable main file, the connectors are unknown.
    let Some(connectors) = connectors else { return };
    if connectors.names.contains(&connector.value) {
        return;
    }
    let names = connectors.names.iter().map(String::as_str);
    let hint = suggestion(&connector.value, names, "there are");
    section.error("connector", connector.line, format!("there is no connector {}{hint}", Quoted(&connector.value)));
}

impl RouteDraft {
    /// Returns the route's name and its own log level, if it has one.
    pub(in crate::config) fn log_level(&self) -> Option<(String, LogLevel)> {
        self.log_level.map(|level| (self.name.clone(), level))
    }

    pub(in crate::config) fn pulling(&self) -> Option<PullingRoute<'_>> {
        Some((&self.name, &self.file, self.pull.as_ref()?))
    }

    /// Returns the route, its file and the name of its shared ledger, if it has one.
    pub(in crate::config) fn ledger(&self) -> Option<(&ReturnRoute, &Path, &str)> {
        let Some(AnyRoute::ToMsmq(route)) = &self.route else { return None };
        Some((route, &self.file, route.from.ledger.as_deref()?))
    }

    pub(super) fn pull_source(&self) -> Option<&PullSource> {
        Some(&self.pull.as_ref()?.source.as_ref()?.value)
    }

    /// Returns the route, unless a required key was missing or invalid.
    pub(in crate::config) fn into_route(self) -> Option<AnyRoute> {
        self.route
    }
}
