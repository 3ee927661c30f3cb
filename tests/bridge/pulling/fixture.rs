//! A Windows machine with the queue `private$\orders`, and bridges that pull from it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::os::unix::fs::PermissionsExt;

use mqbridge::internals::bridge::{Readiness, ReloadInput};
use test_support::remote_read::RemoteReadServer;
use test_support::wait::{eventually, until};

use crate::harness::orders_route::{ORDERS, arrived, message, route};
use crate::harness::setup::{RunningBridge, Setup};

pub(super) const ACCOUNT: &str = r"CORP\bridge";
pub(super) const PASSWORD: &str = "correct horse";
pub(super) const LOCAL_QUEUE: &str = r"pull:win01\private$\orders";

pub(super) fn windows() -> RemoteReadServer {
    let windows = RemoteReadServer::running();
    windows.add_account(ACCOUNT, PASSWORD);
    windows.create_queue(ORDERS);
    windows
}

/// Returns the section of a machine whose mapper has this port.
pub(super) fn machine(name: &str, host: &str, mapper_port: u16) -> String {
    format!(
        "[machines.{name}]\nhost = \"{host}\"\nmapper_port = {mapper_port}\nuser = '{ACCOUNT}'\n\
         password_file = \"password\"\ncall_timeout = \"10m\"\n"
    )
}

/// Returns a route from a queue of `win01` that publishes without waiting for confirms.
pub(super) fn pulling(queue: &'static str, acknowledge: &str, from: &str) -> (&'static str, String) {
    let on_failure = if acknowledge == "confirmed" { "[on_failure]\nrefused = \"exchange:refused\"" } else { "" };
    route(
        queue,
        &format!("machine = \"win01\"\nacknowledge = \"{acknowledge}\"\n{from}"),
        &format!("strict_order = false\n{on_failure}"),
    )
}

pub(super) fn setup_with(machines: &str, routes: &[(&str, String)]) -> Setup {
    let setup = Setup::new(machines, routes);
    set_password(&setup, PASSWORD);
    setup
}

pub(super) fn setup(windows: &RemoteReadServer, acknowledge: &str, from: &str) -> Setup {
    setup_with(&machine("win01", "127.0.0.1", windows.mapper_port()), &[pulling("orders", acknowledge, from)])
}

/// Replaces the file in one step, so that the bridge never reads a part of it.
pub(super) fn set_password(setup: &Setup, password: &str) {
    let new = setup.path().join("password.new");
    std::fs::write(&new, password).unwrap();
    std::fs::set_permissions(&new, std::fs::Permissions::from_mode(0o600)).unwrap();
    std::fs::rename(new, setup.path().join("password")).unwrap();
}

pub(super) fn push(windows: &RemoteReadServer, ordinals: RangeInclusive<u32>) {
    for ordinal in ordinals {
        windows.push(ORDERS, message(ordinal).to_packet().unwrap());
    }
}

/// Waits until Windows has deleted every message and the bridge has forwarded all. Returns the ordinals in the broker.
pub(super) async fn drained(windows: &RemoteReadServer, setup: &Setup, running: &RunningBridge) -> Vec<u32> {
    until("an empty queue on Windows", || windows.remaining_count(ORDERS) == 0).await;
    running.wait_for_depth(LOCAL_QUEUE, 0).await;
    assert_eq!(windows.violations(), [""; 0]);
    arrived(setup)
}

/// Waits until the first route fails for a reason that contains this text, and returns the reason.
pub(super) async fn failure(running: &RunningBridge, text: &str) -> String {
    eventually(text, || running.failing().filter(|reason| reason.contains(text))).await
}

pub(super) async fn ready(running: &RunningBridge) {
    until("ready", || running.bridge.view().readiness() == Readiness::Ready).await;
}

pub(super) async fn reload(setup: &Setup, running: &RunningBridge) {
    let (config, reloader) = (crate::harness::bridge::config(setup.path()), running.bridge.reloader());
    let input = ReloadInput { config: &config, connectors: BTreeMap::new(), routes: BTreeSet::new(), directory: None };
    reloader.carry_out(reloader.plan(input).await.unwrap()).await.unwrap();
}
