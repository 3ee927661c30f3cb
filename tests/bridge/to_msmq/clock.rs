//! The wall clock jumps a day forward or back while messages are being sent to other machines.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use connector_api::IncomingMessage;
use msmq::net::Clock;
use msmq::wire::MessageClass;
use test_support::machine::FakeQueueManager;
use tokio::time::Instant;

use super::acknowledgments::send_as;
use super::transactional::setup;
use super::{body, eventually, pass, until};
use crate::harness::setup::{RunningBridge, Setup, incoming, route};
use crate::harness::transactional_receiver::{final_ack, header, order_ack, put};

const DAY: i64 = 86_400;

fn clock() -> (Clock, impl Fn(i64)) {
    let seconds: &AtomicI64 = Box::leak(Box::new(AtomicI64::new(0)));
    (Clock::start().off_by(seconds), |days| seconds.store(days * DAY, Ordering::Relaxed))
}

fn messages(bridge: &RunningBridge, queue: &str) -> u64 {
    let queues = bridge.report().queues;
    queues.iter().filter(|found| found.name.starts_with(queue)).map(|found| found.messages).sum()
}

/// Resends follow the monotonic clock, and the transactional sequence continues.
#[tokio::test]
async fn resend_timers_and_sequences_ignore_the_wall_clock() {
    let (machine, mut setup) = setup("timers", "", "dead_letter = true").await;
    let (clock, set) = clock();
    setup.clock = Some(clock);
    let bridge = setup.start().await;
    let began = Instant::now();
    put(&setup, 0..3);
    machine.wait_for(3).await;
    let next_resend = || bridge.report().outgoing[0].next_resend_s;
    eventually("the session is settled", next_resend).await;
    for days in [1, -1] {
        set(days);
        pass(Duration::from_secs(1)).await;
        let left = next_resend().expect("nothing is acknowledged");
        let least = 28_u64.saturating_sub(began.elapsed().as_secs());
        assert!((least..=30).contains(&left), "{left} s with the clock off by {days} days");
        assert_eq!(machine.inbox.messages().len(), 3, "with the clock off by {days} days");
    }
    put(&setup, 3..5);
    let sent = machine.wait_for(5).await;
    assert_eq!(header(&sent[4]).sequence_id, header(&sent[0]).sequence_id);
    assert_eq!(header(&sent[3]).previous_sequence_number, header(&sent[2]).sequence_number);
    let finals = sent.iter().map(|message| final_ack(machine.guid, &setup, message, MessageClass::ACK_RECEIVE));
    let acks: Vec<_> = std::iter::once(order_ack(machine.guid, &setup, &sent[4])).chain(finals).collect();
    send_as(machine.guid, bridge.address, &acks).await;
    until("nothing is awaited", || messages(&bridge, "outgoing:") + messages(&bridge, "sent:") == 0).await;
    bridge.bridge.stop().await.unwrap();

    // Restart with the clock a day earlier. The receiver must still see the next sequence as newer.
    let bridge = setup.start().await;
    put(&setup, 5..6);
    let next = machine.wait_for(6).await.remove(5);
    assert!(header(&next).sequence_id > header(&sent[4]).sequence_id);
    bridge.bridge.stop().await.unwrap();
}

/// Time limits follow the wall clock, so a jump forward expires all messages with less than a day left. After the clock
/// is corrected, new messages expire on time.
#[tokio::test]
async fn time_limits_apply_again_after_the_clock_is_corrected() {
    let mut machine = FakeQueueManager::new("limits");
    let to = "time_to_reach_queue = \"1h\"\ndead_letter = true";
    let mut setup = Setup::new("", &[("back", route(&machine.queue("q"), "settle_after = \"1s\"", to))]);
    setup.know(&[&machine]);
    let (clock, set) = clock();
    setup.clock = Some(clock);
    let bridge = setup.start().await;
    put(&setup, 0..2);
    until("two wait", || messages(&bridge, "outgoing:") == 2).await;
    set(1);
    until("both are dead letters", || messages(&bridge, "system$;deadletter") == 2).await;
    set(0);
    setup.system.put("out", IncomingMessage { expiration: Some(1000), ..incoming("2") });
    put(&setup, 3..4);
    until("only what had a second is given up", || {
        messages(&bridge, "system$;deadletter") == 3 && messages(&bridge, "outgoing:") == 1
    })
    .await;
    set(-1);
    put(&setup, 4..5);
    machine.switch_on().await;
    let arrived = machine.wait_for(2).await;
    assert_eq!(arrived.iter().map(body).collect::<Vec<_>>(), ["3", "4"]);
    bridge.bridge.stop().await.unwrap();
}
