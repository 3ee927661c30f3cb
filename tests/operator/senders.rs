//! The status and the log of the real process name machines and users.

use mqbridge::internals::security::SignatureVersion;
use msmq::wire::{Guid, UserMessage};
use serde_json::{Value, json};
use test_support::json_docs;

use crate::harness::process::{NO_BROKER, eventually, route, status};
use crate::harness::sender::{deliver, message, source};
use crate::harness::setup::{Builder, Setup};
use crate::harness::streaming_command::{done, key_file};
use crate::harness::vectors;

const USER: &str = "S-1-5-21-1552933431-374529340-4150820168-1104";

fn senders(setup: &Setup, more: &[&str]) -> String {
    done(&[&["status", "--senders", "--config", setup.config().to_str().unwrap()], more].concat())
}

fn listed(setup: &Setup) -> Value {
    serde_json::from_str(&senders(setup, &["--json"])).unwrap()
}

#[test]
fn a_sender_has_its_names_in_the_list_the_log_and_the_problems() {
    let certificate = key_file("user-a-1024-internal.der");
    let setup = Builder::with_broker(NO_BROKER)
        .table("[directory]\nkind = 'file'\n[addresses]\nsite03 = '127.0.0.1'\nsite04 = '127.0.0.4'")
        .directory(&format!("[[user]]\nsid = '{USER}'\nname = 'CORP\\lab03'\ncertificates = ['{certificate}']\n"))
        .route("orders", &route("orders", "", "orders", "", ""))
        .build();
    let bridge = setup.spawn();
    let signed = |queue, ordinal| {
        let mut signed = UserMessage { security: vectors::message(b"").security, ..message(queue, ordinal) };
        vectors::sign(&mut signed, SignatureVersion::V2);
        signed
    };
    deliver(bridge.address, &[signed("orders", 1), signed("nowhere", 2)]);

    let refused = bridge.wait_for_event("message_refused");
    assert_eq!((&refused["source_name"], &refused["sender_name"]), (&json!("site03"), &json!(r"CORP\lab03")));
    let problems = status(&setup)["problems"].to_string();
    assert!(problems.contains("1 message from site03 at 127.0.0.1 failed"), "{problems}");
    let text = senders(&setup, &[]);
    for part in ["site03", "never", &format!("queue manager {}, route orders", source()), r"last signed by CORP\lab03"]
    {
        assert!(text.contains(part), "{part}: {text}");
    }
    let mut before = listed(&setup);
    json_docs::compare("status", "--senders", &before);
    let [site03, site04] = &before["senders"].as_array().unwrap()[..] else { panic!("{before}") };
    assert_eq!((&site03["accepted_messages"], &site03["failed_messages"]), (&json!(1), &json!(1)));
    assert_eq!((&site04["name"], &site04["last_message_at"]), (&json!("site04"), &Value::Null));

    assert!(bridge.stop().success());
    let _bridge = setup.spawn();
    let after =
        eventually("the addresses are resolved", || Some(listed(&setup)).filter(|it| it["senders"][1].is_object()));
    for field in ["name", "address", "source_machine", "last_message_at", "routes", "sender_name", "certificate"] {
        assert_eq!(after["senders"][0][field], before["senders"][0][field].take(), "{field}");
    }
}

#[test]
fn ten_thousand_machines_are_listed_after_a_restart_and_take_less_than_10_mib() {
    const MACHINES: u32 = 10_000;
    /// What so many machines cost without the list.
    const DUPLICATE_HISTORY: u64 = 2_700_000;
    let setup = Setup::with_broker(NO_BROKER, "", &[("orders", &route("orders", "", "orders", "", ""))]);
    let bridge = setup.spawn();
    let without = bridge.memory();
    let from = |machine: u32| {
        let mut message = message("orders", 1);
        message.user.source_queue_manager = Guid::derived(source(), &machine.to_string());
        message
    };
    deliver(bridge.address, &(0..MACHINES).map(from).collect::<Vec<_>>());
    done(&["queue", "purge", r"private$\orders", "--yes", "--config", setup.config().to_str().unwrap()]);
    assert!(bridge.stop().success());

    let bridge = setup.spawn();
    let growth = bridge.memory().saturating_sub(without + DUPLICATE_HISTORY);
    println!("{growth} bytes");
    assert!(growth < 10 << 20, "{growth} bytes");
    assert_eq!(listed(&setup)["senders"].as_array().unwrap().len(), MACHINES as usize);
}
