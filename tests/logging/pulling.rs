//! Triggers the log events of routes that pull from Windows.

use std::time::Duration;

use test_support::queued_packet::QueueForm;
use test_support::remote_read::{CallKind, Dialect, Fault, Refusal, RemoteReadServer};

use super::until;
use crate::harness::capture;
use crate::harness::orders_route::{ORDERS, arrived, orders, route};
use crate::harness::setup::Setup;

pub(crate) async fn all() {
    let windows = RemoteReadServer::running();
    windows.allow_anonymous(true);
    for queue in [ORDERS, r"private$\held"] {
        windows.create_queue(queue);
    }
    windows.hold_exclusively(r"private$\held").unwrap();
    // The message comes again, because its deletion is lost.
    windows.push(ORDERS, QueueForm::new(81, "twice").build());
    windows.fail_next(CallKind::End, Fault::CutBefore);
    let machine = format!("[machines.win01]\nhost = '127.0.0.1'\nport = {}\nlogin = 'none'", windows.rpc_port());
    let routes = [
        orders("machine = 'win01'\nacknowledge = 'confirmed'", "[on_failure]\nrefused = 'exchange:refused'"),
        route("held", "machine = 'win01'", ""),
    ];
    let setup = Setup::new(&machine, &routes);
    let running = setup.start().await;
    for event in ["pull_opened", "pull_standby", "message_pulled", "pull_failed", "pull_repeated"] {
        capture::wait_for(event, |line| line["event"] == event).await;
    }

    // The bridge stops while a message is unconfirmed.
    setup.system.confirm_after(Duration::from_hours(1));
    windows.push(ORDERS, QueueForm::new(82, "unconfirmed").build());
    until("its publish", || arrived(&setup).contains(&82)).await;
    setup.system.disconnect("away");
    running.bridge.stop().await.unwrap();
    capture::wait_for("it goes back", |line| line["event"] == "pull_given_back").await;

    windows.set_dialect(Dialect { second_lock: Some(Refusal::Status(0xC00E_0006)), ..Dialect::default() });
    setup.system.reconnect();
    let running = setup.start().await;
    capture::wait_for("a second lock is refused", |line| line["event"] == "pull_one_lock").await;
    setup.system.disconnect("away");
    running.bridge.stop().await.unwrap();
}
