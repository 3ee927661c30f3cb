//! The examples of the manual about the log: two traced messages, and the queries.

use connector_api::memory::PublishResponse;
use msmq::wire::{FormatName, Guid, MessageClass, QueueField};
use test_support::machine::FakeQueueManager;
use test_support::wait::until;
use tokio::sync::OnceCell;

use crate::harness::capture;
use crate::harness::orders_route::{message, orders, send, to, treat};
use crate::harness::setup::{Builder, Setup, incoming, route};

pub const DOCUMENT: &str = "docs/log.md";

/// ID of the example message from MSMQ. No other test uses it.
pub const INWARD: &str = r"09090909-0909-4909-8909-090909090909\4711";

/// Runs both examples once, and returns the ID of the outgoing message.
pub async fn both_messages() -> &'static str {
    static DONE: OnceCell<String> = OnceCell::const_new();
    DONE.get_or_init(async || {
        capture::install();
        inward().await;
        outward().await
    })
    .await
}

/// Sends a message from MSMQ that is unroutable at first, and accepted by the broker once a queue is bound.
async fn inward() {
    let setup = Setup::new("", &[orders("", "")]);
    treat(&setup, PublishResponse::Unroutable);
    let running = setup.start().await;
    send(&running, [message(4711)]).await;
    capture::wait_for("it is tried", |line| line["event"] == "message_retried" && line["message_id"] == INWARD).await;
    treat(&setup, PublishResponse::Accept);
    until("it arrives", || setup.system.arrived().len() == 1).await;
    running.bridge.stop().await.unwrap();
}

/// Sends a message from the broker to a machine, which acknowledges that it was read.
async fn outward() -> String {
    let mut machine = FakeQueueManager::new("win01");
    machine.switch_on().await;
    let setup = Builder::in_process()
        .name("bridge02")
        .impatient()
        .route("replies", &route(&machine.queue("replies"), "", "ack = [\"receive\"]"))
        .build();
    setup.know(&[&machine]);
    let running = setup.start().await;
    let mut reply = incoming("it is on its way");
    reply.message_id = Some("order-4711-reply".to_owned());
    setup.system.put("out", reply);
    let [arrived] = machine.wait_for(1).await.try_into().unwrap();
    let id = arrived.id().to_string();
    capture::wait_for("it is sent", |line| line["event"] == "message_sent" && line["message_id"] == *id).await;
    let mut ack = to("acks", 1);
    let acks: FormatName = r"DIRECT=OS:bridge02\private$\acks".parse().unwrap();
    ack.user.destination = QueueField::naming(&acks, Guid::NULL).unwrap();
    ack.properties.class = MessageClass::ACK_RECEIVE;
    ack.properties.correlation_id = arrived.id().to_wire();
    send(&running, [ack]).await;
    capture::wait_for("it is read", |line| line["event"] == "message_delivered" && line["message_id"] == *id).await;
    running.bridge.stop().await.unwrap();
    id
}

const DOCUMENTS: [&str; 4] = ["docs/alerting.md", "docs/events.md", DOCUMENT, "docs/operations.md"];

/// Returns the language and text of each fenced code block.
pub fn blocks() -> Vec<(String, String)> {
    let mut blocks = Vec::new();
    for document in DOCUMENTS {
        let text = std::fs::read_to_string(document).unwrap();
        for block in text.split("```").skip(1).step_by(2) {
            let (kind, body) = block.split_once('\n').unwrap();
            blocks.push((kind.trim().to_owned(), body.to_owned()));
        }
    }
    assert!(blocks.len() > 5);
    blocks
}
