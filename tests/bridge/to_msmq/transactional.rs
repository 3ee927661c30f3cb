//! Sending transactional messages: a message is kept until its order or final acknowledgment arrives, and
//! acknowledgments from other machines are ignored.

use std::time::{Duration, Instant};

use connector_api::IncomingMessage;
use msmq::wire::{DeliveryMode, Guid, MessageClass, TransactionHeader, UserHeader, UserMessage};
use test_support::machine::FakeQueueManager;

use super::acknowledgments::send_as;
use super::{body, eventually, pass, until};
use crate::harness::setup::{RunningBridge, Setup, incoming, route};
use crate::harness::transactional_receiver::{depth, final_ack, header, order_ack, put};

const POSITIVE: MessageClass = MessageClass::ACK_RECEIVE;
const NEGATIVE: MessageClass = MessageClass::NACK_ACCESS_DENIED;

/// Returns a machine that receives transactional messages without acknowledging them, and a bridge setup with a route
/// to it.
pub(crate) async fn setup(name: &str, process: &str, to: &str) -> (FakeQueueManager, Setup) {
    let mut machine = FakeQueueManager::new(name);
    machine.switch_on().await;
    let dead_letter = if to.contains("dead_letter") { "" } else { "dead_letter = false" };
    let to = format!("delivery = \"transactional\"\n{dead_letter}\n{to}");
    // Use a short timeout, because a stop waits for order acknowledgments.
    let process = format!("shutdown_timeout = \"1s\"\n{process}");
    let setup = Setup::new(&process, &[("back", route(&machine.queue("q"), "settle_after = \"20m\"", &to))]);
    setup.know(&[&machine]);
    (machine, setup)
}

fn bridge_queue(message: &UserMessage) -> u32 {
    header(message).sequence_id.ordinal
}

/// Returns the depths of the outgoing, sent (awaiting a final acknowledgment), journal and dead-letter queues.
fn depths(bridge: &RunningBridge) -> [u64; 4] {
    ["outgoing:", "sent:", "system$;journal", "system$;deadxact"].map(|name| depth(bridge, name))
}

async fn wait_for_depths(bridge: &RunningBridge, expected: [u64; 4]) {
    until(&format!("{expected:?}"), || depths(bridge) == expected).await;
}

async fn stays(bridge: &RunningBridge, expected: [u64; 4]) {
    wait_for_depths(bridge, expected).await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(depths(bridge), expected);
}

#[tokio::test]
async fn each_message_is_a_transaction_and_names_the_one_before_it() {
    for keep in [false, true] {
        let (machine, setup) = setup("forms", "", &format!("dead_letter = {keep}")).await;
        let bridge = setup.start().await;
        for number in 0..5 {
            let foreign = Guid::from_random([7; 16]);
            let message_id = Some(format!("{foreign}\\{number}"));
            setup.system.put(
                "out",
                IncomingMessage { message_id, priority: Some(7 - number), ..incoming(&number.to_string()) },
            );
        }
        let messages = machine.wait_for(5).await;
        let mut previous = 0;
        for (number, message) in messages.iter().enumerate() {
            let header = header(message);
            assert_eq!(body(message), number.to_string());
            assert!(header.has(TransactionHeader::FIRST | TransactionHeader::LAST));
            assert_eq!(header.has(TransactionHeader::FINAL_ACK), keep);
            assert_eq!(message.user.has(UserHeader::NEGATIVE_SOURCE_JOURNAL), keep);
            assert_eq!(header.sequence_id.ordinal, bridge_queue(&messages[0]));
            assert_eq!(header.previous_sequence_number, previous);
            assert!(header.sequence_number > previous);
            assert_eq!(message.id().source, setup.guid, "the sequence is this queue manager's");
            assert_eq!(message.base.priority(), 0, "nothing overtakes");
            previous = header.sequence_number;
        }
        bridge.bridge.stop().await.unwrap();
    }
}

