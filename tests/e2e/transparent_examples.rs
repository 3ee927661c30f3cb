//! The consumers and publishers of `examples/transparent`, with a real bridge and broker.

mod cases;
mod csharp;

use std::fs;
use std::process::{Child, Command};

use lapin::BasicProperties;
use msmq::wire::{SenderId, UserMessage};
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use test_support::hex;
use testkit::SharedBroker;

use self::cases::{AmqpMessage, CASES, consumer_files};
use self::csharp::Driver;
use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::broker::{Publisher, unique};
use crate::harness::process::{RETURNING, return_route, until};
use crate::harness::sender::{encoded, runtime};
use crate::harness::setup::Setup;
use crate::harness::streaming_command::key_file;
use crate::harness::vectors;
use crate::message_format::python;

const CONSUMER: &str = "examples/transparent/consumer.py";
const PUBLISHER: &str = "examples/transparent/publisher.py";
const CLIENTS: &str = "tests/e2e/transparent_examples/clients.py";
const TRANSPARENT: &str = "[security]\nmode = 'transparent'\n";
const WINDOWS_KEY: &str = "qm-other-1024";

#[test]
fn the_python_consumer_accepts_only_genuine_messages_with_each_client() {
    let count = CASES.len().to_string();
    for client in ["pika", "aio-pika", "kombu"] {
        let queue = declared();
        publish(&queue, CASES.iter().map(|case| &case.message));
        let output = output_of(script(CLIENTS).args([client, "consume", &queue, &count]).args(consumer_files()));
        assert_answers(client, &output);
    }
}

#[test]
fn the_python_consumer_prints_what_it_accepts_and_keeps_the_rest() {
    let queue = declared();
    let names = ["an untrusted certificate", "an unsigned message", "mqbridge send"];
    let sent = names.map(|name| &CASES.iter().find(|case| case.name == name).unwrap().message);
    publish(&queue, sent);
    let output = NamedTempFile::new().unwrap();
    let mut command = script(CONSUMER);
    command.arg(&queue).args(consumer_files()).stdout(output.reopen().unwrap());
    let _consumer = KillOnDrop(command.spawn().unwrap());
    let refused = format!("{queue}.refused");
    let expected = format!(
        "moved a message to {refused}: its certificate is not one of the trusted ones\n\
         moved a message to {refused}: it is not signed\nsignature 2.0, label , body secret\n"
    );
    until("the consumer has printed all", || fs::read_to_string(&output).unwrap() == expected);
    let uri = SharedBroker::uri().unwrap();
    let kept = runtime().block_on(async { Publisher::connect(&uri).await.take(&refused, 2).await });
    for (kept, sent) in kept.iter().map(|it| &it.0).zip(sent) {
        let key = &kept.properties.headers().as_ref().unwrap().inner()["msmq-dest-symm-key"];
        assert_eq!((&kept.data, key), (&sent.body, &sent.headers["msmq-dest-symm-key"]));
    }
}

#[test]
fn the_python_consumer_names_a_wrong_file() {
    let key = key_file("user-a-1024.pem");
    let elliptic = key_file("user-a-p256-external.der");
    let folder = tempfile::tempdir().unwrap();
    let [wide_key, bundle] = ["utf16.pem", "bundle.pem"].map(|name| folder.path().join(name).display().to_string());
    let text = format!("\u{FEFF}{}", fs::read_to_string(&key).unwrap());
    fs::write(&wide_key, text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()).unwrap();
    fs::write(&bundle, "-----BEGIN CERTIFICATE-----\n".repeat(2)).unwrap();
    for (files, error) in [
        (["absent.pem", &elliptic], "absent.pem: No such file or directory\n".to_owned()),
        ([&elliptic, &key], format!("{elliptic}: not an RSA private key (PEM, without a password)\n")),
        ([&key, &elliptic], format!("{elliptic}: not an RSA certificate (PEM or DER)\n")),
        ([&wide_key, &bundle], format!("{bundle}: has several certificates; give each its own file\n")),
    ] {
        let output = script(CONSUMER).arg("invoices").args(files).output().unwrap();
        assert_eq!((output.status.code(), String::from_utf8(output.stderr).unwrap()), (Some(1), error));
    }
}

#[test]
fn windows_accepts_the_python_publisher_with_each_client() {
    assert_windows_accepts(|queue, arguments| {
        output_of(script(PUBLISHER).arg(queue).args(arguments));
    });
    for client in ["aio-pika", "kombu"] {
        assert_windows_accepts(|queue, arguments| {
            output_of(script(CLIENTS).args([client, "publish", queue]).args(arguments));
        });
    }
}

