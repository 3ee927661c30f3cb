//! Limits the bytes that a connection has read but its inlets have not yet handed out.
//!
//! RabbitMQ implements neither `prefetch-size` nor `channel.flow`, and lapin buffers everything it reads, so the limit
//! is enforced by pausing socket reads.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;

const LIMIT: u64 = 16 << 20;
/// How much more is read, in steps of [`LIMIT`], so that a stalled inlet does not hold up one that waits for deliveries.
const MAX_EXTRA: u64 = 256 << 20;
/// What lapin needs for a delivery besides its body. A large prefetch of small messages consists mostly of this.
const OVERHEAD: u32 = 2048;
/// The period of [`Backlog::tick`]; well below the shortest heartbeat.
pub(crate) const TICK: Duration = Duration::from_millis(250);
/// Bytes read per tick while paused, so that lapin does not report missed heartbeats.
const TRICKLE: usize = 64;
/// Number of ticks without progress after which a pending request or a waiting inlet overrides the limit.
const STALL_TICKS: u32 = 4;
/// RabbitMQ drops a connection after a write has blocked for 30 s. So after a pause of 20 s another [`LIMIT`] is read.
const MAX_PAUSE_TICKS: u32 = 80;

/// Byte count of a connection's buffered deliveries, shared by its stream and its inlets.
#[derive(Clone, Debug, Default)]
pub(crate) struct Backlog(Arc<Mutex<BacklogState>>);

#[derive(Debug, Default)]
struct BacklogState {
    channels: HashMap<u16, ChannelEntry>,
    last_serial: u64,
    bytes: u64,
    /// Size of the latest message. It may be incomplete, so it must not cause a pause.
    latest: u64,
    /// Added to [`LIMIT`] until the buffered deliveries are below that again.
    extra: u64,
    /// All bytes read from the socket.
    read: u64,
    requests: usize,
    paused_ticks: u32,
    stalled_ticks: u32,
    is_overridden: bool,
    is_disabled: bool,
    may_trickle: bool,
    reader: Option<Waker>,
}

#[derive(Debug, Default)]
struct ChannelEntry {
    /// Distinguishes channels that reuse a channel number.
    serial: u64,
    sizes: VecDeque<u32>,
    delivered: u64,
}

impl BacklogState {
    const fn is_paused(&self) -> bool {
        self.bytes.saturating_sub(self.latest) >= LIMIT + self.extra && !self.is_overridden && !self.is_disabled
    }

    fn entry(&mut self, account: &ChannelBacklog) -> Option<&mut ChannelEntry> {
        self.channels.get_mut(&account.channel).filter(|entry| entry.serial == account.serial)
    }

    fn remove(&mut self, channel: u16) {
        if let Some(entry) = self.channels.remove(&channel) {
            self.bytes -= entry.sizes.into_iter().map(u64::from).sum::<u64>();
            self.wake();
        }
    }