/// A session acknowledgment is not enough. Resent messages are identical except for their previous sequence number.
#[tokio::test]
async fn everything_without_an_order_acknowledgment_is_sent_again_on_the_next_session() {
    const COUNT: usize = 6;
    for breaks_after in 1..=COUNT {
        let (mut machine, setup) = setup("breaks", "", "").await;
        machine.inbox.break_after(breaks_after);
        let bridge = setup.start().await;
        put(&setup, 0..COUNT as u32);
        machine.wait_for(breaks_after - 1).await;
        tokio::time::sleep(Duration::from_millis(50)).await;
        machine.switch_off().await;
        machine.inbox.break_after(0);
        let before = machine.inbox.messages();
        // In every other round, the order acknowledgment of the first message reaches the bridge.
        let acknowledged = usize::from(breaks_after % 2 == 0 && !before.is_empty());
        if acknowledged == 1 {
            send_as(machine.guid, bridge.address, &[order_ack(machine.guid, &setup, &before[0])]).await;
        }
        machine.switch_on().await;
        let messages = machine.wait_for(before.len() + COUNT - acknowledged).await;
        let again = &messages[before.len()..];
        let bodies: Vec<_> = again.iter().map(|message| body(message).parse::<usize>().unwrap()).collect();
        assert_eq!(bodies, (acknowledged..COUNT).collect::<Vec<_>>());
        assert_eq!(header(&again[0]).previous_sequence_number, 0, "it asks for nothing that is acknowledged");
        for message in &before[acknowledged..] {
            let twin = again.iter().find(|again| again.id() == message.id()).expect("it has come again");
            assert_eq!(header(twin).sequence_number, header(message).sequence_number);
        }
        until("all are unacknowledged", || {
            bridge.report().outgoing[0].unacknowledged_messages == (COUNT - acknowledged) as u64
        })
        .await;
        stays(&bridge, [(COUNT - acknowledged) as u64, 0, 0, 0]).await;
        send_as(machine.guid, bridge.address, &[order_ack(machine.guid, &setup, again.last().unwrap())]).await;
        assert_eq!(depths(&bridge), [0; 4], "the acknowledgment is settled when the messages have left");
        until("the deliveries are settled", || setup.system.unsettled("out") == 0).await;
        bridge.bridge.stop().await.unwrap();
    }
}

#[tokio::test]
async fn unacknowledged_messages_are_resent_when_the_timer_expires() {
    let (machine, setup) = setup("mute", "", "").await;
    let bridge = setup.start().await;
    put(&setup, 0..3);
    machine.wait_for(3).await;
    for round in 1..=4_usize {
        next_resend(&bridge, 3).await;
        advance(1).await;
        assert_eq!(machine.inbox.messages().len(), 3 * round, "not before its time");
        let wait = bridge.report().outgoing[0].next_resend_s.unwrap() + 1;
        assert_eq!(wait > 60, round == 4, "{wait}");
        advance(wait).await;
        let messages = machine.wait_for(3 * (round + 1)).await;
        let bodies: Vec<_> = messages[3 * round..].iter().map(body).collect();
        assert_eq!(bodies, ["0", "1", "2"]);
    }
    until("the session acknowledgment has settled them", || setup.system.unsettled("out") == 0).await;
    assert_eq!(depths(&bridge), [3, 0, 0, 0], "the copies wait for the order acknowledgment");
    until("they are counted", || {
        bridge.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).metrics.outward.resent == 4 * 3
    })
    .await;
    let last = machine.inbox.messages().pop().unwrap();
    send_as(machine.guid, bridge.address, &[order_ack(machine.guid, &setup, &last)]).await;
    assert_eq!(depths(&bridge), [0; 4]);
    until("nothing is to be sent again", || bridge.report().outgoing[0].next_resend_s.is_none()).await;
    bridge.bridge.stop().await.unwrap();
}

/// Waits until the session has acknowledged all messages, which starts the resend timer. Returns the seconds until the
/// resend.
async fn next_resend(bridge: &RunningBridge, messages: u64) -> u64 {
    eventually("the session is settled", || {
        let queue = bridge.report().outgoing.remove(0);
        queue.next_resend_s.filter(|left| queue.unacknowledged_messages == messages && *left > 20)
    })
    .await
}

