use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use connector_api::{DeliveryError, Settlement};
use futures_util::Stream;
use futures_util::stream::FuturesOrdered;

use super::refusal_exchange::{DivertedMessage, RefusalExchanges};
use super::set_aside::UndeliverableMessage;
use crate::mqqb::Moment;
use crate::mqqb::wire::{MessageClass, MessageId, UserMessage};
use crate::store::Position;

/// Published messages that await the broker's confirm, in queue order.
pub(super) struct InFlight {
    settlements: FuturesOrdered<PendingConfirm>,
    refusals: RefusalExchanges,
}

/// A batch of messages that the broker has confirmed or refused.
pub(super) struct SettledBatch {
    pub(super) delivered: Vec<PublishResult>,
    pub(super) diverted: Vec<DivertedMessage>,
}

/// The result of publishing one message.
#[derive(Debug)]
pub(crate) struct PublishResult {
    pub(crate) ticket: PublishTicket,
    pub(crate) outcome: Result<(), DeliveryError>,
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
    pub(crate) asks: Option<Box<UserMessage>>,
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
        }
    }
}

struct PendingConfirm {
    /// `None` once the result has been returned.
    ticket: Option<PublishTicket>,
    settlement: Settlement,
}

impl Future for PendingConfirm {
    type Output = PublishResult;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<PublishResult> {
        let Poll::Ready(outcome) = self.settlement.as_mut().poll(context) else { return Poll::Pending };
        match self.ticket.take() {
            Some(ticket) => Poll::Ready(PublishResult { ticket, outcome }),
            // The result was already returned.
            None => Poll::Pending,
        }
    }
}

impl InFlight {
    pub(crate) fn new(refusals: RefusalExchanges) -> Self {
        Self { settlements: FuturesOrdered::new(), refusals }
    }

    pub(crate) fn len(&self) -> usize {
        self.settlements.len() + self.refusals.len()
    }

    pub(crate) fn push(&mut self, ticket: PublishTicket, settlement: Settlement) {
        self.settlements.push_back(PendingConfirm { ticket: Some(ticket), settlement });
    }

    /// Sends a message to a refusal exchange. It still counts as in flight.
    pub(crate) fn divert(&mut self, undeliverable: UndeliverableMessage, exchange: &str) {
        self.refusals.push(undeliverable, exchange);
    }

    /// Waits until the oldest message is settled, and returns it with the settled messages that follow it. Never
    /// resolves while nothing is in flight. Cancel safe.
    pub(crate) async fn settled(&mut self) -> SettledBatch {
        std::future::poll_fn(|context| {
            let mut settled = Vec::new();
            while let Poll::Ready(Some(delivered)) = Pin::new(&mut self.settlements).poll_next(context) {
                settled.push(delivered);
            }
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
