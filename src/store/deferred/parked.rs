//! Requests that cannot be processed yet. They wait in lanes, so each blocks only the requests that must not overtake
//! it.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use super::pending::EACH;
use crate::store::batch::WriterState;
use crate::store::request_queue::Request;
use crate::store::{QueueId, SequenceKey, Stream};

/// Memory limit for all parked requests. A session pauses with one large message, so 64 of them can wait for a broker.
const MEMORY: u64 = 256 << 20;

/// Key of a FIFO of parked requests: stream identity and destination queue.
pub(in crate::store) type ParkingKey = (Option<usize>, QueueId);

#[derive(Default)]
pub(in crate::store) struct ParkedRequests {
    /// The waiting requests, each with a serial number.
    groups: BTreeMap<ParkingKey, VecDeque<(u64, Request)>>,
    parked: u64,
    bytes: u64,
    bytes_by_queue: BTreeMap<QueueId, u64>,
}

impl Request {
    /// Returns the stream, for the request kinds that can be parked.
    pub(in crate::store) fn stream(&self) -> Option<&Stream> {
        match self {
            Self::Offer(offer) => offer.message.stream.as_ref(),
            Self::Refuse { refusal, .. } => refusal.stream.as_ref(),
            _ => None,
        }
    }

    /// Returns the transactional sequence, for the request kinds that can be parked.
    pub(in crate::store) fn sequence(&self) -> Option<SequenceKey> {
        match self {
            Self::Offer(offer) => offer.message.sequence.map(|part| part.key),
            Self::Refuse { refusal, .. } => Some(refusal.sequence.key),
            _ => None,
        }
    }
}

impl WriterState {
    /// Returns the lane in which a request would be parked, or `None` if it never waits. A refusal has no queue, so it
    /// uses the lane of its sequence.
    pub(in crate::store) fn lane_of(&self, request: &Request) -> Option<ParkingKey> {
        let stream = request.stream().map(Stream::identity);
        match request {
            Request::Offer(offer) => Some((stream, offer.message.queue)),
            Request::Refuse { refusal, .. } => {
                let mut groups = self.parked.groups.range((stream, QueueId(0))..=(stream, QueueId(u32::MAX)));
                let parked =
                    groups.find(|(_, group)| group.iter().any(|(_, other)| other.sequence() == request.sequence()));
                parked.map(|(group, _)| *group).or_else(|| Some((stream, self.pending.queue_of(&refusal.sequence)?)))
            }
            _ => None,
        }
    }

    /// Returns whether this request must wait behind a parked one.
    pub(in crate::store) fn is_behind_parked(&self, request: &Request) -> bool {
        !self.parked.is_empty() && self.lane_of(request).is_some_and(|group| self.parked.groups.contains_key(&group))
    }
}

impl ParkedRequests {
    pub(in crate::store) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// Returns whether parked requests have reached their memory limit.
    pub(in crate::store) const fn is_full(&self) -> bool {
        self.bytes >= MEMORY
    }

    /// Returns the lanes, longest waiting first, so that none starves while memory is short.
    pub(in crate::store) fn groups(&self) -> Vec<ParkingKey> {
        let mut groups: Vec<_> =
            self.groups.iter().filter_map(|(group, requests)| Some((requests.front()?.0, *group))).collect();
        groups.sort_unstable();
        groups.into_iter().map(|(_, group)| group).collect()
    }

    pub(in crate::store) fn push(&mut self, group: ParkingKey, request: Request) {
        self.bytes += memory(&request);
        *self.bytes_by_queue.entry(group.1).or_default() += memory(&request);
        self.groups.entry(group).or_default().push_back((self.parked, request));
        self.parked += 1;
    }

    pub(in crate::store) fn front(&self, group: &ParkingKey) -> Option<&Request> {
        self.groups.get(group)?.front().map(|(_, request)| request)
    }

    pub(in crate::store) fn pop(&mut self, group: &ParkingKey) -> Option<Request> {
        let (_, request) = self.groups.get_mut(group)?.pop_front()?;
        self.release(group, &request);
        Some(request)
    }

    /// Frees memory for `request` by evicting the newest request of the queue that uses the most. Returns `None` if the
    /// limit is not reached, or if `queue` would then use the most itself.
    pub(in crate::store) fn evict_for(&mut self, queue: QueueId, request: &Request) -> Option<Request> {
        if !self.is_full() {
            return None;
        }
        let own = self.bytes_by_queue.get(&queue).map_or(0, |bytes| bytes + memory(request));
        let (largest, _) =
            self.bytes_by_queue.iter().filter(|(_, bytes)| **bytes > own).max_by_key(|(_, bytes)| **bytes)?;
        let groups = self.groups.iter_mut().filter(|(group, _)| group.1 == *largest);
        let (&group, requests) = groups.max_by_key(|(_, requests)| requests.back().map(|(number, _)| *number))?;
        let (_, evicted) = requests.pop_back()?;
        self.release(&group, &evicted);
        Some(evicted)
    }

    fn release(&mut self, group: &ParkingKey, request: &Request) {
        if self.front(group).is_none() {
            self.groups.remove(group);
        }
        self.bytes -= memory(request);
        if let Some(bytes) = self.bytes_by_queue.get_mut(&group.1) {
            *bytes -= memory(request);
            if *bytes == 0 {
                self.bytes_by_queue.remove(&group.1);
            }
        }
    }

    pub(in crate::store) fn take_all(&mut self) -> Vec<Request> {
        std::mem::take(self).groups.into_values().flatten().map(|(_, request)| request).collect()
    }
}

fn memory(request: &Request) -> u64 {
    request.bytes() as u64 + EACH
}

impl fmt::Debug for ParkedRequests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ParkedRequests")
            .field("lanes", &self.groups.len())
            .field("bytes", &self.bytes)
            .finish_non_exhaustive()
    }
}
