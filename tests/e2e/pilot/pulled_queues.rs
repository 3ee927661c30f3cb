//! The queues of the simulated Windows machine that are read remotely. They live in the remote read server.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use mqbridge::mqqb::wire::{Guid, MessageClass, QueueField, UserMessage};
use serde_json::Value;
use test_support::queued_packet::from_session;
use test_support::remote_read::{ANONYMOUS, RemoteReadServer, Rights};

use super::powershell::{error, value};

/// The account of the pilot's bridge, and that of the workflow.
pub(super) const ACCOUNTS: [&str; 2] = [r"CORP\mqbridge", r"WIN01\mqbridge-test"];

pub(super) struct PulledQueues {
    pub(super) server: RemoteReadServer,
    /// The queues that the script has created, by path.
    queues: BTreeMap<String, Queue>,
    arrivals: Vec<UserMessage>,
    /// Makes the creation of this queue fail.
    pub(super) existing: Option<&'static str>,
}

struct Queue {
    is_transactional: bool,
    /// The acknowledgments that are due when each message is deleted, oldest first.
    receipts: VecDeque<Option<UserMessage>>,
}

impl PulledQueues {
    pub(super) fn start() -> Self {
        Self { server: RemoteReadServer::running(), queues: BTreeMap::new(), arrivals: Vec::new(), existing: None }
    }

    pub(super) fn has(name: &str) -> bool {
        name.contains(r"\mqbridge-pilot-pull") || name.contains(r"\mqbridge-test")
    }

    pub(super) fn is_clean(&self) -> bool {
        self.queues.is_empty()
    }

    /// Returns whether messages wait for a reader that can't log in.
    pub(super) fn is_hopeless(&self) -> bool {
        self.server.failed_logins() > 0 && self.queues.values().any(|queue| !queue.receipts.is_empty())
    }

    /// Creates a queue that nobody may read.
    pub(super) fn create(&mut self, name: &str, is_transactional: bool) -> (Value, Bytes) {
        let queue = path(name);
        if self.existing == Some(queue.as_str()) {
            return error("QueueExists");
        }
        for account in ACCOUNTS.into_iter().chain([ANONYMOUS]) {
            self.server.set_rights(&queue, account, Rights::None);
        }
        self.server.create_queue(&queue);
        self.queues.insert(queue, Queue { is_transactional, receipts: VecDeque::new() });
        value(Value::Null)
    }

    pub(super) fn delete(&mut self, name: &str) {
        assert!(self.queues.remove(&path(name)).is_some(), "the script has not created {name}");
    }

    pub(super) fn set_rights(&self, name: &str, account: &str, rights: Rights) {
        self.server.set_rights(&path(name), account, rights);
    }

    /// Queues a message. `body` is its body before any encryption.
    pub(super) fn push(&mut self, message: &UserMessage, body: &[u8]) {
        let name = path(&message.destination_text().unwrap());
        let queue = self.queues.get_mut(&name).unwrap();
        assert_eq!(message.transaction().is_some(), queue.is_transactional, "{name} refuses this kind");
        self.arrivals.extend(acknowledgment(message, MessageClass::ACK_REACH_QUEUE));
        queue.receipts.push_back(acknowledgment(message, MessageClass::ACK_RECEIVE));
        let plaintext = (message.properties.privacy_level != 0).then_some(body);
        self.server.push(&name, from_session(&message.to_packet().unwrap(), plaintext));
    }

    /// Returns the acknowledgments that have become due.
    pub(super) fn acknowledgments(&mut self) -> Vec<UserMessage> {
        let mut due = std::mem::take(&mut self.arrivals);
        for (name, queue) in &mut self.queues {
            let deleted = queue.receipts.len() - self.server.remaining_count(name) as usize;
            due.extend(queue.receipts.drain(..deleted).flatten());
        }
        due
    }
}

fn acknowledgment(message: &UserMessage, class: MessageClass) -> Option<UserMessage> {
    let admin = Some(message.user.admin.clone()).filter(|admin| *admin != QueueField::None)?;
    let mut ack = UserMessage::new(message.id(), message.user.sent_time, Guid::NULL, admin);
    ack.properties.class = class;
    ack.properties.correlation_id = message.id().to_wire();
    Some(ack)
}

/// Returns `private$\name` of any name of a queue.
pub(super) fn path(name: &str) -> String {
    format!(r"private$\{}", name.rsplit('\\').next().unwrap())
}
