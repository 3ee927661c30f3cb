//! The read-only status page: the content of `mqbridge status`, with charts of the last hour.
//!
//! Its static files are embedded in the program. The script fetches `status.json`, `history.json` and `set-aside.json`,
//! and inserts their values as text, never as markup, because names, labels and reasons are untrusted.

mod history;
mod host;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HOST, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderName, HeaderValue, StatusCode, Uri};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bytes::Bytes;
use msmq::Moment;
use msmq::net::{Clock, Stop};
use parking_lot::Mutex;
use serde::Serialize;

pub(crate) use self::history::HistoryExcerpt;
pub use self::history::{EVERY, History, KEPT};
pub use self::host::Hosts;
use super::read_gate::BlockingReadGate;
use crate::bridge::{Audience, BridgeView, Disclosure, RecentRefusal, RefusalStatus, SetAsideQueue, Status};
use crate::config::{HttpConfig, QueueManagerConfig};
use crate::telemetry::millis;
use crate::telemetry::refusal_causes::explain_refusal;
use crate::text::timestamp;

/// The page's HTML.
pub const HTML: &str = include_str!("page.html");
/// The page's style sheet.
pub const STYLE: &str = include_str!("page.css");
/// The page's script.
pub const SCRIPT: &str = include_str!("page.js");
/// The page's favicon.
pub const ICON: &str = include_str!("icon.svg");

/// How long `set-aside.json` is cached, since many browsers may be polling it.
const SET_ASIDE_LIFETIME: Duration = Duration::from_secs(1);

/// The content security policy: no loading from or sending to other origins, and no framing.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// The access and privacy settings of the status page.
#[derive(Clone, Debug)]
pub struct PageOptions {
    /// How much message content may be shown.
    pub disclosure: Disclosure,
    /// The allowed host names.
    pub hosts: Hosts,
}

/// The status page of a bridge, with its history of the last hour.
pub struct Page {
    view: Arc<BridgeView>,
    clock: Clock,
    options: PageOptions,
    history: Mutex<History>,
    /// The cached content of `set-aside.json`, and when it was read.
    set_aside: Mutex<Option<(Moment, Bytes)>>,
    /// One gate for each JSON endpoint, because each reads the store or is expensive to render.
    turns: EndpointGates,
}

#[derive(Debug)]
struct EndpointGates {
    status: BlockingReadGate,
    history: BlockingReadGate,
    set_aside: BlockingReadGate,
    senders: BlockingReadGate,
}

/// The content of `status.json`.
#[derive(Debug, Default, Serialize)]
pub struct PageStatus {
    /// When the status was read (RFC 3339).
    pub at: String,
    /// Milliseconds since the bridge started, for computing rates. A lower value than before indicates a restart.
    pub uptime_ms: u64,
    /// The status, without message content.
    #[serde(flatten)]
    pub status: Status,
    /// The refusals of the last hour.
    pub(crate) refused_lately: Vec<RecentRefusal>,
    /// The cause of each outcome in `refusals`, for their table.
    pub refusal_causes: BTreeMap<String, &'static str>,
}

/// The content of `set-aside.json`.
#[derive(Debug, Serialize)]
pub struct SetAside {
    /// Whether labels and beginnings of bodies are shown.
    pub body_preview: bool,
    /// The non-empty sub-queues and dead-letter queues.
    pub queues: Vec<SetAsideQueue>,
    /// The command that replays each queue, by its name.
    pub replay: BTreeMap<String, String>,
}

impl PageOptions {
    /// Reads the options from the configuration; `None` if the page is disabled.
    pub fn of(http: &HttpConfig, machine: &QueueManagerConfig) -> Option<Self> {
        http.page.then(|| Self {
            disclosure: http.body_preview.map_or(Disclosure::Nothing, Disclosure::Beginning),
            hosts: Hosts::new(machine.clone(), http.hosts.clone()),
        })
    }
}

impl Page {
    /// Creates the page with an empty history.
    pub fn new(view: Arc<BridgeView>, clock: Clock, options: PageOptions) -> Self {
        let history = Mutex::new(History::new(clock.now()));
        let turns = EndpointGates {
            status: BlockingReadGate::new(),
            history: BlockingReadGate::new(),
            set_aside: BlockingReadGate::new(),
            senders: BlockingReadGate::new(),
        };
        Self { view, clock, options, history, set_aside: Mutex::default(), turns }
    }

    /// Records history samples until shutdown.
    pub async fn keep_history(&self, mut shutdown: Stop) {
        loop {
            let sample = async {
                self.clock.sleep_until(History::next_due(self.clock.now())).await;
                let view = Arc::clone(&self.view);
                tokio::task::spawn_blocking(move || view.status(Audience::Anyone)).await
            };
            let report = tokio::select! {
                report = sample => report,
                () = shutdown.requested() => return,
            };
            if let Ok(report) = report {
                self.history.lock().record(self.clock.now(), &report);
            }
        }
    }

