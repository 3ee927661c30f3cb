//! A mock server for the status page, with one hour of simulated traffic and failures. Its responses use the bridge's
//! own types.
#![allow(clippy::cast_precision_loss, clippy::cast_sign_loss, reason = "a made-up load is of small positive numbers")]

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use mqbridge::internals::admin::page::{EVERY, HTML, History, ICON, KEPT, PageStatus, SCRIPT, STYLE, SetAside};
use mqbridge::internals::bridge::{SenderList, SenderStatus, Status};
use msmq::Moment;
use serde_json::{Value, json};

/// The simulated uptime at the time of the screenshot, in seconds.
const UPTIME: u64 = 3 * 86_400 + 4 * 3600 + 1265;

/// An HTTP server that serves the page and simulated status data.
pub(crate) struct MockStatusServer {
    pub(crate) address: SocketAddr,
    scene: Arc<Mutex<StatusScenario>>,
}

/// The data that the mock server returns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StatusScenario {
    /// A typical night with a few problems.
    Night,
    /// Like `Night`, with names, labels and reasons that attempt HTML injection.
    Hostile,
    /// A status with missing fields, as another release might send.
    Garbled,
    /// Like `Night`, with one more set-aside message, whose queue can no longer be displayed.
    Unreadable,
    /// Like `Night`, with more problems than the page shows initially.
    Crowded,
    /// Like `Night`, with 20 routes from MSMQ, 10 to MSMQ, and more destinations and sessions.
    ThirtyRoutes,
    /// Like `ThirtyRoutes`, but the route `shipping` works again.
    Recovered,
}

impl MockStatusServer {
    /// Serves the page until the process ends.
    pub(crate) fn open(scene: StatusScenario) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let started = Instant::now();
        let scene = Arc::new(Mutex::new(scene));
        let shown = Arc::clone(&scene);
        std::thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let shown = Arc::clone(&shown);
                // Use a thread per connection, because browsers open idle connections in advance.
                std::thread::spawn(move || answer(stream, &shown, started.elapsed()));
            }
        });
        Self { address, scene }
    }

    /// Switches to another scenario.
    pub(crate) fn change(&self, scene: StatusScenario) {
        *self.scene.lock().unwrap() = scene;
    }
}

fn answer(mut stream: TcpStream, scene: &Mutex<StatusScenario>, passed: Duration) {
    let mut line = String::new();
    let mut reader = BufReader::new(stream.try_clone().unwrap());
    let Ok(1..) = reader.read_line(&mut line) else { return };
    // Read the whole request, because closing a connection with unread data resets it.
    for header in reader.lines().map_while(Result::ok) {
        if header.is_empty() {
            break;
        }
    }
    let scene = *scene.lock().unwrap();
    let path = line.split_whitespace().nth(1).unwrap_or_default();
    let (kind, body) = match path.split('?').next().unwrap_or_default() {
        "/" => ("text/html; charset=utf-8", HTML.to_owned()),
        "/page.css" => ("text/css; charset=utf-8", STYLE.to_owned()),
        "/page.js" => ("text/javascript; charset=utf-8", SCRIPT.to_owned()),
        "/icon.svg" => ("image/svg+xml", ICON.to_owned()),
        "/status.json" => {
            let mut status = status(scene, passed);
            status["problems"] = problems(scene, &status);
            status["pulls"] = json!([]);
            status["balances"] = balances(&status);
            status["refusal_causes"] =
                json!({ "unknown-queue": "no route has the queue", "expired": "expired before arrival" });
            if scene == StatusScenario::Garbled {
                status.as_object_mut().unwrap().remove("sessions").unwrap();
            }
            ("application/json", status.to_string())
        }
        "/history.json" => ("application/json", serde_json::to_string(&hour().since(0)).unwrap()),
        "/senders.json" => ("application/json", json!(senders(scene)).to_string()),
        "/set-aside.json" => ("application/json", set_aside(scene).to_string()),
        _ => return,
    };
    let head = format!(
        "HTTP/1.1 200 OK\r\nContent-Type: {kind}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
        body.len()
    );
    let _ = stream.write_all(head.as_bytes()).and_then(|()| stream.write_all(body.as_bytes()));
}

