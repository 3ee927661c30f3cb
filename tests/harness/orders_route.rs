//! A standard route from `private$\orders`: its configuration, its messages, and queue commands for a running bridge.

use std::time::{Duration, Instant};

use bytes::Bytes;
use connector_api::memory::PublishResponse;
use connector_api::{Address, Value};
use mqbridge::internals::bridge::{
    Bridge, ImportCounts, OperationCounts, PeekedMessage, QueueError, Record, ReplayCounts, Selector,
};
use msmq::wire::{
    AckRequest, DeliveryMode, FormatName, Guid, MessageClass, QueueField, TransactionHeader, TxSequenceId, UserMessage,
    WideText,
};
use test_support::machine::FakeQueueManager;

use super::queue_admin::MoveRequest;
use crate::harness::setup::{RunningBridge, Setup};

pub const ORDERS: &str = r"private$\orders";
pub const FAILED: &str = r"private$\orders;failed";

/// Returns a route from `private$\orders` to the exchange `orders` with routing key `x`.
pub fn orders(from: &str, rest: &str) -> (&'static str, String) {
    route("orders", from, rest)
}

pub fn route(name: &'static str, from: &str, rest: &str) -> (&'static str, String) {
    let text = format!(
        "[from]\nqueue = 'private$\\{name}'\n{from}\n[to]\nconnector = \"memory\"\nexchange = \"{name}\"\nrouting_key = \"x\"\n{rest}\n"
    );
    (name, text)
}

pub fn address() -> Address {
    Address { exchange: "orders".to_owned(), routing_key: "x".to_owned() }
}

pub fn treat(setup: &Setup, treatment: PublishResponse) {
    setup.system.treat(address(), treatment);
}

pub fn to(queue: &str, ordinal: u32) -> UserMessage {
    let mut message =
        crate::harness::bridge::message(Guid::from_random([9; 16]), &format!(r"OS:bridge01\private$\{queue}"), ordinal);
    message.properties.label = Some(WideText::from_text(if ordinal.is_multiple_of(2) { "even" } else { "odd" }));
    message.properties.set_body(Bytes::from(format!("body {ordinal}")), 8);
    message
}

pub fn message(ordinal: u32) -> UserMessage {
    to("orders", ordinal)
}

/// Returns a message that requests every kind of acknowledgment.
pub fn asking(machine: &FakeQueueManager, ordinal: u32) -> UserMessage {
    let mut message = message(ordinal);
    let admin: FormatName = machine.queue("acks").parse().unwrap();
    message.user.admin = QueueField::naming(&admin, Guid::NULL).unwrap();
    message.properties.ack_request = AckRequest(0x0F);
    message
}

pub fn transactional(number: u32) -> UserMessage {
    let mut message = message(number);
    message.delivery = DeliveryMode::Transactional(TransactionHeader {
        flags: TransactionHeader::FIRST | TransactionHeader::LAST | 7 << 4,
        sequence_id: TxSequenceId { timestamp: 1_700_000_000, ordinal: 1 },
        sequence_number: number,
        previous_sequence_number: number - 1,
        connector_queue_manager: None,
    });
    message
}

pub async fn send(running: &RunningBridge, messages: impl IntoIterator<Item = UserMessage>) {
    crate::harness::bridge::send_as(Guid::from_random([9; 16]), running.address, messages).await;
}

pub fn classes(machine: &FakeQueueManager) -> Vec<MessageClass> {
    machine.inbox.messages().iter().map(|message| message.properties.class).collect()
}

/// Returns the ordinals of the messages that the broker has received, in order.
pub fn arrived(setup: &Setup) -> Vec<u32> {
    setup.system.arrived().iter().map(|message| ordinal(&message.message_id)).collect()
}

/// Returns, for each message that the broker has received, whether it is marked as redelivered.
pub fn marked(setup: &Setup) -> Vec<bool> {
    let mark = |message: &connector_api::Message| message.headers.get("msmq-redelivered") == Some(&Value::Bool(true));
    setup.system.arrived().iter().map(mark).collect()
}