/// Closing an idle session does not shorten the resend timer.
#[tokio::test]
async fn the_end_of_an_idle_session_is_no_reason_to_send_again() {
    let (machine, setup) = setup("idle", "idle_timeout = \"15s\"", "").await;
    let bridge = setup.start().await;
    put(&setup, 0..2);
    machine.wait_for(2).await;
    let began = Instant::now();
    for round in 2..=4 {
        advance(next_resend(&bridge, 2).await + 1).await;
        machine.wait_for(2 * round).await;
    }
    // The resend interval is now five minutes.
    next_resend(&bridge, 2).await;
    for _ in 0..2 {
        advance(16).await;
    }
    until("the session is closed", || bridge.report().sessions.is_empty()).await;
    stays(&bridge, [2, 0, 0, 0]).await;
    assert_eq!(machine.inbox.messages().len(), 8);
    let wait = next_resend(&bridge, 2).await;
    let least = 265_u64.saturating_sub(began.elapsed().as_secs());
    assert!((least..270).contains(&wait), "{wait}");
    advance(wait + 1).await;
    assert_eq!(machine.wait_for(10).await[8..].iter().map(body).collect::<Vec<_>>(), ["0", "1"]);
    bridge.bridge.stop().await.unwrap();
}

async fn advance(seconds: u64) {
    pass(Duration::from_secs(seconds)).await;
}

#[tokio::test]
async fn untrusted_misaddressed_and_outdated_acknowledgments_are_ignored() {
    let (machine, setup) = setup("doubted", "", "dead_letter = true").await;
    let bridge = setup.start().await;
    put(&setup, 0..3);
    let messages = machine.wait_for(3).await;
    let stranger = Guid::from_random([66; 16]);
    let mut other_queue = messages[2].clone();
    let mut other_store = messages[2].clone();
    let mut nothing = messages[2].clone();
    for (message, change) in [(&mut other_queue, (1, 0, 0)), (&mut other_store, (0, 1, 0)), (&mut nothing, (0, 0, 1))] {
        let DeliveryMode::Transactional(header) = &mut message.delivery else { panic!("it is transactional") };
        header.sequence_id.ordinal ^= change.0;
        header.sequence_id.timestamp += change.1;
        header.sequence_number *= 1 - change.2;
    }
    let mut another = messages[2].clone();
    another.user.message_id += 1;
    let doubtful = [
        order_ack(stranger, &setup, &messages[2]),
        final_ack(stranger, &setup, &messages[0], NEGATIVE),
        final_ack(stranger, &setup, &messages[1], POSITIVE),
    ];
    send_as(stranger, bridge.address, &doubtful).await;
    let wrong = [
        order_ack(machine.guid, &setup, &other_queue),
        order_ack(machine.guid, &setup, &other_store),
        final_ack(machine.guid, &setup, &other_queue, POSITIVE),
        final_ack(machine.guid, &setup, &other_store, NEGATIVE),
        final_ack(machine.guid, &setup, &nothing, NEGATIVE),
        final_ack(machine.guid, &setup, &another, POSITIVE),
    ];
    send_as(machine.guid, bridge.address, &wrong).await;
    stays(&bridge, [3, 0, 0, 0]).await;
    // Order acknowledgments that are outdated, or refer to unsent messages, have no effect.
    send_as(machine.guid, bridge.address, &[order_ack(machine.guid, &setup, &messages[1])]).await;
    assert_eq!(depths(&bridge), [1, 2, 0, 0]);
    send_as(machine.guid, bridge.address, &[0, 1].map(|n| order_ack(machine.guid, &setup, &messages[n]))).await;
    assert_eq!(depths(&bridge), [1, 2, 0, 0]);
    let mut future = messages[2].clone();
    let DeliveryMode::Transactional(header) = &mut future.delivery else { panic!("it is transactional") };
    header.sequence_number += 1000;
    send_as(machine.guid, bridge.address, &[order_ack(machine.guid, &setup, &future)]).await;
    assert_eq!(depths(&bridge), [0, 3, 0, 0]);
    put(&setup, 3..4);
    machine.wait_for(4).await;
    stays(&bridge, [1, 3, 0, 0]).await;
    bridge.bridge.stop().await.unwrap();
}

