//! A machine with a queue of orders, and the route that pulls from it.

use test_support::remote_read::RemoteReadServer;

use crate::harness::orders_route::{ORDERS, orders};

/// Starts a machine with the queue `private$\orders`, and returns it with its section, `win01`.
pub fn windows() -> (RemoteReadServer, String) {
    let windows = RemoteReadServer::running();
    windows.allow_anonymous(true);
    windows.create_queue(ORDERS);
    let port = windows.rpc_port();
    (windows, format!("[machines.win01]\nhost = '127.0.0.1'\nport = {port}\nlogin = 'none'\ncall_timeout = '10m'"))
}

/// Returns the route `orders` from that queue.
pub fn pulling() -> (&'static str, String) {
    orders("machine = 'win01'\nacknowledge = 'confirmed'", "[on_failure]\nrefused = 'exchange:refused'")
}
