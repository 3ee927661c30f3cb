//! The status, a reload and the errors of commands say what has happened.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use serde_json::json;

use crate::harness::process::{NO_BROKER, mqbridge, program, return_route, route, status};
use crate::harness::sender::{deliver, message, message_to};
use crate::harness::setup::Setup;

const REPLIES: &str = r"DIRECT=OS:win02\private$\replies";

/// Returns the output of a command on one line.
fn said(setup: &Setup, command: &str) -> String {
    let output = mqbridge(&[command, "--config"]).arg(setup.config()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn the_status_names_route_and_cause_of_a_failed_message_after_a_restart() {
    let routes =
        [("orders", &*route("orders", "x", "k", "transactional = true", "")), ("b", &route("b", "x", "k", "", ""))];
    let setup = Setup::with_broker(NO_BROKER, "", &routes);
    let kept = || {
        let problems = status(&setup)["problems"].as_array().unwrap().clone();
        problems.into_iter().find(|problem| problem["kind"] == "refused-kept").unwrap()
    };
    let bridge = setup.spawn();
    deliver(bridge.address, &[message("orders", 1)]);
    assert!(bridge.stop().success());

    let bridge = setup.spawn();
    let text = "route orders: 1 failed message that did not pass the checks on arrival: the queue";
    let shown = said(&setup, "status");
    assert!(shown.contains(text) && shown.contains("is transactional, but the message is not"), "{shown}");
    assert_eq!(kept()["routes"], json!(["orders"]));
    // A new failure is a problem of its own.
    let before = kept();
    deliver(bridge.address, &[message("ordrs", 2)]);
    assert_eq!(kept(), before);
    assert!(bridge.stop().success());

    let bridge = setup.spawn();
    let text = kept()["text"].to_string();
    assert!(
        text.contains("1 of route orders (the queue") && text.contains("1 without a route (no route has"),
        "{text}"
    );
    let mut purge = mqbridge(&["queue", "purge", "failed", "--where", "route=orders", "--yes", "--config"]);
    assert!(purge.arg(setup.config()).output().unwrap().status.success());
    assert_eq!(kept()["routes"], json!([]));
    assert!(bridge.stop().success());
}

#[test]
fn the_status_shows_which_routes_are_transparent() {
    let transparent = |route: String| route + "[security]\nmode = 'transparent'\n";
    let setup = Setup::with_broker(NO_BROKER, "", &[("opens", &route("opens", "x", "k", "", ""))]);
    let bridge = setup.spawn();
    assert!(said(&setup, "status").contains("all routes are non-transparent"));
    setup.write("routes/passes.toml", transparent(route("passes", "x", "k", "", "")));
    setup.write("routes/back.toml", transparent(return_route("back", REPLIES, "", "")));
    said(&setup, "reload");
    assert!(said(&setup, "status").contains("transparent routes: back, passes; the others are non-transparent"));
    let modes = json!({ "back": "transparent", "opens": "non-transparent", "passes": "transparent" });
    assert_eq!(status(&setup)["modes"], modes);
    assert!(bridge.stop().success());
}

#[test]
fn a_reload_names_only_what_no_route_uses_any_more() {
    let declaring = |route: String| format!("declare = true\n{route}");
    let to_default = |key| route("orders", "", key, "", "");
    let back = declaring(return_route("old", REPLIES, "", ""));
    let setup = Setup::with_broker(NO_BROKER, "", &[("orders", &declaring(to_default("old"))), ("back", &back)]);
    let bridge = setup.spawn();
    let reload = |text: String| {
        setup.write("routes/orders.toml", text);
        said(&setup, "reload")
    };
    for text in [
        // The other route still reads the queue.
        to_default("new"),
        declaring(route("orders", "shop", "new", "", "")),
        declaring(route("orders", "shop", "new", "journal = true", "")),
        // The operator takes the queue over.
        route("orders", "shop", "new", "", ""),
        declaring(to_default("first")),
    ] {
        let shown = reload(text);
        assert!(!shown.contains("warning"), "{shown}");
    }
    let shown = reload(declaring(to_default("it is $HOME")));
    assert!(shown.contains("route orders has declared queue \"first\", which no route names any more"), "{shown}");
    fs::remove_file(setup.path().join("routes/orders.toml")).unwrap();
    let shown = said(&setup, "reload");
    assert!(shown.contains("rabbitmqctl delete_queue -p / -- 'it is $HOME'; likewise for its dead letters"), "{shown}");
    assert!(!said(&setup, "reload").contains("warning"));
    assert!(bridge.stop().success());
}

#[test]
fn a_reload_has_no_command_for_a_queue_that_is_still_in_use() {
    let orders = |key| format!("declare = true\n{}", route("orders", "shop", key, "", ""));
    let shared = format!("shared = true\n{}", return_route("replies", REPLIES, "", "delivery = 'transactional'"));
    let routes = [
        ("orders", &*orders("new")),
        ("shared", &format!("declare = true\n{shared}")),
        ("guest", &route("guest", "shop", "new", "", "")),
        ("dead", &return_route("orders.dead", REPLIES, "", "")),
    ];
    let setup = Setup::with_broker(NO_BROKER, "", &routes);
    let bridge = setup.spawn();
    setup.write("routes/shared.toml", shared);
    assert!(!said(&setup, "reload").contains("rabbitmqctl"), "the ledger stays");

    setup.append(&format!("[connectors.other]\ntype = 'amqp091'\nuris = ['{NO_BROKER}']\n"));
    setup.write("routes/orders.toml", orders("new").replace("\"rabbit\"", "'other'"));
    assert!(!said(&setup, "reload").contains("rabbitmqctl"), "the broker is the same");

    let uris = format!("type = 'amqp091'\nuris = ['{NO_BROKER}']");
    setup.write("first.uri", NO_BROKER);
    fs::set_permissions(setup.path().join("first.uri"), fs::Permissions::from_mode(0o600)).unwrap();
    setup.edit(&uris, "type = 'amqp091'\nuri_file = 'first.uri'");
    said(&setup, "reload");
    fs::rename(setup.path().join("first.uri"), setup.path().join("second.uri")).unwrap();
    setup.edit("first.uri", "second.uri");
    assert!(!said(&setup, "reload").contains("rabbitmqctl"), "only the file has moved");

    setup.write("routes/orders.toml", orders("placed"));
    assert!(said(&setup, "reload").contains("route guest has keys that match the binding, so first make sure"));
    fs::remove_file(setup.path().join("routes/orders.toml")).unwrap();
    let shown = said(&setup, "reload");
    assert!(shown.contains("delete_queue -p / -- orders") && !shown.contains("dead letters"), "{shown}");
    assert!(bridge.stop().success());
}

#[test]
fn a_port_in_the_name_of_a_sender_is_not_blamed_on_accept_as() {
    let setup = Setup::with_broker(NO_BROKER, "", &[("orders", &route("orders", "x", "k", "", ""))]);
    let bridge = setup.spawn();
    deliver(bridge.address, &[message_to(r"OS:bridge01:1801\private$\orders", 1)]);
    let shown = said(&setup, "status");
    assert!(shown.contains("the name of a queue has no port") && !shown.contains("accept_as"), "{shown}");
    assert!(bridge.stop().success());
}

#[test]
fn the_sentence_of_a_failed_start_has_the_cause() {
    let setup = Setup::with_broker(NO_BROKER, "", &[]);
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap();
    setup.edit("127.0.0.1:0", &address.to_string());
    let output = mqbridge(&["run", "--config"]).arg(setup.config()).output().unwrap();
    let log = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    let line: serde_json::Value = serde_json::from_str(log.lines().last().unwrap()).unwrap();
    let sentence = line["message"].as_str().unwrap();
    assert!(sentence.contains(&format!("cannot listen on {address}")) && sentence.contains("uses the port"), "{line}");
    drop(taken);
    assert!(setup.spawn().stop().success());
}

#[test]
fn a_name_that_has_lost_its_backslashes_to_the_shell_is_shown_in_quotes() {
    let setup = Setup::with_broker(NO_BROKER, "", &[("orders", &route("orders", "x", "k", "", ""))]);
    let bridge = setup.spawn();
    let run = |words: &str| {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("\"$P\" {words}")]).env("P", program()).env("MQBRIDGE_CONFIG", setup.config());
        let output = shell.output().unwrap();
        (output.status.code().unwrap(), String::from_utf8(output.stderr).unwrap())
    };
    let name = r"DIRECT=OS:bridge01\private$\orders";
    for command in [format!("send --host {} --to", bridge.address), "route explain".to_owned()] {
        let (code, error) = run(&format!("{command} {name}"));
        let quoted =
            error.lines().next().and_then(|line| line.split_once("outside quotes, so write ")).expect(&error).1;
        assert_eq!((code, quoted), (2, format!("'{name}'").as_str()));
        assert_eq!(run(&format!("{command} {quoted}")).0, 0);
    }
    let private = r"PRIVATE=c778ca24-7c5a-4060-80c0-aeee428d53ae\0000000a";
    assert!(run(&format!("send --to {private}")).1.contains(&format!("write '{private}'")));
    assert!(run(r"send --to DIRECT=OS:win01\orders").1.contains(r"write 'DIRECT=OS:MACHINE\QUEUE'"));
    assert!(run(r"send --to bridge01\private$\orders").1.contains(&format!("write '{name}'")));
    assert!(run(r"queue peek private$\orders").1.contains(r"did you mean 'private$\orders'?"));
    assert!(!run("send --to orders").1.contains("quotes"));
    assert!(bridge.stop().success());
}

#[test]
fn a_machine_is_taken_over_as_the_manual_says() {
    let page = fs::read_to_string("docs/network.md").unwrap();
    let section = page.split_once("## Taking over a machine's name").unwrap().1.split_once("\n## ").unwrap().0;
    let code = |start| section.split('`').find(|code| code.starts_with(start)).unwrap();
    let back = return_route("back", code("DIRECT=TCP:1"), "", "");
    let routes = [("orders", &*route("orders", "x", "k", "", "")), ("back", &back)];
    let setup = Setup::with_broker(NO_BROKER, code("accept_as = "), &routes);
    assert!(!said(&setup, "check").contains("back.toml"));
    let bridge = setup.spawn();
    let names = [r"OS:win01\private$\orders", r"OS:win01.corp.example\private$\orders"];
    deliver(bridge.address, &[message_to(names[0], 1), message_to(names[1], 2)]);
    assert_eq!(status(&setup)["routes"][0]["received_messages"], 2);
    assert!(bridge.stop().success());
}
