//! The status page of a running bridge.

use std::io::{Read, Write};
use std::net::TcpStream;

use msmq::wire::WideText;
use serde_json::Value;
use testkit::{PortBlock, SharedBroker};

use super::mock_server::HOSTILE;
use super::{DESKTOP, browser, names, text, wait};
use crate::harness::broker::{QueueConsumer, unique};
use crate::harness::process::{BridgeProcess, TIMEOUT, eventually, mqbridge, route};
use crate::harness::sender::{deliver, message, runtime};
use crate::harness::setup::Setup;
use crate::harness::terminal::words;

/// A bridge with two routes: `orders`, which has a bound broker queue, and `aside`, which has none.
struct StatusPageFixture {
    setup: Setup,
    bridge: BridgeProcess,
    http: String,
    /// Keeps the HTTP port reserved across restarts.
    _ports: PortBlock,
    _application: QueueConsumer,
}

fn start(http: &str) -> StatusPageFixture {
    let uri = SharedBroker::uri().unwrap();
    let exchange = unique("page");
    let application = runtime().block_on(QueueConsumer::declare(&uri, &exchange));
    let aside = route("aside", "", &unique("nowhere"), "", "") + "\n[on_failure]\nunroutable = \"dead-letter\"\n";
    let orders = route("orders", &exchange, "x", "", "") + "[security]\nmode = 'transparent'";
    let setup = Setup::with_broker(&uri, "", &[("orders", &orders), ("aside", &aside)]);
    let ports = PortBlock::claim().unwrap();
    let address = format!("127.0.0.1:{}", ports.port(0));
    setup.append(&format!("\n[http]\nlisten = \"{address}\"\n{http}\n"));
    let bridge = setup.spawn();
    bridge.wait_for(|line| line["event"] == "listening" && line["protocol"] == "http");
    StatusPageFixture { setup, bridge, http: address, _ports: ports, _application: application }
}

/// Sends an unroutable message whose label contains HTML that the page must escape.
fn send_aside(running: &StatusPageFixture, ordinal: u32) {
    let mut message = message("aside", ordinal);
    message.properties.label = Some(WideText::from_text(HOSTILE));
    message.properties.body = format!("secret of {ordinal}").into_bytes().into();
    deliver(running.bridge.address, &[message]);
    running.bridge.wait_for_count(1, |line| line["event"] == "message_dead_lettered");
}

#[test]
fn the_page_shows_live_activity() {
    let Some(mut browser) = browser() else { return };
    let running = start("body_preview = true");
    let base = format!("http://{}/", running.http);
    browser.hurry(10);
    browser.open(&base, DESKTOP).unwrap();
    wait(&mut browser, "document.querySelectorAll('#routes tbody tr').length === 2");
    wait(&mut browser, "document.getElementById('readiness').innerText === '● ready'");
    assert_eq!(text(&mut browser, "#name"), "bridge01");
    let modes = "[...document.querySelectorAll('#routes tbody th')].map(it => it.innerText.split(' · ')[1]).join()";
    assert_eq!(browser.evaluate(modes).unwrap(), "non-transparent,transparent");

    // The counters update.
    let accepted = "[...document.querySelectorAll('#routes tbody tr')].find(it => it.innerText.startsWith('orders')).children[2].innerText";
    wait(&mut browser, &format!("{accepted} === '0/s\\n0'"));
    // The rate covers only the last ten seconds, so keep sending until the page shows it.
    let is_moving = format!("parseFloat({accepted}) > 1");
    let mut sent = 1000;
    eventually(&is_moving, || {
        deliver(
            running.bridge.address,
            &(sent..sent + 50).map(|ordinal| message("orders", ordinal)).collect::<Vec<_>>(),
        );
        sent += 50;
        (browser.evaluate(&is_moving).unwrap() == true).then_some(())
    });

    // One message is set aside and another is refused.
    send_aside(&running, 100);
    wait(&mut browser, "document.querySelectorAll('#set-aside tbody tr').length === 1");
    let row = text(&mut browser, "#set-aside tbody tr");
    for wanted in ["312 NO_ROUTE", r"private$\aside", r"\100", "secret of 100", HOSTILE] {
        assert!(row.contains(wanted), "no {wanted} in {row}");
    }
    assert_ne!(browser.evaluate("document.title").unwrap(), "caught");
    deliver(running.bridge.address, &[message("nowhere", 101)]);
    wait(&mut browser, "document.getElementById('refusals').innerText.includes('unknown-queue')");
    let attention = text(&mut browser, "#attention");
    assert!(
        attention.contains("1 failed message that the bridge could not deliver")
            && attention.contains("no route has the queue"),
        "{attention}"
    );
    assert!(text(&mut browser, "#refusals").contains("no route has the queue"));

    // The chart appears once there are samples, which are taken every ten seconds.
    wait(&mut browser, "document.querySelector('#routes .area') !== null");
    let curves = browser
        .evaluate("[...document.querySelectorAll('#routes svg')].map(it => it.getAttribute('aria-label')).join()")
        .unwrap();
    assert!(curves.as_str().unwrap().contains("messages accepted and delivered per second, last hour: "), "{curves}");

    let elsewhere: Vec<_> = browser.requests().into_iter().filter(|url| !url.starts_with(&base)).collect();
    assert_eq!(elsewhere, [""; 0]);
    assert_eq!(browser.complaints(), [""; 0], "its policy lets it do all it does");

    // The page reports that the bridge is down, and recovers after the restart.
    let StatusPageFixture { setup, bridge, _ports, _application, .. } = running;
    bridge.kill();
    wait(&mut browser, "!document.getElementById('stale').hidden");
    assert!(text(&mut browser, "#stale").starts_with("No answer from the bridge since "));
    assert!(browser.evaluate("document.title").unwrap().as_str().unwrap().contains("no answer"));
    let _bridge = setup.spawn();
    wait(&mut browser, "document.getElementById('stale').hidden");
    // The total includes any message that was still in the route's queue.
    wait(&mut browser, &format!("{accepted}.startsWith('0/s')"));
}

