use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use connector_api::{DeliveryError, Settlement};
use futures_util::Stream;
use futures_util::stream::FuturesOrdered;

use super::refusal_exchange::{Diverted, RefusalExchanges};
use super::set_aside::Misfit;
use crate::mqqb::Moment;
use crate::mqqb::wire::{MessageClass, MessageId, UserMessage};
use crate::store::Position;

/// Messages that were handed over and are not settled yet, in the order of the queue.
pub(super) struct InFlight {
    settlements: FuturesOrdered<Tagged>,
    refusals: RefusalExchanges,
}

/// Messages that are not in flight any more.
pub(super) struct Settled {
    pub(super) delivered: Vec<Delivered>,
    pub(super) diverted: Vec<Diverted>,
}

/// How the delivery of one message ended.
#[derive(Debug)]
pub(crate) struct Delivered {
    pub(crate) ticket: Ticket,
    pub(crate) outcome: Result<(), DeliveryError>,
}

/// Which message it was.
#[derive(Debug)]
pub(crate) struct Ticket {
    pub(crate) position: Position,
    pub(crate) id: MessageId,
    pub(crate) packet: Bytes,
    /// Bytes that it counts for: a converted body may be larger than the packet.
    pub(crate) size: usize,
    /// When it came, in seconds since 1970 (UTC).
    pub(crate) received_at: u64,
    /// When it was handed over.
    pub(crate) handed_over: Moment,
    /// The message, when its sender asked for acknowledgments.
    pub(crate) asks: Option<Box<UserMessage>>,
}

impl Ticket {
    /// It did not go through, and its sender would be told this.
    pub(crate) fn misfit(self, class: MessageClass, reason: String) -> Misfit {
        Misfit {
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

struct Tagged {
    /// Taken when it is settled.
    ticket: Option<Ticket>,
    settlement: Settlement,
}

impl Future for Tagged {
    type Output = Delivered;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Delivered> {
        let Poll::Ready(outcome) = self.settlement.as_mut().poll(context) else { return Poll::Pending };
        match self.ticket.take() {
            Some(ticket) => Poll::Ready(Delivered { ticket, outcome }),
            // Settled before: there is nothing more to say.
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

    pub(crate) fn push(&mut self, ticket: Ticket, settlement: Settlement) {
        self.settlements.push_back(Tagged { ticket: Some(ticket), settlement });
    }

    /// Sends a message to a refusal exchange. It keeps its place in the window.
    pub(crate) fn divert(&mut self, misfit: Misfit, exchange: &str) {
        self.refusals.push(misfit, exchange);
    }

    /// Waits for the oldest to be settled, and takes those behind it that are settled too. Never resolves while
    /// nothing is in flight. Cancel safe.
    pub(crate) async fn settled(&mut self) -> Settled {
        std::future::poll_fn(|context| {
            let mut settled = Vec::new();
            while let Poll::Ready(Some(delivered)) = Pin::new(&mut self.settlements).poll_next(context) {
                settled.push(delivered);
            }
            let diverted = self.refusals.poll_settled(context);
            if settled.is_empty() && diverted.is_empty() {
                Poll::Pending
            } else {
                Poll::Ready(Settled { delivered: settled, diverted })
            }
        })
        .await
    }
}
