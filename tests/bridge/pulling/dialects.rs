//! Answers of Windows that the specification permits, or that its sibling protocols give.

use std::time::Duration;

use bytes::Bytes;
use test_support::remote_read::{CallKind, Dialect, Fault, Refusal, RemoteReadServer, Rights};
use test_support::thread_log;
use test_support::wait::{eventually, pass, until};

use super::fixture::{
    ACCOUNT, LOCAL_QUEUE, drained, failure, machine, pulling, push, ready, setup, setup_with, windows,
};
use crate::harness::orders_route::{ORDERS, arrived, message};

fn count(windows: &RemoteReadServer, kind: CallKind) -> usize {
    windows.calls().iter().filter(|call| call.request.kind() == kind).count()
}

async fn standby_reason() -> String {
    eventually("a standby", || thread_log::take_lines("pull_standby").pop()).await
}

#[tokio::test]
async fn the_kernel_s_codes_for_a_busy_queue_and_a_missing_right_are_no_refused_login() {
    thread_log::install();
    let windows = windows();
    windows.set_dialect(Dialect { busy: 0xC000_0043, denied: 0xC000_0022, ..Dialect::default() });
    for queue in [r"private$\busy", r"private$\denied"] {
        windows.create_queue(queue);
    }
    let old_reader = windows.hold_exclusively(r"private$\busy").unwrap();
    windows.set_rights(r"private$\denied", ACCOUNT, Rights::None);
    let routes = ["busy", "denied", "orders"].map(|queue| pulling(queue, "safe", ""));
    let setup = setup_with(&machine("win01", "127.0.0.1", windows.mapper_port()), &routes);
    let running = setup.start().await;
    assert!(standby_reason().await.contains("another program reads this queue"));
    let is_denied = |reason: &String| reason.contains("access denied (STATUS_ACCESS_DENIED");
    until("access denied", || running.report().routes[1].reason.iter().any(is_denied)).await;
    let reason = running.report().routes[1].reason.clone().unwrap();
    assert!(reason.contains("workgroup mode") && reason.contains("login = \"none\""), "{reason}");
    assert!(!reason.contains("the next attempt"), "{reason}");

    push(&windows, 1..=2);
    assert_eq!(drained(&windows, &setup, &running).await, [1, 2]);
    windows.release(old_reader);
    windows.set_rights(r"private$\denied", ACCOUNT, Rights::PeekAndReceive);
    until("all are open", || windows.open_handles(r"private$\busy") + windows.open_handles(r"private$\denied") == 2)
        .await;
}

#[tokio::test]
async fn every_form_of_an_empty_queue_keeps_the_connection() {
    for code in [0xC00E_0088, 0xC00E_001D, 0xC00E_001B] {
        for empty in [Refusal::Status(code), Refusal::Fault(code)] {
            let windows = windows();
            windows.set_dialect(Dialect { empty, ..Dialect::default() });
            let setup = setup(&windows, "safe", "");
            let running = setup.start().await;
            until("a receive after an empty one", || count(&windows, CallKind::Start) >= 2).await;
            ready(&running).await;
            push(&windows, 1..=3);
            assert_eq!(drained(&windows, &setup, &running).await, [1, 2, 3], "{empty:?}");
            assert_eq!(windows.successful_logins(), 1, "{empty:?}");
        }
    }
}

#[tokio::test]
async fn a_route_stops_after_three_unreadable_packets_in_a_row_and_frees_the_queue() {
    thread_log::install();
    let failed = format!("{LOCAL_QUEUE};failed");
    let unreadable = |number| Bytes::from(format!("a form that nobody has foreseen, number {number}"));
    let windows = windows();
    // Three in a row are only set aside.
    for number in 1..=3 {
        windows.push(ORDERS, unreadable(number));
    }
    windows.push(ORDERS, message(1).to_packet().unwrap());
    windows.push_backlog(ORDERS, 50, unreadable);
    let setup = setup(&windows, "safe", "");
    let running = setup.start().await;
    let reason = failure(&running, "3 packets in a row were unreadable").await;
    assert!(reason.contains("mqbridge route rehearse orders --report"), "{reason}");
    running.wait_for_depth(&failed, 6).await;
    until("further attempts", || count(&windows, CallKind::Close) >= 3).await;
    assert_eq!((windows.remaining_count(ORDERS), running.depth(&failed), arrived(&setup)), (47, 6, vec![1]));
    assert_eq!(running.failing(), Some(reason));
    assert_eq!(thread_log::take_lines("pull_failed").len(), 1);

    // A readable message, here one that overtakes the rest, ends the row.
    let mut urgent = message(2);
    urgent.base.flags = 7;
    windows.push(ORDERS, urgent.to_packet().unwrap());
    running.wait_for_depth(&failed, 9).await;
    assert_eq!((arrived(&setup), windows.violations()), (vec![1, 2], vec![]));
}

#[tokio::test]
async fn a_refused_second_lock_makes_the_route_lock_one_message_at_a_time() {
    thread_log::install();
    for refusal in [Refusal::Status(0xC00E_0006), Refusal::Fault(0xC00E_0027), Refusal::Status(0xC00E_0009)] {
        let windows = windows();
        windows.set_dialect(Dialect { second_lock: Some(refusal), ..Dialect::default() });
        push(&windows, 1..=30);
        let setup = setup(&windows, "confirmed", "");
        // The first message is still locked at the second start.
        setup.system.confirm_after(Duration::from_hours(1));
        let running = setup.start().await;
        // The refusal must have arrived, or the jump of the clock would end its call with a timeout and a further login.
        let given_back = || serde_json::json!(running.report())["pulls"][0]["given_back_messages"].take();
        until("the refusal", || given_back() == 1).await;
        setup.system.confirm_after(Duration::ZERO);
        pass(Duration::from_hours(1)).await;
        let mut ordinals = drained(&windows, &setup, &running).await;
        ordinals.dedup();
        assert_eq!(ordinals, (1..=30).collect::<Vec<_>>(), "{refusal:?}");
        assert_eq!((thread_log::take_lines("pull_one_lock").len(), windows.successful_logins()), (1, 2), "{refusal:?}");
    }
}

#[tokio::test]
async fn a_route_with_a_login_does_not_claim_to_be_in_a_workgroup() {
    let windows = windows();
    windows.set_dialect(Dialect { denies_workgroup: true, ..Dialect::default() });
    push(&windows, 1..=1);
    let setup = setup(&windows, "safe", "");
    assert_eq!(drained(&windows, &setup, &setup.start().await).await, [1]);
}

#[tokio::test]
async fn a_missing_queue_may_be_a_name_that_windows_does_not_know_itself_by() {
    let windows = windows();
    let setup = setup_with(&machine("win01", "127.0.0.1", windows.mapper_port()), &[pulling("other", "safe", "")]);
    failure(&setup.start().await, r"alias or a translated address, Windows may not know itself by it").await;
}

#[tokio::test]
async fn a_route_behind_its_own_lost_connection_blames_no_other_program() {
    thread_log::install();
    let windows = windows();
    let setup = setup(&windows, "safe", "");
    let running = setup.start().await;
    ready(&running).await;
    // Windows has not noticed the loss, so it still has the handle.
    for _ in 0..1000 {
        windows.fail_next(CallKind::Open, Fault::Status(0xC00E_0009));
    }
    windows.fail_next(CallKind::Start, Fault::CutBefore);
    let reason = standby_reason().await;
    assert!(reason.contains("the connection that this route has lost") && !reason.contains("another"), "{reason}");
    pass(Duration::from_mins(14)).await;
    assert!(standby_reason().await.contains("another program reads this queue"));
}
