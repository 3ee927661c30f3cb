use std::collections::VecDeque;

use super::open::on_the_wire;

/// The number of recoverable messages that one acknowledgment can cover: the bits of `RecoverableMsgAckFlags`.
pub(super) const BIT_FIELD: u64 = 32;

/// The maximum number of unsettled recoverable messages that express ones may overtake. Each frees a slot in the
/// sender's window, and is resent if the session breaks.
const MOST_PASSED: usize = 64;

/// Tracks which received messages of a session are settled and acknowledged (MS-MQQB 3.1.1.4, 3.1.5.8.2, 3.1.5.8.7).
///
/// All messages are numbered from 1, and recoverable ones are also numbered separately. Both numbers are 16 bits on the
/// wire; here they never wrap.
///
/// INVARIANT: `acknowledged <= settled <= received` in both numberings, and a recoverable message counts as settled
/// only when all earlier ones are. This makes acknowledgments correct under every reading of the specification. A
/// sender deletes nothing unsafe, whether it treats `RecoverableMsgAckSeqNumber` as cumulative (3.1.5.5.3) or trusts
/// only the bits. And no recoverable message is acknowledged by its bit before `AckSequenceNumber` covers it,
/// which would leak a window slot in a sender that counts only that number (3.1.5.5.1).
///
/// `AckSequenceNumber` deletes only express messages (3.1.5.5.2), so it may pass unsettled recoverable messages to
/// reach a settled express one.
#[derive(Debug, Default)]
pub(super) struct ReceiveWindow {
    received: MessageCount,
    settled: MessageCount,
    acknowledged: MessageCount,
    /// The messages after `settled`, up to `received`.
    open: VecDeque<PendingMessage>,
    /// The recoverable messages that `settled.all` covers and `settled.recoverable` does not.
    passed: VecDeque<PendingMessage>,
}

/// A count of messages, and of the recoverable ones among them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct MessageCount {
    pub(super) all: u64,
    pub(super) recoverable: u64,
}

impl MessageCount {
    pub(super) const fn add(&mut self, recoverable: bool) {
        self.all += 1;
        self.recoverable += recoverable as u64;
    }
}

/// A received message that is unsettled, or waits for an earlier one to be settled.
#[derive(Clone, Copy, Debug)]
struct PendingMessage {
    number: u64,
    recoverable: bool,
    /// Whether the sender keeps the message even when `AckSequenceNumber` covers it.
    passable: bool,
    settled: bool,
}

/// The acknowledging fields of a `SessionHeader`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Acknowledgment {
    pub(super) sequence_number: u16,
    pub(super) recoverable_sequence_number: u16,
    pub(super) recoverable_bits: u32,
}

impl ReceiveWindow {
    /// Counts a received message and returns its number.
    pub(super) fn receive(&mut self, recoverable: bool) -> u64 {
        self.received.add(recoverable);
        // A sender may interpret the recoverable number 0 as "express".
        let passable = recoverable && on_the_wire(self.received.recoverable) != 0;
        self.open.push_back(PendingMessage { number: self.received.all, recoverable, passable, settled: false });
        self.received.all
    }

    /// Marks a message as settled. Ignores numbers that are not pending.
    pub(super) fn settle(&mut self, number: u64) {
        let was_passed = number <= self.settled.all;
        let places = if was_passed { &mut self.passed } else { &mut self.open };
        let index = places.binary_search_by_key(&number, |place| place.number).ok();
        let Some(place) = index.and_then(|index| places.get_mut(index)) else { return };
        place.settled = true;
        while self.passed.pop_front_if(|first| first.settled).is_some() {
            self.settled.recoverable += 1;
        }
        while let Some(first) = self.open.pop_front_if(|first| first.settled && self.passed.is_empty()) {
            self.settled.add(first.recoverable);
        }
        let recoverable = self.received.recoverable - self.settled.recoverable;
        if self.unsettled() as u64 > recoverable {
            self.pass_to_express();
        }
    }

