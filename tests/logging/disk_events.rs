//! The events of a disk that fails or is damaged.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mqbridge::internals::bridge::MessageIdAllocator;
use mqbridge::internals::store::{Medium, NewMessage, Store};
use msmq::wire::{BaseHeader, DebugHeader, Guid, UserMessage, WideText};
use serde_json::Value;
use test_support::event_docs::assert_documented;
use test_support::event_log::{EventLog, assert_reason};
use test_support::machine::FakeQueueManager;
use test_support::wait::pass;

use super::bridge_events::pass_until;
use super::{eventually, until};
use crate::harness::bridge::send_packets;
use crate::harness::capture;
use crate::harness::memory_store::{self, MemoryDisk};
use crate::harness::orders_route::{ORDERS, arrived, asking, message, orders, send, to, transactional};
use crate::harness::setup::{RunningBridge, Setup, incoming, route};

const POWER_LOSS: &str = "the power has gone";

fn store_on(disk: &Arc<impl Medium>) -> Store {
    Store::open_on(disk.clone(), memory_store::options()).unwrap()
}

/// Waits for an event of the store's writer thread, which only the capture of the whole process sees.
async fn of_the_writer(event: &str, reason: &str) -> Value {
    let has_reason = |line: &Value| line["reason"].as_str().is_some_and(|text| text.contains(reason));
    let line = capture::wait_for(event, |line| line["event"] == event && has_reason(line)).await;
    assert_documented(&line);
    line
}

/// Sends a message that the bridge cannot store. The broker must be away, because a confirmed message needs no disk.
async fn send_in_vain(running: &RunningBridge, message: UserMessage) {
    send_packets(message.id().source, running.address, [(message.to_packet().unwrap(), true)]).await.unwrap_err();
}

/// Changes every copy of `text` on the disk.
fn damage(disk: &MemoryDisk, text: &str) {
    let copies = std::iter::repeat_with(|| disk.damage(text.as_bytes(), |bytes| bytes[0] ^= 1));
    assert!(copies.take_while(|is_found| *is_found).count() > 0, "{text} is not on the disk");
}

/// A disk that fails every write that contains certain bytes.
#[derive(Debug, Default)]
struct SelectiveDisk {
    disk: MemoryDisk,
    refused: Mutex<Option<Vec<u8>>>,
}

impl SelectiveDisk {
    const ERROR: &str = "this sector cannot be written";
}

impl Medium for SelectiveDisk {
    fn length(&self) -> io::Result<u64> {
        Medium::length(&self.disk)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.disk.read(offset, out)
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.disk.set_length(length)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        match &*self.refused.lock().unwrap() {
            Some(bytes) if data.windows(bytes.len()).any(|found| found == bytes) => Err(io::Error::other(Self::ERROR)),
            _ => self.disk.write(offset, data),
        }
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.sync()
    }
}

#[tokio::test]
async fn a_final_acknowledgment_and_a_trace_report_that_get_no_queue_are_logged() {
    let (log, disk) = (EventLog::capture(), MemoryDisk::new());
    let setup = Setup::new("", &[orders("transactional = false", "")]);
    setup.system.disconnect("away");
    let running = setup.start_on(store_on(&disk)).await;
    // The first refusal creates the queue for refused messages.
    send(&running, [to("nothing", 3)]).await;
    disk.die_in(0);

    // The queue is not transactional, so the message is refused.
    send_in_vain(&running, transactional(1)).await;
    let line = log.wait_for("final_ack_not_sent").await;
    assert_eq!(line["source_machine"], transactional(1).id().source.to_string());
    assert_reason(&line, POWER_LOSS);

    let (mut traced, reports) = (message(2), Guid::from_random([7; 16]));
    traced.base.flags |= BaseHeader::TRACE;
    traced.debug = Some(DebugHeader { queue: Some(reports), ..DebugHeader::default() });
    send_in_vain(&running, traced).await;
    let line = log.wait_for("report_not_sent").await;
    assert_eq!(line["message_id"], message(2).id().to_string());
    assert_eq!(line["queue"].as_str().unwrap().to_lowercase(), format!("public={reports}"));
    assert_reason(&line, POWER_LOSS);
}

