//! Final acknowledgments on the way to machines with which a session is open.
//!
//! While many messages go through, each final acknowledgment would be stored, read, sent and removed again within
//! milliseconds, which costs as much as half the message. So the message itself stays in its queue for those milliseconds
//! instead, until the session has acknowledged its final acknowledgment. After a crash in between it is published again, as
//! any message whose removal was not on disk, and its sender is told again.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use tokio::sync::mpsc;

use super::{Outgoing, OutgoingQueue, is_order_queue};
use crate::bridge::services::stored::read_packet;
use crate::mqqb::Moment;
use crate::mqqb::wire::Guid;
use crate::net::{Consignment, Lane};
use crate::store::{NewMessage, QueueId};

/// How long it may take: the last ones before a lull are acknowledged half a second after they came (MS-MQQB 2.2.2.1,
/// `RecoverableAckTimeout`). What is not acknowledged by then is stored.
const PATIENCE: Duration = Duration::from_secs(1);
/// A machine that took longer is not tried again for so long: each time it may get what it has once more.
const PAUSE: Duration = Duration::from_secs(5);

/// The session on which an outgoing queue is sent.
#[derive(Debug, Default)]
pub(super) struct OpenLane {
    lane: Option<Lane>,
    /// Where its machine had sent something from last when the session was chosen.
    chosen_at: Option<IpAddr>,
    not_before: Moment,
}

impl OpenLane {
    pub(super) fn set(&mut self, lane: Lane, last: Option<IpAddr>) {
        (self.lane, self.chosen_at) = (Some(lane), last);
    }

    /// Whether the machine has sent something from elsewhere since.
    pub(super) fn is_in_doubt(&self, last: Option<IpAddr>) -> bool {
        self.chosen_at != last
    }

    /// The queue manager of the last session, open or not.
    pub(super) fn machine(&self) -> Option<Guid> {
        self.lane.as_ref().map(|lane| lane.peer().queue_manager)
    }

    /// Whether it is with this queue manager.
    pub(super) fn is_with(&self, machine: Guid) -> bool {
        self.lane.as_ref().is_some_and(|lane| lane.is_open() && lane.peer().queue_manager == machine)
    }

    fn get(&self, now: Moment, last: Option<IpAddr>) -> Option<Lane> {
        let is_good = |lane: &Lane| now >= self.not_before && lane.is_open() && !self.is_in_doubt(last);
        self.lane.clone().filter(is_good)
    }
}

/// What has become of an acknowledgment.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Word {
    /// It was not sent: no session is open, or it is something else.
    Kept,
    /// It went this way.
    Told(usize),
    /// And the other side has it.
    Heard,
}

/// An outgoing queue that something is to be said to.
struct Way {
    id: QueueId,
    queue: Arc<OutgoingQueue>,
    lane: Lane,
    /// Places of what is to be said.
    places: Vec<usize>,
}

impl Outgoing {
    /// Sends the final acknowledgments that are among `acknowledgments` to machines with which a session is open. Resolves to
    /// what has to be stored: the rest, and those that the other side has not acknowledged.
    pub(super) async fn tell(self, mut acknowledgments: Vec<NewMessage>) -> Vec<NewMessage> {
        let began = self.0.clock.now();
        let mut words = vec![Word::Kept; acknowledgments.len()];
        let mut ways: Vec<Way> = Vec::new();
        for (place, (acknowledgment, word)) in acknowledgments.iter().zip(&mut words).enumerate() {
            if let Some(number) = self.way(&mut ways, acknowledgment.queue, began) {
                *word = Word::Told(number);
                if let Some(way) = ways.get_mut(number) {
                    way.places.push(place);
                }
            }
        }
        let (acknowledged, mut receipts) = mpsc::unbounded_channel();
        let saying = async {
            // One machine that takes nothing must not keep the others waiting.
            join_all(ways.iter().map(|way| way.say(&acknowledgments, &acknowledged))).await;
            drop(acknowledged);
        };
        let hearing = async {
            while let Some(place) = receipts.recv().await {
                let place = usize::try_from(place).unwrap_or(usize::MAX);
                let (Some(word), Some(acknowledgment)) = (words.get_mut(place), acknowledgments.get(place)) else {
                    continue;
                };
                if let Word::Told(number) = *word
                    && let Some(way) = ways.get(number)
                {
                    *word = Word::Heard;
                    self.was_heard(way, acknowledgment, began);
                }
            }
        };
        tokio::select! {
            biased;
            _ = join(saying, hearing) => {}
            () = self.0.clock.sleep(PATIENCE) => {}
        }
        let not_before = self.0.clock.now() + PAUSE;
        let mut words = words.into_iter();
        acknowledgments.retain(|_| match words.next() {
            Some(Word::Heard) => false,
            Some(Word::Told(number)) => {
                if let Some(way) = ways.get(number) {
                    way.queue.lane().not_before = not_before;
                }
                true
            }
            Some(Word::Kept) | None => true,
        });
        acknowledgments
    }

    /// The place among `ways` of that to the queue with this identifier, when it is one for final acknowledgments and has an
    /// open session.
    fn way(&self, ways: &mut Vec<Way>, id: QueueId, now: Moment) -> Option<usize> {
        if let Some(number) = ways.iter().position(|way| way.id == id) {
            return Some(number);
        }
        let queue = self.by_number(id.number()).filter(|queue| is_order_queue(&queue.name))?;
        let lane = queue.lane().get(now, self.0.last_ip(&queue.name))?;
        ways.push(Way { id, queue, lane, places: Vec::new() });
        Some(ways.len() - 1)
    }

    fn was_heard(&self, way: &Way, acknowledgment: &NewMessage, began: Moment) {
        self.0.count_sent(&way.queue, 1);
        if tracing::enabled!(tracing::Level::DEBUG)
            && let Ok(message) = read_packet(&acknowledgment.frame)
        {
            way.queue.log_sent(message.id(), way.lane.peer(), self.0.clock.now() - began);
        }
    }
}

impl Way {
    /// What meets the end of the session gets no receipt, as all that is on its way then.
    async fn say(&self, acknowledgments: &[NewMessage], acknowledged: &mpsc::UnboundedSender<u64>) {
        for (place, acknowledgment) in
            self.places.iter().filter_map(|place| Some((*place, acknowledgments.get(*place)?)))
        {
            let consignment = Consignment {
                token: place as u64,
                packet: acknowledgment.frame.clone(),
                recoverable: true,
                alone: true,
                acknowledged: acknowledged.clone(),
            };
            if self.lane.send(consignment).await.is_err() {
                return;
            }
        }
    }
}