    /// Advances over settled express messages that are preceded only by recoverable ones.
    fn pass_to_express(&mut self) {
        loop {
            let room = MOST_PASSED.saturating_sub(self.passed.len());
            let mut way = self.open.iter().take(room + 1).take_while(|place| place.settled || place.passable);
            let Some(express) = way.position(|place| !place.recoverable) else { return };
            self.passed.extend(self.open.drain(..=express).filter(|place| place.recoverable));
            self.settled.all += express as u64 + 1;
        }
    }

    /// Returns the count of received messages.
    pub(super) const fn received(&self) -> MessageCount {
        self.received
    }

    /// Returns the number of received messages that are unsettled or wait for an earlier unsettled one.
    pub(super) fn unsettled(&self) -> usize {
        self.passed.len() + self.open.len()
    }

    /// Returns the count of messages that are settled but not yet acknowledged.
    pub(super) const fn owed(&self) -> MessageCount {
        MessageCount {
            all: self.settled.all - self.acknowledged.all,
            recoverable: self.settled.recoverable - self.acknowledged.recoverable,
        }
    }

    /// Returns the count of messages that are received but not yet acknowledged.
    pub(super) const fn unacknowledged(&self) -> MessageCount {
        MessageCount {
            all: self.received.all - self.acknowledged.all,
            recoverable: self.received.recoverable - self.acknowledged.recoverable,
        }
    }

    /// Acknowledges the settled messages, up to the 32 recoverable ones that the bit field can cover.
    pub(super) fn acknowledge(&mut self) -> Acknowledgment {
        let recoverable = self.owed().recoverable.min(BIT_FIELD);
        // 0 with no bit set means "none since the last header".
        let first = if recoverable == 0 { 0 } else { self.acknowledged.recoverable + 1 };
        self.acknowledged.all = self.settled.all;
        self.acknowledged.recoverable += recoverable;
        Acknowledgment {
            sequence_number: on_the_wire(self.acknowledged.all),
            recoverable_sequence_number: on_the_wire(first),
            recoverable_bits: ((1_u64 << recoverable) - 1) as u32,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acknowledgments_stop_at_the_first_unsettled_message() {
        let mut inbound = ReceiveWindow::default();
        let numbers: Vec<u64> = [true, false, true, true].map(|recoverable| inbound.receive(recoverable)).into();
        assert_eq!(numbers, [1, 2, 3, 4]);
        inbound.settle(4);
        inbound.settle(3);
        inbound.settle(1);
        assert_eq!(inbound.owed(), MessageCount { all: 1, recoverable: 1 });
        assert_eq!(inbound.unsettled(), 3);
        inbound.settle(2);
        assert_eq!(inbound.owed(), MessageCount { all: 4, recoverable: 3 });
        let acknowledgment = inbound.acknowledge();
        assert_eq!(
            acknowledgment,
            Acknowledgment { sequence_number: 4, recoverable_sequence_number: 1, recoverable_bits: 0b111 }
        );
        assert_eq!(inbound.owed(), MessageCount::default());
    }

    #[test]
    fn settling_an_unknown_or_settled_number_has_no_effect() {
        let mut inbound = ReceiveWindow::default();
        inbound.receive(true);
        for number in [0, 2, u64::MAX] {
            inbound.settle(number);
        }
        assert_eq!(inbound.owed(), MessageCount::default());
        inbound.settle(1);
        inbound.settle(1);
        assert_eq!(inbound.owed(), MessageCount { all: 1, recoverable: 1 });
    }

    #[test]
    fn one_acknowledgment_covers_32_recoverable_messages() {
        let mut inbound = ReceiveWindow::default();
        for _ in 0..70 {
            let number = inbound.receive(true);
            inbound.settle(number);
        }
        let bases: Vec<(u16, u32)> = (0..4)
            .map(|_| inbound.acknowledge())
            .map(|acknowledgment| {
                assert_eq!(acknowledgment.sequence_number, 70);
                (acknowledgment.recoverable_sequence_number, acknowledgment.recoverable_bits)
            })
            .collect();
        assert_eq!(bases, [(1, u32::MAX), (33, u32::MAX), (65, 0b11_1111), (0, 0)]);
    }
}