/// After a restart, the bridge trusts acknowledgments from a peer whose address matches the destination's directory
/// entry.
#[tokio::test]
async fn after_a_restart_acknowledgments_are_trusted_by_address() {
    for known in [false, true] {
        let (machine, setup) = setup("moved", "", "dead_letter = true").await;
        let bridge = setup.start().await;
        put(&setup, 0..1);
        let message = machine.wait_for(1).await.remove(0);
        send_as(machine.guid, bridge.address, &[order_ack(machine.guid, &setup, &message)]).await;
        bridge.crash().await;
        if !known {
            let path = setup.path().join("directory.toml");
            let text = std::fs::read_to_string(&path).unwrap();
            std::fs::write(&path, text.replace("127.0.0.1", "127.0.0.2")).unwrap();
        }
        let bridge = setup.start().await;
        send_as(machine.guid, bridge.address, &[final_ack(machine.guid, &setup, &message, POSITIVE)]).await;
        assert_eq!(depths(&bridge), [0, u64::from(!known), 0, 0]);
        bridge.bridge.stop().await.unwrap();
    }
}

/// Covers each combination of route settings, acknowledgment class, acknowledgment order, and a crash in between.
#[tokio::test]
async fn a_final_acknowledgment_settles_the_message_whenever_it_arrives() {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    enum FinalAckTiming {
        AfterTheOrderAck,
        BeforeIt,
        Together,
    }
    use FinalAckTiming::{AfterTheOrderAck, BeforeIt, Together};
    for (keep, class, expected) in [
        ("dead_letter = true", POSITIVE, [0, 0, 0, 0]),
        ("dead_letter = true", NEGATIVE, [0, 0, 0, 1]),
        ("journal = true", POSITIVE, [0, 0, 1, 0]),
        ("journal = true", NEGATIVE, [0, 0, 0, 0]),
        ("journal = true\ndead_letter = true", POSITIVE, [0, 0, 1, 0]),
        ("journal = true\ndead_letter = true", NEGATIVE, [0, 0, 0, 1]),
    ] {
        // Run the cases concurrently, because they mostly wait for session acknowledgments.
        let cases = [AfterTheOrderAck, BeforeIt, Together].into_iter().flat_map(|when| [(when, false), (when, true)]);
        futures_util::future::join_all(cases.map(async |(when, dies)| {
            let (mut machine, setup) = setup("deciding", "", keep).await;
            let mut bridge = setup.start().await;
            put(&setup, 0..1);
            let message = machine.wait_for(1).await.remove(0);
            let order = order_ack(machine.guid, &setup, &message);
            let last = final_ack(machine.guid, &setup, &message, class);
            if when == AfterTheOrderAck {
                send_as(machine.guid, bridge.address, std::slice::from_ref(&order)).await;
                assert_eq!(depths(&bridge), [0, 1, 0, 0]);
                assert_eq!(bridge.report().outgoing[0].final_acks_awaited, 1);
                assert_eq!(bridge.report().outgoing[0].final_acks_awaited, 1);
            }
            if dies {
                machine.switch_off().await;
                bridge.crash().await;
                bridge = setup.start().await;
            }
            match when {
                AfterTheOrderAck => send_as(machine.guid, bridge.address, std::slice::from_ref(&last)).await,
                BeforeIt => {
                    send_as(machine.guid, bridge.address, std::slice::from_ref(&last)).await;
                    assert_eq!(depths(&bridge), expected, "{keep} {class} {dies}");
                    send_as(machine.guid, bridge.address, std::slice::from_ref(&order)).await;
                }
                Together => send_as(machine.guid, bridge.address, &[order.clone(), last.clone()]).await,
            }
            assert_eq!(depths(&bridge), expected, "{keep} {class} {when:?} {dies}");
            // Duplicate acknowledgments change nothing, even after another crash.
            send_as(machine.guid, bridge.address, &[last.clone(), order.clone()]).await;
            bridge.crash().await;
            let bridge = setup.start().await;
            send_as(machine.guid, bridge.address, &[last, order]).await;
            assert_eq!(depths(&bridge), expected, "{keep} {class} {when:?} {dies}");
            until("the delivery is settled", || setup.system.unsettled("out") == 0).await;
            bridge.bridge.stop().await.unwrap();
        }))
        .await;
    }
}

