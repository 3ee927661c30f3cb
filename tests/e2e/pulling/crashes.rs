//! Killed bridges and lost broker connections in the middle of a backlog.

use std::time::Duration;

use test_support::remote_read::RemoteReadServer;
use testkit::SharedBroker;

use super::fixture::{
    Application, ORDERS, PullSetup, acknowledging, first_arrivals, proxy_to, push, stop, wait_until_empty, windows,
};
use crate::harness::duplicates::DuplicateTracker;
use crate::harness::process::until;

/// A queue on Windows that gets a further backlog before each fault.
struct Backlog {
    windows: RemoteReadServer,
    pushed: u32,
}

impl Backlog {
    fn new() -> Self {
        let windows = windows();
        // Slow enough to be interrupted.
        windows.set_round_trip(Duration::from_millis(1));
        Self { windows, pushed: 0 }
    }

    fn extend(&mut self) {
        push(&self.windows, self.pushed + 1..=self.pushed + 150);
        self.pushed += 150;
    }

    /// Adds messages, and waits until the bridge has begun to delete them.
    fn wait_for_progress(&mut self) {
        self.extend();
        until("progress", || self.windows.remaining_count(ORDERS) < 140);
    }

    fn assert_arrived(&self, application: &Application) {
        wait_until_empty(&self.windows);
        let received = application.receive_through(self.pushed);
        assert_eq!(first_arrivals(&received), (1..=self.pushed).collect::<Vec<_>>());
        let mut copies = DuplicateTracker::default();
        for message in &received {
            copies.add(message);
            assert_eq!(message.body(), format!("body {}", message.ordinal()).as_bytes());
        }
        eprintln!("{} messages pulled, {} repeats", self.pushed, copies.repeats());
    }
}

fn kill_and_restart(acknowledge: &str) {
    let uri = SharedBroker::uri().unwrap();
    let (application, proxy, mut backlog) = (Application::new(&uri), proxy_to(&uri), Backlog::new());
    let route = acknowledging(&application.exchange, acknowledge);
    let pull = PullSetup::new(&proxy.uri(), backlog.windows.mapper_port(), &route);
    // Otherwise the next bridge could find the queue still open, and wait as a standby.
    let restart = |windows: &RemoteReadServer| {
        until("a closed queue", || windows.open_handles(ORDERS) == 0);
        pull.start()
    };

    let bridge = pull.start();
    backlog.wait_for_progress();
    bridge.kill();

    let bridge = restart(&backlog.windows);
    backlog.wait_for_progress();
    proxy.drop_connections();
    backlog.wait_for_progress();
    proxy.cut();
    pull.wait_for_state("paused");
    bridge.kill();

    let bridge = restart(&backlog.windows);
    proxy.heal().unwrap();
    backlog.wait_for_progress();
    bridge.kill();

    let bridge = restart(&backlog.windows);
    backlog.assert_arrived(&application);
    stop(bridge);
}

#[test]
fn a_stored_route_loses_and_reorders_nothing() {
    kill_and_restart("stored");
}

#[test]
fn a_safe_route_loses_and_reorders_nothing() {
    kill_and_restart("safe");
}

#[test]
fn a_confirmed_route_loses_and_reorders_nothing() {
    kill_and_restart("confirmed");
}

#[test]
fn two_bridges_take_over_from_each_other() {
    let uri = SharedBroker::uri().unwrap();
    let (application, mut backlog) = (Application::new(&uri), Backlog::new());
    let (route, mapper_port) = (acknowledging(&application.exchange, "confirmed"), backlog.windows.mapper_port());
    let proxies = [(); 2].map(|()| proxy_to(&uri));
    let [first, second] = proxies.each_ref().map(|proxy| PullSetup::new(&proxy.uri(), mapper_port, &route));
    let active = first.start();
    active.wait_for_event("pull_opened");
    let standby = second.start();
    standby.wait_for_event("pull_standby");

    // The first dies with a full window of messages that the broker has not confirmed.
    backlog.wait_for_progress();
    proxies[0].stall();
    backlog.extend();
    until("a full window", || backlog.windows.locked(ORDERS).len() == 32);
    active.kill();
    proxies[0].drop_connections();
    proxies[0].heal().unwrap();
    standby.wait_for_event("pull_opened");

    let (active, standby) = (standby, first.start());
    standby.wait_for_event("pull_standby");
    backlog.wait_for_progress();
    proxies[1].drop_connections();
    backlog.wait_for_progress();
    active.kill();
    backlog.extend();
    backlog.assert_arrived(&application);
    stop(standby);
}
