//! Stops, reloads, crashes and a standby.

use std::collections::BTreeSet;
use std::time::Duration;

use test_support::remote_read::{Ack, Call, CallKind, Fault, Request};
use test_support::thread_log;
use test_support::wait::{eventually, pass, until};

use super::fixture::{LOCAL_QUEUE, drained, pulling, push, ready, reload, setup, windows};
use crate::harness::orders_route::{ORDERS, arrived, marked};

const fn is_long_poll(call: &Call) -> bool {
    matches!(call.request, Request::Start { timeout_ms: 1.., .. })
}

#[tokio::test]
async fn a_stop_gives_back_what_is_not_safe_and_closes_the_queue() {
    let windows = windows();
    push(&windows, 1..=5);
    let setup = setup(&windows, "confirmed", "prefetch = 2");
    setup.system.confirm_after(Duration::from_hours(1));
    let running = setup.start().await;
    until("two publishes", || arrived(&setup).len() == 2).await;
    let stopping = tokio::spawn(running.bridge.stop());
    until("a closed queue", || windows.open_handles(ORDERS) == 0).await;
    let requests: Vec<_> = windows.calls().into_iter().map(|call| call.request).collect();
    let give_back = |request_id| Request::End { request_id, ack: Ack::GiveBack };
    assert!(requests.ends_with(&[give_back(1), give_back(2), Request::Close]), "{requests:?}");
    assert_eq!(windows.remaining_count(ORDERS), 5);
    pass(Duration::from_hours(1)).await;
    stopping.await.unwrap().unwrap();
}

#[tokio::test]
async fn reloads_under_load_lose_repeat_and_reorder_nothing() {
    for acknowledge in ["safe", "confirmed"] {
        let windows = windows();
        windows.set_round_trip(Duration::from_millis(1));
        let setup = setup(&windows, acknowledge, "");
        let running = setup.start().await;
        for round in 1..=4 {
            push(&windows, round * 100 - 99..=round * 100);
            until("progress", || arrived(&setup).len() as u32 > round * 100 - 90).await;
            let (_, route) = pulling("orders", acknowledge, &format!("prefetch = {}", round + 1));
            std::fs::write(setup.path().join("routes/orders.toml"), route).unwrap();
            reload(&setup, &running).await;
        }
        assert_eq!(drained(&windows, &setup, &running).await, (1..=400).collect::<Vec<_>>(), "{acknowledge}");

        std::fs::remove_file(setup.path().join("routes/orders.toml")).unwrap();
        reload(&setup, &running).await;
        until("a closed queue", || windows.open_connections() == 0).await;
    }
}

#[tokio::test]
async fn a_standby_is_ready_and_takes_over_after_a_crash_with_the_repeats_marked() {
    thread_log::install();
    let windows = windows();
    let [first, mut second] = [(); 2].map(|()| setup(&windows, "confirmed", "prefetch = 3"));
    second.system = first.system.clone();
    let active = first.start().await;
    ready(&active).await;
    let standby = second.start().await;
    eventually("a standby", || thread_log::take_lines("pull_standby").pop()).await;
    ready(&standby).await;

    push(&windows, 1..=4);
    drained(&windows, &first, &active).await;
    first.system.confirm_after(Duration::from_hours(1));
    push(&windows, 5..=9);
    until("three unconfirmed messages", || arrived(&first).len() == 7).await;
    active.crash().await;
    first.system.confirm_after(Duration::ZERO);
    assert_eq!(drained(&windows, &second, &standby).await, [1, 2, 3, 4, 5, 6, 7, 5, 6, 7, 8, 9]);
    assert_eq!(marked(&second)[4..], [false, false, false, true, true, true, false, false]);
}

#[tokio::test]
async fn messages_on_disk_survive_a_crash_after_windows_has_deleted_them() {
    let windows = windows();
    push(&windows, 1..=5);
    let setup = setup(&windows, "safe", "");
    setup.system.confirm_after(Duration::from_hours(1));
    let running = setup.start().await;
    until("five deletions and publishes", || windows.remaining_count(ORDERS) == 0 && arrived(&setup).len() == 5).await;
    running.crash().await;
    setup.system.confirm_after(Duration::ZERO);
    let running = setup.start().await;
    assert_eq!(drained(&windows, &setup, &running).await, [1, 2, 3, 4, 5, 1, 2, 3, 4, 5]);
}

#[tokio::test]
async fn a_crash_before_or_after_any_call_loses_and_reorders_nothing() {
    for acknowledge in ["stored", "safe", "confirmed"] {
        let windows = windows();
        let setup = setup(&windows, acknowledge, "prefetch = 4");
        let calls = [CallKind::Open, CallKind::Start, CallKind::End];
        let faults = calls.into_iter().flat_map(|kind| [(kind, Fault::Silence), (kind, Fault::SilenceAfter)]);
        for ((kind, fault), first) in faults.zip((1..).step_by(10)) {
            push(&windows, first..=first + 9);
            windows.fail_next(kind, fault);
            let running = setup.start().await;
            until("the call", || windows.pending_faults() == 0).await;
            running.crash().await;
            until("the rundown", || windows.open_connections() == 0).await;
        }
        let mut seen = BTreeSet::new();
        let arrivals = drained(&windows, &setup, &setup.start().await).await.into_iter().zip(marked(&setup));
        let (first, repeats): (Vec<_>, Vec<_>) = arrivals.partition(|(ordinal, _)| seen.insert(*ordinal));
        assert!(first.iter().map(|(ordinal, _)| *ordinal).eq(1..=60), "{acknowledge}: {first:?}");
        assert!(repeats.iter().all(|(_, is_marked)| *is_marked), "{acknowledge}: {repeats:?}");
    }
}

#[tokio::test]
async fn a_reload_applies_at_once_although_windows_still_waits_for_a_message() {
    let windows = windows();
    let setup = setup(&windows, "safe", "");
    let running = setup.start().await;
    until("a long poll", || windows.calls().iter().any(is_long_poll)).await;
    let (_, route) = pulling("orders", "safe", "senders = ['S-1-5-21-1-2-3-4']");
    std::fs::write(setup.path().join("routes/orders.toml"), route).unwrap();
    reload(&setup, &running).await;
    push(&windows, 1..=3);
    assert_eq!(drained(&windows, &setup, &running).await, [0; 0]);
    assert_eq!(running.ordinals(&format!("{LOCAL_QUEUE};failed")), [1, 2, 3]);
}

#[tokio::test]
async fn a_crash_marks_no_more_than_the_prefetch() {
    let windows = windows();
    let setup = setup(&windows, "confirmed", "prefetch = 2");
    push(&windows, 1..=3);
    let running = setup.start().await;
    drained(&windows, &setup, &running).await;
    running.crash().await;
    until("the rundown", || windows.open_connections() == 0).await;
    push(&windows, 4..=7);
    drained(&windows, &setup, &setup.start().await).await;
    assert_eq!(marked(&setup)[3..], [true, true, false, false]);
}

#[tokio::test]
async fn a_removed_route_takes_no_further_message() {
    let windows = windows();
    let setup = setup(&windows, "stored", "");
    let running = setup.start().await;
    until("a long poll", || windows.calls().iter().any(is_long_poll)).await;
    std::fs::remove_file(setup.path().join("routes/orders.toml")).unwrap();
    reload(&setup, &running).await;
    push(&windows, 1..=1);
    until("a closed queue", || windows.open_connections() == 0).await;
    assert_eq!((windows.remaining_count(ORDERS), windows.locked(ORDERS).len()), (1, 0));
}