    fn wake(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

impl Backlog {
    /// Starts counting the deliveries of a channel.
    pub(crate) fn account(&self, channel: u16) -> ChannelBacklog {
        let mut state = self.0.lock();
        state.remove(channel);
        state.last_serial += 1;
        let serial = state.last_serial;
        state.channels.insert(channel, ChannelEntry { serial, ..ChannelEntry::default() });
        ChannelBacklog { backlog: self.clone(), channel, serial }
    }

    /// Counts a delivery whose content header was read.
    pub(crate) fn add(&self, channel: u16, size: u64) {
        let size = u32::try_from(size).unwrap_or(u32::MAX).saturating_add(OVERHEAD);
        let mut state = self.0.lock();
        let Some(entry) = state.channels.get_mut(&channel) else { return };
        entry.sizes.push_back(size);
        entry.delivered += 1;
        state.bytes += u64::from(size);
        state.latest = size.into();
    }

    /// Returns the maximum size of the next read.
    pub(crate) fn poll_allowance(&self, context: &Context<'_>) -> Poll<usize> {
        let mut state = self.0.lock();
        if !state.is_paused() {
            state.paused_ticks = 0;
            return Poll::Ready(usize::MAX);
        }
        if std::mem::take(&mut state.may_trickle) {
            return Poll::Ready(TRICKLE);
        }
        state.reader = Some(context.waker().clone());
        Poll::Pending
    }

    pub(crate) fn tick(&self) {
        let mut state = self.0.lock();
        if state.is_paused() {
            state.stalled_ticks = state.stalled_ticks.saturating_add(1);
            let is_stalled = state.stalled_ticks > STALL_TICKS;
            state.is_overridden = is_stalled && state.requests > 0;
            if is_stalled && state.extra < MAX_EXTRA && state.channels.values().any(|entry| entry.sizes.is_empty()) {
                state.extra += LIMIT;
            }
            state.may_trickle = true;
            state.paused_ticks += 1;
            if state.paused_ticks >= MAX_PAUSE_TICKS {
                state.channels.values_mut().flat_map(|entry| &mut entry.sizes).for_each(|size| *size = 0);
                state.bytes = 0;
            }
            state.wake();
        } else if state.bytes < LIMIT {
            state.extra = 0;
        }
    }

    pub(crate) fn on_read(&self, bytes: usize) {
        self.0.lock().read += bytes as u64;
    }

    /// Returns what has arrived so far on the connection, and on one of its channels.
    pub(crate) fn traffic(&self, channel: u16) -> Traffic {
        let state = self.0.lock();
        let deliveries = state.channels.get(&channel).map_or(0, |entry| entry.delivered);
        Traffic { bytes: state.read, deliveries, is_paused: state.is_paused() }
    }

    /// Marks a request as pending until the guard is dropped. Its reply may be queued behind the deliveries of a
    /// stalled inlet.
    pub(crate) fn request(&self) -> RequestGuard {
        self.0.lock().requests += 1;
        RequestGuard(self.clone())
    }

    /// Lets lapin read to the end of a connection that is closing.
    pub(crate) fn disable(&self) {
        let mut state = self.0.lock();
        state.is_disabled = true;
        state.wake();
    }
}

pub(crate) struct Traffic {
    /// The bytes of the whole connection.
    pub(crate) bytes: u64,
    /// The deliveries of the channel.
    pub(crate) deliveries: u64,
    pub(crate) is_paused: bool,
}

/// One channel's part of the backlog; released when dropped.
#[derive(Debug)]
pub(crate) struct ChannelBacklog {
    pub(crate) backlog: Backlog,
    channel: u16,
    serial: u64,
}

impl ChannelBacklog {
    pub(crate) fn release_oldest(&self) {
        let mut state = self.backlog.0.lock();
        if let Some(size) = state.entry(self).and_then(|entry| entry.sizes.pop_front()) {
            state.bytes -= u64::from(size);
            state.stalled_ticks = 0;
            state.wake();
        }
    }

    /// Returns the number of deliveries read on this channel.
    pub(crate) fn delivered(&self) -> u64 {
        self.backlog.0.lock().entry(self).map_or(0, |entry| entry.delivered)
    }
}

impl Drop for ChannelBacklog {
    fn drop(&mut self) {
        let mut state = self.backlog.0.lock();
        if state.entry(self).is_some() {
            state.remove(self.channel);
        }
    }
}

pub(crate) struct RequestGuard(Backlog);

impl Drop for RequestGuard {
    fn drop(&mut self) {
        let mut state = self.0.0.lock();
        state.requests -= 1;
        if state.requests == 0 {
            (state.is_overridden, state.stalled_ticks) = (false, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_paused(backlog: &Backlog) -> bool {
        backlog.0.lock().is_paused()
    }

    #[test]
    fn a_reused_channel_number_is_counted_separately() {
        let backlog = Backlog::default();
        let old = backlog.account(1);
        backlog.add(1, LIMIT);
        let new = backlog.account(1);
        backlog.add(1, u64::MAX);
        assert!(!is_paused(&backlog), "one message of any size passes");
        backlog.add(1, 1);
        old.release_oldest();
        drop(old);
        assert!(is_paused(&backlog));
        drop(new);
        assert!(!is_paused(&backlog));
    }

    #[test]
    fn a_pause_ends_before_the_broker_drops_the_connection() {
        let backlog = Backlog::default();
        let _account = backlog.account(1);
        for _ in 0..2 {
            (0..2).for_each(|_| backlog.add(1, LIMIT));
            (1..MAX_PAUSE_TICKS).for_each(|_| backlog.tick());
            assert!(is_paused(&backlog));
            backlog.tick();
            assert_eq!(backlog.poll_allowance(&Context::from_waker(Waker::noop())), Poll::Ready(usize::MAX));
        }
    }

    #[test]
    fn a_stalled_inlet_does_not_hold_up_one_that_waits() {
        let backlog = Backlog::default();
        let (stalled, _waiting) = (backlog.account(1), backlog.account(2));
        (0..2).for_each(|_| backlog.add(1, LIMIT));
        (0..STALL_TICKS).for_each(|_| backlog.tick());
        for _ in 0..MAX_EXTRA / LIMIT {
            assert!(is_paused(&backlog));
            backlog.tick();
            assert!(!is_paused(&backlog));
            backlog.add(1, LIMIT);
        }
        backlog.tick();
        assert!(is_paused(&backlog), "memory stays bounded");

        drop(stalled);
        backlog.tick();
        (0..2).for_each(|_| backlog.add(2, LIMIT));
        assert!(is_paused(&backlog), "the usual limit applies again");
    }

    #[test]
    fn a_request_overrides_the_limit_only_without_progress() {
        let backlog = Backlog::default();
        let (account, request) = (backlog.account(1), backlog.request());
        (0..4).for_each(|_| backlog.add(1, LIMIT));
        for _ in 0..2 {
            account.release_oldest();
            (0..STALL_TICKS).for_each(|_| backlog.tick());
            assert!(is_paused(&backlog));
        }
        backlog.tick();
        assert!(!is_paused(&backlog));
        drop(request);
        assert!(is_paused(&backlog));
    }
}
