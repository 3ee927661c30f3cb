//! The rules of ARCHITECTURE.md that a compiler does not know: who may use what. Each source file is read as text.
#![allow(clippy::unwrap_used, clippy::panic, reason = "tests fail by panicking")]

use std::fs;
use std::path::{Path, PathBuf};

#[test]
fn the_protocol_and_security_rooms_touch_nothing_outside() {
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
    assert_no_use("msmq/src", &banned, &["msmq/src/net"]);
    assert_no_use("msmq/src", &["crate::net", "super::net"], &["msmq/src/net"]);
    assert_no_use("msmq/src/wire", &["crate::session", "crate::sequence", "crate::timers"], &[]);
}

#[test]
fn dependencies_point_one_way() {
    // `crate::mqqb` and `crate::net`, so that the words below mean all there is.
    assert_no_use("src", &["use msmq::"], &["src/lib.rs"]);
    assert_no_use(
        "src/store",
        &["crate::bridge", "crate::net", "crate::config", "crate::admin", "crate::mqqb::session"],
        &[],
    );
    assert_no_use(
        "src/config",
        &["crate::bridge", "crate::net", "crate::store", "crate::directory", "crate::admin", "connector_amqp", "tokio"],
        &[],
    );
    assert_no_use("src/directory", &["crate::bridge", "crate::store", "crate::admin", "crate::cli", "connector_"], &[]);
    // Only a directory that is elsewhere has to be waited for.
    assert_no_use("src/directory", &["crate::net", "tokio"], &["src/directory/ldap", "src/directory/cached.rs"]);
    assert_no_use(
        "src/bridge",
        &["crate::admin", "crate::cli", "crate::commands", "connector_amqp091", "lapin", "redb::"],
        &[],
    );
}

#[test]
fn each_foreign_library_stays_in_its_room() {
    assert_no_use("src", &["redb::"], &["src/store"]);
    assert_no_use("src", &["lapin", "fe2o3_amqp", "connector_amqp091"], &["src/main.rs"]);
    assert_no_use("src", &["connector_amqp10"], &["src/daemon/connectors.rs"]);
    assert_no_use("src", &["ldap3", "rustls::"], &["src/directory/ldap"]);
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
    assert_no_use("msmq/src", &["redb::", "lapin", "ldap3", "connector_api", "mqbridge::"], &[]);
    assert_no_use("connectors/api/src", &["lapin", "mqbridge::"], &[]);
    assert_no_use("connectors/amqp10/src", &["mqbridge::"], &[]);
    assert_no_use("connectors/amqp091/src", &["mqbridge::"], &[]);
}

#[test]
fn one_place_translates_and_one_place_writes() {
    // Only these know the messages of both worlds.
    let both = files("src").into_iter().filter(|file| {
        let text = fs::read_to_string(file).unwrap();
        text.contains("UserMessage") && text.contains("use connector_api::{Address")
    });
    assert_eq!(
        both.collect::<Vec<_>>(),
        ["to_amqp", "to_msmq"].map(|name| PathBuf::from(format!("src/bridge/translate/{name}.rs")))
    );
    let writers =
        files("src/store").into_iter().filter(|file| fs::read_to_string(file).unwrap().contains("begin_write"));
    let writers: Vec<_> = writers.map(|file| file.file_name().unwrap().to_owned()).collect();
    assert_eq!(writers, ["writer.rs"]);
}

#[test]
fn nothing_is_left_unfinished() {
    for root in ["src", "msmq", "connectors", "testkit", "xtask"] {
        for file in files(root) {
            let text = fs::read_to_string(&file).unwrap();
            for word in ["todo!(", "unimplemented!(", "dbg!(", "#[ignore", "FIXME", "XXX"] {
                assert!(!text.contains(word), "{}: {word}", file.display());
            }
        }
    }
}

/// No file below `room`, but for those below an exception, names any of `banned` in a `use` line or a path.
fn assert_no_use(room: &str, banned: &[&str], except: &[&str]) {
    let mut read = 0;
    for file in files(room) {
        if except.iter().any(|exception| file.starts_with(exception)) {
            continue;
        }
        read += 1;
        let text = fs::read_to_string(&file).unwrap();
        // Tests inside a file may read fixtures.
        for (number, line) in text.lines().take_while(|line| *line != "#[cfg(test)]").enumerate() {
            let code = line.split("//").next().unwrap();
            for word in banned {
                assert!(!code.contains(word), "{}:{}: {word} does not belong in {room}", file.display(), number + 1);
            }
        }
    }
    assert!(read > 0, "there is nothing in {room}");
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
