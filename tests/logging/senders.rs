//! An operator finds the site that has gone silent.

use serde_json::Value;
use test_support::event_docs::assert_documented;

use super::thread_log::ThreadLog;
use crate::harness::orders_route::{message, orders, send};
use crate::harness::setup::{RunningBridge, Setup};
use crate::harness::sites::{self, SITES};

const JSON: &str = "[log]\nformat = 'json'";
const SUMMARY: &str = r#""event":"sender_summary""#;
const HOUR: u32 = 3600;

/// Returns the summaries of the next hour.
async fn next_summaries(log: &ThreadLog, setup: &Setup) -> Vec<Value> {
    let before = log.with(SUMMARY).len();
    log.pass_until(setup, HOUR, SUMMARY).await;
    let lines = log.with(SUMMARY).split_off(before);
    lines.iter().map(|line| serde_json::from_str(line).unwrap()).inspect(assert_documented).collect()
}

fn assert_site07_is_silent(summaries: &[Value], running: &RunningBridge, hours: u32) {
    assert_eq!(summaries.len(), usize::from(SITES));
    let silent: Vec<_> = summaries.iter().filter(|line| line["accepted_messages"] == 0).collect();
    let [line] = silent[..] else { panic!("{summaries:#?}") };
    assert_eq!(line["source_name"], "site07");
    assert_eq!(line["silent_seconds"].as_u64().unwrap() / u64::from(HOUR), u64::from(hours), "{line}");

    let listed = running.bridge.view().senders().senders;
    assert_eq!((listed.len(), listed[0].name.as_deref()), (usize::from(SITES), Some("site07")));
    assert_eq!(listed[0].last_message_at.as_deref(), line["last_message_at"].as_str());
    assert_eq!(listed[0].routes, ["orders"]);
}

#[tokio::test]
async fn the_log_and_the_list_name_the_one_silent_site_of_twelve_also_after_a_crash() {
    let setup = sites::setup(JSON);
    let log = ThreadLog::of(setup.path());
    let running = setup.start().await;
    // Lets the bridge start its timers.
    log.pass(&setup, 0).await;
    let before_any = next_summaries(&log, &setup).await;
    assert_eq!(before_any.len(), usize::from(SITES));
    assert_eq!(before_any[0]["message"], "no message of site01 was accepted so far");

    sites::send_round(&running, 1, None).await;
    assert!(next_summaries(&log, &setup).await.iter().all(|line| line["accepted_messages"] == 1));
    sites::send_round(&running, 2, Some(7)).await;
    assert_site07_is_silent(&next_summaries(&log, &setup).await, &running, 2);

    running.crash().await;
    let running = setup.start().await;
    sites::send_round(&running, 3, Some(7)).await;
    assert_site07_is_silent(&next_summaries(&log, &setup).await, &running, 3);
}

#[tokio::test]
async fn a_machine_without_a_name_is_listed_but_gets_no_summary() {
    let setup = Setup::new(JSON, &[orders("", "")]);
    let log = ThreadLog::of(setup.path());
    let running = setup.start().await;
    send(&running, [message(1)]).await;
    for _ in 0..2 {
        log.pass_until(&setup, HOUR, r#""event":"heartbeat""#).await;
    }
    assert_eq!((log.with(SUMMARY).len(), running.bridge.view().senders().senders.len()), (0, 1));
}
