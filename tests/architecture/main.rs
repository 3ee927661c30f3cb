//! The rules of ARCHITECTURE.md that the compiler cannot check.
#![cfg(test)]

mod imports;
mod layers;

use std::fs;
use std::path::{Path, PathBuf};

#[test]
fn protocol_and_security_code_does_no_io() {
    let banned = [
        "tokio",
        "std::net::Tcp",
        "std::net::Udp",
        "std::time::Instant",
        "std::time::SystemTime",
        "std::fs",
        "std::thread",
    ];
    assert_no_use("src/security", &banned, &[]);
    assert_no_use("crates/msmq/src", &banned, &["crates/msmq/src/net"]);
    assert_no_use(
        "crates/msmq/src",
        &["crate::net", "super::net"],
        &["crates/msmq/src/net", "crates/msmq/src/compat.rs"],
    );
    assert_no_use(
        "crates/msmq/src/wire",
        &["crate::session", "crate::sequence", "crate::timers", "crate::remote"],
        &[],
    );
    assert_no_use("crates/msmq/src/remote", &["rand::", "crate::session", "crate::sequence"], &[]);
}

#[test]
fn lower_modules_do_not_use_the_network_or_connectors() {
    // Only through `crate::mqqb` and `crate::net`, so that the rules below see every use.
    assert_no_use("src", &["use msmq::"], &["src/lib.rs"]);
    assert_no_use("src/store", &["crate::net", "crate::mqqb::session"], &[]);
    assert_no_use("src/config", &["crate::net", "connector_amqp", "tokio"], &[]);
    assert_no_use("src/directory", &["crate::store", "connector_"], &[]);
    // Only a remote directory needs asynchronous I/O.
    assert_no_use("src/directory", &["crate::net", "tokio"], &["src/directory/ldap", "src/directory/cached.rs"]);
}

#[test]
fn each_library_is_confined_to_its_module() {
    assert_no_use("src", &["redb::"], &["src/store"]);
    assert_no_use("src", &["lapin", "fe2o3_amqp", "connector_amqp091"], &["src/main.rs"]);
    assert_no_use("src", &["connector_amqp10"], &["src/daemon/connectors.rs"]);
    assert_no_use("src", &["connector_entra"], &["src/daemon/entra.rs"]);
    for folder in ["src", "connectors"] {
        assert_no_use(folder, &["azure_core", "azure_identity"], &["connectors/entra"]);
    }
    assert_no_use("src", &["ldap3"], &["src/directory/ldap"]);
    for folder in ["src", "crates/msmq/src"] {
        assert_no_use(folder, &["rskrb5", "rasn_kerberos"], &[]);
    }
    // Tickets stay in memory.
    assert_no_use("crates/kerberos/src", &["ccache", "mqbridge::"], &[]);
    assert_no_use("src", &["rustls::"], &[]);
    assert_no_use(
        "src",
        &["std::net::TcpListener", "tokio::net::TcpListener", "tokio::net::TcpStream", "tokio::net::UdpSocket"],
        &["src/admin"],
    );
    assert_no_use("src", &["pcap_parser", "etherparse"], &["src/commands/decode/capture"]);
    assert_no_use("src", &["clap_mangen", "clap_complete"], &["src/commands"]);
    assert_no_use("src", &["indicatif"], &["src/commands/progress.rs"]);
    assert_no_use("src", &["webpki", "rustls_pki_types", "x509_cert"], &["src/security"]);
    assert_no_use("src", &["quick_xml"], &["src/bridge/translate/frameworks"]);
    assert_no_use("crates/msmq/src", &["redb::", "lapin", "ldap3", "connector_api", "mqbridge::"], &[]);
    assert_no_use("crates/msmq/src", &["hmac::", "md4::", "md5::", "rc4::"], &["crates/msmq/src/remote/ntlm"]);
    assert_no_use("connectors/api/src", &["lapin", "mqbridge::"], &[]);
    assert_no_use("connectors/amqp10/src", &["mqbridge::"], &[]);
    assert_no_use("connectors/amqp091/src", &["mqbridge::"], &[]);
}

#[test]
fn only_translate_knows_both_forms_and_only_the_writer_writes() {
    let both = files("src").into_iter().filter(|file| {
        let text = fs::read_to_string(file).unwrap();
        text.contains("UserMessage") && text.contains("use connector_api::{Address")
    });
    assert_eq!(
        both.collect::<Vec<_>>(),
        ["to_amqp", "to_msmq"].map(|name| PathBuf::from(format!("src/bridge/translate/{name}.rs")))
    );
    assert_no_use("src/store", &["begin_write"], &["src/store/writer.rs"]);
}

#[test]
fn nothing_is_left_unfinished() {
    for root in ["src", "crates", "connectors", "tests/support", "tests/testkit"] {
        for file in files(root) {
            let text = fs::read_to_string(&file).unwrap();
            for word in ["todo!(", "unimplemented!(", "dbg!(", "#[ignore", "FIXME", "XXX"] {
                assert!(!text.contains(word), "{}: {word}", file.display());
            }
        }
    }
}

/// Asserts that no file in `folder`, except those below a path in `except`, mentions any of `banned` outside comments.
fn assert_no_use(folder: &str, banned: &[&str], except: &[&str]) {
    let mut read = 0;
    for file in files(folder) {
        if except.iter().any(|exception| file.starts_with(exception)) {
            continue;
        }
        read += 1;
        let text = fs::read_to_string(&file).unwrap();
        // Unit tests may read fixtures.
        for (number, line) in text.lines().take_while(|line| *line != "#[cfg(test)]").enumerate() {
            let code = line.split("//").next().unwrap();
            for word in banned {
                assert!(!code.contains(word), "{}:{}: {word} does not belong in {folder}", file.display(), number + 1);
            }
        }
    }
    assert!(read > 0, "there is nothing in {folder}");
}

fn files(root: impl AsRef<Path>) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![root.as_ref().to_path_buf()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                found.push(path);
            }
        }
    }
    found.sort();
    found
}