#[tokio::test]
async fn an_order_acknowledgment_that_cannot_be_stored_is_logged() {
    capture::install();
    let (_log, disk) = (EventLog::capture(), Arc::new(SelectiveDisk::default()));
    let setup = Setup::new("", &[orders("transactional = true", "")]);
    let running = setup.start_on(store_on(&disk)).await;
    *disk.refused.lock().unwrap() = Some(WideText::from_text(UserMessage::ORDERING_LABEL).as_wire().to_vec());
    send(&running, [transactional(1)]).await;
    let line = of_the_writer("order_ack_not_stored", SelectiveDisk::ERROR).await;
    assert_eq!(line["source_machine"], transactional(1).id().source.to_string());
}

#[tokio::test]
async fn an_acknowledgment_beyond_its_quota_is_logged_and_its_message_is_stored() {
    capture::install();
    let (_disk, store, queue) = memory_store::memory();
    let acks = store.queue("acks").unwrap();
    let ack = NewMessage { queue_quota: 4711, ..memory_store::message(acks, 3, vec![0; 5000]) };
    memory_store::put(&store, NewMessage { companions: vec![ack], ..memory_store::message(queue, 3, "order") });
    of_the_writer("companion_not_stored", "4711").await;
    assert_eq!([queue, acks].map(|queue| store.depth(queue).messages), [1, 0]);
}

#[tokio::test]
async fn message_ids_that_cannot_be_reserved_are_logged() {
    let (log, (disk, store, _)) = (EventLog::capture(), memory_store::memory());
    let ids = MessageIdAllocator::new(Guid::NULL, store).await.unwrap();
    disk.die_in(0);
    while ids.try_next().is_some() {}
    assert_reason(&log.wait_for("ordinals_not_taken").await, POWER_LOSS);
}

#[tokio::test]
async fn a_history_that_cannot_be_expired_is_logged() {
    let (log, disk) = (EventLog::capture(), MemoryDisk::new());
    let setup = Setup::new("", &[orders("", "")]);
    let running = setup.start_on(store_on(&disk)).await;
    send(&running, [message(1)]).await;
    running.wait_for_depth(ORDERS, 0).await;
    disk.die_in(0);
    setup.set_forward(3600);
    assert_reason(&pass_until(&log, "history_not_expired", Duration::from_secs(5)).await, POWER_LOSS);
}

#[tokio::test]
async fn a_queue_that_cannot_be_checked_for_expired_messages_is_logged() {
    let (log, disk) = (EventLog::capture(), MemoryDisk::new());
    let setup = Setup::new("", &[orders("", "")]);
    setup.system.disconnect("away");
    let running = setup.start_on(store_on(&disk)).await;
    send(&running, [message(1)]).await;
    disk.die_in(0);
    // The failed write closes the database, and with it the cache that would answer the reads.
    send_in_vain(&running, message(2)).await;
    // A jump of the clock starts a new check. The first one may come before the database is closed.
    let jumps = async {
        for minutes in 1..=10_000 {
            setup.set_forward(60 * minutes);
            tokio::time::sleep(Duration::from_secs(5)).await;
        }
    };
    let line = tokio::select! {
        line = pass_until(&log, "expiry_check_failed", Duration::from_secs(1)) => line,
        () = jumps => unreachable!(),
    };
    assert_eq!(line["route"], "orders");
    assert_reason(&line, "the store failed");
}

#[tokio::test]
async fn delivery_records_that_cannot_be_written_are_logged() {
    let (log, disk, away) = (EventLog::capture(), MemoryDisk::new(), FakeQueueManager::new("win01"));
    let setup = Setup::new("", &[("back", route(&away.queue("q"), "", ""))]);
    setup.know(&[&away]);
    let running = setup.start_on(store_on(&disk)).await;
    setup.system.put("out", incoming("waits"));
    running.wait_for_depth(&format!("outgoing:{}", away.queue("q")), 1).await;
    disk.die_in(0);
    setup.system.drop_connections("cut");
    assert_reason(&pass_until(&log, "delivery_records_not_written", Duration::from_secs(1)).await, POWER_LOSS);
}

