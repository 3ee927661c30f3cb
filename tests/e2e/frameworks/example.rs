//! Runs the routes and definitions of a folder in `config/examples`, between RabbitMQ and a fake Windows machine.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

use lapin::options::{
    BasicPublishOptions, ExchangeBindOptions, ExchangeDeclareOptions, QueueBindOptions, QueueDeclareOptions,
};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Confirmation, ExchangeKind};
use msmq::wire::{DeliveryMode, Guid, TransactionHeader, TxSequenceId, UserMessage};
use serde_json::Value;
use tokio::runtime::Runtime;

use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::broker::{Publisher, ReceivedDelivery};
use crate::harness::process::{BridgeProcess, RETURNING, eventually};
use crate::harness::setup::Setup;
use crate::harness::virtual_host::VirtualHost;
use crate::harness::{bridge, sender};

pub(super) const TRACEPARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

/// Headers as all three frameworks hold them.
pub(super) type Headers = BTreeMap<String, String>;

pub(super) fn headers(pairs: &[(&str, &str)]) -> Headers {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

pub(super) fn table(headers: &Headers) -> FieldTable {
    let mut table = FieldTable::default();
    for (key, value) in headers {
        table.insert(key.as_str().into(), AMQPValue::LongString(value.as_str().into()));
    }
    table
}

/// Returns a delivery's headers as text. `of_table` formats a nested table, in which the frameworks differ.
pub(super) fn as_text(delivery: &ReceivedDelivery, of_table: fn(&FieldTable) -> String) -> Headers {
    let entries = delivery.0.properties.headers().iter().flat_map(FieldTable::inner);
    let text = |value: &AMQPValue| match value {
        AMQPValue::FieldTable(table) => of_table(table),
        other => to_string(other),
    };
    entries.map(|(key, value)| (key.to_string(), text(value))).collect()
}

/// What .NET makes of a value that RabbitMQ's client has read (`WireFormatting.cs`).
pub(super) fn to_string(value: &AMQPValue) -> String {
    match value {
        AMQPValue::LongString(text) => String::from_utf8_lossy(text.as_bytes()).into_owned(),
        AMQPValue::ByteArray(_) => "RabbitMQ.Client.BinaryTableValue".to_owned(),
        AMQPValue::Boolean(flag) => if *flag { "True" } else { "False" }.to_owned(),
        AMQPValue::LongInt(number) => number.to_string(),
        AMQPValue::LongLongInt(number) => number.to_string(),
        other => panic!("{other:?}"),
    }
}

pub(super) fn file(example: &str, name: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "config/examples", example, name].iter().collect()
}

/// A client of the example's virtual host.
pub(super) struct Rabbit {
    client: Publisher,
    runtime: Runtime,
    uri: String,
}

