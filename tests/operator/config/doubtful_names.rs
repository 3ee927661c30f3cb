//! `check` warns of a name that can't mean what its author has meant, and the configuration still starts.

use super::{ConfigFiles, MAIN};

const FROM_MSMQ: &str = "[from]\nqueue = 'NAME'\n[to]\nconnector = 'rabbit'\nexchange = 'x'";
const TO_MSMQ: &str = "[from]\nconnector = 'rabbit'\nqueue = 'q'\n[to]\nqueue = 'NAME'";
const FROM_BROKER: &str = "[from]\nconnector = 'rabbit'\nqueue = 'NAME'\n[to]\nqueue = 'DIRECT=OS:win01\\q'";
const FROM_AMQP10: &str = "[from]\nconnector = 'bus'\nqueue = 'NAME'\n[to]\nqueue = 'DIRECT=OS:win01\\q'";
const EXCHANGE: &str = "[from]\nqueue = 'q'\n[to]\nconnector = 'rabbit'\nexchange = 'NAME'";
const KEY: &str = "[from]\nqueue = 'q'\n[to]\nconnector = 'rabbit'\nexchange = 'x'\nrouting_key = 'NAME'";
const DEFAULT_KEY: &str = "[from]\nqueue = 'q'\n[to]\nconnector = 'rabbit'\nexchange = ''\nrouting_key = 'NAME'";

/// Returns the warnings. It fails if the configuration has an error.
fn warnings(tables: &str, route: &str, name: &str) -> String {
    let main = format!("{MAIN}[connectors.bus]\ntype = 'amqp10'\nuris = ['amqp://127.0.0.1']\n{tables}");
    let files = ConfigFiles::new(&main).with("routes/r.toml", &route.replace("NAME", name));
    let config = mqbridge::internals::config::load(&files.dir.path().join("mqbridge.toml"), |_| None)
        .unwrap_or_else(|problems| panic!("{name}: {problems}"));
    config.warnings.iter().filter(|it| it.file.ends_with("r.toml")).map(|it| it.text.clone()).collect()
}