/// A crash at any step neither loses nor renumbers a message. New messages after the restart use a new sequence, which
/// starts once the previous one is acknowledged.
#[tokio::test]
async fn after_a_crash_messages_are_resent_with_the_same_sequence_numbers() {
    let (mut machine, setup) = setup("dying", "", "").await;
    let mut bridge = setup.start().await;
    put(&setup, 0..4);
    let first = machine.wait_for(4).await;
    machine.switch_off().await;
    bridge.crash().await;
    bridge = setup.start().await;
    put(&setup, 4..6);
    until("six wait", || depths(&bridge)[0] == 6).await;
    bridge.crash().await;
    bridge = setup.start().await;
    machine.switch_on().await;
    let messages = machine.wait_for(8).await;
    for (before, after) in first.iter().zip(&messages[4..]) {
        assert_eq!((before.id(), header(before)), (after.id(), header(after)));
    }
    // Crash after the acknowledgment is stored.
    send_as(machine.guid, bridge.address, &[order_ack(machine.guid, &setup, &messages[6])]).await;
    machine.switch_off().await;
    bridge.crash().await;
    bridge = setup.start().await;
    assert_eq!(depths(&bridge), [3, 0, 0, 0]);
    machine.switch_on().await;
    let messages = machine.wait_for(9).await;
    assert_eq!(body(&messages[8]), "3");
    assert_eq!(header(&messages[8]).previous_sequence_number, 0);
    stays(&bridge, [3, 0, 0, 0]).await;
    assert_eq!(machine.inbox.messages().len(), 9, "the next sequence waits");
    send_as(machine.guid, bridge.address, &[order_ack(machine.guid, &setup, &messages[8])]).await;
    let messages = machine.wait_for(11).await;
    let [next, last] = [9, 10].map(|n| header(&messages[n]));
    assert_eq!([9, 10].map(|n| body(&messages[n])), ["4", "5"]);
    assert!(next.sequence_id > header(&messages[8]).sequence_id);
    assert_eq!((next.sequence_id, next.previous_sequence_number), (last.sequence_id, 0));
    assert_eq!(last.previous_sequence_number, next.sequence_number);
    bridge.bridge.stop().await.unwrap();
}

