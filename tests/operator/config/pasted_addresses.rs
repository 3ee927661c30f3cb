//! An address that is pasted from a framework's configuration works in a route, or `check` objects.

use super::{ConfigFiles, MAIN};

/// As System.Messaging, WCF, `NServiceBus`, Rebus and `MassTransit` write them. Only the first two work as they are.
const IN_MSMQ: [&str; 8] = [
    r"FormatName:DIRECT=OS:HOST\private$\orders",
    r"msmq.formatname:DIRECT=OS:HOST\private$\orders",
    "net.msmq://HOST/private/orders",
    "orders@HOST",
    "msmq://HOST/orders",
    "msmq://HOST/orders?tx=true",
    "MSMQ://HOST/orders",
    "msmq://localhost/orders",
];
const IN_RABBITMQ: [&str; 6] = [
    "rabbitmq://localhost/orders",
    "rabbitmqs://mq:5671/shop/orders?durable=true",
    "queue:orders",
    "exchange:orders",
    "exchange:orders?type=direct",
    "orders@RebusDirect",
];

const FROM_MSMQ: &str = "[from]\nqueue = 'private$\\q'\n[to]\nconnector = 'rabbit'\n";
const TO_MSMQ: &str = "[from]\nconnector = 'rabbit'\nqueue = 'q'\n[to]\n";

/// Returns the errors and warnings about a route.
fn objections(route: &str) -> String {
    let main = format!("{MAIN}[machines.win01]\nhost = 'win01'\nlogin = 'none'\n");
    let files = ConfigFiles::new(&main).with("routes/r.toml", route);
    match mqbridge::internals::config::load(&files.dir.path().join("mqbridge.toml"), |_| None) {
        Ok(settings) => {
            settings.warnings.iter().filter(|it| it.file.ends_with("r.toml")).map(ToString::to_string).collect()
        }
        Err(problems) => problems.to_string(),
    }
}

#[test]
fn a_key_for_msmq_takes_an_address_or_says_what_to_write() {
    let to_broker = "[to]\nconnector = 'rabbit'\nexchange = 'x'";
    for (route, host) in [
        (format!("[from]\nqueue = 'ADDRESS'\n{to_broker}"), "bridge01"),
        (format!("[from]\nmachine = 'win01'\nqueue = 'ADDRESS'\n{to_broker}"), "win01"),
        (format!("{TO_MSMQ}queue = 'ADDRESS'"), "win01"),
    ] {
        for (index, address) in IN_MSMQ.iter().enumerate() {
            let found = objections(&route.replace("ADDRESS", &address.replace("HOST", host)));
            let is_right = if index < 2 { found.is_empty() } else { found.contains(r"\private$\orders'") };
            assert!(is_right, "{address} in {route}: {found}");
        }
        for address in IN_RABBITMQ {
            assert!(objections(&route.replace("ADDRESS", address)).contains(address), "{address} in {route}");
        }
    }
}

#[test]
fn a_key_for_the_broker_objects_to_every_address() {
    for route in [
        format!("{FROM_MSMQ}exchange = 'ADDRESS'"),
        format!("{FROM_MSMQ}exchange = ''\nrouting_key = 'ADDRESS'"),
        TO_MSMQ.replace("'q'", "'ADDRESS'") + r"queue = 'DIRECT=OS:win01\q'",
    ] {
        for address in IN_MSMQ.iter().chain(&IN_RABBITMQ) {
            let found = objections(&route.replace("ADDRESS", address));
            assert!(found.contains("it looks like"), "{address} in {route}: {found}");
        }
        // NServiceBus and MassTransit name the exchanges of events like this.
        assert_eq!(objections(&route.replace("ADDRESS", "Shop:OrderPlaced")), "");
    }
    assert!(objections(&format!("{FROM_MSMQ}exchange = 'queue:orders'")).contains("write only the name \"orders\""));
    assert_eq!(objections(&format!("{FROM_MSMQ}exchange = 'mail'\nrouting_key = 'a@example.com'")), "");
}

#[test]
fn the_bare_name_of_an_endpoint_is_not_its_queue() {
    let route = "[from]\nqueue = 'sales'\n[to]\nconnector = 'rabbit'\nexchange = 'x'\nunpack = 'nservicebus'";
    assert!(objections(route).contains(r"the framework sends to 'private$\sales'"));
}
