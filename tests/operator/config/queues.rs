//! The accepted and rejected spellings of queue names.

use super::{ConfigFiles, MAIN, NOTHING, ROUTE, route_from, wrong_in_route};

#[test]
fn queues_that_this_machine_can_not_have_are_refused() {
    for (queue, expected) in [
        (
            r"bridge02\private$\orders",
            r#"is a queue of "bridge02", not of this machine; add that name to queue_manager.accept_as if it means this one"#,
        ),
        (
            r"DIRECT=TCP:10.9.9.9\private$\orders",
            r#"is a queue of "10.9.9.9", not of this machine; add that name to queue_manager.accept_as if it means this one"#,
        ),
        (r"private$\orders;journal", "is a journal or sub-queue, which can't be sent to"),
        (r"DIRECT=OS:bridge01\private$\orders;retry", "is a journal or sub-queue, which can't be sent to"),
        (r"system$;deadletter", "is a system queue, which can't be sent to"),
        (r".\private$\ORDER_QUEUE$", "is reserved for the queue manager's order acknowledgments"),
        (r"private$", r"is not the name of a queue: private$\ must be followed by the queue's name"),
        (r"private$\", r"is not the name of a queue: a queue's name is expected, such as private$\orders"),
        (r"", r"is not the name of a queue: a queue's name is expected, such as private$\orders"),
        (r"\private$\orders", r"begins with a backslash; write private$\NAME or .\private$\NAME"),
        (
            r"private$\a,b",
            "is not the name of a queue: it can't contain a backslash, semicolon, plus, comma, quote or control character",
        ),
        (
            r"bridge01\a\b",
            "is not the name of a queue: it can't contain a backslash, semicolon, plus, comma, quote or control character",
        ),
        (
            r"PUBLIC=a0c5c6a0-3c1e-4b53-9f4e-2f3c0d6f1b7a",
            "is a number, not a name; write the queue's name here and its number as guid or private_id",
        ),
        (
            r"PRIVATE=a0c5c6a0-3c1e-4b53-9f4e-2f3c0d6f1b7a\a",
            "is a number, not a name; write the queue's name here and its number as guid or private_id",
        ),
        (
            r"DIRECT=HTTP://bridge01/msmq/orders",
            "names a queue by a protocol that this bridge does not support; write DIRECT=OS:",
        ),
        (r"MULTICAST=234.1.1.1:8001", "does not name one queue"),
        (
            r"FormatName:bridge01\private$\orders",
            r"is how System.Messaging or WCF writes the name of a queue; write 'bridge01\private$\orders'",
        ),
    ] {
        let lines = wrong_in_route(&ROUTE.replace(r"private$\orders", queue));
        assert_eq!(lines, [format!("routes/orders.toml:2: from.queue: \"{queue}\" {expected}")]);
    }
    let of_length = |length| ROUTE.replace("orders'", &format!("{}'", "x".repeat(length)));
    assert_eq!(wrong_in_route(&of_length(124)), NOTHING);
    assert_eq!(wrong_in_route(&of_length(125)).len(), 1);
    let lines = wrong_in_route(&ROUTE.replace(r"private$\orders", "DIRECT=OS:"));
    assert!(
        lines[0].starts_with("routes/orders.toml:2: from.queue: \"DIRECT=OS:\" is not a format name: "),
        "{lines:?}"
    );
}

/// These typos would name a different queue, so the route would never receive a message.
#[test]
fn a_misspelled_private_queue_gets_a_suggestion() {
    for (queue, meant) in [
        (r"private\orders", r"private$\orders"),
        (r"bridge01\private\orders", r"bridge01\private$\orders"),
        (r"DIRECT=OS:bridge01\private\orders", r"DIRECT=OS:bridge01\private$\orders"),
    ] {
        let lines = wrong_in_route(&ROUTE.replace(r"private$\orders", queue));
        let why = format!("\"{queue}\" is not a private queue; did you mean '{meant}'?");
        assert_eq!(lines, [format!("routes/orders.toml:2: from.queue: {why}")]);
    }
    let elsewhere = |queue: &str| {
        wrong_in_route(&format!("[from]\nconnector = \"rabbit\"\nqueue = \"x\"\n[to]\nqueue = {queue}\n"))
    };
    assert_eq!(
        elsewhere(r"'DIRECT=OS:win01\private/replies'"),
        [
            r#"routes/orders.toml:5: warning: to.queue: "DIRECT=OS:win01\private/replies" is not a private queue; did you mean 'DIRECT=OS:win01\private$\replies'?"#
        ]
    );
    assert_eq!(elsewhere(r#""DIRECT=OS:win01\\private$\\test""#), NOTHING);
    assert_eq!(
        elsewhere(r#""DIRECT=OS:win01\\private$\test""#),
        [
            r"routes/orders.toml:5: to.queue: in double quotes \t is a tab; write the name in single quotes: 'DIRECT=OS:win01\private$\test'"
        ]
    );
    // "private" is a valid machine name.
    let main = MAIN.replace("bridge01.corp.example", "private");
    assert_eq!(
        ConfigFiles::new(&main).with("routes/orders.toml", &ROUTE.replace("private$", "private")).problems(),
        NOTHING
    );
}

#[test]
fn spellings_that_the_first_release_accepted_stay_public_queues_with_a_warning() {
    for queue in ["private/orders", "Private$/orders", "private$orders", "net.msmq://bridge01/private/orders"] {
        let files = ConfigFiles::new(MAIN).with("routes/orders.toml", &ROUTE.replace(r"private$\orders", queue));
        assert_eq!(files.load().unwrap().routes[0].from.queue.to_string(), queue);
        let lines = files.problems();
        assert!(matches!(&lines[..], [line] if line.contains(r"private$\orders'")), "{lines:?}");
    }
}

#[test]
fn a_public_queue_that_looks_like_an_endpoint_works_with_a_warning() {
    let lines = wrong_in_route(&ROUTE.replace(r"private$\orders", "orders@bridge01"));
    let remedy = r"write 'DIRECT=OS:bridge01\private$\orders'";
    assert!(matches!(&lines[..], [line] if line.contains(": warning: ") && line.ends_with(remedy)), "{lines:?}");
}

#[test]
fn stray_spaces_and_backslashes_are_pointed_out() {
    let (space, doubled) = ("a space before or after a name", "two backslashes in a row");
    for (queue, severity, what, meant) in [
        (r"private$\orders ", "warning: ", space, r"private$\orders"),
        (r"private$\ orders", "warning: ", space, r"private$\orders"),
        (" orders", "warning: ", space, "orders"),
        (r" private$\orders", "", space, r"private$\orders"),
        (r"private$\\orders", "", doubled, r"private$\orders"),
        (r".\\private$\\orders", "", doubled, r".\private$\orders"),
    ] {
        let why = format!("\"{queue}\" has {what}; did you mean '{meant}'?");
        let lines = wrong_in_route(&ROUTE.replace(r"private$\orders", queue));
        assert_eq!(lines, [format!("routes/orders.toml:2: {severity}from.queue: {why}")]);
    }
    assert_eq!(wrong_in_route(&ROUTE.replace(r"private$\orders", r"private$\new orders")), NOTHING);
}

#[test]
fn backslashes_in_double_quotes_get_the_correct_spelling_suggested() {
    for (name, what) in [
        ("test", "tab"),
        ("new", "line feed"),
        ("returns", "carriage return"),
        ("bills", "backspace"),
        ("faults", "form feed"),
        ("errors", "control character"),
    ] {
        let lines = wrong_in_route(&ROUTE.replace(r"'private$\orders'", &format!("\"private$\\{name}\"")));
        let letter = &name[..1];
        let why =
            format!(r"in double quotes \{letter} is a {what}; write the name in single quotes: 'private$\{name}'");
        assert_eq!(lines, [format!("routes/orders.toml:2: from.queue: {why}")]);
    }
}

#[test]
fn every_spelling_of_a_queue_of_this_machine_is_the_same_queue() {
    for spelling in [
        r"PRIVATE$\Orders",
        r"bridge01\private$\orders",
        r"BRIDGE01.corp.example\Private$\ORDERS",
        r".\private$\orders",
        r"localhost\private$\orders",
        r"DIRECT=OS:bridge01\private$\orders",
        r"direct=tcp:10.1.2.3\PRIVATE$\orders",
        r"Direct=Tcp:127.0.0.1\private$\orders",
    ] {
        let second = ROUTE.replace(r"private$\orders", spelling);
        let lines = ConfigFiles::new(MAIN).with("routes/orders.toml", ROUTE).with("routes/zz.toml", &second).problems();
        let [line] = lines.as_slice() else { panic!("{spelling}: {lines:?}") };
        assert!(line.starts_with("routes/zz.toml:2: from.queue: private$\\"), "{line}");
        assert!(line.ends_with(" is also the queue of route \"orders\" (routes/orders.toml)"), "{line}");
    }
    let public = ROUTE.replace(r"private$\orders", "orders");
    assert_eq!(
        ConfigFiles::new(MAIN).with("routes/orders.toml", ROUTE).with("routes/zz.toml", &public).problems(),
        NOTHING
    );
}

#[test]
fn conflicts_between_routes_are_reported() {
    let other = |extra: &str| ROUTE.replace("orders", "other").replace("[to]", &format!("{extra}\n[to]"));
    let lines = ConfigFiles::new(MAIN)
        .with("routes/a.toml", &route_from("private_id = 10"))
        .with("routes/b.toml", &other("private_id = 0xa"))
        .with("routes/A.toml", &other("").replace("other", "third"))
        .problems();
    assert_eq!(
        lines,
        [
            "routes/a.toml: the file's name differs only in case from that of route \"A\" (routes/A.toml)",
            "routes/b.toml:3: from.private_id: 10 is also the number of route \"a\" (routes/a.toml)",
        ]
    );
    let guid = "guid = \"a0c5c6a0-3c1e-4b53-9f4e-2f3c0d6f1b7a\"";
    let lines = ConfigFiles::new(MAIN)
        .with("routes/a.toml", &route_from(guid).replace("private$\\", ""))
        .with("routes/b.toml", &other(&guid.to_uppercase().replace("GUID", "guid")).replace("private$\\", ""))
        .problems();
    assert_eq!(
        lines,
        [
            "routes/b.toml:3: from.guid: a0c5c6a0-3c1e-4b53-9f4e-2f3c0d6f1b7a is also the GUID of route \"a\" (routes/a.toml)",
        ]
    );
}
