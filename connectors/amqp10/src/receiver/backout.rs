//! Moves refused messages to a backout queue, for a broker that does not support the outcome `rejected`.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use connector_api::DeliveryError;
use connector_api::amqp10::{EncodedValue, Section, code};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use crate::direction::Direction;
use crate::outlet::OutletHandle;
use crate::sender::Content;
use crate::writer::Writer;

/// Beyond this many bytes of unsettled messages, their copies count as buffered.
const MAX_KEPT: usize = 48 << 20;
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The positions of `ttl` in the header, and of `to` and `absolute-expiry-time` in the properties section.
const TTL: usize = 2;
const TO: usize = 2;
const EXPIRY_TIME: usize = 8;

pub(super) struct Backout {
    direction: Arc<Direction>,
    route: String,
    source: String,
    queue: String,
    outlet: Option<OutletHandle>,
    /// The unsettled messages, by delivery id.
    kept: BTreeMap<u32, Bytes>,
    kept_bytes: usize,
    moving: FuturesUnordered<BoxFuture<'static, (u32, Result<(), DeliveryError>)>>,
    /// Messages that could not be moved. They stay unsettled, so that they are neither lost nor delivered again.
    failed: BTreeSet<u32>,
    /// The time since a move last began or ended.
    since_progress: Duration,
    since_retry: Duration,
    last_failure: String,
}

impl Backout {
    pub(super) fn new(direction: &Arc<Direction>, route: &str, source: &str, queue: String) -> Self {
        Self {
            direction: Arc::clone(direction),
            route: route.to_owned(),
            source: source.to_owned(),
            queue,
            outlet: None,
            kept: BTreeMap::new(),
            kept_bytes: 0,
            moving: FuturesUnordered::new(),
            failed: BTreeSet::new(),
            since_progress: Duration::ZERO,
            since_retry: Duration::ZERO,
            last_failure: String::new(),
        }
    }

    pub(super) fn keep(&mut self, id: u32, payload: Bytes) {
        self.kept_bytes += payload.len();
        self.kept_bytes -= self.kept.insert(id, payload).map_or(0, |replaced| replaced.len());
    }

    pub(super) fn forget(&mut self, id: u32) {
        self.kept_bytes -= self.kept.remove(&id).map_or(0, |payload| payload.len());
    }

    pub(super) const fn excess_bytes(&self) -> usize {
        self.kept_bytes.saturating_sub(MAX_KEPT)
    }

    /// Returns the number of refused messages that are not settled yet.
    pub(super) fn unsettled(&self) -> u32 {
        (self.moving.len() + self.failed.len()) as u32
    }

    /// Returns whether a move is worth waiting for. One that gets no credit must not keep the inlet from closing.
    pub(super) fn is_moving(&self) -> bool {
        !self.moving.is_empty() && self.since_progress < self.direction.settings.broker.confirm_timeout
    }

    pub(super) fn start(&mut self, id: u32) {
        let Some(payload) = self.kept.get(&id).and_then(|payload| readdressed(payload, &self.queue)) else {
            return self.on_failure(id, "the message is malformed or too large");
        };
        self.since_progress = Duration::ZERO;
        self.outlet.take_if(|outlet| outlet.has_ended());
        let open = || OutletHandle::open(Arc::clone(&self.direction), format!("{} (backout)", self.route));
        let content = Content::Encoded { to: format!("queue://{}", self.queue), payload };
        let settlements = self.outlet.get_or_insert_with(open).submit([content]);
        self.moving
            .extend(settlements.into_iter().map(|settlement| settlement.map(move |outcome| (id, outcome)).boxed()));
    }

    /// Waits for the end of a move. Returns the delivery id if the backout queue has the message. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<u32> {
        let ended = self.moving.next().await;
        match ended.inspect(|_| self.since_progress = Duration::ZERO) {
            Some((id, Ok(()))) => return Some(id),
            Some((id, Err(error))) => self.on_failure(id, &error.to_string()),
            None => pending().await,
        }
        None
    }

    pub(super) fn pass(&mut self, time: Duration) {
        self.since_progress += time;
        self.since_retry += time;
        if self.since_retry >= RETRY_INTERVAL {
            self.since_retry = Duration::ZERO;
            for id in std::mem::take(&mut self.failed) {
                self.start(id);
            }
        }
    }

    fn on_failure(&mut self, id: u32, reason: &str) {
        self.failed.insert(id);
        if self.last_failure != reason {
            reason.clone_into(&mut self.last_failure);
            let Self { route, source: queue, queue: backout_queue, .. } = &*self;
            tracing::warn!(
                event = "backout_failed",
                route,
                queue,
                backout_queue,
                reason,
                "cannot move a failed message to the backout queue; it stays in its queue"
            );
        }
    }
}

/// Returns the message with another `to`, which IBM MQ requires and prefers to the link's target. It gets no expiry, so
/// that it stays in the backout queue.
pub(super) fn readdressed(mut rest: &[u8], to: &str) -> Option<Bytes> {
    let (mut header, mut properties, mut others) = (Vec::new(), Vec::new(), Vec::new());
    while !rest.is_empty() {
        let before = rest;
        match EncodedValue::take_section(&mut rest)? {
            (Section::Header, list) => header = list.children()?,
            (Section::Properties, list) => properties = list.children()?,
            // IBM MQ accepts no annotations.
            (Section::DeliveryAnnotations | Section::Annotations, _) => {}
            _ => others.extend_from_slice(&before[..before.len() - rest.len()]),
        }
    }
    if let Some(expiry_time) = properties.get_mut(EXPIRY_TIME) {
        *expiry_time = EncodedValue { code: code::NULL, data: &[] };
    }
    let mut out = Writer(Vec::new());
    write_replacing(out.section(Section::Header), &header, TTL, None);
    write_replacing(out.section(Section::Properties), &properties, TO, Some(to));
    out.0.extend_from_slice(&others);
    Some(out.0.into())
}

/// Writes a list of simple fields, with one of them replaced.
fn write_replacing(out: &mut Writer, fields: &[EncodedValue<'_>], position: usize, text: Option<&str>) {
    let count = fields.len().max(position + 1);
    out.compound(code::LIST32, count, |out| {
        for index in 0..count {
            match fields.get(index) {
                _ if index == position => out.text(text),
                Some(field) if field.code >= code::BINARY8 => out.variable(field.code & !code::WIDE, field.data),
                Some(field) => out.fixed(field.code, field.data),
                None => out.null(),
            }
        }
    });
}
