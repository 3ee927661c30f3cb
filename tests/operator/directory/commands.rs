//! `mqbridge directory`, and how other commands report an invalid directory file.

use std::process::Command;

use serde_json::{Value, json};

use super::{ALICE, DirectoryFolder, ORDERS, WIN01};
use crate::harness::setup::Builder;

pub(crate) fn configured(directory: &str) -> DirectoryFolder {
    let setup = DirectoryFolder::new(directory);
    Builder::new()
        .table("[directory]\nkind = \"file\"")
        .connector("rabbit", &["amqp://127.0.0.1"])
        .route("orders", "[from]\nqueue = 'private$\\orders'\n[to]\nconnector = \"rabbit\"\nexchange = \"orders\"\n")
        .write_to(setup.dir.path());
    setup
}

pub(crate) fn run(setup: &DirectoryFolder, arguments: &[&str]) -> (i32, String, String) {
    let config = setup.dir.path().join("mqbridge.toml");
    let output =
        Command::new(env!("CARGO_BIN_EXE_mqbridge")).args(arguments).arg("--config").arg(config).output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

#[test]
fn a_directory_is_shown_to_people_and_to_programs() {
    let setup = configured(&format!("{ALICE}{WIN01}{ORDERS}"));
    let (code, out, err) = run(&setup, &["directory", "check"]);
    assert_eq!((code, err.as_str()), (0, ""));
    assert!(out.ends_with("directory.toml: 1 user, 1 machine, 2 queues\n"), "{out}");

    let (code, out, _) = run(&setup, &["directory", "show", "--json"]);
    assert_eq!(code, 0);
    let shown: Value = serde_json::from_str(&out).unwrap();
    let digest = |name: &str| mqbridge::internals::directory::digest(&super::certificate(name)).to_string();
    assert_eq!(
        shown,
        json!({
            "users": [{
                "sid": "S-1-5-21-1-2-3-1104", "name": "CORP\\alice", "groups": ["orders-senders", "S-1-5-32-545"],
                "certificates": [digest("alice")],
            }],
            "machines": [{
                "guid": "c778ca24-7c5a-4060-80c0-aeee428d53ae", "name": "win01",
                "addresses": ["10.1.2.3", "10.1.2.4:1802", "win01.corp.example"],
                "keys": [
                    { "provider": "base", "bits": 1024 }, { "provider": "enhanced", "bits": 1024 },
                    { "provider": "aes", "bits": 1024 },
                ],
                "certificates": [digest("bob")],
            }],
            "queues": [
                {
                    "path": "bridge01\\orders", "guid": "a0c5c6a0-3c1e-4b53-9f4e-2f3c0d6f1b7a", "private_id": null,
                    "access": ["orders-senders", "everyone", "S-1-5-21-1-2-3-1104"],
                },
                { "path": "bridge01\\private$\\audit", "guid": null, "private_id": 10, "access": null },
            ],
        })
    );
    let (code, out, _) = run(&setup, &["directory", "show"]);
    assert_eq!(code, 0);
    for wanted in ["user CORP\\alice S-1-5-21-1-2-3-1104\n", "  addresses 10.1.2.3, 10.1.2.4:1802", "  private_id 10\n"]
    {
        assert!(out.contains(wanted), "{out}");
    }
}

#[test]
fn an_invalid_directory_prevents_the_start_and_is_reported_by_every_command_that_reads_it() {
    let setup = configured("[[user]]\nsid = 7\n[[machine]]\nname = \"x y\"\n");
    for arguments in [&["directory", "check"][..], &["directory", "show"], &["check"], &["run"]] {
        let (code, _, err) = run(&setup, arguments);
        assert_eq!(code, 78, "{arguments:?}: {err}");
        for wanted in ["directory.toml:2: user.sid: ", "directory.toml:4: machine.name: ", "machine.guid: is missing"] {
            assert!(err.contains(wanted), "{arguments:?}: no word of {wanted} in {err}");
        }
    }
    assert!(!setup.dir.path().join("state").exists());
}

/// A new installation has no entries yet.
#[test]
fn a_directory_that_nothing_needs_may_be_missing() {
    let setup = configured("");
    std::fs::remove_file(setup.file()).unwrap();
    let (code, _, err) = run(&setup, &["check"]);
    assert_eq!(code, 0, "{err}");
    assert!(err.contains("directory.toml: warning: does not exist: the bridge knows no users"), "{err}");
    // Windows editors may append `.txt`.
    setup.write("directory.toml.txt", "");
    let (code, _, err) = run(&setup, &["check"]);
    assert!(code == 78 && err.contains("directory.toml.txt: rename it"), "{err}");
    std::fs::remove_file(setup.dir.path().join("directory.toml.txt")).unwrap();
    // Without the file the group would have no members.
    let route = setup.dir.path().join("routes/orders.toml");
    let text = std::fs::read_to_string(&route).unwrap().replace("[to]", "senders = [\"clerks\"]\n[to]");
    std::fs::write(route, text).unwrap();
    let (code, _, err) = run(&setup, &["check"]);
    assert_eq!(code, 78);
    assert!(err.contains("directory.toml: does not exist; create an empty file"), "{err}");
}

/// The bridge's identity and keys do not depend on the directory.
#[test]
fn keys_can_be_changed_while_the_directory_is_faulty() {
    let setup = configured("[[user]]\nsid = 7\n");
    for arguments in [
        &["init"][..],
        &["id"],
        &["key", "show"],
        &["key", "new-cert"],
        &["key", "rotate"],
        &["key", "retire", "--former", "1"],
    ] {
        let (code, _, err) = run(&setup, arguments);
        assert_eq!((code, err.as_str()), (0, ""), "{arguments:?}");
    }
    assert_eq!(run(&setup, &["check"]).0, 78);
}

/// Names in a route are checked against the directory, because a misspelled name would admit no sender.
#[test]
fn names_in_routes_are_checked_against_the_directory() {
    let setup = configured(&format!(
        "{ALICE}{WIN01}[[machine]]\nguid = \"6a7b8c9d-1234-4060-80c0-aeee428d53ae\"\nname = \"bare\"\n{ORDERS}"
    ));
    let route = |file: &str, senders: &str, security: &str| {
        let text = format!(
            "[from]\nqueue = 'private$\\{file}'\nsenders = {senders}\n[to]\nconnector = \"rabbit\"\nexchange = \"orders\"\n\
             [security]\n{security}\n"
        );
        setup.write(&format!("routes/{file}.toml"), text);
    };
    let back = |file: &str, queue: &str, cipher: &str| {
        let text = format!(
            "[from]\nconnector = \"rabbit\"\nqueue = \"{file}\"\n[to]\nqueue = '{queue}'\n[security]\nencrypt = \"{cipher}\"\n"
        );
        setup.write(&format!("routes/{file}.toml"), text);
    };
    let warnings = || {
        let (code, _, err) = run(&setup, &["check"]);
        assert_eq!(code, 0, "{err}");
        let prefix = format!("{}/", setup.dir.path().display());
        let lines: Vec<_> = err.replace(&prefix, "").lines().map(str::to_owned).collect();
        lines.into_iter().filter(|line| line.contains("warning: ")).collect::<Vec<_>>()
    };
    route("orders", "[\"ORDERS-senders\", \"S-1-5-21-9-9-9-9\"]", "reseal_for = \"WIN01\"");
    let listed = "[[queue]]\npath = 'bridge01\\private$\\orders'\naccess = [\"orders-senders\"]\n";
    setup.write("directory.toml", std::fs::read_to_string(setup.file()).unwrap() + listed);
    let (_, out, _) = run(&setup, &["check", "--verbose"]);
    let line = "\ndirectory: bridge01\\private$\\orders of route orders accepts messages from orders-senders;\n    the route's own list must";
    assert!(out.contains(line), "{out}");
    // The bridge ignores the directory's list then.
    route("orders", "[\"ORDERS-senders\"]\nin_directory = false", "reseal_for = \"WIN01\"");
    let (_, out, _) = run(&setup, &["check", "--verbose"]);
    assert!(out.contains("orders") && !out.contains("accepts messages from"), "{out}");
    back("out", "DIRECT=OS:win01\\private$\\in", "aes256");
    assert_eq!(warnings(), [] as [String; 0]);

    route("orders", "[\"order-senders\", \"clerks\"]", "reseal_for = \"win10\"");
    route("prices", "[\"S-1-5-21-9-9-9-9\"]", "reseal_for = \"bare\"");
    route("stock", "[\"S-1-5-21-9-9-9-9\"]", "reseal_for = \"win01\"\nreseal_as = \"jwe\"");
    back("out", "DIRECT=OS:bare\\private$\\in", "rc4");
    back("other", "DIRECT=TCP:10.1.2.3\\private$\\in", "aes128");
    assert_eq!(
        warnings(),
        [
            "routes/orders.toml: warning: from.senders: no user in the directory is in a group \"order-senders\"; did you mean \
             \"orders-senders\"?",
            "routes/orders.toml: warning: from.senders: no user in the directory is in a group \"clerks\"; there are the groups \
             orders-senders",
            "routes/orders.toml: warning: security.reseal_for: the directory has no machine \"win10\", and the route will wait \
             for it; did you mean \"win01\"?",
            "routes/other.toml: warning: security.encrypt: the directory has no machine for DIRECT=TCP:10.1.2.3\\private$\\in, \
             and so no key for it; the route will wait for one: give the machine's name, not its address",
            "routes/out.toml: warning: security.encrypt: machine bare has no key for rc4 in the directory; the route will \
             wait for one",
            "routes/prices.toml: warning: security.reseal_for: machine bare has no key for aes256 in the directory; the route \
             will wait for one",
            "routes/stock.toml: warning: security.reseal_for: the key of machine \"win01\" has 1024 bits, but JWE requires at least 2048; \
             many libraries refuse to decrypt with it",
        ]
    );
}

#[test]
fn the_error_for_a_missing_directory_explains_how_to_configure_one() {
    let setup = configured("");
    let main = std::fs::read_to_string(setup.dir.path().join("mqbridge.toml")).unwrap();
    setup.write("mqbridge.toml", main.replace("[directory]\nkind = \"file\"\n", ""));
    let (code, _, err) = run(&setup, &["directory", "check"]);
    assert_eq!(code, 78);
    assert!(err.contains("has no [directory]; add one with kind = \"file\""), "{err}");
    assert_eq!(run(&setup, &["check"]).0, 0, "it needs none");
}

#[test]
fn the_shipped_directory_shows_every_key_and_is_valid() {
    let text = std::fs::read_to_string("config/directory.toml").unwrap();
    assert_eq!(super::wrong(&text), [] as [String; 0], "as it is");
    let is_key = |line: &&str| line.starts_with('#') && !line.starts_with("# ") && line.len() > 1;
    let keys: Vec<&str> = text.lines().filter(is_key).map(|line| &line[1..]).collect();
    let setup = DirectoryFolder::new(&keys.join("\n"));
    std::fs::create_dir(setup.dir.path().join("certs")).unwrap();
    std::fs::create_dir(setup.dir.path().join("keys")).unwrap();
    setup.write("certs/alice.der", super::certificate("alice"));
    setup.write("certs/win01.der", super::certificate("win01"));
    setup.write("keys/win01.pem", super::KEY_PEM);
    assert_eq!(setup.problems(), [] as [String; 0]);
    let names = |section: &str| {
        let of_section =
            keys.iter().skip_while(|line| **line != section).skip(1).take_while(|line| !line.starts_with('['));
        of_section.map(|line| line.split(' ').next().unwrap()).collect::<Vec<_>>()
    };
    assert_eq!(names("[[user]]"), ["sid", "name", "groups", "certificates"]);
    assert_eq!(names("[[machine]]"), ["guid", "name", "addresses", "key_files", "certificates"]);
    assert_eq!(names("[[queue]]"), ["path", "guid", "access"]);
    assert!(text.contains("\n# private_id = 10\n"), "it can't stand beside guid");
}
