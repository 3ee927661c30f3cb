//! Reproduces the two example messages of `docs/log.md` and compares their log lines with the document,
//! ignoring times, ports and durations.

use connector_api::memory::PublishResponse;
use mqbridge::mqqb::wire::{FormatName, Guid, MessageClass, QueueField};
use test_support::machine::FakeQueueManager;
use test_support::orders_route::{message, orders, send, to, treat};
use test_support::setup::{Builder, Setup, incoming, route};
use tokio::sync::OnceCell;

use super::{capture, until};

pub(crate) const DOCUMENT: &str = "docs/log.md";
/// ID of the example message from MSMQ. No other test uses it.
pub(crate) const INWARD: &str = r"09090909-0909-4909-8909-090909090909\4711";

/// Runs both examples once, and returns the ID of the outgoing message.
pub(crate) async fn both_messages() -> &'static str {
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

/// A parsed log line in text format.
#[derive(Debug, PartialEq, Eq)]
struct TextLogLine {
    level: String,
    event: String,
    fields: Vec<(String, String)>,
    sentence: String,
}

impl TextLogLine {
    fn parse(line: &str) -> Self {
        let (head, fields) = line.split_once("  event=").expect(line);
        let (time, rest) = head.split_once(' ').unwrap();
        let (level, sentence) = rest.trim_start().split_once(' ').unwrap();
        assert!(time.parse::<jiff::Timestamp>().is_ok(), "{line}");
        let mut words = fields.split(' ');
        let event = words.next().unwrap();
        let mut fields: Vec<(String, String)> = Vec::new();
        for word in words {
            match word.split_once('=') {
                Some((name, value)) if !name.contains('"') => fields.push((name.to_owned(), value.to_owned())),
                // This word continues a quoted value.
                _ => {
                    let value = &mut fields.last_mut().unwrap().1;
                    value.push(' ');
                    value.push_str(word);
                }
            }
        }
        Self { level: level.to_owned(), event: event.to_owned(), fields, sentence: sentence.to_owned() }
    }

    /// Masks the fields that vary between runs.
    fn essence(mut self) -> Self {
        for (name, value) in &mut self.fields {
            if ["peer", "elapsed_ms", "age_s"].contains(&name.as_str()) {
                value.clear();
            }
        }
        self
    }
}

/// Returns the example log lines in the document.
fn shown_in_document() -> Vec<String> {
    let text = std::fs::read_to_string(DOCUMENT).unwrap();
    let blocks = text.split("```").skip(1).step_by(2).filter_map(|block| block.strip_prefix("text\n"));
    blocks.flat_map(str::lines).map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_documented_log_lines_match_the_real_log() {
    let outward = both_messages().await;
    let lines = |id: &str| {
        let lines = capture::text().into_iter().filter(|line| line.contains(id)).collect::<Vec<_>>();
        let mut lines: Vec<_> = lines.iter().map(|line| TextLogLine::parse(line).essence()).collect();
        // Publishing does not wait for `message_stored` to be logged, so that line may come late.
        lines.sort_by_key(|line| line.event != "message_stored");
        // Collapse repeated publish attempts.
        while lines.len() > 4 && lines[1..3] == lines[3..5] {
            lines.drain(1..3);
        }
        lines
    };
    let happened: Vec<_> = lines(INWARD).into_iter().chain(lines(outward)).collect();
    let shown = shown_in_document();
    let documented: Vec<_> = shown.iter().map(|line| TextLogLine::parse(line).essence()).collect();
    assert_eq!(
        happened,
        documented,
        "{}",
        capture::text()
            .iter()
            .filter(|l| l.contains(INWARD) || l.contains(outward))
            .cloned()
            .collect::<Vec<_>>()
            .join("\n")
    );
}
