//! One direction of a simulated TCP connection. Bytes arrive in order, delayed and split at arbitrary points, until it
//! breaks.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use msmq::Moment;
use test_support::packets::SeededRng;

#[derive(Default)]
pub(crate) struct SimulatedStream {
    flying: VecDeque<(Moment, Bytes)>,
    last_arrival: Moment,
    end: CloseState,
}

/// Whether and how this direction has closed.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum CloseState {
    /// Still open.
    #[default]
    Open,
    /// The receiver sees the end of the stream after the last byte.
    Told,
    /// The receiver sees no close and must rely on its timers.
    Silent,
}

/// An event at the receiving end of a simulated connection.
pub(crate) enum StreamEvent {
    Bytes(Bytes),
    End,
}

impl SimulatedStream {
    pub(crate) fn put(&mut self, now: Moment, mut bytes: Bytes, latency: Duration, chance: &mut SeededRng) {
        if self.end != CloseState::Open {
            return;
        }
        while !bytes.is_empty() {
            let whole = chance.percent(70);
            let length = if whole { bytes.len() } else { chance.between(1, bytes.len() as u64) as usize };
            let jitter = if chance.percent(10) { chance.below(300) } else { chance.below(3) };
            self.last_arrival = self.last_arrival.max(now + latency + Duration::from_millis(jitter));
            self.flying.push_back((self.last_arrival, bytes.split_to(length)));
        }
    }

    /// Closes this direction after the bytes in flight have arrived.
    pub(crate) fn finish(&mut self) {
        if self.end == CloseState::Open {
            self.end = CloseState::Told;
        }
    }

    /// Breaks the connection. Only a random prefix of the bytes in flight arrives.
    pub(crate) fn cut(&mut self, chance: &mut SeededRng) {
        let survivors = chance.below(self.flying.len() as u64 + 1) as usize;
        self.flying.truncate(survivors);
        if let Some((_, last)) = self.flying.back_mut() {
            last.truncate(chance.between(1, last.len() as u64) as usize);
        }
        self.end = if chance.percent(20) { CloseState::Silent } else { CloseState::Told };
    }

    pub(crate) fn next_arrival(&self) -> Option<Moment> {
        match self.flying.front() {
            Some((arrival, _)) => Some(*arrival),
            None => (self.end == CloseState::Told).then_some(self.last_arrival),
        }
    }

    pub(crate) fn take(&mut self, now: Moment) -> Option<StreamEvent> {
        if self.next_arrival()? > now {
            return None;
        }
        let Some((_, bytes)) = self.flying.pop_front() else {
            self.end = CloseState::Silent;
            return Some(StreamEvent::End);
        };
        Some(StreamEvent::Bytes(bytes))
    }
}
