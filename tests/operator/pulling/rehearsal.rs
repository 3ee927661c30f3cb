//! `mqbridge route rehearse`.

use std::process::Stdio;
use std::time::Duration;

use serde_json::json;
use test_support::remote_read::{Access, Ack, Share};

use super::*;

/// The route converts bodies to JSON, routes by label, and admits messages of up to 64 KiB.
fn operator(server: &RemoteReadServer) -> Operator {
    let operator = Operator::new();
    operator.edit(|main| main.replace("connect_timeout", "max_message = '64 KiB'\nconnect_timeout"));
    let operator = operator.pull("win01", server, "s3cret", &[]);
    let route = format!(
        "[from]\nmachine = 'win01'\nqueue = '{ORDERS}'\n[to]\nconnector = 'rabbit'\nexchange = 'x'\nrouting_key = '{{label}}'\n\
         body = 'json'\nbody_policy = 'pass'\n"
    );
    operator.0.write("routes/orders.toml", route);
    operator
}

fn order(ordinal: u32, label: &str) -> QueueForm {
    let body = format!("<?xml version=\"1.0\"?><Order><Id>{ordinal}</Id></Order>");
    QueueForm { label: label.to_owned(), ..QueueForm::new(ordinal, body) }
}

#[test]
fn a_rehearsal_says_what_would_become_of_each_message_and_takes_none() {
    let server = windows(&["orders"]);
    for form in [
        order(1, "eu"),
        QueueForm { priority: 7, ..order(2, "us\x1b[2J") },
        order(3, "eu"),
        QueueForm { body: b"<?xml version=\"1.0\"?><Order>".to_vec(), ..order(4, "eu") },
        QueueForm { body: vec![b' '; 70_000], ..order(5, "eu") },
        QueueForm { body: vec![b' '; 80_000], ..order(6, "eu") },
        QueueForm { time_to_be_received: 0, ..order(7, "eu") },
    ] {
        server.push(ORDERS, form.build());
    }
    server.push(ORDERS, order(8, "eu").build().slice(..70));
    // The old reader keeps running.
    server.hold_exclusively(ORDERS).unwrap();
    let (operator, before) = (operator(&server), server.remaining(ORDERS));

    let (code, text, _) = operator.run(&["route", "rehearse", "orders", "--body"]);
    assert_has(
        &text,
        &[
            r"route orders: peeked at 8 messages of win01\private$\orders, to its end",
            "would be forwarded: 5\nwould fail, and go where on_failure says: 3\n       2  ",
            "queue_manager.max_message allows 65536",
            "       1  cannot decode the packet",
            "forwarded with a body that does not convert: 1",
            "routing keys:\n       4  \"eu\"\n",
            "bytes, application/json\n    {\"Order\":{\"Id\":\"2\"}}",
            "ages: ",
        ],
    );
    assert!(code == 1 && !text.contains('\x1b'), "{text}");
    assert!(!operator.run(&["route", "rehearse", "orders"]).1.contains("Order\""), "a body is shown only on request");

    let found: Value = serde_json::from_str(&operator.run(&["route", "rehearse", "orders", "--json"]).1).unwrap();
    test_support::json_docs::compare("route rehearse", "", &found);
    let numbers = ["/messages", "/forwarded", "/refused/messages", "/unreadable", "/unconverted_bodies/messages"];
    assert_eq!(numbers.map(|path| found.pointer(path).unwrap().as_u64().unwrap()), [8, 5, 3, 1, 1]);
    assert_eq!(found["refused"]["groups"][0]["first_message_id"], order(5, "").id.to_string());
    assert_eq!((&found["end"], &found["body_bytes"]["max"]), (&json!("end-of-queue"), &json!(80_000)));
    assert_eq!((server.remaining(ORDERS), server.open_handles(ORDERS)), (before, 1));
    assert_only_peeked(&server);
}

#[test]
fn a_rehearsal_applies_the_route_s_checks() {
    let server = windows(&["orders"]);
    server.push(ORDERS, order(1, "eu").build());
    let operator = operator(&server);
    operator.0.write("directory.toml", "");
    assert_eq!(operator.json(&["route", "rehearse", "orders"])["forwarded"], 1);
    operator.route("orders", &format!("machine = 'win01'\nqueue = '{ORDERS}'\nsenders = ['S-1-5-21-1-2-3-500']"));
    let (code, text, _) = operator.run(&["route", "rehearse", "orders"]);
    assert_has(&text, &["would be forwarded: 0", "from.senders"]);
    assert_eq!(code, 1);
}

