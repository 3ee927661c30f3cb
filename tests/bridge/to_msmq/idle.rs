//! Removal of idle outgoing queues.

use std::io;
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mqbridge::internals::store::{Medium, Store, StoreOptions};
use msmq::wire::{AckRequest, FormatName, Guid, MessageClass, QueueField, UserMessage};
use test_support::machine::FakeQueueManager;

use super::acknowledgments::{message, send};
use super::{body, eventually, pass, until};
use crate::harness::setup::{RunningBridge, Setup, incoming, inward, route};

const ORDERS: &str = r"OS:bridge01\private$\orders";

/// Returns a message that requests acknowledgments to the queue `admin` on `machine`.
fn asking(machine: &FakeQueueManager, admin: &str, ordinal: u32) -> UserMessage {
    let mut message = message(ORDERS, ordinal);
    let admin: FormatName = machine.queue(admin).parse().unwrap();
    message.user.admin = QueueField::naming(&admin, Guid::NULL).unwrap();
    message.properties.ack_request = AckRequest(AckRequest::POSITIVE_ARRIVAL);
    message
}

fn outgoing(bridge: &RunningBridge) -> Vec<String> {
    bridge.report().outgoing.into_iter().map(|queue| queue.queue).collect()
}

/// Waits until only `with_messages` queues are non-empty. Advancing the clock earlier would resend unacknowledged
/// messages.
async fn settled(bridge: &RunningBridge, with_messages: usize) {
    until("the others are empty", || {
        let report = bridge.report().outgoing;
        report.iter().filter(|queue| queue.queue_messages > 0).count() == with_messages
    })
    .await;
}

/// Otherwise single-use response queues would eventually exhaust the destination limit.
#[tokio::test]
async fn an_idle_queue_is_removed_after_an_hour_and_recreated_on_demand() {
    let mut machine = FakeQueueManager::new("win01");
    machine.switch_on().await;
    let away = FakeQueueManager::new("win02");
    let setup = Setup::new("", &[("in", inward("orders", "x", "")), ("back", route(&away.queue("q"), "", ""))]);
    setup.know(&[&machine, &away]);
    let bridge = setup.start().await;
    setup.system.put("out", incoming("waits"));
    send(bridge.address, &[asking(&machine, "once", 1), asking(&machine, "often", 2)]).await;
    assert_eq!(machine.wait_for(2).await.len(), 2);
    let all = ["often", "once"].map(|queue| format!("outgoing:{}", machine.queue(queue)));
    let waiting = format!("outgoing:{}", away.queue("q"));
    until("all are there", || outgoing(&bridge).len() == 3).await;
    settled(&bridge, 1).await;

    pass(Duration::from_mins(50)).await;
    send(bridge.address, &[asking(&machine, "often", 3)]).await;
    machine.wait_for(3).await;
    settled(&bridge, 1).await;
    pass(Duration::from_mins(20)).await;
    until("one is dropped", || outgoing(&bridge) == [all[0].clone(), waiting.clone()]).await;

    send(bridge.address, &[asking(&machine, "once", 4)]).await;
    let acknowledgments = machine.wait_for(4).await;
    assert_eq!(acknowledgments[3].properties.class, MessageClass::ACK_REACH_QUEUE);
    assert_eq!(body(&acknowledgments[3]), "", "of the last one");
    assert!(outgoing(&bridge).contains(&all[1]));
    bridge.crash().await;

    // After a restart, waiting messages are kept indefinitely and removed queues do not reappear.
    let bridge = setup.start().await;
    settled(&bridge, 1).await;
    pass(Duration::from_hours(3)).await;
    until("only what has messages is left", || outgoing(&bridge) == [waiting.clone()]).await;
    bridge.crash().await;
    let bridge = setup.start().await;
    assert_eq!(outgoing(&bridge), [waiting]);
    bridge.bridge.stop().await.unwrap();
}

