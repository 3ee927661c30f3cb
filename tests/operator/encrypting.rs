//! The key files that `send --encrypt` accepts.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use crate::harness::process::{NO_BROKER, route};
use crate::harness::setup::Setup;
use crate::harness::streaming_command::{ORDERS, StreamingCommand, done, key_file, run, send};

/// Encodes text as the `>` operator of Windows PowerShell 5.1 does.
fn as_powershell_saves(text: &str) -> Vec<u8> {
    format!("\u{feff}{}", text.replace('\n', "  \r\n")).encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn the_output_of_id_gives_the_key_of_the_ciphers_provider() {
    let keys = "[keys]\nprivate_key_file = \"aes.pem\"\n[keys.enhanced]\nprivate_key_file = \"enhanced.pem\"";
    let setup = Setup::with_broker(NO_BROKER, keys, &[("orders", &route("orders", "x", "x", "", ""))]);
    let path = |name: &str| setup.path().join(name).to_str().unwrap().to_owned();
    for (name, vector) in [("aes.pem", "qm-local-2048.pem"), ("enhanced.pem", "qm-other-1024.pem")] {
        fs::copy(key_file(vector), path(name)).unwrap();
        fs::set_permissions(path(name), fs::Permissions::from_mode(0o600)).unwrap();
    }
    let config = path("mqbridge.toml");
    done(&["init", "--config", &config]);
    let (text, json) = (done(&["id", "--config", &config]), done(&["id", "--json", "--config", &config]));
    let saved = [
        as_powershell_saves(&text),
        as_powershell_saves(&json),
        format!("\u{feff}{json}").into_bytes(),
        text.into_bytes(),
        done(&["key", "show", "--config", &config]).into_bytes(),
    ];
    for (cipher, key) in [("aes256", "aes.pem"), ("rc2", "enhanced.pem")] {
        let receiver = StreamingCommand::receive(&["--json", "--key", &path(key)]);
        for bytes in &saved {
            fs::write(path("id.txt"), bytes).unwrap();
            send(
                receiver.address(),
                ORDERS,
                &["--body", "a secret", "--encrypt", &format!("{cipher},{}", path("id.txt"))],
            );
        }
        let (host, encrypt) = (receiver.address().to_string(), format!("{cipher},-"));
        let piped = ["send", "--host", &host, "--to", ORDERS, "--body", "a secret", "--encrypt", &encrypt];
        assert_eq!(run(&piped, json.as_bytes()).code, Some(0));
        let objects = receiver.interrupt().objects();
        assert_eq!(objects.len(), saved.len() + 1);
        assert!(objects.iter().all(|object| object["body"] == "a secret"), "{objects:#?}");
    }
}

#[test]
fn a_new_key_comes_with_its_public_key_on_request() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    assert!(
        done(&["key", "new", &path("billing.pem"), "--public", &path("billing.pub")]).contains(&path("billing.pub"))
    );
    let public = fs::read_to_string(path("billing.pub")).unwrap();
    assert!(public.starts_with("-----BEGIN PUBLIC KEY-----\n"));
    let receiver = StreamingCommand::receive(&["--count", "1", "--json", "--key", &path("billing.pem")]);
    send(receiver.address(), ORDERS, &["--body", "secret", "--encrypt", &format!("aes256,{}", path("billing.pub"))]);
    assert_eq!(receiver.wait().objects()[0]["body"], "secret");

    let clash = run(&["key", "new", &path("billing.key"), "--public", &path("billing.pub")], b"");
    assert!(clash.code == Some(1) && clash.err.contains("billing.pub exists already"), "{clash:?}");
    assert!(!fs::exists(path("billing.key")).unwrap());
    done(&["key", "new", &path("billing.key")]);
    assert_eq!(fs::read_to_string(path("billing.pub")).unwrap(), public);
}

#[test]
fn a_file_without_a_usable_key_is_explained() {
    let receiver = StreamingCommand::receive(&[]);
    let host = receiver.address().to_string();
    let send = ["send", "--host", &host, "--to", ORDERS, "--encrypt", "aes256,-"];
    for (input, expected) in [
        (&b""[..], "standard input is empty"),
        (b"name bridge01\n", "or the output of \"mqbridge id\""),
        (b"{\"name\": 1}", "is not the output of \"mqbridge id --json\""),
        (br#"{"public_keys": [{"providers": ["base"], "pem": ""}]}"#, "no key for the aes provider"),
        (&vec![b'a'; 2 << 20], "too large for a key"),
    ] {
        let ended = run(&send, input);
        assert!(ended.code == Some(1) && ended.err.contains(expected), "{ended:?}");
    }
    let twice = run(&[&send[..], &["--body-file", "-"]].concat(), b"");
    assert!(twice.code == Some(2) && twice.err.contains("only one option can read standard input"), "{twice:?}");
    assert_eq!(receiver.interrupt().out, "");
}
