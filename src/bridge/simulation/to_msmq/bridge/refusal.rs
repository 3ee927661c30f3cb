//! The copy of a delivery that cannot be sent, as `consuming/task/unsendable.rs` writes it before the rejection.

use crate::bridge::simulation::to_msmq::disk::Disk;
use crate::bridge::simulation::to_msmq::{Unsendable, World, number};
use crate::bridge::to_msmq::consuming::consumer::{Event, TranslationJob};

pub(super) struct Refusal {
    pub(super) queue: usize,
    job: Box<TranslationJob>,
    may_reject: bool,
}

impl Refusal {
    pub(super) const fn new(queue: usize, job: Box<TranslationJob>) -> Self {
        Self { queue, job, may_reject: false }
    }

    pub(super) fn commit(&mut self, disk: &mut Disk, world: &World) {
        let message = &self.job.message;
        let body = number(&message.body);
        self.may_reject = match world.scenario.unsendable {
            Unsendable::Absent | Unsendable::Rejected => true,
            Unsendable::KeptUpTo(quota) if disk.unsendable.len() >= quota && !self.job.has_gone_back => false,
            Unsendable::KeptUpTo(_) if disk.is_full => false,
            Unsendable::KeptUpTo(_) => {
                // Without an id, an equal delivery may be another message.
                let may_be_repeated = message.redelivered && message.message_id.is_some();
                if !(may_be_repeated && disk.unsendable.contains(&(self.queue, body))) {
                    disk.unsendable.push((self.queue, body));
                }
                true
            }
        };
    }

    /// Returns the answer to the consumer's `Prepare`.
    pub(super) fn into_event<P>(self) -> Event<P> {
        if self.may_reject {
            Event::Invalid(self.job.number, "too large".to_owned())
        } else {
            Event::Deferred(self.job)
        }
    }
}
