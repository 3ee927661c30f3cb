//! What an operator reads of a bridge with 30 routes.

use crate::harness::process::{eventually, mqbridge, return_route, route, status};
use crate::harness::setup::Setup;
use crate::harness::terminal::{CapturedCommand, operate, send};

#[test]
fn the_first_start_is_short_and_status_marks_the_one_route_that_cannot_deliver() {
    let broker = crate::broker();
    let setup = Setup::with_broker(&broker.uri(), "[addresses]\nwin01 = '127.0.0.1:1'", &[]);
    let add =
        |name: &str, route: String| setup.write(&format!("routes/{name}.toml"), format!("declare = true\n{route}"));
    for name in (0..29).map(|number| format!("shop{number}")) {
        add(&name, route(&name, "shops", &name, "", ""));
    }
    add("back", return_route("shop0", r"DIRECT=OS:win01\private$\q", "", ""));
    setup.edit("format = \"json\"", "");
    operate(&setup, &["init"]);

    let mut bridge = CapturedCommand::start(mqbridge(&["run", "--config"]).arg(setup.config()));
    bridge.wait_for("with 30 routes; exchanges and queues created: ");
    let log = bridge.text();
    assert!(!log.contains("event=declared") && !log.contains("crash_detected"), "{log}");
    let shown = operate(&setup, &["status"]);
    assert!(shown.ends_with("\nOK: the bridge is ready, and has no problems\n"), "{shown}\n{}", bridge.text());

    let address: std::net::SocketAddr = status(&setup)["queue_manager"]["listen"][0].as_str().unwrap().parse().unwrap();
    send(address.port(), "shop0", "");
    let shown = eventually("a problem", || Some(operate(&setup, &["status"])).filter(|it| it.starts_with("problem: ")));
    assert!(shown.ends_with("1 route marked \"!\": back\n"), "{shown}");
    assert!(shown.lines().all(|line| line.chars().count() <= 100), "{shown}");
}
