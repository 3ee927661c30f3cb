//! Wrong credentials must not lock the account.

use std::time::Duration;

use test_support::remote_read::{LoginRefusal, RemoteReadServer};
use test_support::wait::{pass, until};

use super::fixture::{ACCOUNT, PASSWORD, machine, pulling, ready, reload, set_password, setup_with, windows};
use crate::harness::setup::{RunningBridge, Setup};

const QUEUES: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];

fn many_routes(windows: &RemoteReadServer) -> Setup {
    for queue in QUEUES {
        windows.create_queue(&format!(r"private$\{queue}"));
    }
    // Logins that did not wait for each other would overlap.
    windows.set_round_trip(Duration::from_millis(5));
    setup_with(&machine("win01", "127.0.0.1", windows.mapper_port()), &QUEUES.map(|queue| pulling(queue, "safe", "")))
}

async fn all_wait(running: &RunningBridge, wait: &str) {
    let text = format!("the next attempt is after {wait}");
    let waits = |reason: &Option<String>| reason.as_ref().is_some_and(|reason| reason.contains(&text));
    until(&text, || running.report().routes.iter().all(|route| waits(&route.reason))).await;
}

#[tokio::test]
async fn a_wrong_password_is_tried_once_until_a_reload_a_long_wait_or_a_new_password() {
    let windows = windows();
    let setup = many_routes(&windows);
    set_password(&setup, "wrong");
    let running = setup.start().await;
    all_wait(&running, "15 min").await;
    let reason = running.failing().unwrap();
    assert!(reason.contains(ACCOUNT) && !reason.contains("wrong"), "{reason}");
    pass(Duration::from_mins(10)).await;
    assert_eq!(windows.failed_logins(), 1);

    pass(Duration::from_mins(5)).await;
    all_wait(&running, "1 h").await;
    assert_eq!(windows.failed_logins(), 2);

    reload(&setup, &running).await;
    all_wait(&running, "15 min").await;
    assert_eq!(windows.failed_logins(), 3);

    set_password(&setup, PASSWORD);
    ready(&running).await;
    assert_eq!((windows.failed_logins(), windows.most_logins_at_once()), (3, 1));
}

#[tokio::test]
async fn a_password_that_was_changed_on_windows_is_tried_once_when_all_routes_reconnect() {
    let windows = windows();
    let setup = many_routes(&windows);
    let running = setup.start().await;
    ready(&running).await;
    windows.stop();
    windows.add_account(ACCOUNT, "changed");
    windows.start();
    all_wait(&running, "15 min").await;
    assert_eq!(windows.failed_logins(), 1);
}

#[tokio::test]
async fn a_server_that_closes_the_connection_instead_of_refusing_gets_two_attempts() {
    let windows = windows();
    windows.set_login_refusal(LoginRefusal::Close);
    let setup = many_routes(&windows);
    set_password(&setup, "wrong");
    all_wait(&setup.start().await, "15 min").await;
    assert_eq!(windows.failed_logins(), 2);
}

#[tokio::test]
async fn such_a_server_gets_three_attempts_with_a_password_that_has_worked() {
    let windows = windows();
    windows.set_login_refusal(LoginRefusal::Close);
    let setup = many_routes(&windows);
    let running = setup.start().await;
    ready(&running).await;
    windows.stop();
    windows.add_account(ACCOUNT, "changed");
    windows.start();
    all_wait(&running, "15 min").await;
    assert_eq!(windows.failed_logins(), 3);
}
