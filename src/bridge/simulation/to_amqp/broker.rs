//! A fan-out exchange with two queues: one with a length limit and `reject-publish`, and an unlimited sibling.

use connector_api::DeliveryError;
use msmq::Moment;

use super::Random;
use super::audit::{Audit, Id, InjectedFailure};
use crate::bridge::from_msmq::publishing::machine::BrokerLink;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Healthy,
    Down,
    Blocked,
    Full,
    /// Full most of the time; a slow consumer occasionally frees a slot.
    NearlyFull,
    /// Accepts messages, but their confirms time out.
    Silent,
    /// No queue is bound.
    Unbound,
}

pub(super) struct Broker {
    pub(super) condition: Condition,
    pub(super) sibling_copies: usize,
}

impl Broker {
    pub(super) fn link(&self) -> BrokerLink {
        match self.condition {
            Condition::Down => BrokerLink::Down,
            Condition::Blocked => BrokerLink::Blocked,
            _ => BrokerLink::Up,
        }
    }

    pub(super) fn receive(
        &mut self,
        id: Id,
        now: Moment,
        random: &mut Random,
        audit: &mut Audit,
    ) -> Result<(), DeliveryError> {
        match (audit.messages[id].flaw, self.condition) {
            (Some(InjectedFailure::Refused), _) => return Err(DeliveryError::Refused("too large".into())),
            (Some(InjectedFailure::Unroutable | InjectedFailure::UnboundKey), _) | (_, Condition::Unbound) => {
                return Err(DeliveryError::Unroutable(connector_api::Fault::unclassified("NO_ROUTE")));
            }
            _ => self.sibling_copies += 1,
        }
        if self.condition == Condition::Full || self.condition == Condition::NearlyFull && random.one_in(8) {
            return Err(DeliveryError::interrupted("negative confirm"));
        }
        audit.delivered(id, now);
        if self.condition == Condition::Silent { Err(DeliveryError::interrupted("confirm timeout")) } else { Ok(()) }
    }
}
