//! `route explain` with the name of a route.

use serde_json::Value;

use crate::harness::process::{NO_BROKER, mqbridge, return_route, route};
use crate::harness::setup::Setup;

fn setup() -> Setup {
    let routes = [
        ("orders", &*route("incoming", "x", "k", "", "")),
        ("pulled", &route("q", "x", "k", "machine = 'win01'", "")),
        ("back", &return_route("back", r"DIRECT=OS:win02\private$\q", "", "")),
        ("replies", &return_route("replies", "{reply_to}", "", "")),
        ("public", &route("bills", "x", "k", "", "").replace(r"private$\", "")),
        ("bills", &route("other", "x", "k", "", "")),
    ];
    Setup::with_broker(NO_BROKER, "[machines.win01]\nuser = 'u'\npassword = 'p'", &routes)
}

fn explain(setup: &Setup, name: &str, code: i32) -> Value {
    let output = mqbridge(&["route", "explain", name, "--json", "-c"]).arg(setup.config()).output().unwrap();
    assert_eq!(output.status.code(), Some(code), "{name}: {output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

#[test]
fn every_kind_of_route_is_explained_by_its_name() {
    let setup = setup();
    for name in ["orders", "pulled", "public"] {
        assert_eq!(explain(&setup, name, 0)["names"][0]["route"]["name"], name);
    }
    for name in ["back", "replies"] {
        let shown = explain(&setup, name, 0);
        assert_eq!(shown["names"][0]["way"]["routes"][0]["name"], name);
        assert_eq!(shown["promises"].as_object().unwrap().len(), 1, "{shown}");
    }
}

#[test]
fn the_names_of_queues_keep_their_meaning() {
    let setup = setup();
    assert_eq!(explain(&setup, "bills", 0)["names"][0]["route"]["name"], "public");
    for name in [r".\orders", r"DIRECT=OS:.\orders", r"private$\orders"] {
        assert_eq!(explain(&setup, name, 1)["names"][0]["example"]["outcome"], "unknown-queue");
    }
}

#[test]
fn an_unknown_name_gets_the_nearest_route_or_all() {
    let setup = setup();
    for (name, hint) in [("ordres", "did you mean"), ("x", "the routes are back, bills, orders, public, pulled")] {
        let notes = explain(&setup, name, 1)["names"][0]["notes"].to_string();
        assert!(notes.contains(hint) && notes.contains("orders"), "{notes}");
    }
}