/// A queue must not be removed while messages wait for space in it, even if it is momentarily empty.
#[tokio::test]
async fn a_full_queue_whose_machine_comes_back_after_an_hour_gets_everything() {
    const COUNT: usize = 40;
    let mut away = FakeQueueManager::new("win02");
    let setup = Setup::new("", &[("back", route(&away.queue("q"), "", "quota = \"1 MiB\""))]);
    setup.know(&[&away]);
    let bridge = setup.start().await;
    for number in 0..COUNT {
        setup.system.put("out", incoming(&format!("{number:02} {}", "x".repeat(60_000))));
    }
    until("the queue is full", || bridge.report().return_routes.iter().any(|route| route.reason.is_some())).await;
    for _ in 0..75 {
        pass(Duration::from_mins(1)).await;
    }
    away.switch_on().await;
    let arrived = eventually("all have arrived", || {
        let messages = away.inbox.messages();
        (messages.len() >= COUNT).then_some(messages)
    });
    // The retry interval has grown to minutes by now.
    let hurry = async {
        loop {
            pass(Duration::from_secs(5)).await;
        }
    };
    let arrived = tokio::select! {
        arrived = arrived => arrived,
        () = hurry => unreachable!(),
    };
    let numbers: Vec<_> = arrived.iter().map(|message| body(message)[..2].to_owned()).collect();
    assert_eq!(numbers, (0..COUNT).map(|number| format!("{number:02}")).collect::<Vec<_>>());
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_recreated_queue_restarts_its_counters() {
    let mut machine = FakeQueueManager::new("win01");
    machine.switch_on().await;
    let setup = Setup::new("", &[("in", inward("orders", "x", ""))]);
    setup.know(&[&machine]);
    let mut bridge = setup.start().await;
    send(bridge.address, &[asking(&machine, "once", 1), asking(&machine, "once", 2), asking(&machine, "once", 3)])
        .await;
    machine.wait_for(3).await;
    // Let a summary record three messages.
    pass(Duration::from_secs(11)).await;
    settled(&bridge, 0).await;
    for _ in 0..75 {
        pass(Duration::from_mins(1)).await;
    }
    until("it is dropped", || outgoing(&bridge).is_empty()).await;
    send(bridge.address, &[asking(&machine, "once", 4)]).await;
    machine.wait_for(4).await;
    pass(Duration::from_secs(61)).await;
    tokio::time::pause();
    tokio::time::timeout(Duration::from_secs(1), bridge.bridge.lost()).await.unwrap_err();
    tokio::time::resume();
    bridge.bridge.stop().await.unwrap();
}

/// An in-memory disk whose syncs can be made to fail.
#[derive(Debug, Default)]
struct FlakyDisk {
    data: Mutex<Vec<u8>>,
    failures: AtomicI32,
}

impl Medium for FlakyDisk {
    fn length(&self) -> io::Result<u64> {
        Ok(self.data.lock().unwrap().len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        out.copy_from_slice(&self.data.lock().unwrap()[offset as usize..][..out.len()]);
        Ok(())
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.data.lock().unwrap().resize(length as usize, 0);
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.data.lock().unwrap()[offset as usize..][..data.len()].copy_from_slice(data);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        if self.failures.fetch_sub(1, Ordering::SeqCst) > 0 {
            // Fail slowly, so that other operations overlap with the failure.
            std::thread::sleep(Duration::from_millis(300));
            return Err(io::Error::other("the test says so"));
        }
        Ok(())
    }
}

#[tokio::test]
async fn a_queue_that_could_not_be_removed_keeps_exactly_one_sender_task() {
    let mut machine = FakeQueueManager::new("win01");
    machine.switch_on().await;
    let setup = Setup::new("", &[("in", inward("orders", "x", ""))]);
    setup.know(&[&machine]);
    let medium = Arc::new(FlakyDisk::default());
    let options = StoreOptions { quota: 1 << 30, history_lifetime: Duration::from_mins(30), history_rows: 1000 };
    let bridge = setup.start_on(Store::open_on(medium.clone(), options).unwrap()).await;
    send(bridge.address, &[asking(&machine, "once", 1)]).await;
    machine.wait_for(1).await;
    settled(&bridge, 0).await;
    medium.failures.store(2, Ordering::SeqCst);
    pass(Duration::from_mins(70)).await;
    until("it is forgotten", || outgoing(&bridge).is_empty()).await;
    let count = 12;
    for number in 2..=count {
        send(bridge.address, &[asking(&machine, "once", number)]).await;
    }
    machine.wait_for(count as usize).await;
    for number in count + 1..=count + 4 {
        settled(&bridge, 0).await;
        pass(Duration::from_mins(20)).await;
        send(bridge.address, &[asking(&machine, "once", number)]).await;
        machine.wait_for(number as usize).await;
    }
    settled(&bridge, 0).await;
    let ids: Vec<_> = machine.inbox.messages().iter().map(|message| message.properties.correlation_id[16]).collect();
    assert_eq!(ids.len(), count as usize + 4, "{ids:?}");
    bridge.bridge.stop().await.unwrap();
}
