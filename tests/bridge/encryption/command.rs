//! `mqbridge send` signs and encrypts messages the way other queue managers do.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use connector_api::{Body, Value};

use super::fixture::{ALL_KEYS, KeyedBridge};
use super::reencryption::route;
use crate::harness::vectors::key;

fn send(setup: &KeyedBridge, more: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_mqbridge"));
    command.args(["send", "--to", r"DIRECT=TCP:127.0.0.1\private$\orders", "--body", "from the command line"]);
    command.args(["--port", &setup.address.port().to_string()]).args(more).output().unwrap()
}

/// Returns the path of a key file from the test vectors.
fn vector(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/vectors/keys").join(name)
}

fn pair(first: &Path, second: &Path) -> String {
    format!("{},{}", first.display(), second.display())
}

#[tokio::test(flavor = "multi_thread")]
async fn send_signs_and_encrypts_a_message() {
    let setup = KeyedBridge::start(&route(""), ALL_KEYS).await;
    let files = tempfile::tempdir().unwrap();
    let receiver = files.path().join("bridge01.pem");
    std::fs::write(&receiver, key("qm-local-2048").public().to_pem().unwrap()).unwrap();
    let sign = pair(&vector("user-a-1024.pem"), &vector("user-a-1024-internal.der"));
    let encrypt = format!("aes192,{}", receiver.display());
    let (sign, encrypt) = (["--sign", &sign], ["--encrypt", &encrypt]);
    for (number, more) in [vec![], sign.to_vec(), encrypt.to_vec(), [sign, encrypt].concat()].iter().enumerate() {
        let output = send(&setup, &[more.as_slice(), &["--count", "2"]].concat());
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        for message in &setup.arrived(2 * number + 2).await[2 * number..] {
            assert_eq!(message.body, Body::Clear("from the command line".into()), "{more:?}");
            let verified = message.headers.get("msmq-certificate-verified") == Some(&Value::Bool(true));
            assert_eq!(verified, more.contains(&"--sign"), "{more:?}");
        }
    }
}

/// The receiving route requires encryption, so a delivery proves that the message was encrypted.
#[tokio::test(flavor = "multi_thread")]
async fn send_encrypts_the_body_on_the_wire() {
    let strict = route("").replace("ignore_expiry", "ciphers = [\"rc4\"]\nprivacy = \"required\"\nignore_expiry");
    let setup = KeyedBridge::start(&strict, ALL_KEYS).await;
    let files = tempfile::tempdir().unwrap();
    let receiver = files.path().join("bridge01.blob");
    std::fs::write(&receiver, key("qm-local-1024").public().to_blob()).unwrap();
    let encrypt = |cipher| format!("{cipher},{}", receiver.display());
    assert!(send(&setup, &[]).status.success());
    assert!(send(&setup, &["--encrypt", &encrypt("aes128")]).status.success());
    assert!(send(&setup, &["--label", "rc4", "--encrypt", &encrypt("rc4")]).status.success());
    let arrived = setup.arrived(1).await;
    assert_eq!(arrived[0].headers.get("msmq-label"), Some(&Value::Text("rc4".to_owned())));
    assert_eq!(
        setup.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).routes[0].rejected_messages,
        2
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_key_files_are_reported() {
    let setup = KeyedBridge::start(&route(""), ALL_KEYS).await;
    let private = vector("user-a-1024.pem");
    let other = pair(&private, &vector("user-b-1024-internal.der"));
    let certificate_for_key = format!("aes256,{}", vector("user-a-1024-internal.der").display());
    for (more, expected) in [
        (["--sign", &other], "user-b-1024-internal.der does not match the key "),
        (["--sign", "absent.pem,absent.der"], "absent.pem can't be read: "),
        (["--encrypt", &certificate_for_key], "user-a-1024-internal.der is not an RSA public key"),
    ] {
        let output = send(&setup, &more);
        let err = String::from_utf8(output.stderr).unwrap();
        assert!(!output.status.success() && err.contains(expected), "{err}");
    }
    assert!(setup.system.arrived().is_empty());
}
