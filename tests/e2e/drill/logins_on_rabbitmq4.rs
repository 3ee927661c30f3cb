//! Faults of OAuth 2 tokens and of AMQP 1.0.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use testkit::SharedBroker;

use super::{Drill, HTTP, WAIT};
use crate::credentials::tokens_on_rabbitmq4::{BROKER, LIFETIME, uri_with_token};
use crate::harness::broker::{Publisher, QueueConsumer, unique};
use crate::harness::process::{return_route, route, until};
use crate::harness::sender::{now, runtime};
use crate::harness::setup::Setup;

const EXPIRED: &str = "the OAuth 2 token has expired";
const RENEW: &str = "put a new token into";

fn with_token(name: &'static str, uri: &str) -> Drill {
    let exchange = unique("shop");
    runtime().block_on(QueueConsumer::declare(&BROKER.uri(), &exchange));
    let setup = Setup::with_broker("URI", HTTP, &[("orders", &route("orders", &exchange, "new", "", ""))]);
    setup.edit("uris = [\"URI\"]", "uri_file = 'login'");
    setup.write("login", uri);
    fs::set_permissions(setup.path().join("login"), fs::Permissions::from_mode(0o600)).unwrap();
    Drill::on(name, setup)
}

#[test]
fn a_token_that_has_expired_before_the_login_or_has_a_wrong_signature() {
    let valid = uri_with_token(now() + 3600);
    for (name, uri, cause, remedy) in [
        ("token-expired-at-login", uri_with_token(now() - 60), EXPIRED, RENEW),
        ("token-with-wrong-signature", valid.replace('@', "AAAA@"), "refuses the OAuth 2 token", "check its audience"),
    ] {
        let drill = with_token(name, &uri);
        let problem = drill.expect(cause, WAIT, remedy);
        drill.edit("login", &uri, &valid);
        drill.recovers(problem, "resolved");
    }
}

#[test]
fn a_token_that_expires_on_an_open_connection() {
    std::sync::LazyLock::force(&BROKER);
    let expires = now() + LIFETIME;
    let drill = with_token("token-expired-later", &uri_with_token(expires));
    drill.wait_for(&["event=route_forwarding"]);
    until("the token has expired", || now() > expires + 1);
    drill.send("orders", 1);
    let problem = drill.expect(EXPIRED, "wait", RENEW);
    drill.edit("login", &uri_with_token(expires), &uri_with_token(expires + 3600));
    drill.recovers(problem, "resolved");
}

fn over_amqp10(name: &'static str, uri: &str, route: &str) -> Drill {
    let setup = Setup::with_broker(uri, HTTP, &[("orders", route)]);
    setup.edit("amqp091", "amqp10");
    Drill::on(name, setup)
}

fn route_to(address: &str) -> String {
    format!("[from]\nqueue = 'private$\\orders'\n[to]\nconnector = 'rabbit'\naddress = '{address}'\n")
}

#[test]
fn a_wrong_password_or_virtual_host_over_amqp_1_0() {
    for (name, [right, wrong], cause, remedy) in [
        ("amqp10-wrong-password", [":guest@", ":wrong@"], "refuses the login", "check user and password"),
        ("amqp10-wrong-virtual-host", ["/%2f", "/prod"], "after the login", "check that the user"),
    ] {
        let drill = over_amqp10(name, &SharedBroker::newest_uri().unwrap().replace(right, wrong), &route_to("q"));
        let problem = drill.expect(cause, WAIT, remedy);
        drill.correct("mqbridge.toml", wrong, right);
        drill.recovers(problem, "reloaded");
    }
}

#[test]
fn a_missing_queue_over_amqp_1_0() {
    let (uri, [target, source]) = (SharedBroker::newest_uri().unwrap(), ["to", "from"].map(unique));
    let back = return_route(&source, r"DIRECT=OS:win01\private$\replies", "", "");
    for (name, queue, route) in
        [("amqp10-missing-target", &target, route_to(&target)), ("amqp10-missing-source", &source, back)]
    {
        let drill = over_amqp10(name, &uri, &route);
        let problem = if *queue == target {
            drill.send("orders", 1);
            drill.expect(queue, "messages wait in the bridge", "create it, or correct to.address")
        } else {
            drill.expect("amqp:not-found", "messages wait in the broker", "create it")
        };
        runtime().block_on(async { Publisher::connect(&uri).await.declare(queue, None).await });
        drill.recovers(problem, "resolved");
    }
}
