//! Lost connections, invalid answers and unreachable machines.

use std::net::TcpListener;
use std::time::Duration;

use mqbridge::internals::bridge::Readiness;
use test_support::remote_read::{CallKind, Fault, Rights};
use test_support::thread_log;
use test_support::wait::{pass, until};

use super::fixture::{ACCOUNT, drained, failure, machine, pulling, push, ready, setup, setup_with, windows};
use crate::harness::orders_route::{ORDERS, arrived, route};

#[tokio::test]
async fn a_cut_before_or_after_any_call_loses_and_repeats_nothing() {
    for acknowledge in ["stored", "safe", "confirmed"] {
        let windows = windows();
        let setup = setup(&windows, acknowledge, "prefetch = 4");
        for kind in [CallKind::Map, CallKind::Start, CallKind::End] {
            for fault in [Fault::CutBefore, Fault::CutAfter, Fault::CutBefore] {
                windows.fail_next(kind, fault);
            }
        }
        push(&windows, 1..=20);
        let running = setup.start().await;
        drained(&windows, &setup, &running).await;
        for (kind, fault) in [(CallKind::Open, Fault::CutBefore), (CallKind::Open, Fault::CutAfter)] {
            windows.fail_next(kind, fault);
        }
        windows.stop();
        push(&windows, 21..=30);
        windows.start();
        assert_eq!(drained(&windows, &setup, &running).await, (1..=30).collect::<Vec<_>>(), "{acknowledge}");
        assert_eq!(windows.pending_faults(), 0);
        assert!(running.report().routes[0].duplicates > 0);
    }
}

#[tokio::test]
async fn an_expired_lock_makes_the_route_open_the_queue_again() {
    let windows = windows();
    push(&windows, 1..=6);
    let setup = setup(&windows, "confirmed", "prefetch = 3");
    setup.system.confirm_after(Duration::from_secs(30));
    let running = setup.start().await;
    until("three publishes", || arrived(&setup).len() == 3).await;
    windows.expire_all_locks();
    setup.system.confirm_after(Duration::ZERO);
    pass(Duration::from_secs(30)).await;
    assert_eq!(drained(&windows, &setup, &running).await, [1, 2, 3, 4, 5, 6]);
    assert_eq!(running.report().routes[0].duplicates, 3);
}

#[tokio::test]
async fn an_invalid_answer_is_reported_and_deletes_nothing() {
    thread_log::install();
    for fault in [Fault::Malformed, Fault::Oversized, Fault::TruncatedSection, Fault::BadSignature, Fault::Unsigned] {
        let windows = windows();
        push(&windows, 1..=1);
        windows.fail_next(CallKind::Start, fault);
        // Holds the route at its second attempt.
        windows.fail_next(CallKind::Start, Fault::Silence);
        let setup = setup(&windows, "safe", "");
        let _running = setup.start().await;
        until("both faults", || windows.pending_faults() == 0).await;
        let logged = thread_log::take_lines("pull_failed");
        assert!(logged[0].contains(&format!("127.0.0.1 port {}", windows.rpc_port())), "{fault:?}: {logged:?}");
        assert_eq!((windows.remaining_count(ORDERS), arrived(&setup)), (1, vec![]), "{fault:?}");
    }
}

#[tokio::test]
async fn a_route_names_what_is_missing_and_recovers() {
    let windows = windows();
    windows.set_registered(false);
    windows.set_rights(ORDERS, ACCOUNT, Rights::Peek);
    let setup = setup(&windows, "safe", "");
    let running = setup.start().await;
    let reason = failure(&running, "Message Queuing is not running").await;
    assert_eq!(running.bridge.view().readiness(), Readiness::NotReady(vec![format!("route orders: {reason}")]));
    assert!(running.bridge.view().headline().starts_with("0 of 1 routes forwarding"));
    windows.set_registered(true);
    failure(&running, r"Peek Message on the queue; check the rights of CORP\bridge on private$\orders").await;
    windows.set_rights(ORDERS, ACCOUNT, Rights::PeekAndReceive);
    ready(&running).await;
    assert_eq!(running.report().routes[0].state, "forwarding");
}

#[tokio::test]
async fn machines_that_are_down_or_silent_do_not_delay_another() {
    let (windows, down) = (windows(), windows());
    down.stop();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let machines = [
        machine("win01", "127.0.0.1", windows.mapper_port()),
        machine("down", "127.0.0.1", down.mapper_port()),
        machine("silent", "localhost", 135)
            .replace("mapper_port = 135", &format!("port = {}", silent.local_addr().unwrap().port())),
    ];
    let routes = [
        route("a", "machine = \"down\"", ""),
        route("b", "machine = \"silent\"", ""),
        route("c", "machine = \"silent\"", ""),
        pulling("orders", "safe", ""),
    ];
    let setup = setup_with(&machines.concat(), &routes);
    push(&windows, 1..=3);
    let running = setup.start().await;
    assert_eq!(drained(&windows, &setup, &running).await, [1, 2, 3]);
    failure(&running, &down.mapper_port().to_string()).await;
    running.bridge.stop().await.unwrap();
}
