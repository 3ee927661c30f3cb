//! A bridge through which a test sends single messages to the broker, and back.

use connector_api::{IncomingMessage, Message, Value};
use mqbridge::internals::bridge::translate::frameworks::{FrameworkHeaders, read, write};
use mqbridge::internals::config::Framework;
use msmq::wire::{Guid, UserMessage};
use test_support::machine::FakeQueueManager;
use test_support::wait::until;

use crate::harness::bridge;
use crate::harness::setup::{RunningBridge, Setup, incoming, route};

pub(super) const NSERVICEBUS: [&str; 2] = ["unpack = 'nservicebus'", "pack = 'nservicebus'"];
pub(super) const TRACEPARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

pub(super) struct RoundTrip {
    setup: Setup,
    machine: FakeQueueManager,
    bridge: RunningBridge,
    sent: u32,
}

/// Returns a route from `private$\QUEUE` to the broker.
pub(super) fn inward(queue: &str, exchange: &str, key: &str, to: &str) -> String {
    format!(
        "[from]\nqueue = 'private$\\{queue}'\n[to]\nconnector = 'memory'\nexchange = '{exchange}'\nrouting_key = '{key}'\n{to}"
    )
}

impl RoundTrip {
    /// Starts routes from `private$\sales` to `sales`, and from `out` to `shop@win01`, with these keys in `[to]`.
    pub(super) async fn start([there, back]: [&str; 2]) -> Self {
        Self::with_routes([there, back], Vec::new()).await
    }

    pub(super) async fn with_routes(keys: [&str; 2], routes: Vec<(&str, String)>) -> Self {
        Self::with_sections(keys, routes, "").await
    }

    /// Also adds `sections` to the main file.
    pub(super) async fn with_sections(
        [there, back]: [&str; 2],
        mut routes: Vec<(&str, String)>,
        sections: &str,
    ) -> Self {
        let mut machine = FakeQueueManager::new("win01");
        machine.switch_on().await;
        routes.push(("there", inward("sales", "", "{queue}", there)));
        routes.push(("back", route(&machine.queue("shop"), "", back)));
        let setup = Setup::new(&format!("accept_as = ['gateway.corp.example']\n{sections}"), &routes);
        setup.know(&[&machine]);
        Self { bridge: setup.start().await, setup, machine, sent: 0 }
    }

    /// Sends a message from MSMQ, and returns it with its AMQP form.
    pub(super) async fn there(&mut self, fill: impl FnOnce(&mut UserMessage)) -> (UserMessage, Message) {
        self.sent += 1;
        let source = Guid::from_random([9; 16]);
        let mut message = bridge::message(source, r"OS:bridge01\private$\sales", self.sent);
        fill(&mut message);
        bridge::send_as(source, self.bridge.address, [message.clone()]).await;
        (message, bridge::arrived(&self.setup.system, self.sent as usize).await.pop().unwrap())
    }

    /// Publishes a message, and returns its MSMQ form.
    pub(super) async fn back(&self, message: IncomingMessage) -> UserMessage {
        let before = self.machine.inbox.messages().len();
        self.setup.system.put("out", message);
        self.machine.wait_for(before + 1).await.pop().unwrap()
    }

    /// Publishes a message, and waits until the bridge has rejected it.
    pub(super) async fn assert_refused(&self, message: IncomingMessage) {
        self.setup.system.put("out", message);
        until("it is refused", || !self.setup.system.refused("out").is_empty()).await;
    }
}

pub(super) fn extension(framework: Framework, pairs: &[(&str, &str)]) -> bytes::Bytes {
    let headers: FrameworkHeaders = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    // No writer of the bridge would produce the trailing bytes.
    [write(framework, &headers).as_slice(), b"\0\0"].concat().into()
}

pub(super) fn packed(framework: Framework, message: &UserMessage) -> FrameworkHeaders {
    read(framework, &message.properties.extension).unwrap()
}

/// Returns what a consumer publishes who copies all properties.
pub(super) fn republished(message: &Message) -> IncomingMessage {
    IncomingMessage {
        message_id: Some(message.message_id.clone()),
        correlation_id: message.correlation_id.clone(),
        reply_to: message.reply_to.clone(),
        content_type: Some(message.content_type.clone()),
        headers: message.headers.clone(),
        body: message.body.bytes().clone(),
        ..incoming("")
    }
}

/// Sets text headers.
pub(super) fn with(mut message: IncomingMessage, pairs: &[(&'static str, &str)]) -> IncomingMessage {
    for (name, value) in pairs {
        message.headers.set(*name, Value::Text((*value).to_owned()));
    }
    message
}

pub(super) fn text<'a>(message: &'a Message, name: &str) -> Option<&'a str> {
    match message.headers.get(name)? {
        Value::Text(text) => Some(text),
        other => panic!("{name} is {other:?}"),
    }
}