#[test]
fn the_page_and_the_command_show_the_same_problems() {
    let Some(mut browser) = browser() else { return };
    let running = start("");
    send_aside(&running, 100);
    deliver(running.bridge.address, &[message("nowhere", 101)]);
    browser.hurry(10);
    browser.open(&format!("http://{}/", running.http), DESKTOP).unwrap();
    wait(&mut browser, "document.querySelectorAll('#attention li').length === 2");
    let page = browser.evaluate("[...document.querySelectorAll('#attention li')].map(it => it.innerText).join('\\n')");
    // The refused message and the dead letter count once, under one name.
    let stats = browser.evaluate("document.getElementById('figures').textContent").unwrap().to_string();
    assert!(stats.contains("Failed messages▲ 2") && !stats.contains("Dead letters"), "{stats}");

    let output = mqbridge(&["status", "--config", running.setup.config().to_str().unwrap()]).output().unwrap();
    let output = String::from_utf8(output.stdout).unwrap();
    let command = output.split_once("\n\nbridge01 (").unwrap().0.replace("problem: ", "").replace("\n  -> ", " → ");
    // Ignore ages, because the page and the command were queried at different times.
    let without_age = |text: &str| {
        let Some((before, rest)) = text.split_once(", the last ") else { return text.to_owned() };
        before.to_owned() + rest.split_once(" ago").unwrap().1
    };
    let config = running.setup.config();
    let replay = format!("mqbridge queue replay failed --config {}", config.display());
    let expected = [
        "no route has the queue DIRECT=OS:bridge01\\private$\\nowhere; 1 message from 127.0.0.1 failed (can be replayed) → add a \
         route, or correct the sender's queue name; then replay the failed messages",
        &replay,
        "route aside: 1 failed message that the bridge could not deliver → mqbridge queue failed shows why; fix the cause, then replay them, or purge them for good",
        &replay,
    ]
    .join("\n");
    assert_eq!(without_age(page.unwrap().as_str().unwrap()), expected);
    // The reason of a dead letter can quote it, so only the command has that.
    let command = without_age(&words(&command));
    let reason = command.split_once("could not deliver").unwrap().1.split_once(" → ").unwrap().0;
    assert!(reason.contains("NO_ROUTE"), "{command}");
    assert_eq!(command.replace(reason, ""), words(&expected));
    // Both mark the same routes. The page has no row for messages without a route.
    assert!(output.contains("marked \"!\": aside, (no route)\n"), "{output}");
    assert_eq!(names(&mut browser, "#routes tr:has(.mark)"), ["aside"]);
    assert!(!output.contains("onerror"), "the label stays hidden: {output}");
}