    fn status(&self) -> PageStatus {
        let status = self.view.status(Audience::Anyone);
        let cause = |refusal: &RefusalStatus| Some((refusal.outcome.clone(), explain_refusal(&refusal.outcome)?.0));
        PageStatus {
            at: timestamp(self.clock.unix_now()).unwrap_or_default(),
            uptime_ms: millis(self.clock.now().since_start()),
            refused_lately: self.view.recent_refusals(),
            refusal_causes: status.refusals.iter().filter_map(cause).collect(),
            status,
        }
    }

    fn history(&self, since: u64) -> HistoryExcerpt {
        self.history.lock().since(since)
    }

    fn set_aside(&self) -> Result<Bytes, serde_json::Error> {
        let now = self.clock.now();
        let mut kept = self.set_aside.lock();
        if let Some((at, bytes)) = &*kept
            && now.saturating_since(*at) < SET_ASIDE_LIFETIME
        {
            return Ok(bytes.clone());
        }
        let disclosure = self.options.disclosure;
        let queues = self.view.internal().set_aside(disclosure);
        let replay = queues.iter().map(|queue| (queue.name.clone(), self.view.replay_command(&queue.name))).collect();
        let set_aside = SetAside { body_preview: disclosure != Disclosure::Nothing, queues, replay };
        let bytes = Bytes::from(serde_json::to_vec(&set_aside)?);
        *kept = Some((now, bytes.clone()));
        Ok(bytes)
    }
}

/// Builds the router for the page's files and JSON endpoints.
pub(super) fn router(page: Arc<Page>) -> Router {
    let file = |kind: &'static str, text: &'static str| get(move || async move { answer(kind, text) });
    Router::new()
        .route("/", file("text/html; charset=utf-8", HTML))
        .route("/page.css", file("text/css; charset=utf-8", STYLE))
        .route("/page.js", file("text/javascript; charset=utf-8", SCRIPT))
        .route("/icon.svg", file("image/svg+xml", ICON))
        .route("/status.json", get(status))
        .route("/history.json", get(history))
        .route("/senders.json", get(senders))
        .route("/set-aside.json", get(set_aside))
        .route_layer(middleware::from_fn_with_state(Arc::clone(&page), guard))
        .with_state(page)
}

/// Middleware that checks the `Host` header and adds security headers to the response.
async fn guard(State(page): State<Arc<Page>>, request: Request, next: Next) -> Response {
    // More than one `Host` header is ambiguous, so refuse it.
    let mut hosts = request.headers().get_all(HOST).iter();
    let host = hosts.next().filter(|_| hosts.next().is_none()).and_then(|host| host.to_str().ok());
    let mut response = if host.is_some_and(|host| page.options.hosts.allow(host)) {
        next.run(request).await
    } else {
        let why = "This host name is not allowed. The page is served under IP addresses, localhost, the names of this \
             machine (queue_manager.name and accept_as) and those in [http] hosts of its configuration.\n";
        (StatusCode::MISDIRECTED_REQUEST, why).into_response()
    };
    let fixed = [
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "no-referrer"),
        (CACHE_CONTROL, "no-store"),
        (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
        (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
        (HeaderName::from_static("x-frame-options"), "DENY"),
    ];
    for (name, value) in fixed {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

async fn status(State(page): State<Arc<Page>>) -> Response {
    let turn = page.turns.status.clone();
    read(&turn, move || serde_json::to_vec(&page.status()).map(Bytes::from)).await
}

async fn senders(State(page): State<Arc<Page>>) -> Response {
    let turn = page.turns.senders.clone();
    read(&turn, move || serde_json::to_vec(&page.view.senders()).map(Bytes::from)).await
}

async fn set_aside(State(page): State<Arc<Page>>) -> Response {
    let turn = page.turns.set_aside.clone();
    read(&turn, move || page.set_aside()).await
}

async fn read(
    turn: &BlockingReadGate,
    what: impl FnOnce() -> Result<Bytes, serde_json::Error> + Send + 'static,
) -> Response {
    match turn.read(what).await {
        Ok(Ok(bytes)) => answer(JSON, bytes),
        Ok(Err(error)) => failed(&error),
        Err(error) => failed(&error),
    }
}

/// Handles `history.json`. `?since=SLOT` limits it to the samples from that slot on.
async fn history(State(page): State<Arc<Page>>, uri: Uri) -> Response {
    let since = uri.query().and_then(|query| query.strip_prefix("since=")).map_or(Ok(0), str::parse);
    let turn = page.turns.history.clone();
    match since {
        // Serialize outside the lock: an hour of many routes is megabytes, and sampling must not wait for that.
        Ok(since) => {
            let write = move || {
                let excerpt = page.history(since);
                serde_json::to_vec(&excerpt).map(Bytes::from)
            };
            read(&turn, write).await
        }
        Err(_) => (StatusCode::BAD_REQUEST, "since must be a slot number\n").into_response(),
    }
}

const JSON: &str = "application/json";

fn answer(kind: &'static str, body: impl Into<Body>) -> Response {
    ([(CONTENT_TYPE, kind)], body.into()).into_response()
}

fn failed(why: &impl fmt::Display) -> Response {
    tracing::warn!(event = "health_failed", reason = %why, "cannot produce data for the status page");
    StatusCode::INTERNAL_SERVER_ERROR.into_response()
}
