//! How much the log grows while nothing happens, and while the broker is down.

use std::time::Duration;

use serde_json::Value;
use test_support::event_docs::assert_documented;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use super::thread_log::ThreadLog;
use super::until;
use crate::harness::orders_route::{self, send, to};
use crate::harness::sender::{connect, encoded, message, send_all};
use crate::harness::setup::{RunningBridge, Setup, inward};

const HEARTBEAT: &str = r#""event":"heartbeat""#;

fn setup(routes: usize, log: &str) -> Setup {
    let names: Vec<_> = (0..routes).map(|number| format!("r{number}")).collect();
    let files: Vec<_> = names.iter().map(|name| (name.as_str(), inward(name, "shop", ""))).collect();
    Setup::new(&format!("[log]\nformat = 'json'\n{log}"), &files)
}

fn events(log: &ThreadLog, event: &str) -> Vec<Value> {
    log.with(&format!(r#""event":"{event}""#))
        .iter()
        .map(|line| serde_json::from_str(line).unwrap())
        .inspect(assert_documented)
        .collect()
}

/// Polls on another thread. The routes run on the test's thread, and reports of thousands of them would leave them
/// almost no time to start.
async fn until_all_routes_forward(running: &RunningBridge) {
    let view = running.bridge.view();
    let wait = until("all routes run", move || {
        view.status(mqbridge::internals::bridge::Audience::Operator)
            .routes
            .iter()
            .all(|route| route.state == "forwarding")
    });
    spawn_blocking(|| Handle::current().block_on(wait)).await.unwrap();
}

/// Returns the bytes of a start, of `hours` idle hours extended to a day, and of a stop.
async fn bytes_of_an_idle_day(routes: usize, hours: usize) -> usize {
    let setup = setup(routes, "");
    let log = ThreadLog::of(setup.path());
    let running = setup.start().await;
    until_all_routes_forward(&running).await;
    let size = || log.lines().iter().map(String::len).sum::<usize>();
    let of_start = size();
    for _ in 0..hours * 12 {
        log.pass_until(&setup, 300, HEARTBEAT).await;
    }
    let of_hours = size() - of_start;
    running.bridge.stop().await.unwrap();
    size() + of_hours * (24 / hours - 1)
}

#[tokio::test]
async fn an_idle_day_of_30_routes_takes_less_than_100_kb() {
    let bytes = bytes_of_an_idle_day(30, 24).await;
    println!("{bytes} bytes");
    assert!(bytes < 100_000, "{bytes}");
}

#[tokio::test]
async fn an_idle_day_of_5000_routes_takes_less_than_100_kb() {
    let bytes = bytes_of_an_idle_day(5000, 2).await;
    println!("{bytes} bytes");
    assert!(bytes < 100_000, "{bytes}");
}

/// Sends `count` messages to each route, and waits for their confirms. A full window is acknowledged without delay.
async fn use_routes(running: &RunningBridge, routes: u32, count: u32) {
    let confirmed = || running.report().routes.iter().map(|route| route.confirmed_messages).sum::<u64>();
    let before = confirmed();
    let messages = (routes * count).next_multiple_of(32);
    let first = u32::try_from(before).unwrap() + 10;
    send(running, (0..messages).map(|index| to(&format!("r{}", index % routes), first + index))).await;
    until("they are confirmed", || confirmed() == before + u64::from(messages)).await;
    until("they are removed", || running.report().routes.iter().all(|route| route.queue_messages == 0)).await;
}

#[tokio::test]
async fn ten_routes_with_three_messages_in_ten_seconds_take_less_than_2_mb_of_summaries_a_day() {
    let setup = setup(10, "heartbeat = '10s'");
    let log = ThreadLog::of(setup.path());
    let running = setup.start().await;
    let mut sizes = Vec::new();
    for _ in 0..3 {
        for _ in 0..90 {
            use_routes(&running, 10, 3).await;
            log.pass_until(&setup, 10, HEARTBEAT).await;
        }
        sizes.push(log.with("_summary").concat().len());
    }
    let bytes = sizes[1] + (sizes[2] - sizes[1]) * 94;
    println!("{bytes} bytes");
    assert!(sizes[2] > sizes[1] && bytes < 2_000_000, "{sizes:?}");
    running.bridge.stop().await.unwrap();
    let summaries = events(&log, "route_summary");
    assert_eq!(summaries.iter().rfind(|line| line["route"] == "r9").unwrap()["confirmed_messages"], 810);
}

#[tokio::test]
async fn a_day_of_30_routes_with_one_repaired_mistake_has_two_alerts_and_less_than_3_mb() {
    let setup = setup(30, "");
    let log = ThreadLog::of(setup.path());
    let running = setup.start().await;
    for minute in (0..24 * 60).step_by(5) {
        use_routes(&running, 30, 1).await;
        if minute == 600 {
            send(&running, [to("ordrs", 1), to("ordrs", 2)]).await;
            until("the problem", || !events(&log, "problem_opened").is_empty()).await;
        } else if minute == 630 {
            running.shift("system$;refused", r"private$\r0", &[r"origin=private$\ordrs"]).await.unwrap();
            running.wait_for_depth(r"private$\r0", 0).await;
        }
        log.pass_until(&setup, 300, HEARTBEAT).await;
    }
    running.bridge.stop().await.unwrap();
    let bytes = log.lines().concat().len();
    println!("{bytes} bytes");
    assert!(bytes < 3_000_000, "{bytes}");
    assert!(events(&log, "route_summary").len() >= 30 * 90);
    let lines = log.lines().into_iter().map(|line| serde_json::from_str::<Value>(&line).unwrap());
    let warnings: Vec<_> = lines.filter(|line| line["level"] != "info").map(|line| line["event"].clone()).collect();
    // The store's thread logs `message_refused`, which is no alert.
    assert_eq!(warnings, ["problem_opened", "problem_closed"]);
}

#[tokio::test]
async fn an_hour_without_the_broker_takes_few_lines_and_the_alerts_still_fire() {
    let setup = setup(100, "");
    let log = ThreadLog::of(setup.path());
    let running = setup.start().await;
    until_all_routes_forward(&running).await;
    let before = log.lines().len();
    setup.system.disconnect("the broker is down");
    until("the problem", || events(&log, "problem_opened").len() == 1).await;
    for round in 0..12 {
        // Real time passes too, so the bridge's clock decides when five minutes are over.
        let end = Instant::now() + Duration::from_mins(5);
        send(&running, (0..100).map(|route| to(&format!("r{route}"), round * 100 + route + 1))).await;
        while let Some(left) = end.checked_duration_since(Instant::now()) {
            log.pass(&setup, left.as_secs().clamp(1, 10) as u32).await;
        }
        until("the heartbeat", || log.with(HEARTBEAT).len() > round as usize).await;
    }
    until("the last reminder", || events(&log, "problem_continues").len() >= 3).await;
    setup.system.reconnect();
    until("the recovery", || events(&log, "problem_closed").len() == 1).await;

    // The sender's sessions, and the summaries of the routes that forward again, do not belong to the outage.
    let is_other = |line: &String| line.contains("\"session_") || line.contains(r#""state":"forwarding""#);
    let lines: Vec<_> = log.lines().into_iter().skip(before).filter(|line| !is_other(line)).collect();
    // A real connector adds up to nine lines, as `tests/e2e/drill` shows.
    assert!(lines.len() <= 20, "{lines:#?}");
    let reminders = events(&log, "problem_continues");
    let totals: Vec<_> = reminders.iter().map(|line| line["queue_messages"].as_u64().unwrap()).collect();
    assert!(totals.len() == 3 && totals.is_sorted() && totals[2] == 1200, "{reminders:#?}");
    let is_old = |line: &Value| line["queue_oldest_seconds"].as_u64().unwrap() > 60;
    assert_eq!(
        events(&log, "route_summary").iter().filter(|line| line["state"] == "waiting" && is_old(line)).count(),
        3
    );
    assert!(events(&log, "heartbeat").iter().skip(1).all(|line| line["problems"] == 1 && is_old(line)));
    assert!(events(&log, "problem_closed")[0]["duration_s"].as_u64().unwrap() >= 3600);
}

#[tokio::test]
async fn a_message_that_arrives_late_in_an_outage_is_reported_after_a_minute() {
    let setup = setup(1, "heartbeat = '10s'");
    let log = ThreadLog::of(setup.path());
    let running = setup.start().await;
    setup.system.disconnect("the broker is down");
    until("the problem", || events(&log, "problem_opened").len() == 1).await;
    log.pass_until(&setup, 5 * 3600, r#""event":"problem_continues""#).await;
    send(&running, [to("r0", 1)]).await;
    log.pass_until(&setup, 70, r#""event":"route_summary""#).await;
    assert!(events(&log, "route_summary")[0]["queue_oldest_seconds"].as_u64().unwrap() > 60);
}

#[tokio::test]
async fn a_queue_that_fills_during_an_outage_is_reported_with_the_outage() {
    let setup = Setup::new("[log]\nformat = 'json'", &[orders_route::orders("quota = '1MiB'", "")]);
    let log = ThreadLog::of(setup.path());
    let running = setup.start().await;
    setup.system.disconnect("the broker is down");
    until("the problem", || events(&log, "problem_opened").len() == 1).await;
    let large = |ordinal| {
        let mut message = message("orders", ordinal);
        message.properties.set_body(vec![0; 600_000].into(), 8);
        (encoded(&message), true)
    };
    let packets = [1, 2].map(large);
    send_all(&mut connect(running.address).await.unwrap(), &packets).await.unwrap_err();
    until("the reminder", || events(&log, "problem_continues").len() == 1).await;
    let effect =
        "messages of route orders wait, none is lost; from.quota of route orders is full, so senders keep new messages";
    assert_eq!(events(&log, "problem_continues")[0]["effect"], effect);
}

#[tokio::test]
async fn only_a_route_with_traffic_is_summarised() {
    let setup = setup(2, "heartbeat = '10s'");
    let log = ThreadLog::of(setup.path());
    let running = setup.start().await;
    send(&running, [to("r1", 1)]).await;
    until("it is confirmed", || running.report().routes[1].confirmed_messages == 1).await;
    log.pass_until(&setup, 10, HEARTBEAT).await;
    let busy = events(&log, "route_summary");
    assert!(!busy.is_empty() && busy.iter().all(|line| line["route"] == "r1"), "{busy:?}");
    log.pass_until(&setup, 10, HEARTBEAT).await;
    assert_eq!(events(&log, "route_summary"), busy);
}

#[test]
fn only_the_text_sums_up_what_many_routes_create_at_the_start() {
    for (routes, keys, is_summed_up) in
        [(11, "format = 'text'", true), (10, "format = 'text'", false), (11, "format = 'json'", false)]
    {
        let setup = setup(routes, "");
        setup.edit("format = 'json'", keys);
        let log = ThreadLog::of(setup.path());
        for event in ["starting", "declared", "declared", "ready", "declared"] {
            tracing::info!(event, "text");
        }
        assert_eq!(log.with("declared").len(), if is_summed_up { 1 } else { 3 }, "{keys}");
        assert_eq!(log.with("exchanges and queues created: 2").len(), usize::from(is_summed_up), "{keys}");
    }
}

#[tokio::test]
async fn the_level_warn_shows_the_recovery_and_the_heartbeat() {
    let setup = Setup::new("[log]\nformat = 'json'\nlevel = 'warn'\nrepeat_limit = 1", &[orders_route::orders("", "")]);
    let log = ThreadLog::of(setup.path());
    let _running = setup.start().await;
    for outage in 1..=2 {
        setup.system.disconnect("the broker is down");
        until("the problem", || events(&log, "problem_opened").len() == outage).await;
        setup.system.reconnect();
        until("the recovery", || events(&log, "problem_closed").len() == outage).await;
    }
    log.pass_until(&setup, 300, HEARTBEAT).await;
    assert_eq!(log.with(r#""level":"info""#), log.with(HEARTBEAT));
}