pub fn ordinal(id: &str) -> u32 {
    id.rsplit_once('\\').unwrap().1.parse().unwrap()
}

impl RunningBridge {
    pub fn depth(&self, queue: &str) -> u64 {
        let queues = self.bridge.view().queues();
        queues.iter().find(|found| found.name == queue).map_or(0, |found| found.messages)
    }

    pub async fn wait_for_depth(&self, queue: &str, messages: u64) {
        test_support::wait::until(&format!("{messages} messages in {queue}"), || self.depth(queue) == messages).await;
    }

    pub fn peek(&self, queue: &str) -> Vec<PeekedMessage> {
        super::queue_admin::peek(&self.bridge, queue).unwrap()
    }

    /// Returns the ordinals of the messages in a queue, in order.
    pub fn ordinals(&self, queue: &str) -> Vec<u32> {
        self.peek(queue).iter().map(|row| ordinal(row.message_id.as_ref().unwrap())).collect()
    }

    pub async fn shift(&self, from: &str, to: &str, conditions: &[&str]) -> Result<OperationCounts, QueueError> {
        self.order(MoveRequest {
            conditions: conditions.iter().map(|text| text.parse().unwrap()).collect(),
            ..between(from, to)
        })
        .await
    }

    pub async fn order(&self, order: MoveRequest) -> Result<OperationCounts, QueueError> {
        let mut shift = order.begin(self.bridge.view().internal())?;
        while shift.step().await? {}
        Ok(shift.tally().clone())
    }

    /// Replays a whole queue.
    pub async fn replay(&self, queue: &str) -> ReplayCounts {
        replay(&self.bridge, queue, Selector::default()).await.unwrap()
    }

    /// Waits until a route's balance is accepted, delivered, waiting, kept, discarded.
    pub async fn wait_for_balance(&self, route: &str, wanted: [u64; 5]) {
        wait_for_balance(&self.bridge, route, wanted).await;
    }

    pub async fn purge(&self, queue: &str) -> Result<OperationCounts, QueueError> {
        let mut purge = self.bridge.view().internal().begin_purge(queue, Selector::default())?;
        while purge.step().await? {}
        Ok(purge.tally().clone())
    }

    pub fn export(&self, queue: &str) -> Vec<Record> {
        let mut export = self.bridge.view().internal().begin_export(queue, &Selector::default()).unwrap();
        let mut records = Vec::new();
        while let Some((_, some)) = export.step().unwrap() {
            records.extend(some);
        }
        records
    }

    pub async fn import(&self, queue: &str, records: &[Record]) -> Result<ImportCounts, QueueError> {
        let mut import = self.bridge.view().internal().begin_import(queue)?;
        import.put(records.to_vec()).await?;
        Ok(import.imported().clone())
    }

    /// Returns the reason why the first route is failing.
    pub fn failing(&self) -> Option<String> {
        self.report().routes[0].reason.clone()
    }
}

pub async fn replay(bridge: &Bridge, queue: &str, selector: Selector) -> Result<ReplayCounts, QueueError> {
    let mut replay = bridge.view().internal().begin_replay(queue, selector)?;
    while replay.step().await? {}
    Ok(replay.counts().clone())
}

/// Waits until a route's balance is accepted, delivered, waiting, kept, discarded.
pub async fn wait_for_balance(bridge: &Bridge, route: &str, wanted: [u64; 5]) {
    let (view, deadline) = (bridge.view(), Instant::now() + test_support::wait::TIMEOUT);
    loop {
        let balance = view.balances().into_iter().find(|balance| balance.route == route).unwrap();
        if [balance.accepted, balance.delivered, balance.waiting, balance.kept, balance.discarded] == wanted {
            return;
        }
        assert!(Instant::now() < deadline, "{balance:?} is not {wanted:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

pub fn between(from: &str, to: &str) -> MoveRequest {
    MoveRequest { from: from.to_owned(), to: to.to_owned(), ..MoveRequest::default() }
}
