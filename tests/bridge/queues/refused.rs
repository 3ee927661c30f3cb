//! Refused messages are kept, and a replay checks them again.

use bytes::Bytes;
use mqbridge::internals::bridge::Selector;
use msmq::wire::{MessageClass, UserHeader, UserMessage};
use test_support::machine::FakeQueueManager;
use test_support::transactional_sender::TransactionalSender;

use crate::harness::orders_route::{ORDERS, arrived, asking, classes, message, orders, replay, route, send, to};
use crate::harness::sender;
use crate::harness::setup::{Builder, RunningBridge, Setup};

const REFUSED: &str = "system$;refused";
const DEAD_LETTERS: &str = "system$;deadletter";

fn to_host(host: &str, ordinal: u32) -> UserMessage {
    sender::message_to(&format!(r"{host}\private$\orders"), ordinal)
}

fn of_size(mut message: UserMessage, bytes: usize) -> UserMessage {
    message.properties.set_body(Bytes::from(vec![b'x'; bytes]), 0);
    message
}

fn with_dead_letter(mut message: UserMessage) -> UserMessage {
    message.user.flags |= UserHeader::NEGATIVE_SOURCE_JOURNAL;
    message
}

async fn restart(running: RunningBridge, setup: &Setup, process: &str, routes: &[(&str, String)]) -> RunningBridge {
    running.bridge.stop().await.unwrap();
    Builder::in_process().settings(process).routes(routes).write_to(setup.path());
    setup.start().await
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_for_a_wrong_queue_or_host_survive_a_crash_and_follow_the_corrected_configuration() {
    let setup = Setup::new("", &[orders("", "")]);
    let running = setup.start().await;
    send(&running, (1..=10).map(|ordinal| to("invoices", ordinal))).await;
    send(&running, (11..=20).map(|ordinal| to_host("OS:linuxbox", ordinal))).await;
    running.wait_for_balance("", [20, 0, 0, 20, 0]).await;
    running.crash().await;

    let running = setup.start().await;
    assert_eq!(running.ordinals(REFUSED), (1..=20).collect::<Vec<_>>());
    let counts = running.replay(REFUSED).await;
    assert_eq!((counts.messages, counts.skipped.values().copied().collect::<Vec<_>>()), (0, vec![10, 10]));

    let running = restart(running, &setup, "accept_as = ['linuxbox']", &[]).await;
    let counts = running.replay(REFUSED).await;
    assert_eq!(counts.destinations, [(ORDERS.to_owned(), 10)].into());
    let why = r"no route has the queue DIRECT=OS:bridge01\private$\invoices (to choose a route yourself: mqbridge";
    assert!(counts.skipped.len() == 1 && counts.skipped.keys().all(|key| key.starts_with(why)), "{counts:?}");
    running.wait_for_balance("orders", [10, 10, 0, 0, 0]).await;

    let running = restart(running, &setup, "", &[route("invoices", "", "")]).await;
    assert_eq!(running.replay(REFUSED).await.messages, 10);
    running.wait_for_balance("invoices", [10, 10, 0, 0, 0]).await;
    assert_eq!(arrived(&setup), (11..=20).chain(1..=10).collect::<Vec<_>>());
    assert_eq!(running.depth(REFUSED), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resent_message_is_kept_once_and_its_sender_gets_the_negative_acknowledgment() {
    let mut machine = FakeQueueManager::new("win-a");
    machine.switch_on().await;
    let setup = Setup::new("", &[orders("transactional = true", "")]);
    setup.know(&[&machine]);
    let running = setup.start().await;
    let resent = asking(&machine, 1);
    for _ in 0..2 {
        send(&running, [resent.clone()]).await;
    }
    machine.wait_for(1).await;
    assert_eq!(classes(&machine), [MessageClass::NACK_NOT_TRANSACTIONAL_MSG]);
    assert_eq!(running.ordinals(REFUSED), [1]);
    running.wait_for_balance("orders", [1, 0, 0, 1, 0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_transactional_messages_are_kept_once_and_in_order() {
    for (queue, class) in
        [("orders", MessageClass::NACK_NOT_TRANSACTIONAL_Q), ("invoices", MessageClass::NACK_BAD_DST_Q)]
    {
        let setup = Setup::new("", &[orders("transactional = false", "")]);
        let running = setup.start().await;
        let mut sender = TransactionalSender::new("win-a", &format!(r"OS:bridge01\private$\{queue}"));
        sender.connect(running.address).await;
        sender.send_numbers(1..=3).await;
        sender.wait_for_finals(&[(1, class), (2, class), (3, class)]).await;
        sender.send_numbers(1..=3).await;
        assert_eq!(running.ordinals(REFUSED), [1001, 1002, 1003], "{queue}");
        sender.disconnect();

        let routes = [orders("transactional = true", ""), route("invoices", "transactional = true", "")];
        let running = restart(running, &setup, "", &routes).await;
        assert_eq!(running.replay(REFUSED).await.messages, 3);
        running.wait_for_balance(queue, [3, 3, 0, 0, 0]).await;
        assert_eq!(arrived(&setup), [1001, 1002, 1003]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_command_gets_an_unauthorised_message_to_the_broker() {
    let setup = Setup::new("", &[orders("authenticate = 'required'", ""), route("open", "", "")]);
    let running = setup.start().await;
    send(&running, [message(1), with_dead_letter(message(2))]).await;
    for queue in [REFUSED, DEAD_LETTERS] {
        let counts = running.replay(queue).await;
        assert_eq!(counts.messages, 0);
        assert!(counts.skipped.keys().all(|why| why.contains("authenticated senders only")), "{counts:?}");
        for target in [ORDERS, r"private$\orders;later"] {
            let moved = running.shift(queue, target, &[]).await.unwrap();
            assert_eq!((moved.messages, moved.unfit), (0, 1), "{queue} to {target}");
            let imported = running.import(target, &running.export(queue)).await.unwrap();
            assert_eq!((imported.messages, imported.unfit), (0, 1), "{queue} into {target}");
        }
    }
    send(&running, [to("open", 3)]).await;
    running.wait_for_balance("open", [1, 1, 0, 0, 0]).await;
    running.wait_for_balance("orders", [2, 0, 0, 2, 0]).await;
    assert_eq!(arrived(&setup), [3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn queue_move_takes_dead_letters_for_a_new_name_and_messages_for_a_mistyped_queue() {
    let setup = Setup::new("", &[orders("", "")]);
    let running = setup.start().await;
    send(&running, [with_dead_letter(to_host("OS:linuxbox", 1)), to("ordrs", 2)]).await;
    let running = restart(running, &setup, "accept_as = ['linuxbox']", &[]).await;
    assert_eq!(running.shift(DEAD_LETTERS, ORDERS, &[]).await.unwrap().messages, 1);
    assert_eq!(running.shift(REFUSED, ORDERS, &[]).await.unwrap().messages, 0);
    assert_eq!(running.shift(REFUSED, ORDERS, &[r"origin=private$\ordrs"]).await.unwrap().messages, 1);
    running.wait_for_balance("orders", [2, 2, 0, 0, 0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_address_that_was_refused_is_replayed_only_once_it_is_accepted() {
    let setup = Setup::new("", &[orders("", "")]);
    let running = setup.start().await;
    send(&running, [to_host("TCP:192.0.2.1", 1)]).await;
    assert_eq!(running.replay(REFUSED).await.messages, 0);
    let running = restart(running, &setup, "accept_as = ['192.0.2.1']", &[]).await;
    assert_eq!(running.replay(REFUSED).await.messages, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_ignores_the_time_to_reach_the_queue_but_not_the_time_to_be_received() {
    let setup = Setup::new("", &[]);
    let running = setup.start().await;
    let (mut reached, mut unread) = (message(1), message(2));
    (reached.base.time_to_reach_queue, unread.user.time_to_be_received) = (600, 600);
    send(&running, [reached, unread]).await;
    setup.set_forward(3600);
    let running = restart(running, &setup, "", &[orders("", "")]).await;
    let counts = running.replay(REFUSED).await;
    assert_eq!(counts.messages, 1);
    assert!(counts.skipped.keys().all(|why| why.contains("from.ignore_expiry")), "{counts:?}");
    assert_eq!(running.ordinals(REFUSED), [2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_a_filter_and_a_limit_move_only_what_they_say() {
    let setup = Setup::new("", &[]);
    let running = setup.start().await;
    send(&running, (1..=300).map(message)).await;
    let running = restart(running, &setup, "", &[orders("", "")]).await;
    let mut request = Selector { filters: vec!["label=even".parse().unwrap()], dry_run: true, ..Selector::default() };
    assert_eq!(replay(&running.bridge, REFUSED, request.clone()).await.unwrap().messages, 150);
    assert_eq!(running.depth(REFUSED), 300);

    (request.limit, request.rate, request.dry_run) = (Some(5), Some(10), false);
    let began = tokio::time::Instant::now();
    assert_eq!(replay(&running.bridge, REFUSED, request).await.unwrap().messages, 5);
    assert!(began.elapsed().as_millis() >= 400, "ten a second");
    running.wait_for_balance("orders", [5, 5, 0, 0, 0]).await;
    assert_eq!(arrived(&setup), [2, 4, 6, 8, 10]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_respects_the_quota_of_the_route_and_keeps_the_order() {
    let setup = Setup::new("", &[]);
    let running = setup.start().await;
    send(&running, [of_size(message(1), 600_000), of_size(message(2), 600_000), message(3)]).await;
    setup.system.disconnect("away");
    let running = restart(running, &setup, "", &[orders("quota = '1 MiB'", "")]).await;
    let counts = running.replay(REFUSED).await;
    assert!(counts.skipped.keys().all(|why| why.contains("has reached its quota")), "{counts:?}");
    assert_eq!((running.ordinals(ORDERS), running.ordinals(REFUSED)), (vec![1], vec![2, 3]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_fills_only_its_own_quotas() {
    let setup = Setup::new("[store]\ndead_letter_quota = '1 MiB'\nrefused_quota = '1 MiB'", &[orders("", "")]);
    let running = setup.start().await;
    send(&running, (1..=30).map(|ordinal| with_dead_letter(of_size(to("nothing", ordinal), 100_000)))).await;
    assert_eq!(running.ordinals(DEAD_LETTERS), (1..=5).collect::<Vec<_>>());
    assert_eq!(running.ordinals(REFUSED), (6..=15).collect::<Vec<_>>());
    running.wait_for_balance("", [30, 0, 0, 15, 15]).await;
    send(&running, [message(31)]).await;
    running.wait_for_balance("orders", [1, 1, 0, 0, 0]).await;
    running.purge(REFUSED).await.unwrap();
    running.wait_for_balance("", [30, 0, 0, 5, 25]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_site_can_switch_keeping_off() {
    let setup = Setup::new("[store]\nrefused_quota = 0", &[orders("", "")]);
    let running = setup.start().await;
    send(&running, [to("nothing", 1), with_dead_letter(to("nothing", 2))]).await;
    assert_eq!((running.depth(REFUSED), running.ordinals(DEAD_LETTERS)), (0, vec![2]));
    running.wait_for_balance("", [2, 0, 0, 1, 1]).await;
}