impl Rabbit {
    /// Imports the example's definitions, as its `next.txt` says.
    pub(super) fn with_definitions(example: &str) -> Self {
        let text = fs::read_to_string(file(example, "definitions.json")).unwrap();
        let host = VirtualHost::new();
        let definitions: Value =
            text.replace(r#""vhost": "/""#, &format!(r#""vhost": "{}""#, host.name)).parse().unwrap();
        let broker = host.broker;
        let path = broker.directory().join(format!("{}.json", host.name));
        fs::write(&path, definitions.to_string()).unwrap();
        broker.rabbitmqctl(&["import_definitions", path.to_str().unwrap()]).unwrap();
        // Bindings are imported last.
        eventually("the definitions are imported", || {
            let listing = broker.rabbitmqctl(&["list_bindings", "-p", &host.name, "--no-table-headers"]).ok()?;
            let bindings = listing.lines().filter(|row| !row.starts_with('\t')).count();
            (bindings == definitions["bindings"].as_array().unwrap().len()).then_some(())
        });
        let uri = host.guest_uri();
        let runtime = sender::runtime();
        Self { client: runtime.block_on(Publisher::connect(&uri)), runtime, uri }
    }

    /// Declares a durable exchange. Like the other declarations, this fails if the definitions conflict with it.
    pub(super) fn exchange(&self, name: &str, kind: ExchangeKind) {
        let durable = ExchangeDeclareOptions { durable: true, ..Default::default() };
        let declared = self.client.channel.exchange_declare(name.into(), kind, durable, FieldTable::default());
        self.runtime.block_on(declared).unwrap();
    }

    pub(super) fn queue(&self, name: &str, arguments: &[(&str, &str)]) {
        let durable = QueueDeclareOptions { durable: true, ..Default::default() };
        let declared = self.client.channel.queue_declare(name.into(), durable, table(&headers(arguments)));
        self.runtime.block_on(declared).unwrap();
    }

    pub(super) fn bind_queue(&self, queue: &str, exchange: &str, key: &str) {
        let (options, arguments) = (QueueBindOptions::default(), FieldTable::default());
        let bound = self.client.channel.queue_bind(queue.into(), exchange.into(), key.into(), options, arguments);
        self.runtime.block_on(bound).unwrap();
    }

    pub(super) fn bind_exchange(&self, destination: &str, source: &str) {
        let (options, arguments) = (ExchangeBindOptions::default(), FieldTable::default());
        let bound = self.client.channel.exchange_bind(destination.into(), source.into(), "".into(), options, arguments);
        self.runtime.block_on(bound).unwrap();
    }

    /// Publishes a persistent message, and asserts that it reaches a queue.
    pub(super) fn publish(&self, exchange: &str, key: &str, properties: BasicProperties, body: &[u8]) {
        let mandatory = BasicPublishOptions { mandatory: true, ..Default::default() };
        let confirm = self.runtime.block_on(async {
            let (channel, properties) = (&self.client.channel, properties.with_delivery_mode(2));
            channel
                .basic_publish(exchange.into(), key.into(), mandatory, body, properties)
                .await
                .unwrap()
                .await
                .unwrap()
        });
        assert!(matches!(confirm, Confirmation::Ack(None)), "nothing is bound to {exchange} with {key:?}");
    }

    pub(super) fn take(&self, queue: &str) -> ReceivedDelivery {
        self.runtime.block_on(self.client.take(queue, 1)).remove(0)
    }
}

/// The machine win01, and the bridge that it talks to.
pub(super) struct Windows {
    bridge: BridgeProcess,
    machine: BlockingMachine,
    /// The last sequence number for each destination.
    sent: BTreeMap<String, u32>,
    /// The IDs of the messages that have been received. The fake machine does not detect repeats itself.
    received: BTreeSet<String>,
    _setup: Setup,
}

impl Windows {
    /// Starts a bridge with the example's routes.
    pub(super) fn with_bridge(example: &str, rabbit: &Rabbit) -> Self {
        // The fake machine sends no order acknowledgments, for which a stopping bridge would wait.
        let setup = Setup::with_broker(&rabbit.uri, &format!("shutdown_timeout = '1s'\n{RETURNING}"), &[]);
        for route in fs::read_dir(file(example, "routes")).unwrap().map(Result::unwrap) {
            fs::copy(route.path(), setup.path().join("routes").join(route.file_name())).unwrap();
        }
        let machine = BlockingMachine::known_to(&setup, "win01");
        Self { bridge: setup.spawn(), machine, sent: BTreeMap::new(), received: BTreeSet::new(), _setup: setup }
    }

    /// Sends a message to a private queue of `machine`, which must be the bridge.
    pub(super) fn send(
        &mut self,
        queue: &str,
        machine: &str,
        is_transactional: bool,
        fill: impl FnOnce(&mut UserMessage),
    ) {
        assert_eq!(machine, "bridge01", "the message for {queue} does not go to the bridge");
        let source = Guid::derived(Guid::NULL, "win01");
        let ordinal = self.sent.values().sum::<u32>() + 1;
        let mut message = bridge::message(source, &format!(r"OS:{machine}\private$\{queue}"), ordinal);
        let number = self.sent.entry(format!("{queue} {is_transactional}")).or_default();
        *number += 1;
        message.delivery = DeliveryMode::Recoverable;
        if is_transactional {
            message.base.flags = 0;
            message.delivery = DeliveryMode::Transactional(TransactionHeader {
                flags: TransactionHeader::FIRST | TransactionHeader::LAST,
                sequence_id: TxSequenceId { timestamp: 1_700_000_000, ordinal: 1 },
                sequence_number: *number,
                previous_sequence_number: *number - 1,
                connector_queue_manager: None,
            });
        }
        fill(&mut message);
        sender::runtime().block_on(bridge::send_as(source, self.bridge.address, [message]));
    }

    /// Waits for the next message in a private queue.
    pub(super) fn receive(&mut self, queue: &str) -> UserMessage {
        let name = format!(r"DIRECT=OS:win01\private$\{queue}");
        eventually(&format!("a message in {name}"), || {
            let mut messages = self.machine.messages().into_iter();
            messages.find(|message| {
                message.destination().is_some_and(|it| it.to_string() == name)
                    && self.received.insert(message.id().to_string())
            })
        })
    }

    /// Stops the bridge, and asserts that it has translated every address and lost nothing.
    pub(super) fn finish(mut self) {
        self.bridge.signal("TERM");
        assert!(self.bridge.wait().success());
        for event in ["address_untranslated", "header_lost", "headers_unparsed", "delivery_refused", "message_refused"]
        {
            assert_eq!(self.bridge.count(event), 0, "{event}");
        }
    }
}
