//! Passes copies of routed messages to `mqbridge tap`. A route never waits for a tap's reader.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use msmq::net::Clock;
use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

const MAX_TAPS: usize = 8;
/// Bytes that may wait for one reader.
const MAX_WAITING: usize = 4 << 20;
/// Bytes of a body that are copied.
const MAX_BODY: usize = 64 << 10;
/// Bytes of a name, label or reason that are kept.
const MAX_TEXT: usize = 1024;

/// A tap's description of one message and its outcome. Headers are omitted, because they hold encrypted keys and
/// application data.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct TapEvent {
    /// `published`, `taken`, `refused` or `set-aside`.
    pub(crate) outcome: String,
    pub(crate) message_id: Option<String>,
    /// The `message-id` of a delivery from the broker.
    pub(crate) foreign_id: Option<String>,
    /// The MSMQ queue that the message is addressed to.
    pub(crate) queue: Option<String>,
    pub(crate) exchange: Option<String>,
    pub(crate) routing_key: Option<String>,
    pub(crate) label: Option<String>,
    /// Size of the body as it leaves.
    pub(crate) bytes: Option<usize>,
    pub(crate) signed: Option<bool>,
    /// The cipher of the body as it arrived.
    pub(crate) encryption_in: Option<String>,
    /// The cipher of the body as it leaves.
    pub(crate) encryption_out: Option<String>,
    pub(crate) redelivered: Option<bool>,
    pub(crate) reason: Option<String>,
}

impl TapEvent {
    /// Truncates long strings, and returns the approximate memory used.
    fn shorten(&mut self) -> usize {
        let Self { message_id, foreign_id, queue, exchange, routing_key, label, reason, .. } = self;
        let mut size = size_of::<BufferedTapEvent>();
        for text in [message_id, foreign_id, queue, exchange, routing_key, label, reason].into_iter().flatten() {
            if text.len() > MAX_TEXT {
                *text = text.split_at(text.floor_char_boundary(MAX_TEXT)).0.to_owned() + "…";
            }
            size += text.capacity();
        }
        size
    }
}

/// A body as it leaves the bridge, and its MSMQ body type.
pub(crate) type BodyRef<'a> = (&'a [u8], u32);

/// A message that is buffered for a tap's reader.
#[derive(Debug)]
pub(crate) struct BufferedTapEvent {
    /// When the message was seen, as time since the Unix epoch.
    pub(crate) time: Duration,
    /// Empty if the message was for no route.
    pub(crate) route: String,
    pub(crate) passage: TapEvent,
    /// The beginning of the body, and the body type. Only for a tap with bodies.
    pub(crate) body: Option<(Vec<u8>, u32)>,
    /// The number of following messages that were dropped because the buffer was full.
    pub(crate) lost_after: u64,
    size: usize,
}

/// The attached taps.
#[derive(Debug, Default)]
pub(crate) struct Taps {
    is_tapped: AtomicBool,
    attached: RwLock<Vec<Arc<Tap>>>,
}

#[derive(Debug)]
struct Tap {
    /// `None` for all routes.
    route: Option<String>,
    bodies: bool,
    clock: Clock,
    waiting: Mutex<TapBuffer>,
    filled: Notify,
}

#[derive(Debug, Default)]
struct TapBuffer {
    messages: VecDeque<BufferedTapEvent>,
    bytes: usize,
}

#[derive(Debug, thiserror::Error)]
#[error("{MAX_TAPS} taps are attached already; end one of them")]
pub(crate) struct TooManyTaps;