/// Returns the samples of the last hour.
fn hour() -> History {
    let last = UPTIME / EVERY.as_secs() * EVERY.as_secs();
    let first = last - KEPT as u64 * EVERY.as_secs();
    let mut history = History::new(Moment::from_start(Duration::from_secs(first - EVERY.as_secs())));
    let mut load = SimulatedTraffic::default();
    // The first sample is only a baseline: its counters cover all earlier days.
    for slot in 0..=KEPT as u64 {
        load.go_on(slot);
        history.record(Moment::from_start(Duration::from_secs(first + slot * EVERY.as_secs())), &load.report(0.0));
    }
    history
}

/// Simulated traffic counters.
#[derive(Default)]
struct SimulatedTraffic {
    slot: u64,
    orders: f64,
    invoices: f64,
    prices: f64,
    shipping: (f64, f64),
    audit: f64,
    replies: f64,
    stock: (f64, f64),
    orders_waiting: f64,
    prices_waiting: f64,
}

impl SimulatedTraffic {
    /// Advances the counters by one ten-second sample.
    fn go_on(&mut self, slot: u64) {
        self.slot = slot;
        let wave = |period: f64, shift: f64| f64::midpoint((slot as f64 / period + shift).sin(), 1.0);
        let noise = |salt: u64| {
            // Deterministic pseudo-random noise (SplitMix64).
            let mut mixed = (slot << 8 | salt).wrapping_mul(0x9E37_79B9_7F4A_7C15);
            mixed = (mixed ^ mixed >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
            mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
            ((mixed ^ mixed >> 31) >> 40) as f64 / (1_u64 << 24) as f64
        };
        self.orders += 10.0 * (36.0 + 14.0 * wave(40.0, 0.0) + 6.0 * noise(1));
        self.orders_waiting = (noise(2) * 9.0).floor() + if noise(3) > 0.97 { 160.0 } else { 0.0 };
        self.invoices += 10.0 * (2.0 + 2.0 * noise(4));
        // A burst of price updates every 15 minutes.
        let burst = slot % 90 < 9;
        self.prices += if burst { 10.0 * (380.0 + 60.0 * noise(5)) } else { 10.0 * 4.0 * noise(6) };
        self.prices_waiting = if burst { 2400.0 * (slot % 90) as f64 / 9.0 } else { 0.0 };
        let shipping = 10.0 * (9.0 + 3.0 * noise(7));
        self.shipping.0 += shipping;
        // The shipping route stalls for the last twenty minutes.
        if slot < 238 {
            self.shipping.1 = self.shipping.0;
        }
        self.audit += 10.0 * (0.4 + noise(8));
        self.replies += 10.0 * (30.0 + 10.0 * wave(40.0, 0.2) + 5.0 * noise(9));
        let stock = 10.0 * (1.0 + 1.5 * noise(10));
        self.stock.0 += stock;
        if slot < 318 {
            self.stock.1 = self.stock.0;
        }
    }

    /// Returns the simulated status report `more` seconds after the last sample.
    fn report(&self, more: f64) -> Status {
        let whole = |count: f64| count as u64;
        let orders = whole(10_482_113.0 + self.orders + more * 47.0);
        let (shipping_in, shipping_out) = (whole(self.shipping.0 + more * 10.0), whole(self.shipping.1));
        let (stock_in, stock_out) = (whole(self.stock.0 + more * 2.0), whole(self.stock.1));
        let replies = whole(8_112_004.0 + self.replies + more * 38.0);
        let (is_shipping_stuck, is_stock_stuck) = (self.slot >= 238, self.slot >= 318);
        let route = |name: &str,
                     queue: &str,
                     received: u64,
                     confirmed: u64,
                     waiting: u64,
                     aside: u64,
                     rejected: u64| {
            json!({
                "name": name, "queue": queue, "format_names": [], "connector": "rabbit", "state": "forwarding", "reason": null,
                "received_messages": received, "duplicates": 3, "confirmed_messages": confirmed,
                "rejected_messages": rejected, "dead_lettered_messages": 0, "set_aside_messages": aside,
                "queue_messages": waiting, "queue_bytes": waiting * 2211, "queue_oldest_seconds": u64::from(waiting > 0)
            })
        };
        let waiting = whole(self.orders_waiting);
        let mut shipping = route(
            "shipping",
            r"DIRECT=OS:bridge01\private$\shipping",
            1_902_300 + shipping_in,
            1_902_300 + shipping_out,
            shipping_in - shipping_out,
            0,
            0,
        );
        if is_shipping_stuck {
            shipping["state"] = json!("failing");
            shipping["reason"] = json!(
                "the broker has closed the channel: 404 NOT_FOUND - no exchange 'shipping' in vhost '/'; create the exchange in RabbitMQ, or set declare = true in the route"
            );
            shipping["queue_oldest_seconds"] = json!((self.slot - 238) * 10 + 5);
        }
        let prices = whole(512_000.0 + self.prices + more * 3.0);
        let destination = |name: &str, sent: u64, waiting: u64| {
            json!({
                "queue": format!("outgoing:{name}"), "destination": name, "state": "connected", "reason": null,
                "failing_for_s": null, "attempt": 0, "sent_messages": sent, "expired_messages": 0, "queue_messages": waiting,
                "queue_bytes": waiting * 964, "queue_oldest_seconds": u64::from(waiting > 0)
            })
        };
        let mut stock = destination(r"DIRECT=OS:wms01\private$\stock", 91_200 + stock_out, stock_in - stock_out);
        stock["final_acks_awaited"] = json!(2);
        if is_stock_stuck {
            stock["state"] = json!("failing");
            stock["reason"] = json!("wms01 can't be reached: 10.20.0.7:1801: connection timed out");
            stock["failing_for_s"] = json!((self.slot - 318) * 10 + 4);
            stock["attempt"] = json!(9);
            stock["unacknowledged_messages"] = json!(64);
            stock["queue_oldest_seconds"] = json!((self.slot - 318) * 10 + 4);
        }
        let session = |peer: &str, machine: &str, role: &str, age: u64, received: u64| json!({ "peer": peer, "source_machine": machine, "role": role, "age_s": age, "received_messages": received });
        let queue = |name: &str, kind: &str, messages: u64, bytes: u64, oldest: u64| json!({ "name": name, "kind": kind, "messages": messages, "bytes": bytes, "oldest_age_s": oldest });
        let refusal = |route: &str, outcome: &str, class: &str, messages: u64| json!({ "route": route, "outcome": outcome, "class": class, "messages": messages });
        serde_json::from_value(json!({
            "queue_manager": {
                "name": "bridge01", "guid": "7d3c9a52-41c8-4f0e-9a3b-6a2f7f0c11de", "version": env!("CARGO_PKG_VERSION"), "listen": ["0.0.0.0:1801"],
                "uptime_s": UPTIME + more as u64
            },
            "rejected_without_route": 12,
            "refusals": [
                refusal("", "unknown-queue", "NACK_BAD_DST_Q", 12), refusal("invoices", "unsigned", "NACK_BAD_SIGNATURE", 4),
                refusal("orders", "expired", "NACK_RECEIVE_TIMEOUT", 31)
            ],
            "final_acks_owed": 3,
            "routes": [
                route("audit", r"DIRECT=OS:bridge01\audit", 61_200 + whole(self.audit), 61_197 + whole(self.audit), 0, 3, 0),
                route("invoices", r"DIRECT=OS:bridge01\private$\invoices", 402_511 + whole(self.invoices + more * 3.0), 402_511 + whole(self.invoices + more * 3.0), 0, 0, 4),
                route("orders", r"DIRECT=OS:bridge01\private$\orders", orders, orders - waiting, waiting, 0, 31),
                route("prices", r"DIRECT=OS:bridge01\private$\prices", prices, prices - whole(self.prices_waiting), whole(self.prices_waiting), 0, 0),
                shipping
            ],
            "return_routes": [
                { "name": "replies", "queue": "replies", "connector": "rabbit", "destination": "{reply_to}", "state": "forwarding", "reason": null,
                  "received_messages": replies, "duplicates": 0, "rejected_messages": 0 },
                { "name": "stock", "queue": "stock-updates", "connector": "rabbit", "destination": r"DIRECT=OS:wms01\private$\stock", "state": "forwarding", "reason": null,
                  "received_messages": 91_200 + stock_in, "duplicates": 2, "rejected_messages": 0 }
            ],
            "outgoing": [destination(r"DIRECT=OS:shop01\private$\replies", replies / 5 * 4, 0), destination(r"DIRECT=OS:shop02\private$\replies", replies / 5, 0), stock],
            "queues": [
                queue(r"private$\audit;failed", "sub-queue", 3, 7_204, 2112), queue("system$;deadletter", "dead-letter", 2, 3_012, 40_210),
                queue("system$;journal", "journal", 91_120, 87_840_000, 270_100)
            ],
            "sessions": [
                session("10.20.0.11:49731", "c778ca24-7c5a-4060-80c0-aeee428d53ae", "acceptor", 86_112, 6_204_118),
                session("10.20.0.12:50122", "0b0a1a6e-33e7-4d0e-8a36-1f3f2d7d1f10", "acceptor", 14_300, 4_277_031),
                session("10.20.0.31:1801", "5fd7a5b1-2f5e-4a30-b1b9-0cf2e2dc7f6e", "initiator", 212, 0)
            ],
            "directory": { "kind": "ldap", "state": "reachable", "server": "ldaps://dc1.corp.example", "reason": null, "unreachable_for_s": null, "cache": null },
            "connectors": [{ "name": "rabbit", "state": "up", "peer": "rabbit1.corp.example:5671", "reason": null, "attempt": 0 }],
            "key_cache": {
                "machines": 14, "keys": 22, "hits": 402_118, "misses": 611, "joined": 90, "evictions": 588, "rsa_operations": 611, "rsa_ms": 1_283,
                "private_keys": [{ "fingerprint": "a3f5c09177d2e4b84d1c", "bits": 2048, "published": ["base", "enhanced", "aes"], "former": [] }]
            }
        }))
        .unwrap()
    }
}

/// Text with HTML markup, attribute quotes and a right-to-left override character.
pub(crate) const HOSTILE: &str =
    "<img src=x onerror=\"document.title='caught'\"><script>document.title='caught'</script>'\"&amp;\u{202e}";

fn status(scene: StatusScenario, passed: Duration) -> Value {
    let mut load = SimulatedTraffic::default();
    (0..=KEPT as u64).for_each(|slot| load.go_on(slot));
    let mut report = load.report(passed.as_secs_f64());
    let mut not_ready = vec![format!("route shipping: {}", report.routes[4].reason.clone().unwrap())];
    if scene == StatusScenario::Hostile {
        let hostile = || HOSTILE.to_owned();
        report.routes[0].name = hostile();
        report.routes[4].reason = Some(hostile());
        report.return_routes[0].queue = hostile();
        report.outgoing[0].destination = hostile();
        report.outgoing[2].reason = Some(hostile());
        report.queue_manager.name = hostile();
        report.refusals[0].route = hostile();
        report.sessions[0].source_machine = hostile();
        report.connectors[0].peer = Some(hostile());
        report.queues[0].name = hostile();
        not_ready.push(hostile());
    }
    if scene == StatusScenario::Unreadable {
        report.queues.iter_mut().find(|queue| queue.kind == "sub-queue").unwrap().messages += 1;
    }
    if matches!(scene, StatusScenario::ThirtyRoutes | StatusScenario::Recovered) {
        add_busy_routes(&mut report);
    }
    if scene == StatusScenario::Recovered {
        (report.routes[4].state, report.routes[4].reason) = ("forwarding".to_owned(), None);
    }
    (report.ready, report.not_ready) = (false, not_ready);
    let at = 1_796_008_365 + passed.as_secs();
    let mut page = PageStatus::default();
    page.at = jiff::Timestamp::from_second(at.try_into().unwrap()).unwrap().to_string();
    page.uptime_ms = UPTIME * 1000 + passed.as_millis() as u64;
    page.status = report;
    json!(page)
}

fn add_busy_routes(report: &mut Status) {
    for number in 1..=15 {
        let mut route = report.routes[2].clone();
        route.name = format!("shop-{number:02}");
        report.routes.push(route);
        let mut session = report.sessions[0].clone();
        session.peer = format!("10.20.1.{number}:49731");
        report.sessions.push(session);
    }
    for number in 1..=8 {
        let mut destination = report.outgoing[0].clone();
        destination.destination = format!(r"DIRECT=OS:depot{number}\private$\in");
        let mut route = report.return_routes[0].clone();
        route.name = format!("depot-{number}");
        route.destination.clone_from(&destination.destination);
        report.return_routes.push(route);
        report.outgoing.push(destination);
    }
}

fn balances(status: &Value) -> Value {
    let routes = ["routes", "return_routes"].into_iter().flat_map(|direction| status[direction].as_array().unwrap());
    let balance = |route: &Value| {
        let outgoing = status["outgoing"].as_array().unwrap();
        let queue = outgoing.iter().find(|queue| queue["destination"] == route["destination"]).unwrap_or(route);
        let waiting = queue["queue_messages"].as_u64().unwrap_or(0);
        let kept = route["set_aside_messages"].as_u64().unwrap_or(0);
        let accepted = route["received_messages"].as_u64().unwrap();
        json!({
            "route": route["name"], "accepted": accepted, "delivered": accepted - waiting - kept, "waiting": waiting,
            "kept": kept, "discarded": 0
        })
    };
    routes.map(balance).collect()
}

fn problems(scene: StatusScenario, status: &Value) -> Value {
    let problem = |kind: &str, text: &str, remedy: Option<&str>| json!({ "kind": kind, "text": text, "remedy": remedy, "routes": [], "sending_routes": [], "replay": [] });
    let stock = &status["outgoing"][2];
    let stalled = format!(
        "destination {} has made no progress for 7 min (since 2026-11-30T03:05:41Z), {} messages waiting: {}",
        stock["destination"].as_str().unwrap(),
        stock["queue_messages"],
        stock["reason"].as_str().unwrap()
    );
    let check = "check the machine, its Message Queuing service and TCP port 1801; if it is gone for good, purge the outgoing queue";
    let replay_them = "mqbridge queue failed shows why; fix the cause, then replay them, or purge them for good";
    let mut problems = vec![
        problem(
            "not-ready",
            "route shipping: the broker has no exchange 'shipping'; messages wait in the bridge",
            Some("create it, or correct to.exchange"),
        ),
        problem("destination-stalled", &stalled, Some(check)),
        problem(
            "refused",
            r"no route has the queue private$\ordrs; 12 messages from 10.20.0.12 failed (can be replayed)",
            Some(r"add a route, or did the sender mean private$\orders?"),
        ),
        problem("set-aside", "3 failed messages that the bridge could not forward", Some(replay_them)),
        problem("dead-letters", "2 failed messages that the bridge could not deliver", Some(replay_them)),
    ];
    problems[0]["routes"] = json!(["shipping"]);
    problems[1]["sending_routes"] = json!(["stock"]);
    problems[3]["replay"] = json!([replay(r"private$\audit;failed")]);
    problems[4]["replay"] = json!([replay("system$;deadletter")]);
    match scene {
        StatusScenario::Hostile => {
            problems.push(problem("dead-letters", HOSTILE, Some(HOSTILE)));
            problems[5]["replay"] = json!([replay(HOSTILE)]);
        }
        StatusScenario::Crowded => problems.resize(20, problem("connector", "connector rabbit is closed", None)),
        StatusScenario::ThirtyRoutes | StatusScenario::Recovered => {
            // The text changes with every sample.
            problems[3]["text"] = json!(format!("3 failed messages after {} ms", status["uptime_ms"]));
            problems.push(problem("route-stalled", "route shop-09 has made no progress", None));
            problems[5]["routes"] = json!(["shop-09"]);
            problems.push(problem("broker-setting", "a policy limits the length of queues", None));
            problems[6]["routes"] = json!(["orders", "replies"]);
        }
        _ => {}
    }
    if scene == StatusScenario::Recovered {
        problems.remove(0);
    }
    problems.into()
}

fn senders(scene: StatusScenario) -> SenderList {
    let site = |number: u8| SenderStatus {
        name: Some(format!("site{number:02}")),
        address: Some([10, 20, 0, number].into()),
        source_machine: Some(format!("c778ca24-7c5a-4060-80c0-aeee428d53{number:02x}")),
        last_message_at: Some(format!("2026-11-30T03:{number:02}:00Z")),
        accepted_messages: 40_211 * u64::from(number),
        failed_messages: u64::from(number == 3),
        routes: vec!["orders".to_owned(), "invoices".to_owned()],
        sender_name: Some(format!(r"CORP\lab{number:02}")),
        certificate: Some(format!("5d41402abc4b2a76b9719d911017c5{number:02x}")),
        ..SenderStatus::default()
    };
    let mut senders: Vec<_> = (1..=12).map(site).collect();
    senders[0].last_message_at = Some("2026-11-28T17:02:11Z".to_owned());
    senders.push(SenderStatus { name: Some("wms01".to_owned()), ..SenderStatus::default() });
    if scene == StatusScenario::Hostile {
        (senders[0].name, senders[0].sender_name) = (Some(HOSTILE.to_owned()), Some(HOSTILE.to_owned()));
    }
    SenderList { senders }
}

fn replay(queue: &str) -> String {
    let route = queue.strip_prefix(r"private$\").and_then(|name| name.split(';').next());
    let name = if queue.starts_with("system$;") { Some("failed") } else { route };
    format!("mqbridge queue replay {}", name.unwrap_or(queue))
}

fn set_aside(scene: StatusScenario) -> Value {
    let message = |ordinal: u32, class: &str, reason: &str, origin: &str, at: &str| {
        json!({
            "message_id": format!("c778ca24-7c5a-4060-80c0-aeee428d53ae\\{ordinal}"), "class": class, "reason": reason, "origin": origin,
            "at": at, "sent_at": at, "bytes": 2311, "delivery": "recoverable", "encrypted": false, "label": null, "body": null
        })
    };
    let refused = "the broker refused the message: 406 PRECONDITION_FAILED - message size 2311 is larger than configured max size 2048";
    let audit = r"private$\audit";
    let mut queues: Vec<Value> = vec![
        json!({ "name": r"private$\audit;failed", "kind": "sub-queue", "messages": 3, "bytes": 7204, "not_shown": null, "newest": [
            message(91_412, "NACK_RECEIVE_REJECTED", refused, audit, "2026-11-30T03:06:40Z"),
            message(91_377, "NACK_RECEIVE_REJECTED", refused, audit, "2026-11-30T02:58:12Z"),
            message(91_104, "NACK_RECEIVE_REJECTED", refused, audit, "2026-11-30T02:37:33Z")
        ]}),
        json!({ "name": "system$;deadletter", "kind": "dead-letter", "messages": 2, "bytes": 3012, "not_shown": null, "newest": [
            message(8_031, "NACK_REACH_QUEUE_TIMEOUT", "it was not acknowledged within the time it had to reach its queue", r"outgoing:DIRECT=OS:shop03\private$\replies", "2026-11-29T16:02:35Z"),
            message(8_030, "NACK_REACH_QUEUE_TIMEOUT", "it was not acknowledged within the time it had to reach its queue", r"outgoing:DIRECT=OS:shop03\private$\replies", "2026-11-29T16:02:35Z")
        ]}),
    ];
    if scene == StatusScenario::Hostile {
        let message = &mut queues[0]["newest"][0];
        for field in ["message_id", "foreign_id", "class", "reason", "origin", "label"] {
            message[field] = json!(HOSTILE);
        }
        message["body"] = json!({ "form": "text", "shown": HOSTILE, "bytes": 1000, "is_cut": true });
        queues[0]["name"] = json!(HOSTILE);
    }
    if scene == StatusScenario::Unreadable {
        let queue = &mut queues[0];
        (queue["messages"], queue["newest"], queue["not_shown"]) = (json!(4), json!([]), json!("the disk is gone"));
    }
    let set_aside = SetAside {
        body_preview: scene == StatusScenario::Hostile,
        queues: queues.into_iter().map(|queue| serde_json::from_value(queue).unwrap()).collect(),
        replay: std::collections::BTreeMap::new(),
    };
    let mut served = json!(set_aside);
    served["replay"] = set_aside.queues.iter().map(|queue| (queue.name.clone(), replay(&queue.name))).collect();
    served
}
