//! Transactional senders that have gone away before their order acknowledgment.

use msmq::wire::Guid;
use serde_json::Value;
use test_support::machine::FakeQueueManager;
use testkit::PortBlock;

use super::thread_log::ThreadLog;
use super::until;
use crate::harness::bridge::{self, send_as};
use crate::harness::orders_route::{orders, transactional};
use crate::harness::setup::{Builder, incoming, route};

const SENDERS: u16 = 40;

#[tokio::test]
async fn absent_senders_are_one_problem_and_cost_no_reads_between_attempts() {
    let (win01, ports) = (FakeQueueManager::new("win01"), PortBlock::claim().unwrap());
    let setup = Builder::in_process()
        .settings("retry_interval = '1h'\n[log]\nformat = 'json'\nheartbeat = '10s'")
        .routes(&[orders("", ""), ("back", route(&win01.queue("q"), "", ""))])
        .build();
    setup.know(&[&win01]);
    let sender = |number: u16| Guid::derived(setup.guid, &number.to_string());
    for number in 0..SENDERS {
        let address = ([127, 0, 1, u8::try_from(number + 1).unwrap()], ports.port(0)).into();
        setup.know_machine(&format!("gone{number}"), sender(number), address);
    }
    let (log, store) = (ThreadLog::of(setup.path()), bridge::store(setup.path()).await);
    let running = setup.start_on(store.clone()).await;
    setup.system.put("out", incoming("waits"));
    let send = async |number| {
        let mut message = transactional(1);
        message.user.source_queue_manager = sender(number);
        send_as(sender(number), running.address, [message]).await;
    };
    futures_util::future::join_all((0..SENDERS).map(send)).await;
    let attempts = || running.report().outgoing.iter().map(|queue| queue.attempt).collect::<Vec<_>>();
    until("each machine was tried", || attempts() == [1; SENDERS as usize + 1]).await;
    let pass_a_minute = async || {
        for _ in 0..6 {
            log.pass_until(&setup, 10, r#""event":"heartbeat""#).await;
        }
    };
    pass_a_minute().await;

    let before = store.read_transactions();
    pass_a_minute().await;
    assert_eq!(attempts(), [1; SENDERS as usize + 1]);
    let reads = store.read_transactions() - before;
    assert!(reads < SENDERS.into(), "{reads} reads for checks, summaries, heartbeats and a report");
    assert!(running.report().outgoing.iter().all(|queue| queue.queue_oldest_seconds >= 120));

    let opened = log.with(r#""event":"problem_opened""#);
    let opened: Vec<Value> = opened.iter().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(opened.len(), 2, "{opened:#?}");
    assert!(
        opened.iter().any(|line| line["subject"] == win01.queue("q") && line["queue_messages"] == 1),
        "{opened:#?}"
    );
    pass_a_minute().await;
    let reminders = log.with(r#""event":"problem_continues""#);
    assert!(reminders.len() <= 4, "{reminders:#?}");
    assert!(reminders.iter().any(|line| line.contains("40 destinations are failing")), "{reminders:#?}");
}
