//! What a reload or a restart says about waiting messages when a route gets more protection, and whether its advice works.

use lapin::BasicProperties;
use test_support::machine::FakeQueueManager;

use crate::harness::broker::Publisher;
use crate::harness::process::{NO_BROKER, mqbridge, return_route, route, status, until};
use crate::harness::setup::{Builder, Setup};
use crate::harness::vectors::key;
use crate::harness::virtual_host::VirtualHost;

fn run(setup: &Setup, command: &str) -> String {
    let arguments: Vec<_> = command.split(' ').map(|word| word.trim_matches('\'')).collect();
    let output = mqbridge(&arguments).arg("--config").arg(setup.config()).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

fn follow(setup: &Setup, advice: &str) -> String {
    advice.split('"').filter_map(|quoted| quoted.strip_prefix("mqbridge ")).map(|command| run(setup, command)).collect()
}

fn wait_for_three(setup: &Setup, kind: &str) {
    until(kind, || {
        status(setup)["queues"].as_array().unwrap().iter().any(|it| it["kind"] == kind && it["messages"] == 3)
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_and_waiting_messages_reach_windows_with_the_added_protection() {
    const EXPIRING: &str = "time_to_reach_queue = '3s'";
    const QUEUE: &str = r"DIRECT=OS:win01\private$\q";
    for (queue, to, new_name) in [
        (QUEUE, EXPIRING, "out"),
        (QUEUE, "delivery = 'transactional'", "out"),
        (QUEUE, "", "renamed"),
        ("{reply_to}", "", "renamed"),
    ] {
        let vhost = VirtualHost::new();
        let client = Publisher::connect(&vhost.uri()).await;
        client.declare("out", None).await;
        let mut windows = FakeQueueManager::new("win01");
        let plain = return_route("out", queue, "settle_after = '1s'", to);
        let machine = format!(
            "[[machine]]\nguid = '{}'\nname = 'win01'\naddresses = ['{}']\nkey_files = ['key.pem']",
            windows.guid, windows.address
        );
        let builder =
            Builder::with_broker(&vhost.uri()).impatient().table("[directory]\nkind = 'file'").directory(&machine);
        let setup =
            builder.file("key.pem", &key("qm-other-1024").public().to_pem().unwrap()).route("out", &plain).build();
        let mut bridge = setup.spawn();
        for id in ["1", "2", "3"] {
            client
                .publish(
                    "out",
                    BasicProperties::default().with_message_id(id.into()).with_reply_to(QUEUE.into()),
                    b"secret",
                )
                .await;
        }
        wait_for_three(&setup, if to == EXPIRING { "dead-letter" } else { "outgoing" });
        let list = ["list_queues", "--silent", "-p", &vhost.name, "messages"];
        until("the broker no longer has them", || vhost.broker.rabbitmqctl(&list).unwrap().trim() == "0");
        std::fs::remove_file(setup.path().join("routes/out.toml")).unwrap();
        let protected = format!("{plain}\n[security]\nencrypt = 'aes256'\nsign = true\nsign_as = 'anonymous'");
        setup.write(&format!("routes/{new_name}.toml"), protected);
        let said = run(&setup, "reload");
        if to == EXPIRING {
            assert!(said.contains("the added protection applies to new and replayed messages"), "{said}");
            windows.switch_on().await;
            // On a busy machine, they can expire once more.
            until("they have arrived", || {
                run(&setup, "queue replay out");
                windows.inbox.messages().len() >= 3
            });
        } else {
            assert!(said.contains("up to 3 messages"), "{said}");
            assert!(bridge.stop().success());
            bridge = setup.spawn();
            bridge.wait_for(|line| line["reason"].as_str().is_some_and(|it| it.contains("up to 3 messages")));
            follow(&setup, &said);
            assert!(!run(&setup, "reload").contains("protection"));
            windows.switch_on().await;
        }
        assert!(windows.wait_for(3).await.iter().all(|message| message.is_encrypted() && message.is_signed()), "{to}");
        bridge.kill();
    }
}

#[test]
fn accepted_messages_can_be_checked_again_as_the_reload_advises() {
    let setup = Setup::with_broker(NO_BROKER, "", &[("orders", &route("orders", "x", "x", "", ""))]);
    let bridge = setup.spawn();
    let queue = r"DIRECT=OS:bridge01\private$\orders";
    let sent =
        mqbridge(&["send", "--to", queue, "--count", "3", "--host", &bridge.address.to_string()]).output().unwrap();
    assert!(sent.status.success(), "{sent:?}");
    wait_for_three(&setup, "route");
    setup.write("routes/orders.toml", route("orders", "x", "x", "privacy = 'required'", ""));
    let said = run(&setup, "reload");
    assert!(said.contains("already accepted 3 messages"), "{said}");
    let done = follow(&setup, &said);
    assert!(done.contains("the body is not encrypted"), "{done}");
    wait_for_three(&setup, "sub-queue");
}