/// After the state directory is restored, new messages must not look like duplicates to a receiver that has seen later
/// traffic.
#[tokio::test]
async fn a_store_that_was_restored_from_a_copy_begins_another_sequence() {
    let (machine, setup) = setup("restored", "", "").await;
    let bridge = setup.start().await;
    put(&setup, 0..2);
    let messages = machine.wait_for(2).await;
    send_as(machine.guid, bridge.address, &[order_ack(machine.guid, &setup, &messages[1])]).await;
    bridge.bridge.stop().await.unwrap();
    let (store, copy) = (setup.path().join("store.redb"), setup.path().join("copy"));
    // The store is closed once its lock is released.
    let is_free = || std::fs::File::open(&store).unwrap().try_lock().is_ok().then_some(());
    eventually("the store is closed", is_free).await;
    std::fs::copy(&store, &copy).unwrap();
    let bridge = setup.start().await;
    put(&setup, 2..4);
    let lost = machine.wait_for(4).await;
    bridge.crash().await;
    eventually("the store is closed", is_free).await;
    std::fs::copy(&copy, &store).unwrap();
    let bridge = setup.start().await;
    put(&setup, 4..6);
    let messages = machine.wait_for(6).await;
    let (lost, new) = (header(&lost[2]), header(&messages[4]));
    assert_eq!(lost.sequence_number, new.sequence_number, "the running numbers are the same again");
    assert!(new.sequence_id > lost.sequence_id && new.previous_sequence_number == 0);
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn the_sequence_skips_an_expired_message() {
    let (mut machine, setup) = setup("gaps", "", "dead_letter = true").await;
    machine.switch_off().await;
    let bridge = setup.start().await;
    put(&setup, 0..1);
    let brief = IncomingMessage { expiration: Some(1000), ..incoming("1") };
    setup.system.put("out", brief);
    put(&setup, 2..4);
    eventually("it has expired", || (bridge.report().outgoing.first()?.expired_messages == 1).then_some(())).await;
    wait_for_depths(&bridge, [3, 0, 0, 1]).await;
    assert_eq!(depth(&bridge, "system$;deadletter"), 0);
    machine.switch_on().await;
    let messages = machine.wait_for(3).await;
    let numbers: Vec<_> = messages.iter().map(|message| header(message).sequence_number).collect();
    let previous: Vec<_> = messages.iter().map(|message| header(message).previous_sequence_number).collect();
    assert_eq!(previous, [0, numbers[0], numbers[1]]);
    assert!(numbers[1] > numbers[0] + 1, "there is a gap");
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn sent_messages_are_journaled_up_to_the_quota() {
    for (quota, kept) in [("1 GiB", 3), ("1 MiB", 1)] {
        let mut machine = FakeQueueManager::new("journaled");
        machine.switch_on().await;
        let process = format!("[store]\njournal_quota = \"{quota}\"");
        let setup = Setup::new(&process, &[("back", route(&machine.queue("q"), "", "journal = true"))]);
        setup.know(&[&machine]);
        let bridge = setup.start().await;
        for number in 0..3 {
            setup.system.put("out", incoming(&format!("{number}{}", "x".repeat(600_000))));
        }
        let messages = machine.wait_for(3).await;
        assert!(messages.iter().all(|message| message.user.has(UserHeader::POSITIVE_SOURCE_JOURNAL)));
        until("all are journaled", || matches!(depths(&bridge), [0, _, journaled, 0] if journaled == kept)).await;
        until("the deliveries are settled", || setup.system.unsettled("out") == 0).await;
        assert_eq!(bridge.report().outgoing[0].sent_messages, 3);
        bridge.bridge.stop().await.unwrap();
    }
}

#[tokio::test]
async fn a_refused_message_waits_for_room_among_the_dead_letters_even_across_a_restart() {
    let process = "[store]\ndead_letter_quota = \"1 MiB\"";
    let (machine, setup) = setup("crowded", process, "dead_letter = true").await;
    let bridge = setup.start().await;
    for number in 0..3 {
        setup.system.put("out", incoming(&format!("{number}{}", "x".repeat(600_000))));
    }
    let messages = machine.wait_for(3).await;
    let acks = messages.iter().map(|message| final_ack(machine.guid, &setup, message, NEGATIVE));
    let acks: Vec<_> = std::iter::once(order_ack(machine.guid, &setup, &messages[2])).chain(acks).collect();
    send_as(machine.guid, bridge.address, &acks).await;
    stays(&bridge, [0, 2, 0, 1]).await;
    bridge.purge("system$;deadxact").await.unwrap();
    stays(&bridge, [0, 1, 0, 1]).await;
    bridge.bridge.stop().await.unwrap();
    setup.edit("dead_letter_quota = \"1 MiB\"", "dead_letter_quota = \"2 MiB\"");
    let bridge = setup.start().await;
    stays(&bridge, [0, 0, 0, 2]).await;
    bridge.bridge.stop().await.unwrap();
}

/// Messages that await a final acknowledgment count against the destination's quota, so an absent reader cannot fill
/// the disk.
#[tokio::test]
async fn unread_messages_count_against_the_quota_of_their_destination() {
    let (machine, setup) = setup("unread", "", "dead_letter = true\nquota = \"1 MiB\"").await;
    let bridge = setup.start().await;
    let put = |count| (0..count).for_each(|_| setup.system.put("out", incoming(&"x".repeat(100_000))));
    put(10);
    let messages = machine.wait_for(10).await;
    send_as(machine.guid, bridge.address, &[order_ack(machine.guid, &setup, &messages[9])]).await;
    wait_for_depths(&bridge, [0, 10, 0, 0]).await;
    put(1);
    until("the route is held", || bridge.report().return_routes[0].state == "failing").await;
    put(8);
    advance(5).await;
    assert_eq!(setup.system.waiting("out"), 8);
    let acks: Vec<_> = messages.iter().map(|message| final_ack(machine.guid, &setup, message, POSITIVE)).collect();
    send_as(machine.guid, bridge.address, &acks).await;
    machine.wait_for(19).await;
    bridge.bridge.stop().await.unwrap();
}