#[tokio::test]
async fn an_idle_outgoing_queue_is_logged_when_it_is_dropped_and_when_that_fails() {
    let (log, disk, mut machine) = (EventLog::capture(), MemoryDisk::new(), FakeQueueManager::new("win01"));
    machine.switch_on().await;
    let setup = Setup::new("", &[orders("", "")]);
    setup.know(&[&machine]);
    let running = setup.start_on(store_on(&disk)).await;
    let use_queue = async |ordinal| {
        send(&running, [asking(&machine, ordinal)]).await;
        running.wait_for_depth(ORDERS, 0).await;
        running.wait_for_depth(&format!("outgoing:{}", machine.queue("acks")), 0).await;
    };
    use_queue(1).await;
    pass(Duration::from_mins(30)).await;
    assert!(log.lines("outgoing_queue_dropped").is_empty());
    assert_eq!(
        pass_until(&log, "outgoing_queue_dropped", Duration::from_mins(10)).await["queue"],
        machine.queue("acks")
    );

    use_queue(2).await;
    disk.die_in(0);
    let line = pass_until(&log, "outgoing_queue_not_dropped", Duration::from_mins(10)).await;
    assert_eq!(line["queue"], machine.queue("acks"));
    assert_reason(&line, POWER_LOSS);
    log.only("outgoing_queue_dropped");
}

#[tokio::test]
async fn a_damaged_message_for_the_broker_is_logged_and_skipped() {
    let (log, disk) = (EventLog::capture(), MemoryDisk::new());
    let setup = Setup::new("", &[orders("", "")]);
    setup.system.disconnect("away");
    let running = setup.start_on(store_on(&disk)).await;
    send(&running, [message(1), message(2)]).await;
    running.bridge.stop().await.unwrap();
    damage(&disk, "body 1");
    setup.system.reconnect();
    let _running = setup.start_on(store_on(&disk)).await;
    until("the next message", || arrived(&setup) == [2]).await;
    let line = log.wait_for("message_unreadable").await;
    assert!(line["route"] == "orders" && line["position"].is_string(), "{line}");
    assert_reason(&line, "checksum");
}

#[tokio::test]
async fn a_damaged_message_for_msmq_is_logged() {
    let (log, disk, mut machine) = (EventLog::capture(), MemoryDisk::new(), FakeQueueManager::new("win01"));
    let setup = Setup::new("", &[orders("", "")]);
    setup.know(&[&machine]);
    let running = setup.start_on(store_on(&disk)).await;
    // An acknowledgment repeats the extension of its message.
    let mut message = asking(&machine, 1);
    message.properties.extension = "to be damaged".into();
    send(&running, [message]).await;
    running.wait_for_depth(ORDERS, 0).await;
    running.bridge.stop().await.unwrap();
    damage(&disk, "to be damaged");
    machine.switch_on().await;
    let _running = setup.start_on(store_on(&disk)).await;
    let line = log.wait_for("message_unreadable").await;
    assert!(line["queue"] == machine.queue("acks") && line["position"].is_string(), "{line}");
    assert_reason(&line, "checksum");
}

#[tokio::test]
async fn an_outgoing_queue_that_the_status_cannot_read_is_logged() {
    let (log, disk, away) = (EventLog::capture(), MemoryDisk::new(), FakeQueueManager::new("win01"));
    let setup = Setup::new("", &[orders("", "")]);
    setup.know(&[&away]);
    setup.system.disconnect("away");
    let running = setup.start_on(store_on(&disk)).await;
    send(&running, [asking(&away, 1)]).await;
    disk.die_in(0);
    send_in_vain(&running, message(2)).await;
    let line = eventually("a status without the database", || {
        running.report();
        log.lines("queue_unreadable").pop()
    });
    assert_reason(&line.await, "the store failed");
}

#[tokio::test]
async fn an_outgoing_queue_with_an_invalid_name_is_logged_and_keeps_its_messages() {
    let (log, store) = (EventLog::capture(), store_on(&MemoryDisk::new()));
    let queue = store.queue("outgoing:nonsense").unwrap();
    memory_store::put(&store, memory_store::message(queue, 3, "x"));
    let setup = Setup::new("", &[orders("", "")]);
    let _running = setup.start_on(store.clone()).await;
    assert_eq!(log.only("outgoing_queue_unreadable")["queue"], "outgoing:nonsense");
    assert_eq!(store.depth(queue).messages, 1);
}
