//! Decides which packet of a takeover to send next. The packets are not rows of an outgoing queue, and have the numbers of
//! another sequence, so the queue's transmitter cannot send them.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use msmq::sequence::SequencePosition;

/// A destination acknowledges within ten seconds (MS-MQQB 3.1.3.2), but the acknowledgment can be lost or go to the former
/// bridge. Each repetition of a message asks for another one.
pub(crate) const REPEAT_INTERVAL: Duration = Duration::from_secs(10);
/// After this many repetitions, all open messages are repeated: the destination rejects the last if it has ignored another.
const REPEATS_OF_LAST: u32 = 6;

#[derive(Debug)]
pub(crate) struct Retransmission<T> {
    packets: BTreeMap<u32, (T, SequencePosition)>,
    acknowledged: u32,
    sent: u32,
    repeats: u32,
}

impl<T: Clone> Retransmission<T> {
    pub(crate) const fn new() -> Self {
        Self { packets: BTreeMap::new(), acknowledged: 0, sent: 0, repeats: 0 }
    }

    pub(crate) fn push(&mut self, packet: T, position: SequencePosition) {
        self.packets.insert(position.number, (packet, position));
    }

    /// Returns `None` if nothing is to be sent before the next packet or [`Self::on_silence`].
    pub(crate) fn poll(&mut self) -> Option<(T, SequencePosition)> {
        let (number, (packet, position)) = self.packets.range((Bound::Excluded(self.sent), Bound::Unbounded)).next()?;
        self.sent = *number;
        // The name may have moved to a machine that does not know the acknowledged messages.
        let previous = if position.previous > self.acknowledged { position.previous } else { 0 };
        Some((packet.clone(), SequencePosition { previous, ..*position }))
    }

    pub(crate) const fn on_session_opened(&mut self) {
        self.sent = self.acknowledged;
    }

    /// To be called when nothing was sent for [`REPEAT_INTERVAL`].
    pub(crate) fn on_silence(&mut self) {
        self.repeats = (self.repeats + 1) % REPEATS_OF_LAST;
        self.sent = self.sent.saturating_sub(1);
        if self.repeats == 0 {
            self.sent = self.sent.min(self.acknowledged);
        }
    }

    pub(crate) fn on_order_ack(&mut self, number: u32) {
        self.acknowledged = number.min(self.last_number());
    }

    pub(crate) fn is_acknowledged(&self) -> bool {
        self.acknowledged >= self.last_number()
    }

    fn last_number(&self) -> u32 {
        self.packets.last_key_value().map_or(0, |(number, _)| *number)
    }
}

#[cfg(test)]
mod tests {
    use msmq::wire::TxSequenceId;

    use super::*;

    #[test]
    fn a_new_session_names_no_acknowledged_message_as_predecessor() {
        let mut packets = Retransmission::new();
        for number in 1..=4 {
            packets.push((), SequencePosition { id: TxSequenceId::default(), number, previous: number - 1 });
            assert_eq!(packets.poll().unwrap().1.previous, number - 1);
        }
        packets.on_order_ack(2);
        packets.on_session_opened();
        let resent: Vec<_> = std::iter::from_fn(|| packets.poll()).map(|((), it)| (it.previous, it.number)).collect();
        assert_eq!(resent, [(0, 3), (3, 4)]);
    }
}
