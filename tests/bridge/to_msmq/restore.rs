//! The bridge's state is rolled back by restoring file copies. The receiver follows MS-MQQB and keeps its full history.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;

use connector_api::IncomingMessage;
use test_support::receiver::{DESTINATION, OrderAckMode, ReferenceReceiver};
use test_support::thread_log;

use super::until;
use crate::harness::setup::{RunningBridge, Setup, incoming, route};
use crate::harness::transactional_receiver::{depth, header, order_ack, put};

const STORE: &str = "store.redb";
const STATE: [&str; 2] = [STORE, "store.watermark"];

/// Returns how often each event was logged since the last call.
fn logged<const N: usize>(events: [&str; N]) -> [usize; N] {
    let lines = thread_log::take_lines("");
    events.map(|event| lines.iter().filter(|line| line.contains(event)).count())
}

struct RestoreFixture {
    setup: Setup,
    windows: ReferenceReceiver,
    copy: BTreeMap<&'static str, Vec<u8>>,
}

impl RestoreFixture {
    fn new(delivery: &str, settle_after: &str) -> Self {
        thread_log::install();
        let to = format!("delivery = \"{delivery}\"\ndead_letter = false");
        let back = route(DESTINATION, &format!("settle_after = \"{settle_after}\""), &to);
        let (setup, windows) = (
            Setup::new("shutdown_timeout = \"1s\"", &[("back", back)]),
            ReferenceReceiver::start(OrderAckMode::AtOnce),
        );
        fs::write(setup.path().join("directory.toml"), windows.directory()).unwrap();
        Self { setup, windows, copy: BTreeMap::new() }
    }

    fn put(&self, numbers: Range<u32>) {
        for number in numbers {
            self.setup
                .system
                .put("out", IncomingMessage { body: number.to_be_bytes().to_vec().into(), ..incoming("") });
        }
    }

    /// Publishes the messages and waits until the bridge has nothing left to send.
    async fn send(&self, bridge: &RunningBridge, numbers: Range<u32>) {
        self.put(numbers.clone());
        let is_done = || self.accepted().last() == Some(&(numbers.end - 1)) && depth(bridge, "outgoing:") == 0;
        until(&format!("{numbers:?} at the receiver"), is_done).await;
    }

    async fn run(&self, numbers: Range<u32>) {
        let bridge = self.setup.start().await;
        self.send(&bridge, numbers).await;
        bridge.bridge.stop().await.unwrap();
    }

    fn copy(&mut self) {
        self.copy = STATE.into_iter().map(|name| (name, fs::read(self.setup.path().join(name)).unwrap())).collect();
    }

    fn restore(&self, names: &[&str]) {
        for name in names {
            fs::write(self.setup.path().join(name), &self.copy[name]).unwrap();
        }
    }

    /// Copies the state while messages 1 to `count` are queued. Leaves the bridge stopped and the receiver online.
    async fn copy_with_waiting(&mut self, count: u32, is_settled: bool) {
        self.windows.switch_off();
        let bridge = self.setup.start().await;
        self.put(1..count + 1);
        until("they wait", || depth(&bridge, "outgoing:") == u64::from(count)).await;
        if is_settled {
            until("the bridge owns them", || self.setup.system.unsettled("out") == 0).await;
        }
        self.copy();
        bridge.bridge.stop().await.unwrap();
        self.windows.switch_on();
    }

    fn accepted(&self) -> Vec<u32> {
        self.windows.state().accepted.clone()
    }
}

#[tokio::test]
async fn new_messages_arrive_after_a_restore_and_after_a_lost_store() {
    for delivery in ["recoverable", "transactional"] {
        let mut rig = RestoreFixture::new(delivery, "20m");
        rig.run(1..2).await;
        rig.copy();
        rig.run(2..5).await;
        for (first, names) in [(5, &STATE[..]), (8, &STATE[..]), (11, &[STORE])] {
            rig.restore(names);
            rig.run(first..first + 3).await;
        }
        fs::remove_file(rig.setup.path().join(STORE)).unwrap();
        rig.run(14..20).await;
        assert_eq!((rig.accepted(), rig.windows.state().discarded), ((1..20).collect(), 0), "{delivery}");
    }
}

#[tokio::test]
async fn restored_messages_of_an_obsolete_sequence_are_set_aside_and_block_nothing() {
    for (is_silent, is_settled, count) in [(false, true, 300), (false, false, 1), (true, true, 1)] {
        let mut rig = RestoreFixture::new("transactional", if is_settled { "1s" } else { "20m" });
        rig.windows.state().ignores_obsolete = is_silent;
        rig.copy_with_waiting(count, is_settled).await;
        rig.run(1000..1001).await;
        rig.restore(&STATE);
        let bridge = rig.setup.start().await;
        rig.send(&bridge, 1001..1004).await;
        assert_eq!(rig.accepted(), (1..=count).chain(1000..1004).collect::<Vec<_>>());
        assert_eq!(depth(&bridge, "system$;deadxact"), u64::from(count));
        assert_eq!(logged(["store_restored", "message_in_doubt"]), [1, count as usize]);
        bridge.bridge.stop().await.unwrap();
    }
}