#[test]
fn the_csharp_consumer_accepts_only_genuine_messages_and_windows_accepts_the_publisher() {
    let Some(dotnet) = testkit::require("dotnet", testkit::dotnet()) else { return };
    let driver = Driver::build(dotnet);
    assert_answers("C#", &driver.consume(&CASES));
    assert_windows_accepts(|queue, arguments| publish(queue, [&driver.seal(arguments)]));
}

fn assert_answers(consumer: &str, output: &str) {
    assert_eq!(output.lines().count(), CASES.len(), "{consumer}");
    for (case, line) in CASES.iter().zip(output.lines()) {
        let result: Value = line.parse().unwrap();
        let is_cache_right = case.unwraps.is_none_or(|unwraps| result["unwrapped"] == unwraps);
        let is_right = result["answer"] == case.answer || case.answer.is_null() && result["answer"].is_string();
        assert!(is_right && is_cache_right, "{consumer}, {}: {line:.300}", case.name);
    }
}

/// `publisher` gets the queue of a transparent route, and the other arguments of the example's command line.
fn assert_windows_accepts(publisher: impl Fn(&str, &[&str])) {
    const SID: &str = "S-1-5-21-1-2-3-1104";
    let queue = declared();
    let route = return_route(&queue, r"DIRECT=OS:win01\private$\orders", "", TRANSPARENT);
    let setup = Setup::with_broker(&SharedBroker::uri().unwrap(), RETURNING, &[("out", &route)]);
    let public_key = setup.path().join("win01.pub");
    fs::write(&public_key, vectors::key(WINDOWS_KEY).public().to_pem().unwrap()).unwrap();
    let windows = BlockingMachine::known_to(&setup, "win01");
    let _bridge = setup.spawn();
    let send = |label: &str, signing: &[&str]| {
        let before = windows.messages().len();
        publisher(&queue, &[&[public_key.to_str().unwrap(), label, "paid"], signing].concat());
        windows.wait_for(before + 1).remove(before)
    };
    let key = key_file("user-a-2048.pem");
    let certificate = key_file("user-a-2048-internal.der");
    let signing = [key.as_str(), certificate.as_str()];
    for (label, is_signed) in [("receipt", false), ("Grüße 🙂", true), ("", true)] {
        let message = send(label, if is_signed { &signing } else { &[] });
        assert!(message.is_recoverable());
        let expected = json!({
            "signature": is_signed.then_some("1.0"),
            "hash": is_signed.then_some("SHA-512"),
            "sender": null,
            "cipher": "AES-256",
            "label": label,
            "body": hex::encode(b"paid"),
        });
        assert_eq!(judge(&message), expected);
    }
    // The judge would need a domain to look up the account.
    let security = send("receipt", &[&key, &certificate, SID]).security.unwrap();
    assert_eq!(security.sender().unwrap(), SenderId::Sid(SID.parse().unwrap()));
}

/// Returns the result of the checks that the specification prescribes for Windows.
fn judge(message: &UserMessage) -> Value {
    let packet = NamedTempFile::new().unwrap();
    fs::write(&packet, encoded(message)).unwrap();
    let key = key_file(&format!("{WINDOWS_KEY}.pem"));
    output_of(script("tests/domain/judge").args(["receive", "--key", &key]).arg(packet.path())).parse().unwrap()
}

fn declared() -> String {
    let uri = SharedBroker::uri().unwrap();
    let queue = unique("example");
    runtime().block_on(async { Publisher::connect(&uri).await.declare(&queue, None).await });
    queue
}

fn publish<'a>(queue: &str, messages: impl IntoIterator<Item = &'a AmqpMessage>) {
    let uri = SharedBroker::uri().unwrap();
    let messages = messages.into_iter().map(|AmqpMessage { headers, body }| {
        (BasicProperties::default().with_delivery_mode(2).with_headers(headers.clone().into()), body)
    });
    runtime().block_on(async { Publisher::connect(&uri).await.publish_all(queue, messages).await });
}

fn script(path: &str) -> Command {
    let mut command = Command::new(python());
    command.args(["-B", path]).env("PYTHONPATH", "examples/transparent");
    command.env("RABBIT_URI", SharedBroker::uri().unwrap());
    command
}

fn output_of(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{command:?}: {text:.2000}{}", String::from_utf8_lossy(&output.stderr));
    text
}

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).unwrap();
    }
}
