//! The command line, status output, and the bridge's behaviour when the broker is unavailable or misconfigured.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixListener;

use serde_json::{Value, json};
use testkit::{PrivateBroker, SharedBroker};

use crate::harness::broker::{Publisher, QueueConsumer, ReceivedDelivery, unique};
use crate::harness::process::{NO_BROKER, TIMEOUT, eventually, mqbridge, return_route, route, status};
use crate::harness::sender::{deliver, message, runtime};
use crate::harness::setup::Setup;
use crate::harness::terminal::words;
use crate::harness::virtual_host::VirtualHost;

fn run(arguments: &[&str]) -> (i32, String, String) {
    let output = mqbridge(arguments).output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

#[test]
fn status_begins_with_the_problems_without_an_http_port() {
    let setup = Setup::with_broker(NO_BROKER, "", &[("orders", &route("orders", "x", "x", "", ""))]);
    let bridge = setup.spawn();
    deliver(bridge.address, &[message("nowhere", 1)]);
    eventually("the refusal is counted", || (status(&setup)["rejected_without_route"] == 1).then_some(()));
    let (code, text, errors) = run(&["status", "--config", setup.config().to_str().unwrap()]);
    assert_eq!((code, errors.as_str()), (0, ""));
    assert!(text.starts_with("problem: connector rabbit is not connected"), "{text}");
    assert!(words(&text).contains("; messages of route orders wait, none is lost -> "), "{text}");
    assert!(text.contains("\n\nbridge01 (") && text.contains("\nnot ready: see the problems above\n"), "{text}");
    let report = status(&setup);
    let kinds: Vec<_> = report["problems"].as_array().unwrap().iter().map(|problem| &problem["kind"]).collect();
    assert_eq!(kinds, ["connector", "refused"]);
    assert_eq!(report["not_ready"], json!(["route orders: connector rabbit is not connected"]));
}

/// Returns the output of `status` for a mock bridge that sends `answer`.
fn status_text(answer: &Value) -> String {
    let setup = Setup::with_broker(NO_BROKER, "", &[]);
    let listener = UnixListener::bind(setup.path().join("admin.sock")).unwrap();
    let line = json!({ "ok": answer }).to_string();
    let bridge = std::thread::spawn(move || {
        let (mut stream, mut request) = (listener.accept().unwrap().0, String::new());
        BufReader::new(&stream).read_line(&mut request).unwrap();
        assert_eq!(request, "{\"command\":\"status\"}\n", "the request that every version knows");
        writeln!(stream, "{line}").unwrap();
    });
    let (code, text, errors) = run(&["status", "--config", setup.config().to_str().unwrap()]);
    assert_eq!(code, 0, "{errors}");
    bridge.join().unwrap();
    text
}

#[test]
fn status_reads_older_and_newer_bridges_and_prints_no_control_characters() {
    let forged = "a\u{1b}[2J\nproblem: b\u{202e}";
    let escaped = r"a\u{1b}[2J\nproblem: b\u{202e}";
    let mut answer = json!({
        "queue_manager": { "name": "bridge01", "guid": "", "version": "0.1.0", "listen": [], "uptime_s": 0 },
        "rejected_without_route": 0, "routes": [], "sessions": [],
        "queues": [{ "name": forged, "kind": "dead-letter", "messages": 2, "bytes": 9 }],
        "connectors": [{ "name": "rabbit", "state": "blocked", "reason": forged, "attempt": 0 }]
    });
    let older = status_text(&answer);
    assert!(older.starts_with("bridge01 (") && older.contains(escaped), "{older}");

    answer["problems"] = json!([{ "kind": "not-known-yet", "text": forged, "remedy": forged, "more": 1 }]);
    let newer = status_text(&answer);
    assert!(newer.starts_with(&format!("problem: {escaped}\n  -> {escaped}\n\nbridge01 (")), "{newer}");
    for text in [older, newer] {
        assert!(!text.contains(['\u{1b}', '\u{202e}']) && !text.contains("\nproblem: b"), "{text:?}");
    }
}

#[test]
fn wrong_configuration_shows_all_problems_at_once_and_exits_with_78() {
    let setup =
        Setup::with_broker("amqp://127.0.0.1", "quota = 1", &[("a", &route("a", "x", "{lable}", "sendrs = []", ""))]);
    let config = setup.config();
    for command in ["check", "run"] {
        let (code, _, errors) = run(&[command, "--config", config.to_str().unwrap()]);
        assert_eq!(code, 78, "{command}: {errors}");
        for wanted in ["quota", "lable", "sendrs"] {
            assert!(errors.contains(wanted), "{command}: no word of {wanted} in: {errors}");
        }
    }
    assert!(!setup.path().join("state").exists(), "nothing was made");
    let (code, _, errors) = run(&["frobnicate"]);
    assert_eq!(code, 2, "{errors}");
    let (code, _, errors) = run(&["status", "--config", "/nonexistent/mqbridge.toml"]);
    assert_eq!(code, 78, "{errors}");
}

#[test]
fn the_identity_is_made_once_and_kept() {
    let setup = Setup::with_broker("amqp://127.0.0.1", "", &[]);
    let config = setup.config();
    let config = config.to_str().unwrap();
    assert_eq!(run(&["init", "--config", config]).0, 0);
    let id = |arguments: &[&str]| -> Value { serde_json::from_str(&run(arguments).1).unwrap() };
    let first = id(&["id", "--json", "--config", config]);
    assert_eq!(run(&["init", "--config", config]).0, 0, "a second time makes nothing new");
    assert_eq!(id(&["id", "--json", "--config", config]), first);
    let (code, text, _) = run(&["version"]);
    assert_eq!(code, 0);
    assert!(text.contains(env!("CARGO_PKG_VERSION")), "{text}");
}

#[test]
fn check_online_reports_whether_the_broker_accepts_the_login() {
    let uri = SharedBroker::uri().unwrap();
    let good = Setup::with_broker(&uri, "", &[("a", &route("a", "amq.topic", "x", "", ""))]);
    let (code, out, errors) = run(&["check", "--online", "--config", good.config().to_str().unwrap()]);
    assert_eq!(code, 0, "{out}{errors}");
    let [exchange, queue] = [unique("exchange"), unique("queue")];
    let routes = [
        ("a", route("a", &exchange, "x", "", "")),
        ("b", route("b", "", &queue, "", "")),
        ("c", route("c", "", "{label}", "", "")),
    ];
    let nowhere = Setup::with_broker(&uri, "", &routes.each_ref().map(|(name, route)| (*name, route.as_str())));
    let (code, out, errors) = run(&["check", "--online", "--config", nowhere.config().to_str().unwrap()]);
    assert_eq!(
        (code, errors.matches("mqbridge: ").count()),
        (1, 2),
        "what depends on the message can't be looked for: {out}{errors}"
    );
    assert!(
        errors.contains(&format!("exchange {exchange:?}")) && errors.contains(&format!("queue {queue:?}")),
        "{errors}"
    );
    let dead = Setup::with_broker("amqp://guest:secret@127.0.0.1:1/%2f", "", &[("a", &route("a", "x", "x", "", ""))]);
    let (code, out, errors) = run(&["check", "--online", "--config", dead.config().to_str().unwrap()]);
    assert_eq!(code, 1, "{out}{errors}");
    assert!(errors.contains("127.0.0.1:1"), "{errors}");
    assert!(!errors.contains("secret") && !out.contains("secret"));
}

#[test]
fn check_online_refuses_a_stream_as_a_source() {
    let (uri, stream) = (SharedBroker::uri().unwrap(), unique("stream"));
    runtime().block_on(async { Publisher::connect(&uri).await.declare_stream(&stream).await });
    let setup =
        Setup::with_broker(&uri, "", &[("back", &return_route(&stream, r"DIRECT=OS:win01\private$\q", "", ""))]);
    let (code, out, errors) = run(&["check", "--online", "--config", setup.config().to_str().unwrap()]);
    assert_eq!(code, 1, "{out}{errors}");
    assert!(errors.contains(&format!("queue {stream:?} is a stream")), "{errors}");
}

#[test]
fn send_decode_and_status_work_together() {
    let uri = SharedBroker::uri().unwrap();
    let exchange = unique("send");
    let setup = Setup::with_broker(&uri, "", &[("orders", &route("orders", &exchange, "x", "", ""))]);
    let bridge = setup.spawn();
    let port = bridge.address.port().to_string();
    let send = |extra: &[&str]| {
        let mut arguments = vec!["send", "--port", &port, "--timeout", "2m"];
        arguments.extend(extra);
        run(&arguments)
    };
    let (code, out, errors) =
        send(&["--to", r"DIRECT=TCP:127.0.0.1\private$\orders", "--label", "l", "--body", "b", "--count", "100"]);
    assert_eq!(code, 0, "{out}{errors}");
    let (code, out, errors) =
        send(&["--to", r"direct=tcp:127.0.0.1\private$\orders", "--delivery", "recoverable", "--body", "b"]);
    assert_eq!(code, 0, "{out}{errors}");
    let report = status(&setup);
    assert_eq!(report["routes"][0]["received_messages"], 101);
    let (code, text, _) = run(&["status", "--config", setup.config().to_str().unwrap()]);
    assert_eq!(code, 0);
    assert!(text.contains("orders"), "{text}");

    let (code, _, errors) = send(&["--to", "nonsense", "--body", "b"]);
    assert_eq!(code, 2, "{errors}");
    let (code, _, errors) = run(&["send", "--to", r"DIRECT=TCP:127.0.0.1\q", "--port", "1", "--body", "b"]);
    assert_eq!(code, 1);
    assert!(errors.contains("127.0.0.1:1"), "{errors}");

    let (code, text, errors) = run(&["decode", "--json", "crates/msmq/tests/fixtures/golden/frame7_completed.hex"]);
    assert_eq!(code, 0, "{errors}");
    assert!(text.contains("mqsender label"), "{text}");
    assert!(bridge.stop().success());
    let (code, _, errors) = run(&["status", "--config", setup.config().to_str().unwrap()]);
    assert_eq!(code, 1);
    assert!(errors.contains("no bridge answers"), "{errors}");
}

#[test]
fn a_second_bridge_on_one_state_directory_reports_the_lock_holder() {
    let setup = Setup::with_broker(NO_BROKER, "", &[("orders", &route("orders", "x", "x", "", ""))]);
    let bridge = setup.spawn();
    let (code, _, errors) = run(&["run", "--config", setup.config().to_str().unwrap()]);
    assert_eq!(code, 1);
    assert!(errors.contains(&format!("store.redb is in use by another process, pid {};", bridge.pid())), "{errors}");
    assert!(bridge.stop().success());
}

#[test]
fn a_state_directory_that_vanishes_is_noticed_and_nothing_more_is_acknowledged() {
    let uri = SharedBroker::uri().unwrap();
    let setup = Setup::with_broker(&uri, "", &[("orders", &route("orders", &unique("vanished"), "x", "", ""))]);
    setup.append("\n[http]\nlisten = \"127.0.0.1:0\"\n");
    let bridge = setup.spawn();
    let health = bridge.wait_for(|line| line["event"] == "listening" && line["protocol"] == "http");
    deliver(bridge.address, &[message("orders", 1)]);
    let (state, elsewhere) = (setup.path().join("state"), setup.path().join("elsewhere"));
    std::fs::rename(&state, &elsewhere).unwrap();
    // The missing store is detected even without traffic.
    let line = bridge.wait_for(|line| line["event"] == "store_missing");
    assert_eq!(line["level"], "error");
    let (code, why) = http(health["address"].as_str().unwrap(), "/readyz");
    assert!(code == 503 && why.contains("store.redb has been deleted, moved or replaced"), "{code} {why}");
    runtime().block_on(async {
        let mut dialed = crate::harness::sender::connect(bridge.address).await.unwrap();
        let packet = crate::harness::sender::encoded(&message("orders", 2));
        let (acknowledged, _) = crate::harness::sender::send_all(&mut dialed, &[(packet, true)]).await.unwrap_err();
        assert_eq!(acknowledged, 0);
    });
    std::fs::rename(&elsewhere, &state).unwrap();
    deliver(bridge.address, &[message("orders", 2)]);
    bridge.wait_for(|line| line["event"] == "store_found");
    assert_eq!(bridge.log().iter().filter(|line| line["event"] == "store_missing").count(), 1, "once");
    assert!(bridge.stop().success());
}

pub(crate) fn http(address: &str, path: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let code = answer.split_whitespace().nth(1).unwrap().parse().unwrap();
    (code, answer.split("\r\n\r\n").nth(1).unwrap_or_default().to_owned())
}

#[test]
fn the_bridge_starts_without_its_broker_and_connects_later() {
    let broker = PrivateBroker::running().unwrap();
    let uri = broker.uri();
    broker.kill().unwrap();
    let setup = Setup::with_broker(&uri, "", &[("orders", &route("orders", "orders", "x", "", ""))]);
    setup.append("\n[http]\nlisten = \"127.0.0.1:0\"\n");
    let bridge = setup.spawn();
    let health = bridge.wait_for(|line| line["event"] == "listening" && line["protocol"] == "http");
    let health = health["address"].as_str().unwrap();
    // Messages are accepted and acknowledged while the broker is down.
    deliver(bridge.address, &(1..=100).map(|ordinal| message("orders", ordinal)).collect::<Vec<_>>());
    assert_eq!(http(health, "/livez").0, 200);
    let (code, why) = http(health, "/readyz");
    assert_eq!(code, 503);
    assert!(why.contains("orders") && why.contains("rabbit"), "{why}");
    let report = status(&setup);
    assert_eq!(report["connectors"][0]["state"], "connecting");
    assert_eq!(report["routes"][0]["queue_messages"], 100);

    broker.restart().unwrap();
    // The exchange is missing, so the route logs a failure and keeps its messages.
    let line = bridge.wait_for(|line| line["event"] == "route_failing");
    assert!(line["reason"].as_str().unwrap().contains("orders"), "{line}");
    assert_eq!(http(health, "/readyz").0, 503);
    let received = runtime().block_on(async { QueueConsumer::declare(&uri, "orders").await.receive(100).await });
    assert_eq!(received.iter().map(ReceivedDelivery::ordinal).collect::<Vec<_>>(), (1..=100).collect::<Vec<_>>());
    eventually("ready", || (http(health, "/readyz").0 == 200).then_some(()));
    eventually("nothing waits", || (status(&setup)["routes"][0]["queue_messages"] == 0).then_some(()));
    assert!(bridge.stop().success());
}

#[test]
fn a_bridge_is_not_ready_while_the_broker_has_no_channel_for_a_route() {
    let host = VirtualHost::new();
    host.broker.rabbitmqctl(&["set_user_limits", &host.name, r#"{"max-connections": 1}"#]).unwrap();
    let [first, second] = ["first", "second"].map(|name| route(name, "amq.topic", "x", "", ""));
    let uri = format!("{}?channel_max=1", host.uri());
    let setup = Setup::with_broker(&uri, "", &[("first", &first), ("second", &second)]);
    setup.append("\n[http]\nlisten = \"127.0.0.1:0\"\n");
    let bridge = setup.spawn();
    let health = bridge.wait_for(|line| line["event"] == "listening" && line["protocol"] == "http");
    let health = health["address"].as_str().unwrap();
    let (code, why) =
        eventually("the limit is named", || Some(http(health, "/readyz")).filter(|(_, why)| why.contains("limit (1)")));
    assert_eq!(code, 503, "{why}");
    host.broker.rabbitmqctl(&["clear_user_limits", &host.name, "all"]).unwrap();
    eventually("ready", || (http(health, "/readyz").0 == 200).then_some(()));
    assert!(bridge.stop().success());
}

#[test]
fn unroutable_messages_wait_or_are_set_aside_as_configured() {
    let uri = SharedBroker::uri().unwrap();
    let exchange = unique("unroutable");
    let waits = route("waits", &exchange, "x", "", "");
    let aside = route("aside", &exchange, "x", "", "") + "\n[on_failure]\nunroutable = \"dead-letter\"\n";
    let setup = Setup::with_broker(&uri, "", &[("waits", &waits), ("aside", &aside)]);
    let bridge = setup.spawn();
    runtime().block_on(async {
        // An exchange with no bound queue.
        let application = QueueConsumer::declare(&uri, &exchange).await;
        application.unbind().await;
        let address = bridge.address;
        let messages = [message("waits", 1), message("aside", 2)];
        tokio::task::spawn_blocking(move || deliver(address, &messages)).await.unwrap();
        let line = bridge.wait_for(|line| line["event"] == "message_dead_lettered");
        assert_eq!(line["route"], "aside");
        assert!(line["reason"].as_str().unwrap().contains("NO_ROUTE"), "{line}");
        bridge.wait_for(|line| line["event"] == "route_failing" && line["route"] == "waits");
        assert_eq!(status(&setup)["routes"].as_array().unwrap().iter().find(|r| r["name"] == "waits").unwrap()["queue_messages"], 1);
        // Once a queue is bound, the waiting message arrives.
        let application = QueueConsumer::declare(&uri, &exchange).await;
        let received = application.receive(1).await;
        assert_eq!(received[0].ordinal(), 1);
    });
}

#[test]
fn a_full_queue_closes_sessions_or_refuses_as_configured() {
    let uri = SharedBroker::uri().unwrap();
    let hold = route("hold", &unique("full"), "x", "quota = \"1 MiB\"", "");
    let refuse = route("refuse", &unique("full"), "x", "quota = \"1 MiB\"\non_quota = \"refuse\"", "");
    let setup = Setup::with_broker(&uri, "", &[("hold", &hold), ("refuse", &refuse)]);
    let bridge = setup.spawn();
    let large = |queue, ordinal| {
        let mut message = message(queue, ordinal);
        message.properties.body = vec![7; 600_000].into();
        message
    };
    deliver(bridge.address, &[large("refuse", 1), large("refuse", 2)]);
    let line = bridge.wait_for(|line| line["event"] == "message_refused");
    assert_eq!((&line["class"], &line["outcome"]), (&"NACK_Q_EXCEED_QUOTA".into(), &"queue-full".into()));
    assert_eq!(line["route"], "refuse");

    deliver(bridge.address, &[large("hold", 3)]);
    runtime().block_on(async {
        let mut dialed = crate::harness::sender::connect(bridge.address).await.unwrap();
        let packet = crate::harness::sender::encoded(&large("hold", 4));
        let (acknowledged, error) = crate::harness::sender::send_all(&mut dialed, &[(packet, true)]).await.unwrap_err();
        assert_eq!(acknowledged, 0);
        assert!(matches!(error, msmq::net::DialError::PeerClosed | msmq::net::DialError::Lost(_)), "{error}");
    });
    assert_eq!(bridge.wait_for(|line| line["event"] == "message_held")["route"], "hold");
}

/// If a removed route's queue still holds messages, the bridge logs that and forwards them when the route returns.
#[test]
fn messages_of_a_removed_route_are_reported_and_kept() {
    let uri = SharedBroker::uri().unwrap();
    let exchange = unique("forsaken");
    let setup = Setup::with_broker(&uri, "", &[("orders", &route("orders", &exchange, "orders", "", ""))]);
    let bridge = setup.spawn();
    deliver(bridge.address, &[message("orders", 1)]);
    bridge.wait_for(|line| line["event"] == "route_failing");
    assert!(bridge.stop().success());
    let (there, away) = (setup.path().join("routes/orders.toml"), setup.path().join("orders.away"));
    std::fs::rename(&there, &away).unwrap();
    let bridge = setup.spawn();
    let line = bridge.wait_for(|line| line["event"] == "queue_without_route");
    assert_eq!((line["queue"].as_str(), line["count"].as_u64()), (Some("private$\\orders"), Some(1)));
    let queues = status(&setup)["queues"].as_array().unwrap().clone();
    assert!(
        queues.iter().any(|queue| queue["name"] == "private$\\orders" && queue["kind"] == "no-route"),
        "{queues:?}"
    );
    assert!(bridge.stop().success());
    std::fs::rename(&away, &there).unwrap();
    runtime().block_on(async {
        let application = QueueConsumer::declare(&uri, &exchange).await;
        let bridge = setup.spawn();
        assert_eq!(application.receive(1).await[0].body(), b"body 1");
        assert!(bridge.stop().success());
    });
}
