//! Messages that are read and not yet published.
//!
//! A broker can nack one message and accept the next. To keep order, only one transactional message per sender is in
//! flight.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};

use msmq::wire::Guid;

use super::QueuedMessage;
use crate::store::Position;

#[derive(Debug)]
pub(super) struct Lookahead<M> {
    ready: VecDeque<QueuedMessage<M>>,
    /// For each sender with a message ready or in flight, the messages behind it.
    held: HashMap<Guid, VecDeque<QueuedMessage<M>>>,
    len: usize,
    bytes: usize,
}

impl<M> Lookahead<M> {
    /// `busy` are the senders with a message in flight.
    pub(super) fn new(busy: impl IntoIterator<Item = Guid>) -> Self {
        let held = busy.into_iter().map(|sender| (sender, VecDeque::new())).collect();
        Self { ready: VecDeque::new(), held, len: 0, bytes: 0 }
    }

    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the number of messages that wait for an earlier one of their sender.
    pub(super) fn held(&self) -> usize {
        self.len - self.ready.len()
    }

    pub(super) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    pub(super) fn positions(&self) -> impl Iterator<Item = Position> {
        self.ready.iter().chain(self.held.values().flatten()).map(|message| message.position)
    }

    pub(super) fn push(&mut self, message: QueuedMessage<M>) {
        self.len += 1;
        self.bytes += message.size;
        match message.sender.map(|sender| self.held.entry(sender)) {
            Some(Entry::Occupied(held)) => held.into_mut().push_back(message),
            Some(Entry::Vacant(held)) => {
                held.insert(VecDeque::new());
                self.ready.push_back(message);
            }
            None => self.ready.push_back(message),
        }
    }

    /// Takes ready messages up to the first one that is not allowed.
    pub(super) fn take_while(&mut self, is_allowed: impl Fn(&QueuedMessage<M>) -> bool) -> Vec<QueuedMessage<M>> {
        let count = self.ready.iter().take_while(|message| is_allowed(message)).count();
        self.len -= count;
        self.ready.drain(..count).inspect(|message| self.bytes -= message.size).collect()
    }

    /// Makes the sender's next message ready.
    pub(super) fn release(&mut self, sender: Guid) {
        if let Some(next) = self.held.get_mut(&sender).and_then(VecDeque::pop_front) {
            self.ready.push_back(next);
        } else {
            self.held.remove(&sender);
        }
    }
}