#[test]
fn security_headers_are_set_and_unknown_hosts_are_rejected() {
    let running = start("hosts = [\"status.corp.example\"]");
    let ask = |request: &str, host: &str| request_of(&running.http, request, host);
    for path in ["/", "/page.css", "/page.js", "/icon.svg", "/status.json", "/history.json?since=0", "/set-aside.json"]
    {
        let (code, head, body) = ask(&format!("GET {path}"), &running.http);
        assert!(code == 200 && !body.is_empty(), "{path}: {code}");
        for header in [
            "content-security-policy: default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
             base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
            "x-content-type-options: nosniff",
            "referrer-policy: no-referrer",
            "cache-control: no-store",
            "cross-origin-resource-policy: same-origin",
        ] {
            assert!(head.contains(header), "{path}: no {header} in {head}");
        }
        assert!(!head.contains("access-control-allow-origin"), "{head}");
        assert_eq!(ask(&format!("HEAD {path}"), &running.http).0, 200, "{path}");
        for method in ["POST", "PUT", "DELETE", "OPTIONS"] {
            assert_eq!(ask(&format!("{method} {path}"), &running.http).0, 405, "{method} {path}");
        }
        // A foreign `Host` header, as in a DNS rebinding attack.
        let (code, _, body) = ask(&format!("GET {path}"), "evil.example:9180");
        assert!(code == 421 && body.contains("[http] hosts") && !body.contains("orders"), "{path}: {code} {body}");
    }
    // Two `Host` headers are ambiguous.
    let (code, _, _) =
        request_of(&running.http, "GET /status.json", &format!("{}\r\nHost: evil.example", running.http));
    assert_eq!(code, 421);
    for host in ["localhost:9180", "[::1]:9180", "10.1.2.3", "BRIDGE01:9180", "status.corp.example"] {
        assert_eq!(ask("GET /status.json", host).0, 200, "{host}");
    }
    for host in ["", "localhost.evil.example", "127.0.0.1.evil.example", "evil@127.0.0.1", "a b"] {
        assert_ne!(ask("GET /status.json", host).0, 200, "{host:?}");
    }
    // Probes and metrics accept any host name.
    for path in ["/livez", "/readyz", "/metrics"] {
        // The bridge may not be ready yet.
        let code = ask(&format!("GET {path}"), "evil.example").0;
        assert!(code == 200 || code == 503, "{path}: {code}");
    }
    assert_eq!(ask("GET /history.json?since=x", &running.http).0, 400);
    assert_eq!(ask("GET /page.html", &running.http).0, 404);
}

#[test]
fn probes_and_metrics_work_with_the_page_disabled() {
    let running = start("page = false");
    for path in ["/", "/page.js", "/status.json", "/history.json", "/set-aside.json"] {
        assert_eq!(request_of(&running.http, &format!("GET {path}"), &running.http).0, 404, "{path}");
    }
    for path in ["/livez", "/metrics"] {
        assert_eq!(request_of(&running.http, &format!("GET {path}"), &running.http).0, 200, "{path}");
    }
}

#[test]
fn no_message_content_is_served_unless_enabled() {
    let running = start("");
    send_aside(&running, 100);
    let (_, _, body) = request_of(&running.http, "GET /set-aside.json", &running.http);
    let told: Value = serde_json::from_str(&body).unwrap();
    assert_eq!(told["body_preview"], false);
    assert_eq!(told["queues"][0]["name"], "system$;deadletter");
    let message = &told["queues"][0]["newest"][0];
    assert!(message["reason"].as_str().unwrap().contains("no queue was found"), "{message}");
    assert_eq!((&message["label"], &message["body"]), (&Value::Null, &Value::Null));
    for path in ["/", "/status.json", "/history.json", "/set-aside.json", "/metrics"] {
        let (_, _, body) = request_of(&running.http, &format!("GET {path}"), &running.http);
        assert!(!body.contains("secret") && !body.contains("onerror"), "{path}: {body}");
    }
}

fn request_of(address: &str, request: &str, host: &str) -> (u16, String, String) {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    write!(stream, "{request} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    let code = head.split_whitespace().nth(1).unwrap().parse().unwrap();
    (code, head.to_owned(), body.to_owned())
}