/// A hard link restores the identical watermark file, as a disk snapshot would.
#[tokio::test]
async fn after_a_snapshot_the_order_acknowledgment_shows_that_a_sequence_is_obsolete() {
    let mut rig = RestoreFixture::new("transactional", "1s");
    rig.copy_with_waiting(1, true).await;
    let (watermark, link) = (rig.setup.path().join("store.watermark"), rig.setup.path().join("link"));
    fs::hard_link(&watermark, &link).unwrap();
    rig.run(2..3).await;
    rig.restore(&[STORE]);
    fs::rename(link, watermark).unwrap();
    rig.run(3..5).await;
    assert_eq!((rig.accepted(), logged(["store_restored", "message_in_doubt"])), (vec![1, 2, 3, 4], [0, 1]));
}

/// RabbitMQ deleted the message after the backup was made, so only the restored store has it.
#[tokio::test]
async fn a_restored_message_that_never_arrived_is_sent() {
    let mut rig = RestoreFixture::new("transactional", "20m");
    rig.copy_with_waiting(1, false).await;
    assert_eq!(rig.setup.system.drain("out").len(), 1);
    rig.restore(&STATE);
    rig.run(2..3).await;
    assert_eq!(rig.accepted(), [1, 2]);
}

#[tokio::test]
async fn restored_messages_whose_sequence_has_advanced_are_set_aside() {
    let mut rig = RestoreFixture::new("transactional", "1s");
    rig.windows.switch_off();
    let bridge = rig.setup.start().await;
    rig.put(1..3);
    until("the bridge owns them", || depth(&bridge, "outgoing:") == 2 && rig.setup.system.unsettled("out") == 0).await;
    rig.copy();
    rig.windows.switch_on();
    rig.send(&bridge, 3..9).await;
    bridge.bridge.stop().await.unwrap();
    rig.restore(&STATE);
    let bridge = rig.setup.start().await;
    rig.send(&bridge, 9..10).await;
    assert_eq!((rig.accepted(), depth(&bridge, "system$;deadxact")), ((1..10).collect(), 2));
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn after_a_plain_restart_late_order_acknowledgments_are_waited_for() {
    let mut rig = RestoreFixture::new("transactional", "1s");
    rig.copy_with_waiting(1, true).await;
    rig.windows.state().order_acks = OrderAckMode::Withheld;
    let bridge = rig.setup.start().await;
    rig.put(2..3);
    until("one is sent, one waits", || rig.accepted() == [1] && depth(&bridge, "outgoing:") == 2).await;
    tokio::time::sleep(std::time::Duration::from_secs(7)).await;
    rig.windows.state().order_acks = OrderAckMode::AtOnce;
    rig.send(&bridge, 3..4).await;
    assert_eq!(
        (rig.accepted(), depth(&bridge, "system$;deadxact"), logged(["store_restored"])),
        (vec![1, 2, 3], 0, [0])
    );
    bridge.bridge.stop().await.unwrap();
}

/// Simulates a process that is resumed from a memory snapshot.
#[tokio::test]
async fn a_gap_in_time_skips_ids_and_begins_another_sequence() {
    let (machine, setup) = super::transactional::setup("resumed", "", "").await;
    thread_log::install();
    let bridge = setup.start().await;
    put(&setup, 0..1);
    let before = machine.wait_for(1).await.remove(0);
    let order_ack = order_ack(machine.guid, &setup, &before);
    super::acknowledgments::send_as(machine.guid, bridge.address, &[order_ack]).await;
    setup.set_forward(600);
    put(&setup, 1..2);
    let after = machine.wait_for(2).await.remove(1);
    assert!(after.id().ordinal.wrapping_sub(before.id().ordinal) >= 599 * 65_536 && logged(["time_gap"]) != [0]);
    let [before, after] = [&before, &after].map(header);
    assert!(after.sequence_id.timestamp >= before.sequence_id.timestamp + 599 && after.previous_sequence_number == 0);
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn messages_of_a_copy_are_marked_as_redelivered_and_those_of_the_original_are_not() {
    for is_restored in [false, true] {
        let mut rig = RestoreFixture::new("recoverable", "20m");
        fs::write(rig.setup.path().join("routes/in.toml"), crate::harness::setup::inward("orders", "orders", ""))
            .unwrap();
        rig.setup.system.disconnect("away");
        let bridge = rig.setup.start().await;
        let order = super::acknowledgments::message(r"OS:bridge01\private$\orders", 1);
        super::acknowledgments::send(bridge.address, &[order]).await;
        bridge.bridge.stop().await.unwrap();
        if is_restored {
            rig.copy();
            rig.setup.start().await.bridge.stop().await.unwrap();
            rig.restore(&STATE);
        }
        rig.setup.system.reconnect();
        let bridge = rig.setup.start().await;
        let arrived = crate::harness::bridge::arrived(&rig.setup.system, 1).await;
        assert_eq!(arrived[0].headers.get("msmq-redelivered") == Some(&connector_api::Value::Bool(true)), is_restored);
        bridge.bridge.stop().await.unwrap();
    }
}

#[tokio::test]
async fn a_watermark_that_cannot_be_written_is_a_warning_and_ids_stay_unique() {
    let rig = RestoreFixture::new("recoverable", "20m");
    rig.run(1..4).await;
    fs::create_dir(rig.setup.path().join("store.watermark.new")).unwrap();
    rig.run(4..7).await;
    rig.run(7..10).await;
    assert_eq!((rig.accepted(), logged(["watermark_not_written"])), ((1..10).collect(), [4]));
}
