//! Adds the request for acknowledgments to a message whose arrival is checked. That happens when it is sent, because only
//! the session shows the bridge's address.

use bytes::Bytes;
use msmq::net::Peer;
use msmq::wire::{AckRequest, QueueField, UserHeader, UserMessage};

use super::sender::OutgoingSender;
use crate::bridge::routes::outgoing_marks::{OutgoingMarks, may_check_arrival};
use crate::bridge::services::peers::addressing::address;
use crate::store::StoredMessage;

impl OutgoingSender {
    /// Returns the packet that asks, or `None` if the message is sent as it is. `admin` caches the session's
    /// administration queue.
    pub(super) fn asking(
        &self,
        stored: &StoredMessage,
        message: &UserMessage,
        peer: Peer,
        admin: &mut Option<QueueField>,
    ) -> Option<Bytes> {
        // An imported message can have any marks.
        if !OutgoingMarks::from_bits(stored.marks).checks_arrival || !may_check_arrival(message) {
            return None;
        }
        self.queue.sent_queue.get()?;
        let is_journaled = message.user.has(UserHeader::POSITIVE_SOURCE_JOURNAL);
        let is_request =
            self.queue.copies().on_send(stored.position, message.id(), is_journaled, self.context.clock.now());
        // A reload can change the name.
        admin.take_if(|_| is_request);
        let admin = admin.get_or_insert_with(|| {
            let name = self.context.arrival.administration_queue(peer.local.ip());
            self.queue.copies().answer_address = Some(name.address.clone());
            *self.queue.recipient() = Some(peer);
            QueueField::direct(&name)
        });
        let mut message = message.clone();
        address(&mut message, peer, &self.queue.name);
        message.user.admin = admin.clone();
        let positive = if is_request { AckRequest::POSITIVE_ARRIVAL } else { 0 };
        message.properties.ack_request = AckRequest(AckRequest::NEGATIVE_ARRIVAL | positive);
        // A packet of the greatest size has no room for the name.
        message.to_packet().inspect_err(|_| self.queue.copies().cancel(stored.position)).ok()
    }
}
