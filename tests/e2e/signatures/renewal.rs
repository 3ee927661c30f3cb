//! A sender renews its certificate while its messages are in the bridge.

use mqbridge::internals::security::SignatureVersion;
use msmq::wire::UserMessage;

use crate::harness::broker::QueueConsumer;
use crate::harness::process::{mqbridge, route};
use crate::harness::sender::{deliver, message, runtime};
use crate::harness::setup::{Builder, Setup};
use crate::harness::vectors::{self, certificate};
use crate::harness::virtual_host::VirtualHost;

fn run(setup: &Setup, arguments: &[&str]) -> String {
    let output = mqbridge(arguments).arg("--config").arg(setup.config()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn verified_messages_are_replayed_after_their_sender_has_renewed_its_certificate() {
    let host = VirtualHost::new();
    let runtime = runtime();
    runtime.block_on(async { QueueConsumer::declare(&host.uri(), "orders").await.unbind().await });
    let from = "authenticate = 'required'\nignore_expiry = true";
    let orders = route("orders", "orders", "k", from, "[on_failure]\nunroutable = ';failed'");
    let user = "[[user]]\nsid = 'S-1-5-21-1552933431-374529340-4150820168-1104'\nname = 'a'\ncertificates = ['a.der']";
    let builder = Builder::with_broker(&host.uri()).table("[directory]\nkind = 'file'").directory(user);
    let setup = builder.route("orders", &orders).build();
    setup.write("a.der", certificate("user-a-1024-internal").der());
    let bridge = setup.spawn();
    let signed = |ordinal| {
        let mut order = UserMessage { security: vectors::message(b"").security, ..message("orders", ordinal) };
        vectors::sign(&mut order, SignatureVersion::V2);
        order
    };
    deliver(bridge.address, &[1, 2, 3].map(signed));
    bridge.wait_for_events("message_set_aside", 3);

    setup.write("a.der", certificate("user-a-2048-internal").der());
    run(&setup, &["reload"]);
    let consumer = runtime.block_on(QueueConsumer::declare(&host.uri(), "orders"));
    let replayed = run(&setup, &["queue", "replay", "failed"]);
    assert!(replayed.starts_with("3 messages"), "{replayed}");
    assert!(runtime.block_on(consumer.receive(3)).iter().all(|it| it.flag("msmq-authenticated") == Some(true)));
}
