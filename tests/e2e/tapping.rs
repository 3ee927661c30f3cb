//! `mqbridge tap`, on a bridge between RabbitMQ and `mqbridge receive`.

use base64ct::{Base64, Encoding};
use lapin::BasicProperties;
use serde_json::{Value, json};
use test_support::json_docs;
use testkit::SharedBroker;

use crate::harness::broker::{Publisher, QueueConsumer, unique};
use crate::harness::process::{NO_BROKER, RETURNING, return_route, route, status, until};
use crate::harness::sender::{runtime, source};
use crate::harness::setup::Setup;
use crate::harness::streaming_command::{ORDERS, StreamingCommand, done, key_file, run, send, signer};

fn command(setup: &Setup, words: &[&str]) -> Vec<String> {
    let config = ["--config", setup.config().to_str().unwrap()].map(str::to_owned);
    words.iter().map(ToString::to_string).chain(config).collect()
}

fn words(command: &[String]) -> Vec<&str> {
    command.iter().map(String::as_str).collect()
}

fn unread_tap(setup: &Setup, more: &[&str]) -> StreamingCommand {
    let tap = StreamingCommand::unread(&words(&command(setup, &[&["tap"], more].concat())));
    assert!(tap.greeting.starts_with("tapping "), "{}", tap.greeting);
    tap
}

fn tap(setup: &Setup, more: &[&str]) -> StreamingCommand {
    let mut tap = unread_tap(setup, more);
    tap.read();
    tap
}

fn fields(object: &Value, names: &[&str]) -> Value {
    names.iter().map(|name| object[*name].clone()).collect()
}

#[test]
fn messages_to_rabbitmq_are_shown_as_they_are_published() {
    const SEALED: &str = r"DIRECT=OS:bridge01\private$\sealed";
    let (uri, sink, runtime) = (SharedBroker::uri().unwrap(), unique("tapped"), runtime());
    let application = runtime.block_on(QueueConsumer::declare(&uri, &sink));
    let transparent = route("sealed", &sink, "s", "", "[security]\nmode = \"transparent\"");
    let setup = Setup::with_broker(
        &uri,
        "",
        &[("orders", &route("orders", &sink, "{label}", "", "")), ("sealed", &transparent)],
    );
    let bridge = setup.spawn();
    let id = setup.path().join("id.txt");
    std::fs::write(&id, done(&words(&command(&setup, &["id"])))).unwrap();
    let (encrypt, signer) = (format!("aes256,{}", id.display()), signer());
    let with_bodies = tap(&setup, &["--body", "--json", "--count", "4"]);
    let (plain, one_route) = (tap(&setup, &["--count", "4"]), tap(&setup, &["sealed", "--json", "--count", "1"]));

    let mut published = Vec::new();
    for (to, more) in [(ORDERS, &["--sign", &signer, "--label", "a \u{1b}[2J"][..]), (SEALED, &[])] {
        send(bridge.address, to, &[&["--body", "secret", "--encrypt", &encrypt], more].concat());
        published.extend(runtime.block_on(application.receive(1)));
    }
    send(bridge.address, r"DIRECT=OS:bridge01\private$\none", &["--body", "secret"]);
    send(bridge.address, ORDERS, &["--body", "secret", "--label", &"é".repeat(200)]);

    let objects = with_bodies.wait().objects();
    let names = ["route", "outcome", "signed", "encryption_in", "encryption_out", "body"];
    assert_eq!(
        objects.iter().map(|object| fields(object, &names)).collect::<Value>(),
        json!([
            ["orders", "published", true, "aes256", null, "secret"],
            ["sealed", "published", false, "aes256", "aes256", null],
            [null, "refused", null, null, null, null],
            ["orders", "set-aside", false, null, null, null],
        ])
    );
    for (object, published) in objects.iter().zip(&published) {
        json_docs::compare("tap", "--body", object);
        assert_eq!(fields(object, &["message_id", "exchange"]), json!([published.id(), sink]));
        assert_eq!(object["body_base64"], Base64::encode_string(published.body()));
    }
    let only = one_route.wait().objects();
    json_docs::compare("tap", "", &only[0]);
    assert_eq!(only[0]["message_id"], published[1].id());

    let text = plain.wait().out;
    assert!(text.lines().count() == 4 && !text.contains("secret") && !text.contains('\u{1b}'), "{text}");
    assert!(text.contains(" signed=yes encryption=\"arrived as aes256, leaves decrypted\""), "{text}");
    let logged = bridge.wait_for_exactly(1, |line| line["event"] == "tap_attached" && line["bodies"] == true);
    assert_eq!(logged[0]["uid"], rustix::process::getuid().as_raw());
    assert!(logged[0]["pid"].is_u64(), "{logged:?}");
}

