//! Test setup: a bridge with one route, a directory with the test vectors' users, and a peer that receives
//! acknowledgments.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use connector_api::memory::MemoryBroker;
use connector_api::{Message, Value};
use mqbridge::internals::bridge::{BridgeParts, ReloadInput, Status};
use msmq::net::DialError;
use msmq::wire::{AckRequest, FormatName, Guid, QueueField, UserMessage};
use test_support::machine::FakeQueueManager;

use crate::harness::bridge::{self, RunningBridge};
use crate::harness::flaky_directory::FlakyDirectory;
use crate::harness::setup::{Builder, Setup};

pub(crate) struct GuardedBridge {
    setup: Setup,
    pub(crate) system: MemoryBroker,
    pub(crate) machine: FakeQueueManager,
    pub(crate) directory: FlakyDirectory,
    running: RunningBridge,
}

impl GuardedBridge {
    /// Starts a bridge with the extra keys `process` in `[queue_manager]` and `from` in `[from]`.
    pub(crate) async fn start(process: &str, from: &str) -> Self {
        // A log statement that first runs while the subscriber is being installed can stay disabled.
        super::log::install();
        let process = format!("retry_interval = \"100ms\"\n{process}\n[directory]\nkind = \"file\"");
        // Keys after "[[queue]]" go into the queue's directory entry.
        let (from, queue) = from.split_once("[[queue]]").unwrap_or((from, ""));
        let queue = match queue {
            "" => String::new(),
            keys => format!("[[queue]]\npath = 'bridge01\\private$\\orders'\n{keys}\n"),
        };
        let (before, from) = from.split_once("[from]").unwrap_or(("", from));
        let number = if queue.contains("private_id") { "" } else { "private_id = 10" };
        let route = format!(
            "{before}\n[from]\nqueue = 'private$\\orders'\n{number}\nignore_expiry = true\n{from}\n\
             [to]\nconnector = \"memory\"\nexchange = \"orders\"\nrouting_key = \"x\"\n"
        );
        let mut machine = FakeQueueManager::new("win-a");
        machine.switch_on().await;
        let keys = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/vectors/keys");
        let people = format!(
            "{queue}[[user]]\nsid = \"{}\"\nname = 'CORP\\a'\ngroups = [\"order-clerks\", \"S-1-5-21-1-2-3-513\"]\n\
             certificates = ['{}', '{}']\n[[machine]]\nguid = \"{}\"\nname = \"win-a\"\naddresses = [\"{}\"]\n",
            super::SID_A,
            keys.join("user-a-1024-internal.der").display(),
            keys.join("user-a-2048-external.der").display(),
            machine.guid,
            machine.address,
        );
        let setup = Builder::in_process().settings(&process).route("orders", &route).directory(&people).build();
        let system = setup.system.clone();
        let directory = FlakyDirectory::open(&setup.path().join("directory.toml"));
        let running = start(&setup, &directory).await;
        Self { setup, system, machine, directory, running }
    }

    pub(crate) async fn restart(self) -> Self {
        let Self { setup, system, machine, directory, running } = self;
        running.bridge.stop().await.unwrap();
        system.reconnect();
        let running = start(&setup, &directory).await;
        Self { setup, system, machine, directory, running }
    }

    /// Replaces `from` with `to` in the directory file and reloads it, as SIGHUP does.
    pub(crate) async fn reload(&self, from: &str, to: &str) {
        let file = self.path().join("directory.toml");
        let text = std::fs::read_to_string(&file).unwrap();
        assert!(text.contains(from), "{text}");
        std::fs::write(&file, text.replace(from, to)).unwrap();
        self.directory.reload();
        let config = bridge::config(self.path());
        let renewal = ReloadInput {
            config: &config,
            connectors: BTreeMap::new(),
            routes: BTreeSet::new(),
            directory: Some(&self.directory),
        };
        let reloader = self.running.bridge.reloader();
        let plan = reloader.plan(renewal).await.unwrap();
        reloader.carry_out(plan).await.unwrap();
    }

    pub(crate) fn path(&self) -> &Path {
        self.setup.path()
    }

    pub(crate) async fn send(&self, messages: &[UserMessage]) {
        self.try_send(messages).await.unwrap();
    }

    pub(crate) async fn try_send(&self, messages: &[UserMessage]) -> Result<(), DialError> {
        self.try_send_packets(messages.iter().map(|message| message.to_packet().unwrap()).collect()).await
    }

    /// Sends raw, possibly malformed packets as recoverable messages.
    pub(crate) async fn try_send_packets(&self, packets: Vec<Bytes>) -> Result<(), DialError> {
        let packets = packets.into_iter().map(|packet| (packet, true));
        bridge::send_packets(Guid::from_random([9; 16]), self.running.address, packets).await
    }

    pub(crate) fn port(&self) -> String {
        self.running.address.port().to_string()
    }

    pub(crate) fn stats(&self) -> Status {
        self.running.bridge.view().status(mqbridge::internals::bridge::Audience::Operator)
    }

    /// Returns the number of messages in the route's queue.
    pub(crate) fn waiting(&self) -> u64 {
        let queues = self.running.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).queues;
        queues.iter().filter(|queue| queue.kind == "route").map(|queue| queue.messages).sum()
    }

    /// Returns the format names that `status` lists for the route's queue, other than its direct name.
    pub(crate) fn format_names(&self) -> Vec<String> {
        self.running.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).routes[0]
            .format_names
            .clone()
    }

    /// Like `format_names`, for the route named `route`.
    pub(crate) fn names_of(&self, route: &str) -> Vec<String> {
        let routes = self.running.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).routes;
        routes.into_iter().find(|found| found.name == route).unwrap().format_names
    }

    /// Returns the number of key cache lookups, which equals the number of decryption attempts.
    pub(crate) fn opened(&self) -> u64 {
        let cache = self.running.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).key_cache;
        cache.hits + cache.misses + cache.joined
    }

    pub(crate) async fn wait_for(&self, count: usize) -> Vec<Message> {
        bridge::arrived(&self.system, count).await
    }
}

/// Makes the message request negative acknowledgments. Call this before signing, because the signature covers the
/// request.
pub(crate) fn asking(mut message: UserMessage) -> UserMessage {
    let admin: FormatName = r"DIRECT=OS:win-a\private$\acks".parse().unwrap();
    message.user.admin = QueueField::naming(&admin, Guid::NULL).unwrap();
    message.properties.ack_request = AckRequest(AckRequest::NEGATIVE_ARRIVAL);
    message
}

async fn start(setup: &Setup, directory: &FlakyDirectory) -> RunningBridge {
    let parts = BridgeParts {
        guid: "c778ca24-7c5a-4060-80c0-aeee428d53ae".parse().unwrap(),
        keyring: crate::harness::vectors::keyring(),
        directory: Some(Arc::new(directory.clone())),
        ..setup.parts().await
    };
    bridge::start(parts).await
}

pub(crate) fn text(value: &Value) -> Option<String> {
    match value {
        Value::Text(text) => Some(text.clone()),
        _ => None,
    }
}