#[test]
fn a_port_in_the_name_of_a_queue_is_moved_to_the_addresses() {
    for (machine, entry) in [
        ("TCP:127.0.0.1:1802", r#""win01" = "127.0.0.1:1802""#),
        ("OS:localhost:1802", r#""win01" = "localhost:1802""#),
        ("TCP:[::1]:1802", r#""win01" = "[::1]:1802""#),
        ("OS:app.corp.example:1801", r#""app.corp.example" = "app.corp.example:1801""#),
    ] {
        let warning = warnings("", TO_MSMQ, &format!(r"DIRECT={machine}\private$\orders"));
        assert!(warning.ends_with(&format!("under [addresses], {entry}")), "{warning}");
        let meant = warning.split('\'').rev().nth(1).unwrap();
        assert_eq!(warnings(&format!("[addresses]\n{entry}"), TO_MSMQ, meant), "");
    }
}

#[test]
fn the_name_that_a_warning_suggests_draws_none() {
    for (name, meant) in [
        (r"DIRECT=TCP:win01\private$\orders", r"DIRECT=OS:win01\private$\orders"),
        (r"DIRECT=OS:10.9.8.7\private$\orders", r"DIRECT=TCP:10.9.8.7\private$\orders"),
        (r"DIRECT=OS:private$\orders", r"DIRECT=OS:MACHINE\private$\orders"),
        (r"DIRECT=OS:%COMPUTERNAME%\private$\orders", r"DIRECT=OS:MACHINE\private$\orders"),
        (r"DIRECT=OS://win01\private$\orders", r"DIRECT=OS:MACHINE\private$\orders"),
        (r"DIRECT=OS:win01\private$\orders ", r"DIRECT=OS:win01\private$\orders"),
    ] {
        let warning = warnings("", TO_MSMQ, name);
        assert!(warning.contains(&format!("'{meant}'")), "{name}: {warning}");
        assert_eq!(warnings("", TO_MSMQ, meant), "");
    }
}

#[test]
fn patterns_and_notations_of_other_brokers_draw_a_warning() {
    let cases: [(&str, &[&str], &str); 24] = [
        (FROM_MSMQ, &[r"private$\orders.*", r"private$\*", r"private$\orders.#", "orders.>", "shop/#"], "no wildcards"),
        (FROM_MSMQ, &[r"private$\{queue}"], "no placeholders"),
        (FROM_MSMQ, &["/queue/orders", "/queues/orders", "topic://orders", "sb://shop/orders"], "no such addresses"),
        (TO_MSMQ, &[r"DIRECT=OS:win01\private$\orders*"], "no wildcards"),
        (TO_MSMQ, &[r"DIRECT=OS:win01\private$\{label}"], "no placeholders"),
        (FROM_BROKER, &["orders.*", "orders.#", "orders.>", "orders,invoices"], "no wildcards or lists"),
        (FROM_BROKER, &["/queues/orders", "/amq/queue/orders", "queue://orders", "queue:///orders"], "name \"orders\""),
        (FROM_BROKER, &[r"private$\orders", r".\Private$\orders", r"pull:win01\private$\orders"], "queue in MSMQ"),
        (FROM_BROKER, &["orders ", " orders"], "a space"),
        (FROM_AMQP10, &["{queue}"], "no placeholders"),
        (EXCHANGE, &["amq.default", "(AMQP default)"], "exchange = \"\""),
        (EXCHANGE, &["shop.{label}"], "no placeholders"),
        (FROM_MSMQ, &[r"private$\{name}", r"private$\%QUEUE%"], "no placeholders"),
        (FROM_MSMQ, &["bridge01private$orders"], "between backslashes"),
        (TO_MSMQ, &[r"DIRECT=OS:win01\private$"], "between backslashes"),
        (TO_MSMQ, &[r"DIRECT=OS:win01\private$\orders@win02"], "after an @"),
        (FROM_BROKER, &["private$/orders", "PUBLIC=c778ca24-7c5a-4060-80c0-aeee428d53ae"], "queue in MSMQ"),
        (FROM_BROKER, &["/exchange/shop/key"], "a queue that is bound to \"shop\""),
        (FROM_BROKER, &["rabbitmq://mq/shop/orders/"], "name \"orders\""),
        (FROM_BROKER, &["sb://shop.example/orders"], "no such addresses"),
        (EXCHANGE, &["/queues/orders"], "exchange = \"\" and routing_key = \"orders\""),
        (DEFAULT_KEY, &[""], "the name of a queue"),
        (KEY, &["#", "orders.*", "orders.#"], "only a binding has wildcards"),
        (DEFAULT_KEY, &["/queues/orders", "/queue/orders"], "name \"orders\""),
    ];
    for (route, names, words) in cases {
        for name in names {
            let warning = warnings("", route, name);
            assert!(warning.contains(words), "{name} in {route}: {warning}");
        }
    }
}

#[test]
fn ordinary_names_draw_none() {
    let cases: [(&str, &[&str]); 7] = [
        (FROM_MSMQ, &[r"private$\C#", r"private$\shop/orders.svc", r"private$\{3f2504e0-4f89-11d3-9a0c-0305e82c3301}"]),
        (TO_MSMQ, &[r"DIRECT=TCP:fe80::1\q", r"DIRECT=TCP:[::2]\q", r"DIRECT=OS:win_01.corp.example.\q", "{reply_to}"]),
        (FROM_BROKER, &["orders#1", "Shop:OrderPlaced", "shop/orders", "order queue", "Shop.Order, Shop"]),
        (FROM_AMQP10, &["/queues/orders", "queue://orders", "orders.>", "orders.#", "a,b"]),
        (EXCHANGE, &["amq.topic", ""]),
        (KEY, &["{queue}.{label}", "a,b", "/topic/x"]),
        (DEFAULT_KEY, &["{queue}", "{reply_to}"]),
    ];
    for (route, names) in cases {
        for name in names {
            assert_eq!(warnings("", route, name), "", "{name} in {route}");
        }
    }
}

#[test]
fn an_error_has_no_remedy_that_would_be_refused_too() {
    for (route, name, words) in [
        (TO_MSMQ, "DIRECT=HTTP://win01/msmq/private$/orders", "use DIRECT=OS: or DIRECT=TCP:"),
        (TO_MSMQ, r"DIRECT=TCP:localhost\private$\orders", "must lead to another machine"),
        (FROM_MSMQ, r"bridge01:1801\private$\orders", "write only the path"),
        (FROM_MSMQ, r"pull:win01\private$\orders", "write only the path"),
    ] {
        let errors = ConfigFiles::new(MAIN).with("routes/r.toml", &route.replace("NAME", name)).load().unwrap_err();
        assert!(errors.to_string().contains(words), "{errors}");
    }
}

#[test]
fn an_unknown_type_of_connector_suggests_that_of_rabbitmq_first() {
    for name in ["amqp", "rabbitmq", "amqp1", "AMQP091"] {
        let errors = ConfigFiles::new(&MAIN.replace("amqp091", name)).load().unwrap_err().to_string();
        assert!(errors.contains("write \"amqp091\" for RabbitMQ, or \"amqp10\"") && !errors.contains("did you mean"));
    }
}