#[test]
fn messages_to_msmq_are_shown_as_they_are_sent() {
    let (uri, queue, runtime) = (SharedBroker::uri().unwrap(), unique("tapped"), runtime());
    let publisher = runtime.block_on(Publisher::connect(&uri));
    runtime.block_on(publisher.declare(&queue, None));
    let publish = |id: &str, properties: BasicProperties| {
        runtime.block_on(publisher.publish(&queue, properties.with_message_id(id.into()), b"secret"));
    };
    let key = key_file("qm-local-2048.pem");
    let receiver = StreamingCommand::receive(&["--json", "--count", "3", "--key", &key, "--id", &source().to_string()]);
    let secured = "delivery = \"transactional\"\n[security]\nsign = true\nencrypt = \"aes256\"";
    let replies = return_route(&queue, r"DIRECT=OS:win01\private$\replies", "", secured);
    let setup = Setup::with_broker(&uri, RETURNING, &[("replies", &replies)]);
    setup.know_machine("win01", source(), receiver.address());
    let public =
        mqbridge::internals::security::PrivateKey::from_file(&std::fs::read(&key).unwrap()).unwrap().public().to_pem();
    std::fs::write(setup.path().join("win01.pub"), public.unwrap()).unwrap();
    let directory = setup.path().join("directory.toml");
    std::fs::write(&directory, std::fs::read_to_string(&directory).unwrap() + "key_files = [\"win01.pub\"]\n").unwrap();
    let _bridge = setup.spawn();
    let tap = tap(&setup, &["replies", "--body", "--json", "--count", "4"]);

    let mut headers = lapin::types::FieldTable::default();
    headers.insert("msmq-body-type".into(), lapin::types::AMQPValue::LongString("none".into()));
    publish("bad", BasicProperties::default().with_headers(headers));
    for id in ["1", "2", "3"] {
        publish(id, BasicProperties::default().with_delivery_mode(2));
    }
    let (tapped, received) = (tap.wait().objects(), receiver.wait().objects());
    assert_eq!(fields(&tapped[0], &["outcome", "foreign_id"]), json!(["refused", "bad"]));
    for (tapped, received) in tapped[1..].iter().zip(&received) {
        let names = ["outcome", "signed", "encryption_in", "encryption_out", "body"];
        assert_eq!(fields(tapped, &names), json!(["taken", true, null, "aes256", null]));
        assert_eq!(fields(tapped, &["message_id", "queue"]), fields(received, &["message_id", "queue"]));
        assert_eq!(fields(received, &["delivery", "body"]), json!(["transactional", "secret"]));
        assert_eq!(received["signature_check"]["genuine"], true);
    }
    until("the bridge has the order and final acknowledgments, and keeps only the refused delivery", || {
        let holds_its_share = |queue: &Value| queue["messages"] == u64::from(queue["name"] == "system$;unsendable");
        status(&setup)["queues"].as_array().unwrap().iter().all(holds_its_share)
    });
}

#[test]
fn a_slow_reader_is_notified_of_dropped_events_and_blocks_nothing() {
    const SENT: usize = 200;
    let (uri, sink, runtime) = (SharedBroker::uri().unwrap(), unique("tapped"), runtime());
    let application = runtime.block_on(QueueConsumer::declare(&uri, &sink));
    let setup = Setup::with_broker(&uri, "", &[("orders", &route("orders", &sink, "x", "", ""))]);
    let bridge = setup.spawn();
    let (mut slow, _never_read) = (unread_tap(&setup, &["--body", "--json"]), unread_tap(&setup, &["--body"]));
    send(bridge.address, ORDERS, &["--count", &SENT.to_string(), "--body", &"x".repeat(70_000)]);
    assert_eq!(runtime.block_on(application.receive(SENT)).len(), SENT);
    assert_eq!(status(&setup)["routes"][0]["name"], "orders");

    slow.read();
    let mut lost = 0;
    until("each message is shown or counted", || {
        for notice in slow.notices.try_iter() {
            let (count, _) = notice.split_once(' ').filter(|(_, rest)| rest.contains("not shown")).unwrap();
            lost += count.parse::<usize>().unwrap();
        }
        slow.lines_read() + lost == SENT
    });
    assert!(lost > SENT / 2, "{lost}");
    assert!(bridge.stop().success());
    let objects = slow.wait().objects();
    assert_eq!(fields(&objects[0], &["bytes", "body_cut"]), json!([70_000, true]));
    assert_eq!(objects[0]["body"].as_str().unwrap().len(), 64 << 10);
}

#[test]
fn a_tap_outlives_reloads_and_ends_with_the_bridge() {
    let transactional = |name: &str| route(name, "x", "x", "transactional = true", "");
    let setup =
        Setup::with_broker(NO_BROKER, "", &[("orders", &transactional("orders")), ("later", &transactional("later"))]);
    let absent = run(&words(&command(&setup, &["tap"])), b"");
    assert!(absent.code == Some(1) && absent.err.contains("no bridge answers"), "{absent:?}");
    let bridge = setup.spawn();
    let unknown = run(&words(&command(&setup, &["tap", "ordres"])), b"");
    assert!(unknown.code == Some(1) && unknown.err.contains("\"ordres\"; it has: later, orders"), "{unknown:?}");

    let (endless, counting) = (tap(&setup, &["orders"]), tap(&setup, &["orders", "--count", "2"]));
    std::fs::remove_file(setup.path().join("routes/orders.toml")).unwrap();
    done(&words(&command(&setup, &["reload"])));
    assert!(endless.next_notice().contains("a reload has removed route orders"));
    std::fs::write(setup.path().join("routes/orders.toml"), transactional("orders")).unwrap();
    done(&words(&command(&setup, &["reload"])));
    send(bridge.address, ORDERS, &[]);
    assert!(bridge.stop().success());
    let (endless, counting) = (endless.wait(), counting.wait());
    assert_eq!((endless.code, endless.err.as_str()), (Some(0), "the bridge has stopped\n"));
    assert!(endless.out.contains(" orders failed message_id="), "{}", endless.out);
    assert!(counting.code == Some(1) && counting.err.contains("stopped after 1 of 2 messages"), "{counting:?}");

    let bridge = setup.spawn();
    let cut_off = tap(&setup, &[]);
    bridge.kill();
    let cut_off = cut_off.wait();
    assert!(cut_off.code == Some(1) && cut_off.err.contains("connection to the bridge has ended"), "{cut_off:?}");
}
