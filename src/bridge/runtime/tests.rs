//! A reload resolves names again.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use test_support::machine::FakeQueueManager;
use test_support::wait::until;

use super::Bridge;
use super::reload::ReloadInput;
use crate::bridge::services::peers::fake_dns::{self, Answer};
use crate::harness::orders_route::ORDERS;
use crate::harness::pulled_orders::{pulling, windows};
use crate::harness::setup::{Setup, route};
use crate::harness::transactional_receiver::{header, put};

const QUEUE: &str = r"DIRECT=OS:win01\private$\q";

async fn reload(bridge: &Bridge, setup: &Setup) {
    let config = crate::config::load(&setup.config(), |_| None).unwrap();
    let input = ReloadInput { config: &config, connectors: BTreeMap::new(), routes: BTreeSet::new(), directory: None };
    let plan = bridge.reloader().plan(input).await.unwrap();
    assert!(bridge.reloader().carry_out(plan).await.unwrap().routes.is_empty());
    // Lets the lookups run.
    tokio::task::yield_now().await;
}

async fn machine(name: &str) -> FakeQueueManager {
    let mut machine = FakeQueueManager::new(name);
    machine.switch_on().await;
    machine
}

async fn bodies(machine: &FakeQueueManager, count: usize) -> Vec<u8> {
    machine.wait_for(count).await.iter().flat_map(|message| message.properties.body.to_vec()).collect()
}

#[tokio::test]
async fn messages_follow_a_name_there_and_back() {
    let old = machine("old").await;
    let new = machine("new").await;
    let setup = Setup::new("", &[("back", route(QUEUE, "", ""))]);
    fake_dns::set("win01", Answer::At(vec![old.address]));
    let bridge = setup.start().await.bridge;
    for (first, machine, expected) in [(0, &old, "01"), (2, &new, "23"), (4, &old, "0145")] {
        fake_dns::set("win01", Answer::At(vec![machine.address]));
        reload(&bridge, &setup).await;
        put(&setup, first..first + 2);
        assert_eq!(bodies(machine, expected.len()).await, expected.as_bytes());
    }
}

#[tokio::test]
async fn the_new_machine_gets_a_sequence_from_its_first_unacknowledged_message() {
    let old = machine("old").await;
    let new = machine("new").await;
    let setup = Setup::new("", &[("back", route(QUEUE, "", "delivery = 'transactional'"))]);
    fake_dns::set("win01", Answer::At(vec![old.address]));
    let bridge = setup.start().await.bridge;
    put(&setup, 0..2);
    old.wait_for(2).await;

    // The lookup is repeated without a further reload.
    fake_dns::set("win01", Answer::Failure);
    reload(&bridge, &setup).await;
    fake_dns::set("win01", Answer::At(vec![new.address]));
    put(&setup, 2..4);
    assert_eq!(bodies(&new, 4).await, b"0123");
    assert_eq!(header(&new.inbox.messages()[0]).previous_sequence_number, 0);
}

#[tokio::test]
async fn round_robin_and_a_failed_or_slow_lookup_keep_the_session() {
    let used = machine("used").await;
    let other = machine("other").await;
    let addresses = format!("[addresses]\nwin01 = ['first', '{}']", other.address);
    let setup = Setup::new(&addresses, &[("back", route(QUEUE, "", ""))]);
    fake_dns::set("first", Answer::At(vec![used.address]));
    let bridge = setup.start().await.bridge;
    put(&setup, 0..1);
    used.wait_for(1).await;

    let rotated = Answer::At(vec![other.address, used.address]);
    for (number, answer) in (1..).zip([rotated, Answer::Failure, Answer::Silence]) {
        fake_dns::set("first", answer);
        reload(&bridge, &setup).await;
        put(&setup, number..number + 1);
        used.wait_for(number as usize + 1).await;
    }
    bridge.stop().await.unwrap();
}

/// The remote read has no fake resolver, so it reaches the same server again.
#[tokio::test]
async fn a_pulling_route_reconnects_when_its_host_has_moved() {
    let at = |last| Answer::At(vec![SocketAddr::from(([127, 0, 0, last], 0))]);
    let (windows, section) = windows();
    let setup = Setup::new(&section, &[pulling()]);
    fake_dns::set("127.0.0.1", at(2));
    let bridge = setup.start().await.bridge;
    until("the queue is open", || windows.open_handles(ORDERS) == 1).await;

    fake_dns::set("127.0.0.1", at(1));
    reload(&bridge, &setup).await;
    until("it is open again", || windows.connections() == 2 && windows.open_handles(ORDERS) == 1).await;
}
