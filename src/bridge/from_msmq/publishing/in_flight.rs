use std::task::Poll;

use bytes::Bytes;
use connector_api::{BurstSettlement, DeliveryError};
use msmq::Moment;
use msmq::wire::{MessageClass, MessageId};

use super::bursts::Bursts;
use super::refusal_exchange::{DivertedMessage, RefusalExchanges};
use super::set_aside::UndeliverableMessage;
use crate::bridge::services::stored_packet::SessionMessage;
use crate::store::Position;

/// Published messages that await the broker's confirm, in queue order.
pub(super) struct InFlight {
    settlements: Bursts<PublishTicket>,
    refusals: RefusalExchanges,
}

/// A batch of messages that the broker has confirmed or refused.
pub(super) struct SettledBatch {
    pub(super) delivered: Vec<(PublishTicket, Result<(), DeliveryError>)>,
    pub(super) diverted: Vec<DivertedMessage>,
}

/// Identifies a published message until the broker settles it.
#[derive(Debug)]
pub(crate) struct PublishTicket {
    pub(crate) position: Position,
    pub(crate) id: MessageId,
    pub(crate) packet: Bytes,
    /// Size counted against the memory limit. A converted body may be larger than the packet.
    pub(crate) size: usize,
    /// Arrival time in Unix seconds.
    pub(crate) received_at: u64,
    /// When the message was passed to the connector.
    pub(crate) handed_over: Moment,
    /// The message, when its sender asked for acknowledgments.
    pub(crate) asks: Option<SessionMessage>,
    /// See [`UndeliverableMessage::proof`].
    pub(crate) proof: Option<u8>,
}

impl PublishTicket {
    /// Marks the message as undeliverable, with the acknowledgment class for its sender.
    pub(crate) fn undeliverable(self, class: MessageClass, reason: String) -> UndeliverableMessage {
        UndeliverableMessage {
            position: self.position,
            id: Some(self.id),
            packet: self.packet,
            message: self.asks,
            class,
            reason,
            is_repeat: false,
            proof: self.proof,
            refusal: None,
        }
    }
}

impl InFlight {
    pub(crate) fn new(refusals: RefusalExchanges) -> Self {
        Self { settlements: Bursts::new(), refusals }
    }

    pub(crate) fn len(&self) -> usize {
        self.settlements.len() + self.refusals.len()
    }

    pub(crate) fn push(&mut self, tickets: Vec<PublishTicket>, settlement: BurstSettlement) {
        self.settlements.push(tickets, settlement);
    }

    /// Sends a message to a refusal exchange. It still counts as in flight.
    pub(crate) fn divert(&mut self, undeliverable: UndeliverableMessage, exchange: &str) {
        self.refusals.push(undeliverable, exchange);
    }

    /// Waits until the oldest message is settled, and returns it with the settled messages that follow it. Never
    /// resolves while nothing is in flight. Cancel safe.
    pub(crate) async fn settled(&mut self) -> SettledBatch {
        std::future::poll_fn(|context| {
            let settled = self.settlements.poll_settled(context);
            let diverted = self.refusals.poll_settled(context);
            if settled.is_empty() && diverted.is_empty() {
                Poll::Pending
            } else {
                Poll::Ready(SettledBatch { delivered: settled, diverted })
            }
        })
        .await
    }
}
