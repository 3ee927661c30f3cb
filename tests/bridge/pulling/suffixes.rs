//! Journals, sub-queues and dead-letter queues.

use connector_api::Value;
use msmq::net::Clock;
use test_support::queued_packet::QueueForm;
use test_support::remote_read::Dialect;
use test_support::wait::until;

use super::fixture::{machine, push, setup_with, windows};
use crate::harness::bridge::arrived;
use crate::harness::orders_route::ORDERS;

fn route(queue: &str, from: &str) -> String {
    format!(
        "[from]\nmachine = 'win01'\nqueue = '{queue}'\n{from}\n[to]\nconnector = 'memory'\nexchange = 'x'\nrouting_key = '{{queue}}'\n"
    )
}

#[tokio::test]
async fn each_kind_of_queue_is_pulled_and_the_main_queue_stays_as_it_is() {
    const NACK_RECEIVE_TIMEOUT: u16 = 0xC002;
    const DESTINATION: &str = r"OS:win02\private$\invoices";
    // The queue, `{queue}`, and whether a message in it can still expire.
    let queues = [
        ("journal", r"private$\orders;journal", "orders", false),
        ("poison", r"private$\orders;poison", "orders", true),
        ("dead", "system$;deadletter", "deadletter", false),
        ("dead-transactional", "system$;deadxact", "deadxact", false),
        ("sent", "system$;journal", "journal", false),
    ];
    for suffix_in_name in [false, true] {
        let windows = windows();
        windows.set_dialect(Dialect { suffix_in_name, ..Dialect::default() });
        push(&windows, 1..=2);
        for ((_, queue, ..), ordinal) in queues.iter().zip(1..) {
            let form = QueueForm {
                class: NACK_RECEIVE_TIMEOUT,
                destination: DESTINATION.to_owned(),
                sent_time: Clock::start().unix_now() as u32,
                time_to_be_received: 3600,
                ..QueueForm::new(ordinal, queue)
            };
            windows.create_queue(queue);
            windows.push(queue, form.build());
        }
        let routes = queues.map(|(name, queue, ..)| (name, route(queue, "")));
        let setup = setup_with(&machine("win01", "127.0.0.1", windows.mapper_port()), &routes);
        let _running = setup.start().await;
        let published = arrived(&setup.system, queues.len()).await;
        for (_, queue, key, expires) in queues {
            let message = published.iter().find(|message| message.body.bytes() == queue).unwrap();
            let header = |name| message.headers.get(name).cloned();
            assert_eq!(header("msmq-pulled-from"), Some(Value::Text(format!(r"win01\{queue}"))));
            assert_eq!(header("msmq-class"), Some(Value::Int(NACK_RECEIVE_TIMEOUT.into())));
            assert_eq!(header("msmq-destination"), Some(Value::Text(format!("DIRECT={DESTINATION}"))));
            assert_eq!((message.address.routing_key.as_str(), message.expiration.is_some()), (key, expires), "{queue}");
            until("its deletion", || windows.remaining_count(queue) == 0).await;
        }
        assert_eq!((windows.remaining_count(ORDERS), windows.open_handles(ORDERS)), (2, 0));
        assert_eq!((windows.successful_logins(), windows.violations()), (queues.len() as u64, vec![]));
    }
}

#[tokio::test]
async fn a_pulled_journal_is_not_the_bridge_s_journal_of_the_pulled_queue() {
    const JOURNAL: &str = r"private$\orders;journal";
    let windows = windows();
    windows.create_queue(JOURNAL);
    push(&windows, 1..=1);
    windows.push(JOURNAL, "unreadable");
    let routes = [("orders", route(ORDERS, "journal = true")), ("copies", route(JOURNAL, ""))];
    let setup = setup_with(&machine("win01", "127.0.0.1", windows.mapper_port()), &routes);
    let running = setup.start().await;
    running.wait_for_depth(r"pull:win01\private$\orders;journal", 1).await;
    running.wait_for_depth(r"pull:win01\private$\orders\journal;failed", 1).await;
    assert_eq!((setup.system.arrived().len(), running.peek("copies;failed").len()), (1, 1));
}
