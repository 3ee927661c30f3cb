//! Finds the messages that expire while they wait.
//!
//! While the route is behind, a second cursor reads each message once and notes its deadline. If there are too many deadlines,
//! the earliest are kept, and the queue is read again when those have passed. A route that keeps up reads nothing twice.

use std::collections::BTreeMap;
use std::time::Duration;

use msmq::Moment;

use super::READ_BYTES;
use crate::store::Position;

const TICK: Duration = Duration::from_millis(500);
/// A route is behind if its backlog would take more ticks than this at the present rate.
const BACKLOG_TICKS: u64 = 20;
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// Seconds that the wall clock may gain between two ticks by rounding.
const CLOCK_TOLERANCE: u64 = 2;

#[derive(Debug, Default)]
pub(super) struct ExpiryTracker {
    /// Sizes by deadline. May contain messages that have left the queue.
    deadlines: BTreeMap<(Moment, Position), usize>,
    capacity: usize,
    /// The earliest deadline that may be missing from `deadlines`.
    rescan_at: Option<Moment>,
    needs_rewind: bool,
    is_scanning: bool,
    was_empty: bool,
    /// `None` while the queue is empty.
    next_tick: Option<Moment>,
    /// Set while work remains. One step per timer event leaves time for confirms.
    next_step: Option<Moment>,
    /// Deadlines count as passed up to here, so that messages expire in batches.
    last_tick: Moment,
    /// Messages forwarded since the last tick or failure.
    forwarded: u64,
    /// Wall clock minus steady clock at the last tick.
    clock_offset: Option<u64>,
}

impl ExpiryTracker {
    pub(super) fn new(capacity: usize) -> Self {
        Self { capacity, ..Self::default() }
    }

    pub(super) fn deadline(&self) -> Option<Moment> {
        self.next_step.or(self.next_tick)
    }

    pub(super) fn start(&mut self, now: Moment) {
        self.next_tick.get_or_insert(now + TICK);
    }

    pub(super) const fn forwarded(&mut self) {
        self.forwarded += 1;
    }

    pub(super) const fn route_failed(&mut self) {
        self.forwarded = 0;
    }

    /// Returns whether a step is due.
    pub(super) fn on_timer(&mut self, now: Moment, unix_now: u64, depth: u64) -> bool {
        let has_work = self.next_step.take().is_some();
        if self.next_tick.is_none_or(|tick| now < tick) {
            return has_work;
        }
        (self.last_tick, self.next_tick) = (now, Some(now + TICK));
        let offset = unix_now.saturating_sub(now.since_start().as_secs());
        let has_jumped =
            self.clock_offset.replace(offset).is_some_and(|old| offset.saturating_sub(old) > CLOCK_TOLERANCE);
        let is_used_up = |at: Moment| at <= now && self.deadlines.keys().next().is_none_or(|(first, _)| *first > at);
        self.was_empty = depth == 0;
        if self.was_empty || has_jumped || !self.is_scanning && self.rescan_at.is_some_and(is_used_up) {
            self.deadlines.clear();
            (self.rescan_at, self.needs_rewind) = (None, true);
        }
        let is_behind = depth > std::mem::take(&mut self.forwarded).saturating_mul(BACKLOG_TICKS);
        self.is_scanning = is_behind || self.was_empty;
        true
    }

    /// If a scan is due, returns whether it starts at the head of the queue.
    pub(super) fn take_scan(&mut self) -> Option<bool> {
        self.is_scanning.then(|| std::mem::take(&mut self.needs_rewind))
    }

    pub(super) fn scanned(&mut self, now: Moment, count: usize, is_end: bool) {
        self.is_scanning = !is_end;
        self.was_empty &= count == 0;
        if self.was_empty && is_end {
            self.next_tick = None;
        } else if count > 0 {
            self.next_step = Some(now);
        }
    }

    pub(super) fn insert(&mut self, now: Moment, time_left: Duration, position: Position, size: usize) {
        let deadline = if time_left.is_zero() { self.last_tick } else { now + time_left };
        self.deadlines.insert((deadline, position), size);
        if self.deadlines.len() > self.capacity
            && let Some(((evicted, _), _)) = self.deadlines.pop_last()
        {
            self.rescan_at = Some(self.rescan_at.map_or(evicted, |at| at.min(evicted)));
        }
    }

    /// Takes a batch of passed deadlines. Busy messages are checked again at the next tick.
    pub(super) fn take_due(&mut self, now: Moment, limit: usize, is_busy: impl Fn(Position) -> bool) -> Vec<Position> {
        let (mut due, mut bytes) = (Vec::new(), 0);
        while due.len() < limit
            && bytes < READ_BYTES
            && let Some(first) = self.deadlines.first_entry().filter(|first| first.key().0 <= self.last_tick)
        {
            let ((_, position), size) = first.remove_entry();
            if is_busy(position) {
                self.deadlines.insert((self.last_tick + TICK, position), size);
            } else {
                due.push(position);
                bytes += size;
                self.next_step = Some(now);
            }
        }
        due.sort_unstable();
        due.dedup();
        due
    }

    /// Continues with the next batch at once.
    pub(super) fn resume(&mut self, now: Moment) {
        if self.next_tick.is_some_and(|tick| tick <= self.last_tick + TICK) {
            self.next_step = Some(now);
        }
    }

    /// Waits after a failure of the store or the refusal exchange.
    pub(super) fn pause(&mut self, now: Moment) {
        (self.next_step, self.next_tick) = (None, Some(now + RETRY_DELAY));
    }

    pub(super) fn scan_failed(&mut self, now: Moment) {
        self.rescan_at = Some(self.last_tick);
        self.pause(now);
    }
}
