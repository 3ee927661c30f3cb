//! The metrics of a route that pulls from Windows.

use std::time::Duration;

use test_support::queued_packet::QueueForm;
use test_support::wait::{pass, until};

use crate::harness::metrics::HttpEndpoint;
use crate::harness::orders_route::{ORDERS, arrived};
use crate::harness::pulled_orders::{pulling, windows};
use crate::harness::setup::Setup;
use crate::harness::traffic::now;

#[tokio::test]
async fn pulled_messages_are_counted_when_they_arrive_go_back_and_repeat() {
    const PULLED: &str = r#"mqbridge_pulled_messages_total{route="orders"}"#;
    const GIVEN_BACK: &str = r#"mqbridge_pull_given_back_total{route="orders"}"#;
    const REPEATED: &str = r#"mqbridge_pull_repeated_total{route="orders"}"#;
    let (windows, machine) = windows();
    let an_hour_ago = Duration::from_secs(u64::from(now()) - 3600);
    windows.queues(|queues| queues.push(ORDERS, QueueForm::new(1, "old").build(), an_hour_ago));
    let setup = Setup::new(&machine, &[pulling()]);
    let bridge = setup.start().await;
    let served = HttpEndpoint::of(&bridge).await;
    let metrics = served
        .wait_for(&[
            (PULLED, 1.0),
            (GIVEN_BACK, 0.0),
            (REPEATED, 0.0),
            (r#"mqbridge_pull_state{route="orders",state="pulling"}"#, 1.0),
            (r#"mqbridge_received_messages_total{route="orders",kind="recoverable"}"#, 1.0),
            (r#"mqbridge_confirmed_messages_total{route="orders"}"#, 1.0),
        ])
        .await;
    let age = metrics.of(r#"mqbridge_pull_last_age_seconds{route="orders"}"#);
    assert!((3599.0..7200.0).contains(&age), "{age}");
    until("its deletion", || windows.remaining_count(ORDERS) == 0).await;

    setup.system.confirm_after(Duration::from_mins(1));
    windows.push(ORDERS, QueueForm::new(2, "slow").build());
    until("its publish", || arrived(&setup).len() == 2).await;
    pass(Duration::from_secs(45)).await;
    served.wait_for(&[(GIVEN_BACK, 1.0), (r#"mqbridge_pull_state{route="orders",state="paused"}"#, 1.0)]).await;
    setup.system.confirm_after(Duration::ZERO);
    pass(Duration::from_mins(1)).await;
    served.wait_for(&[(PULLED, 3.0), (GIVEN_BACK, 1.0), (REPEATED, 1.0)]).await;
}