impl Taps {
    /// Offers a message of `route` to the taps. `describe` is called only for a tap that wants it and has space.
    #[inline]
    pub(crate) fn offer<'a>(&self, route: &str, describe: impl Fn() -> (TapEvent, Option<BodyRef<'a>>)) {
        if self.is_tapped.load(Ordering::Relaxed) {
            self.distribute(route, &describe);
        }
    }

    #[cold]
    fn distribute<'a>(&self, route: &str, describe: &dyn Fn() -> (TapEvent, Option<BodyRef<'a>>)) {
        let attached = self.attached.read();
        for tap in attached.iter().filter(|tap| tap.route.as_ref().is_none_or(|wanted| wanted == route)) {
            if tap.count_if_full() {
                continue;
            }
            let (mut passage, body) = describe();
            // A copy, because a slice would keep the whole packet in memory.
            let body = body.filter(|_| tap.bodies);
            let body = body.map(|(bytes, body_type)| (bytes.get(..MAX_BODY).unwrap_or(bytes).to_vec(), body_type));
            let size = passage.shorten() + route.len() + body.as_ref().map_or(0, |(bytes, _)| bytes.len());
            let (time, route) = (tap.clock.since_epoch(), route.to_owned());
            let mut waiting = tap.waiting.lock();
            waiting.bytes += size;
            waiting.messages.push_back(BufferedTapEvent { time, route, passage, body, lost_after: 0, size });
            drop(waiting);
            tap.filled.notify_one();
        }
    }

    /// Attaches a tap until the result is dropped. It finds routes by name, so it outlives reloads.
    pub(crate) fn attach(
        &self,
        route: Option<String>,
        bodies: bool,
        clock: Clock,
    ) -> Result<TapReader<'_>, TooManyTaps> {
        let mut attached = self.attached.write();
        if attached.len() >= MAX_TAPS {
            return Err(TooManyTaps);
        }
        let tap = Arc::new(Tap { route, bodies, clock, waiting: Mutex::default(), filled: Notify::new() });
        attached.push(Arc::clone(&tap));
        self.is_tapped.store(true, Ordering::Relaxed);
        Ok(TapReader { taps: self, tap })
    }
}

impl Tap {
    /// Counts a lost message, and returns true, if the reader is too far behind.
    fn count_if_full(&self) -> bool {
        let mut waiting = self.waiting.lock();
        let is_full = waiting.bytes >= MAX_WAITING;
        if let Some(last) = waiting.messages.back_mut().filter(|_| is_full) {
            last.lost_after += 1;
        }
        is_full
    }
}

/// The reading end of a tap.
#[derive(Debug)]
pub(crate) struct TapReader<'a> {
    taps: &'a Taps,
    tap: Arc<Tap>,
}

impl TapReader<'_> {
    /// Removes and returns the oldest buffered message.
    pub(crate) fn pop(&self) -> Option<BufferedTapEvent> {
        let mut waiting = self.tap.waiting.lock();
        let tapped = waiting.messages.pop_front()?;
        waiting.bytes -= tapped.size;
        Some(tapped)
    }

    /// Resolves when a message may be waiting. Cancel safe.
    pub(crate) async fn filled(&self) {
        self.tap.filled.notified().await;
    }
}

impl Drop for TapReader<'_> {
    fn drop(&mut self) {
        let mut attached = self.taps.attached.write();
        attached.retain(|tap| !Arc::ptr_eq(tap, &self.tap));
        self.taps.is_tapped.store(!attached.is_empty(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_described_or_copied_unless_a_tap_wants_it() {
        let taps = Taps::default();
        taps.offer("orders", || panic!("there is no tap"));
        let tap = taps.attach(Some("orders".to_owned()), false, Clock::start()).unwrap();
        taps.offer("other", || panic!("it is for another route"));
        taps.offer("orders", || (TapEvent::default(), Some((b"secret".as_slice(), 0))));
        assert_eq!(tap.pop().unwrap().body, None);
        drop(tap);
        assert!(!taps.is_tapped.load(Ordering::Relaxed));
    }

    #[test]
    fn memory_is_bounded_and_every_lost_message_is_counted() {
        let (taps, body) = (Taps::default(), vec![0; 4 << 20]);
        let attach = || taps.attach(None, true, Clock::start());
        let attached: Vec<_> = (0..MAX_TAPS).map(|_| attach().unwrap()).collect();
        assert!(attach().is_err());
        for _ in 0..1000 {
            let passage = || TapEvent { reason: Some("é".repeat(50_000)), ..TapEvent::default() };
            taps.offer("orders", || (passage(), Some((body.as_slice(), 0))));
        }
        for tap in attached {
            let kept: Vec<_> = std::iter::from_fn(|| tap.pop()).collect();
            assert!((60..=64).contains(&kept.len()), "{}", kept.len());
            assert_eq!(kept.len() as u64 + kept.last().unwrap().lost_after, 1000);
        }
    }
}
