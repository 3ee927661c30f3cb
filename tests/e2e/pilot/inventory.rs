//! From `windows/inventory.ps1` to routes that the bridge loads.

use mqbridge::internals::config::{self, Accepts, Authenticate, Privacy, Senders};
use serde_json::json;

use super::message::USER;
use super::powershell::{PowerShell, error, value};
use crate::harness::process::{NO_BROKER, RETURNING, mqbridge};
use crate::harness::setup::Setup;

#[test]
fn the_inventory_becomes_routes_with_the_settings_of_the_queues() {
    let Some(shell) = PowerShell::new() else { return };
    let listed = |name: &str| json!({ "QueueName": name, "MessageCount": 17 });
    let machine = json!({
        "Private": [listed(r"private$\aufträge"), listed(r"private$\secret")],
        "Public": [listed("prices")],
        "Outgoing": [{ "DestinationQueueFormatName": r"DIRECT=OS:win02\private$\audit", "MessageCount": 2 }],
        r".\private$\aufträge": {
            "transactional": true, "authenticate": true, "privacy": "Body", "quota": 2048, "journal": true,
            "access": [{ "sid": USER, "mask": 0x2_0024 }, { "sid": "S-1-5-21-1-2-3-9", "mask": 3 }],
        },
        r".\prices": {},
    });
    let (code, said) = shell.run("inventory.ps1", |call, _| {
        machine.get(call["name"].as_str().unwrap()).cloned().map_or_else(|| error("AccessDenied"), value)
    });
    assert!(code == 0 && said.contains("Queues: 2, outgoing queues: 1, problems: 2."), "{said}");

    let setup = Setup::with_broker(NO_BROKER, RETURNING, &[]);
    let mut import = mqbridge(&["route", "import", "--into"]);
    let output = import.arg(setup.path().join("routes")).arg(shell.file("inventory.json")).output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "{said}");
    for expected in [r"win02\private$\audit", r"private$\secret", "0xC00E0025", "17 messages"] {
        assert!(said.contains(expected), "{expected}: {said}");
    }
    let routes = config::load(&setup.config(), |_| None).unwrap().routes;
    let (orders, prices) = (&routes[0].from, &routes[1].from);
    assert_eq!(orders.queue, r"private$\aufträge".parse().unwrap());
    assert_eq!(orders.accepts, Accepts::Transactional);
    assert_eq!((orders.authenticate, orders.privacy), (Authenticate::Required, Privacy::Required));
    assert_eq!((orders.quota, orders.journal), (2 << 20, Some(1 << 30)));
    assert_eq!(orders.senders, Senders::Listed(vec![USER.to_owned()]));
    assert_eq!(prices.queue, "prices".parse().unwrap());
    assert_eq!(prices.senders, Senders::Listed(vec!["S-1-0-0".to_owned()]));
}
