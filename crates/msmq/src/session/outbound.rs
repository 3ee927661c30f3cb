use std::collections::VecDeque;

use super::inbound::MessageCount;
use super::{CloseCause, Event, SendToken};
use crate::wire::SessionHeader;

/// Numbers are compared modulo 2^16, so no more than half of them may be unacknowledged at a time.
pub(super) const HALF_RANGE: u16 = 0x7FFF;

/// Tracks which sent messages of a session are acknowledged (MS-MQQB 3.1.1.4, 3.1.5.5, 3.1.7.1).
#[derive(Debug)]
pub(super) struct SendWindow {
    /// The smaller of the local window and the peer's.
    window: u16,
    own_window: u16,
    sent: MessageCount,
    /// Every message up to this number is covered by an `AckSequenceNumber`.
    covered: u64,
    /// The express messages after `covered`, with their numbers.
    express: VecDeque<(u64, SendToken)>,
    /// The recoverable messages from the first unacknowledged one up to `sent.recoverable`; `None` for those already
    /// acknowledged.
    recoverable: VecDeque<Option<SendToken>>,
    /// Whether a send was refused since the window last had space.
    was_refused: bool,
}

impl SendWindow {
    pub(super) fn new(own_window: u16, peer_window: u16) -> Self {
        let mut outbound = Self {
            window: 0,
            own_window,
            sent: MessageCount::default(),
            covered: 0,
            express: VecDeque::new(),
            recoverable: VecDeque::new(),
            was_refused: false,
        };
        outbound.set_peer_window(peer_window);
        outbound
    }

    /// Applies the window from the peer's parameters or from a `SessionHeader`. A window of 0 would stall the
    /// session and is raised to 1, the legal minimum.
    pub(super) fn set_peer_window(&mut self, window: u16) {
        self.window = window.clamp(1, HALF_RANGE).min(self.own_window.max(1));
    }

    /// Returns the effective window size.
    pub(super) const fn window(&self) -> u16 {
        self.window
    }

    /// Returns the count of sent messages.
    pub(super) const fn sent(&self) -> MessageCount {
        self.sent
    }

    /// Returns the number of sent messages that are not yet acknowledged.
    pub(super) fn waiting(&self) -> usize {
        self.express.len() + self.recoverable.iter().flatten().count()
    }

    /// Returns whether any sent message is unacknowledged.
    pub(super) fn is_waiting(&self) -> bool {
        !self.express.is_empty() || !self.recoverable.is_empty()
    }

    /// Returns how many more messages may be sent now.
    ///
    /// A message keeps its window slot until all its acknowledgments, and those of earlier recoverable messages, have
    /// arrived. So at most one window is held, even if the peer never advances `AckSequenceNumber`, never confirms
    /// storage, or skips a message.
    pub(super) fn window_left(&self) -> usize {
        let uncovered = usize::try_from(self.sent.all - self.covered).unwrap_or(usize::MAX);
        usize::from(self.window).saturating_sub(uncovered.max(self.express.len() + self.recoverable.len()))
    }

    /// Returns whether one more message may be sent now. If not, [`Self::take_writable`] reports when it may.
    pub(super) fn has_window_slot(&mut self) -> bool {
        let room = self.window_left() > 0;
        self.was_refused |= !room;
        room
    }

    /// Returns `true` once when the window has space again after a refused send.
    pub(super) fn take_writable(&mut self) -> bool {
        let writable = self.was_refused && self.window_left() > 0;
        self.was_refused &= !writable;
        writable
    }

    /// Records a sent message.
    pub(super) fn send(&mut self, token: SendToken, recoverable: bool) {
        self.sent.add(recoverable);
        if recoverable {
            self.recoverable.push_back(Some(token));
        } else {
            self.express.push_back((self.sent.all, token));
        }
    }

    /// Applies the acknowledgments of a `SessionHeader` (3.1.5.5.1 to 3.1.5.5.3).
    ///
    /// `AckSequenceNumber` acknowledges express messages. A recoverable message is acknowledged only by its own bit:
    /// `RecoverableMsgAckSeqNumber` alone acknowledges nothing.
    pub(super) fn acknowledged(
        &mut self,
        header: &SessionHeader,
        events: &mut VecDeque<Event>,
    ) -> Result<(), CloseCause> {
        let number = header.ack_sequence_number;
        let Some(covered) = sent_number(self.sent.all, number) else {
            return Err(CloseCause::FalseAck { what: "message", number });
        };
        // Validate first, so that nothing of an invalid header is applied.
        let is_invalid = |number: &u16| !matches!(sent_number(self.sent.recoverable, *number), Some(1..));
        if let Some(number) = header.recoverable_acknowledged().find(is_invalid) {
            return Err(CloseCause::FalseAck { what: "recoverable message", number });
        }
        self.covered = self.covered.max(covered);
        while let Some((_, token)) = self.express.pop_front_if(|(number, _)| *number <= self.covered) {
            events.push_back(Event::Acknowledged(token));
        }
        for number in header.recoverable_acknowledged() {
            let acknowledged = sent_number(self.sent.recoverable, number).unwrap_or_default();
            let from_the_end = usize::try_from(self.sent.recoverable - acknowledged + 1).unwrap_or(usize::MAX);
            let place = self.recoverable.len().checked_sub(from_the_end).and_then(|at| self.recoverable.get_mut(at));
            // `None` if it was already acknowledged.
            events.extend(place.and_then(Option::take).map(Event::Acknowledged));
        }
        while self.recoverable.pop_front_if(|place| place.is_none()).is_some() {}
        Ok(())
    }
}

/// Returns the latest number up to `sent` whose low 16 bits are `wire`. Returns `None` if that is half the range or
/// more behind, which means that it is ahead of `sent`.
fn sent_number(sent: u64, wire: u16) -> Option<u64> {
    let back = (sent as u16).wrapping_sub(wire);
    (back <= HALF_RANGE).then(|| sent.checked_sub(u64::from(back))).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_compared_modulo_2_to_the_16() {
        assert_eq!(sent_number(0, 0), Some(0));
        assert_eq!(sent_number(0, 1), None);
        assert_eq!(sent_number(3, 2), Some(2));
        assert_eq!(sent_number(3, 0xFFFF), None);
        assert_eq!(sent_number(0x1_0000, 0), Some(0x1_0000));
        assert_eq!(sent_number(0x1_0002, 0xFFFF), Some(0xFFFF));
        assert_eq!(sent_number(0x1_0002, 3), None);
        assert_eq!(sent_number(0x1_7FFF, 0), Some(0x1_0000));
        assert_eq!(sent_number(0x1_8000, 0), None);
    }
}