#[test]
fn the_limit_an_empty_queue_and_a_row_of_unreadable_packets_are_named() {
    let server = windows(&["orders"]);
    let operator = operator(&server);
    assert_has(
        &operator.ok(&["route", "rehearse", "orders"]),
        &["has no message", r"--queue 'private$\orders;journal'"],
    );
    let (code, _, err) = operator.run(&["route", "rehearse", "orders;journal", "--queue", ORDERS]);
    assert!(code == 1 && err.contains("each name a queue"), "{err}");
    server.push_backlog(ORDERS, 3, |number| order(number as u32 + 1, "eu").build());
    for (limit, end) in [("2", "limit"), ("3", "end-of-queue")] {
        let found = operator.json(&["route", "rehearse", "orders", "--limit", limit]);
        assert_eq!((found["messages"].to_string(), &found["end"]), (limit.to_owned(), &json!(end)));
    }
    server.push_backlog(ORDERS, 5, |_| "unreadable".into());
    let (_, text, err) = operator.run(&["route", "rehearse", "orders"]);
    assert_has(&text, &["the route would stop at message 7"]);
    assert_has(&err, &["add --report FILE"]);
}

#[test]
fn a_rehearsal_follows_a_queue_that_its_reader_empties_and_ends_at_ctrl_c() {
    let server = windows(&["orders"]);
    server.push_backlog(ORDERS, 1_000_000, |number| order(number as u32 + 1, "eu").build());
    server.set_round_trip(Duration::from_millis(5));
    let operator = operator(&server);
    let mut command = mqbridge(&["route", "rehearse", "orders", "--json", "--limit", "1000000"]);
    let child = command.env("MQBRIDGE_CONFIG", operator.0.config()).stdout(Stdio::piped()).spawn().unwrap();
    let peeks = || server.calls().iter().filter(|call| call.request.kind() == CallKind::Peek).count();
    until("some peeks", || peeks() >= 3);
    server.queues(|queues| {
        let reader = queues.open(ORDERS, Access::Receive, Share::Shared).unwrap();
        for _ in 0..5000 {
            queues.start_receive(reader, 1, Duration::ZERO).unwrap();
            queues.end_receive(reader, 1, Ack::Delete, Duration::ZERO).unwrap();
        }
    });
    let so_far = peeks();
    until("further peeks", || peeks() >= so_far + 3);
    crate::harness::process::signal("INT", child.id());
    let output = child.wait_with_output().unwrap();
    let found: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((output.status.code(), &found["end"]), (Some(1), &json!("interrupted")));
    assert!(found["forwarded"].as_u64().unwrap() > so_far as u64 && found["forwarded"] == found["messages"], "{found}");
}

#[test]
fn a_rehearsal_of_10_000_messages_leaves_the_queue_unchanged_and_uses_bounded_memory() {
    const MESSAGES: u64 = 10_000;
    let server = windows(&["orders"]);
    server.allow_anonymous(true);
    // 160 MB, each message with a routing key of its own.
    server.push_backlog(ORDERS, MESSAGES, |number| QueueForm::new(number as u32 + 1, [b'a'; 16_000]).build());
    let operator = Operator::new();
    operator.edit(|main| {
        format!("{main}[machines.win01]\nhost = '127.0.0.1'\nport = {}\nlogin = 'none'\n", server.rpc_port())
    });
    operator.route("orders", &format!("machine = 'win01'\nqueue = '{ORDERS}'"));
    let route = fs::read_to_string(operator.0.path().join("routes/orders.toml")).unwrap();
    operator.0.write("routes/orders.toml", route + "routing_key = '{label}'\n");
    let rehearse = |limit: u64| {
        // The command waits for this answer, so its memory can still be read.
        server.fail_next(CallKind::Close, Fault::SilenceAfter);
        let mut command = mqbridge(&["route", "rehearse", "orders", "--json", "--limit", &limit.to_string()]);
        let child = command.env("MQBRIDGE_CONFIG", operator.0.config()).stdout(Stdio::piped()).spawn().unwrap();
        until("the last call", || server.pending_faults() == 0);
        let status = fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap();
        let peak = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1).unwrap();
        server.stop();
        server.start();
        let found: Value = serde_json::from_slice(&child.wait_with_output().unwrap().stdout).unwrap();
        assert_eq!(found["forwarded"], limit);
        (peak.parse::<u64>().unwrap(), found)
    };
    let ((few, _), (all, found)) = (rehearse(200), rehearse(MESSAGES));
    assert!(all < few + 4096, "{few} KiB for 200 messages, {all} KiB for all");
    assert_eq!(found["routing_keys"]["ungrouped"], MESSAGES - 100);
    assert_eq!(
        (server.remaining_count(ORDERS), server.locked(ORDERS), server.deleted(ORDERS)),
        (MESSAGES, vec![], vec![])
    );
    assert_only_peeked(&server);
}
