//! `--report` of `route rehearse` and `check --online`.

use serde_json::json;

use super::*;

const COMMANDS: [&[&str]; 2] = [&["route", "rehearse", "orders"], &["check", "--online"]];

/// Runs a command that fails, and returns its report.
fn report(operator: &Operator, command: &[&str], flags: &[&str]) -> (String, Value) {
    let (code, _, err) = operator.run(&[command, &["--report", "report.json"], flags].concat());
    assert!(code == 1 && err.contains("wrote the report report.json"), "{err}");
    let file = operator.0.path().join("report.json");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    let text = fs::read_to_string(&file).unwrap();
    fs::remove_file(file).unwrap();
    let parsed = serde_json::from_str(&text).unwrap();
    (text, parsed)
}

/// Returns each step as its purpose, its PDU types and its status.
fn steps(report: &Value) -> Vec<String> {
    let describe = |step: &Value| {
        let pdus = ["sent", "received"].into_iter().flat_map(|direction| step[direction].as_array().unwrap());
        let words = [&step["step"]].into_iter().chain(pdus.map(|pdu| &pdu["type"])).chain([&step["status"]]);
        words.filter_map(Value::as_str).collect::<Vec<_>>().join(", ")
    };
    report["queues"][0]["steps"].as_array().unwrap().iter().map(describe).collect()
}

#[test]
fn a_report_has_the_versions_and_each_step_up_to_the_failure() {
    let server = windows(&["orders"]);
    server.set_dialect(Dialect { denied: 0xC000_0022, ..Dialect::default() });
    server.set_rights(ORDERS, ACCOUNT, Rights::None);
    let operator = Operator::new().pull("win01", &server, "s3cret", &["orders"]);
    for command in COMMANDS {
        let (text, report) = report(&operator, command, &[]);
        let expected = [
            "resolving the host name",
            "connecting",
            "asking the endpoint mapper, bind, bind_ack",
            "asking the endpoint mapper, request, response, 0x00000000",
            "connecting",
            "logging in, bind, auth3, bind_ack",
            "opening the queue, request, fault, STATUS_ACCESS_DENIED, 0xC0000022",
        ];
        assert_eq!(steps(&report), expected);
        let (queue, version) = (&report["queues"][0], report["mqbridge"].as_str().unwrap());
        assert_eq!(queue["steps"][6]["received"][0]["bytes"], 32);
        assert_eq!((&queue["login"], &queue["steps"][6]["port"]), (&json!("ntlm"), &json!(server.rpc_port())));
        assert!(version.starts_with(env!("CARGO_PKG_VERSION")) && !text.contains("s3cret"), "{text}");
    }
}

#[test]
fn a_report_outlines_unreadable_packets_and_has_content_only_on_request() {
    let server = windows(&["orders"]);
    let form =
        |ordinal| QueueForm { label: "Mrs Miller".to_owned(), ..QueueForm::new(ordinal, "diagnosis ".repeat(2000)) };
    let packet = form(1).build();
    server.push(ORDERS, packet.slice(..packet.len() - 400));
    server.push(ORDERS, packet.slice(..packet.len() - 800));
    server.push_backlog(ORDERS, 200, move |number| form(number as u32 + 2).build());
    let operator = Operator::new().pull("win01", &server, "s3cret", &["orders"]);
    for command in COMMANDS {
        let (text, plain) = report(&operator, command, &[]);
        let [unreadable] = &plain["queues"][0]["unreadable_packets"].as_array().unwrap()[..] else { panic!("{text}") };
        assert_eq!(
            (&unreadable["outline"]["field"], &unreadable["base64"]),
            (&json!("BaseHeader.PacketSize"), &Value::Null)
        );
        assert!(!text.contains("Miller") && !text.contains("diagnosis") && steps(&plain).len() <= 64, "{text}");
        let peek =
            plain["queues"][0]["steps"].as_array().unwrap().iter().find(|step| step["step"] == "peeking").unwrap();
        assert_eq!(peek["received"][0]["fragments"], 4);

        let (_, full) = report(&operator, command, &["--with-content"]);
        assert!(full["queues"][0]["unreadable_packets"][0]["base64"].as_str().unwrap().len() > packet.len());
    }
    assert_has(&report(&operator, COMMANDS[0], &["--with-content"]).0, &["Mrs Miller", "diagnosis"]);
}

#[test]
fn a_report_that_cannot_be_written_costs_no_login() {
    let server = windows(&["orders"]);
    let operator = Operator::new().pull("win01", &server, "s3cret", &["orders"]);
    for command in COMMANDS {
        for (file, why) in [("mqbridge.toml", "already exists"), ("missing/report.json", "folder does not exist")] {
            let (code, _, err) = operator.run(&[command, &["--report", file]].concat());
            assert!(code == 1 && err.contains(why), "{err}");
        }
    }
    assert_eq!((operator.run(&["check", "--report", "report.json"]).0, server.connections()), (2, 0));
}
