//! The queues of the simulated Windows machine that are read remotely. They live in the remote read server.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use msmq::remote::QueuedPacket;
use msmq::wire::{Guid, MessageClass, QueueField, UserMessage};
use serde_json::{Value, json};
use test_support::queued_packet::from_session;
use test_support::remote_read::{ANONYMOUS, Access, Ack, CallKind, Handle, RemoteReadServer, Rights, Share};

use super::message::to_answer;
use super::powershell::{error, value};
use crate::harness::process::until;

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
    has_journal: bool,
    /// The handle of the script.
    reader: Option<Handle>,
    /// Whether that handle only keeps the bridge from a new queue.
    is_reserved: bool,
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
        for queue in [&queue, &format!("{queue};journal")] {
            self.server.create_queue(queue);
        }
        // Until the script sends or opens, so that the result does not depend on who is faster.
        let reader = self.server.hold_exclusively(&queue).ok();
        self.queues.insert(
            queue,
            Queue { is_transactional, has_journal: false, reader, is_reserved: true, receipts: VecDeque::new() },
        );
        value(Value::Null)
    }

    /// Answers what the script does as a reader of these queues, or returns `None` for any other call.
    pub(super) fn read(&mut self, call: &str, name: &str) -> Option<(Value, Bytes)> {
        let (server, name) = (&self.server, path(name));
        let queue = self.queues.get_mut(&name)?;
        match call {
            "journal" => queue.has_journal = true,
            "open exclusively" if std::mem::take(&mut queue.is_reserved) => {}
            "open exclusively" => match server.hold_exclusively(&name) {
                Ok(handle) => queue.reader = Some(handle),
                Err(_) => return Some(error("SharingViolation")),
            },
            "close" => server.release(queue.reader.take()?),
            "count" => return Some(value(server.remaining_count(&name))),
            "receive" => {
                let packet = server.queues(|queues| {
                    let reader = queues.open(&name, Access::Receive, Share::Shared).unwrap();
                    let message = queues.start_receive(reader, 1, Duration::ZERO).unwrap().unwrap();
                    queues.end_receive(reader, 1, Ack::Delete, Duration::ZERO).unwrap();
                    queues.close(reader).unwrap();
                    message.packet
                });
                if queue.has_journal {
                    server.push(&format!("{name};journal"), packet.clone());
                }
                return Some(to_answer(&QueuedPacket::decode(&packet).unwrap().message));
            }
            _ => return None,
        }
        Some(value(Value::Null))
    }

    /// Waits until the bridge has tried to open a queue once more.
    pub(super) fn wait_for_attempts(&self) {
        let opens = || self.server.calls().iter().filter(|call| call.request.kind() == CallKind::Open).count();
        let so_far = opens();
        until("the bridge tries again", || opens() > so_far);
    }

    /// Returns the events of the Security log with this id.
    pub(super) fn logons(&self, event: &str) -> Value {
        let failure = |user: &str, status: &str| {
            json!({
                "TargetUserName": user, "Status": "0xc000006d", "SubStatus": status, "AuthenticationPackageName": "NTLM",
            })
        };
        match event {
            "4624" if self.server.successful_logins() > 0 => json!([{ "AuthenticationPackageName": "NTLM" }]),
            "4625" if self.server.failed_logins() > 0 => {
                json!([failure("bob", "0xc0000064"), failure("MQbridge", "0xc000006a")])
            }
            _ => json!([]),
        }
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
        if std::mem::take(&mut queue.is_reserved) {
            self.server.release(queue.reader.take().unwrap());
        }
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
