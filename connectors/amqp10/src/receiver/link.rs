//! One receiving link: its credit, and the reassembly of its deliveries.

use bytes::BytesMut;
use connector_api::FaultKind;
use fe2o3_amqp::frames::amqp::FrameBody;
use fe2o3_amqp::types::definitions::SenderSettleMode;
use fe2o3_amqp::types::messaging::DistributionMode;
use fe2o3_amqp::types::performatives::{Attach, Flow, Transfer};

use crate::error::BrokerError;
use crate::frame_stream::malformed;
use crate::session::Session;

/// The maximum message size: four times MSMQ's limit. Not announced to the broker, which would close the link over one
/// oversized message.
pub(crate) const MAX_MESSAGE: usize = 16 << 20;

pub(super) struct AssembledDelivery {
    pub(super) id: u32,
    /// The delivery tag, if it has the size of a lock token.
    pub(super) tag: Option<[u8; 16]>,
    /// `None` if the message exceeds [`MAX_MESSAGE`].
    pub(super) payload: Option<BytesMut>,
}

pub(super) struct ReceivingLink {
    pub(super) name: String,
    pub(super) handle: u32,
    pub(super) their_handle: u32,
    /// The number of deliveries that the broker may still send, including an incomplete one.
    pub(super) credit: u32,
    /// The credit that a drain removed. Its answer can overtake transfers that wait for the session window.
    drained: u32,
    delivery_count: u32,
    incomplete: Option<AssembledDelivery>,
}

impl ReceivingLink {
    /// Checks the broker's attach frame.
    pub(super) fn new(handle: u32, answer: &Attach) -> Result<Self, BrokerError> {
        if matches!(answer.snd_settle_mode, SenderSettleMode::Settled) {
            return Err(BrokerError::new(
                "the broker offers only settled deliveries (at most once), so messages could be lost",
            ));
        }
        if answer.source.as_ref().is_some_and(|source| matches!(source.distribution_mode, Some(DistributionMode::Copy)))
        {
            return Err(BrokerError::with_remedy(
                FaultKind::Other,
                "the source distributes copies, like a topic or a stream, so messages would be skipped or \
                 duplicated after a pause",
                "consume from a queue",
            ));
        }
        Ok(Self {
            name: answer.name.clone(),
            handle,
            their_handle: answer.handle.0,
            credit: 0,
            drained: 0,
            delivery_count: answer.initial_delivery_count.unwrap_or(0),
            incomplete: None,
        })
    }

    /// Handles a frame of this link.
    pub(super) fn on_frame(
        &mut self,
        frame: FrameBody,
        session: &mut Session,
    ) -> Result<Option<AssembledDelivery>, BrokerError> {
        match frame {
            FrameBody::Transfer { performative, payload } => return self.on_transfer(&performative, &payload),
            FrameBody::Detach(detach) => {
                return Err(BrokerError::told("the broker closed the link", detach.error.as_ref()));
            }
            FrameBody::Flow(Flow { delivery_count: Some(count), drain: true, link_credit: Some(0), .. }) => {
                self.delivery_count = count;
                self.end_drain();
            }
            FrameBody::Flow(Flow { echo: true, .. }) => session.send(FrameBody::Flow(self.flow(session)))?,
            _ => {}
        }
        Ok(None)
    }

    fn on_transfer(&mut self, transfer: &Transfer, part: &[u8]) -> Result<Option<AssembledDelivery>, BrokerError> {
        let begun = || {
            let tag = transfer.delivery_tag.as_ref().and_then(|tag| tag[..].try_into().ok());
            Some(AssembledDelivery { id: transfer.delivery_id?, tag, payload: Some(BytesMut::new()) })
        };
        let mut delivery = self.incomplete.take().or_else(begun).ok_or_else(|| malformed("no delivery id"))?;
        if transfer.delivery_id.is_some_and(|id| id != delivery.id) {
            return Err(malformed("a delivery begins within another"));
        }
        delivery.payload.take_if(|payload| payload.len() + part.len() > MAX_MESSAGE);
        if let Some(payload) = &mut delivery.payload {
            payload.extend_from_slice(part);
        }
        if transfer.more && !transfer.aborted {
            self.incomplete = Some(delivery);
            return Ok(None);
        }
        if self.credit > 0 {
            self.credit -= 1;
            self.delivery_count = self.delivery_count.wrapping_add(1);
        } else {
            let excess = || BrokerError::new("the broker sent more messages than its credit allows");
            self.drained = self.drained.checked_sub(1).ok_or_else(excess)?;
        }
        Ok((!transfer.aborted).then_some(delivery))
    }

    /// Raises the link credit to `credit`.
    pub(super) fn grant(&mut self, credit: u32, session: &mut Session) -> Result<(), BrokerError> {
        if credit <= self.credit {
            return Ok(());
        }
        self.credit = credit;
        session.send(FrameBody::Flow(self.flow(session)))
    }

    /// Asks the broker to use up its credit.
    pub(super) fn drain(&self, session: &mut Session) -> Result<(), BrokerError> {
        if self.credit == 0 {
            Ok(())
        } else {
            session.send(FrameBody::Flow(Flow { drain: true, ..self.flow(session) }))
        }
    }

    /// Treats a drain as answered. Service Bus sometimes sends no answer.
    pub(super) fn end_drain(&mut self) {
        self.drained += std::mem::take(&mut self.credit);
    }

    pub(super) fn flow(&self, session: &Session) -> Flow {
        session.link_flow(self.handle, self.delivery_count, self.credit)
    }
}
