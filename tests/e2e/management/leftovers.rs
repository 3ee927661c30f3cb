//! What a declaring route leaves in RabbitMQ when it changes, and the commands that remove it.

use std::process::Command;

use serde_json::{Value, json};

use super::assert_check;
use super::site::{Site, Statistics};
use crate::harness::process::{mqbridge, route, until};
use crate::harness::setup::Setup;

fn shop(name: &str, key: &str) -> String {
    format!("declare = true\n{}", route(name, "shop", key, "", ""))
}

/// Returns the warnings, except that about the password in the test's main file.
fn reload(setup: &Setup) -> Vec<String> {
    let output = mqbridge(&["reload", "--json", "--config"]).arg(setup.config()).output().unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["taken"], true);
    let warnings: Vec<String> = serde_json::from_value(report["warnings"].clone()).unwrap();
    warnings.into_iter().filter(|warning| !warning.contains("password")).collect()
}

/// Waits until exchange `shop` has exactly these bindings, each written as `QUEUE KEY`.
fn wait_for_bindings(site: &Site, expected: &[&str]) {
    until(&format!("the bindings {expected:?}"), || {
        let rows = site.admin.request("GET", &format!("bindings/{}", site.admin.host), &json!({}));
        let rows = rows.as_array().unwrap().iter().filter(|row| row["source"] == "shop");
        let words = |row: &Value| ["destination", "routing_key"].map(|name| row[name].as_str().unwrap()).join(" ");
        let mut found: Vec<_> = rows.map(words).collect();
        found.sort();
        found == expected
    });
}

/// Runs the command `curl` that ends a text.
fn unbind(text: &str) {
    let command = text[text.find("curl ").expect(text)..].replace("ADMINISTRATOR", "guest:guest");
    let output = Command::new("sh").args(["-c", &command]).env("no_proxy", "*").output().unwrap();
    assert!(output.status.success(), "{command}: {output:?}");
}

#[test]
fn the_binding_of_a_repaired_key_is_named_with_the_command_that_removes_it() {
    let site = Site::new(Statistics::On);
    let setup = site.setup(&[("orders", &shop("orders", "{label}")), ("pay", &shop("pay", "{queue}.{label}"))]);
    let bridge = setup.spawn();
    wait_for_bindings(&site, &["orders #", "pay pay.#"]);
    setup.write("routes/orders.toml", shop("orders", "{queue}.{label}"));
    let warnings = reload(&setup);
    assert!(
        warnings.len() == 1 && warnings[0].contains(r##"queue "orders" to exchange "shop" with "#""##),
        "{warnings:?}"
    );
    wait_for_bindings(&site, &["orders #", "orders orders.#", "pay pay.#"]);

    unbind(&warnings[0]);
    wait_for_bindings(&site, &["orders orders.#", "pay pay.#"]);
    assert_eq!(reload(&setup), [""; 0]);
    assert!(bridge.stop().success());
    site.delete();
}

#[test]
fn the_command_removes_a_binding_with_any_key() {
    let site = Site::new(Statistics::On);
    let setup = site.setup(&[("orders", &shop("orders", ""))]);
    let bridge = setup.spawn();
    wait_for_bindings(&site, &["orders "]);
    for key in ["a b+c/ä", "100%~'$x", "last"] {
        setup.write("routes/orders.toml", shop("orders", key));
        unbind(&reload(&setup)[0]);
        wait_for_bindings(&site, &[&format!("orders {key}")]);
    }
    assert!(bridge.stop().success());
    site.delete();
}

#[test]
fn the_reload_of_a_renamed_route_names_both_queues_and_both_ways_on() {
    let site = Site::new(Statistics::On);
    let setup = site.setup(&[("orders", &shop("orders", "new"))]);
    let bridge = setup.spawn();
    wait_for_bindings(&site, &["orders new"]);
    let rename = |from: &str, to: &str| {
        let file = |name| setup.path().join(format!("routes/{name}.toml"));
        std::fs::rename(file(from), file(to)).unwrap();
        reload(&setup).concat()
    };
    let warning = rename("orders", "sales");
    assert!(warning.contains(r#"queue "sales" with the same binding as its earlier queue "orders""#), "{warning}");
    wait_for_bindings(&site, &["orders new", "sales new"]);

    let delete = |warning: &str| {
        let command = warning.split_once("run: rabbitmqctl ").unwrap().1.split_once(';').unwrap().0;
        Statistics::On.broker().rabbitmqctl(&command.split(' ').collect::<Vec<_>>()).unwrap();
    };
    delete(&rename("sales", "orders"));
    wait_for_bindings(&site, &["orders new"]);

    let warning = rename("orders", "sales");
    wait_for_bindings(&site, &["orders new", "sales new"]);
    delete(&warning);
    wait_for_bindings(&site, &["sales new"]);
    assert!(bridge.stop().success());
    site.delete();
}

#[test]
fn routes_that_share_a_fanout_exchange_are_separated_as_the_warning_says() {
    let site = Site::new(Statistics::On);
    site.admin.exchange("shop", "fanout");
    let setup = site.setup(&[("orders", &shop("orders", "{label}")), ("pay", &shop("pay", "{label}"))]);
    assert_check(
        &setup,
        true,
        &["if it is a fanout or headers exchange, which ignores keys, give each route its own"],
        &[],
    );
    let bridge = setup.spawn();
    wait_for_bindings(&site, &["orders #", "pay #"]);
    setup.write("routes/pay.toml", shop("pay", "{label}").replace("shop", "payments"));
    unbind(&reload(&setup).concat());
    wait_for_bindings(&site, &["orders #"]);
    assert_check(&setup, true, &[], &["also gets messages"]);
    assert!(bridge.stop().success());
    site.delete();
}
