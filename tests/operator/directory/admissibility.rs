//! `check` warns of every combination of security settings that admits nothing.

use super::commands::{configured, run};
use super::{ALICE, DirectoryFolder, WIN01};

const TRANSPARENT: &str = "\n[security]\nmode = \"transparent\"";
const BOB: &str = "[[user]]\nsid = \"S-1-5-21-1-2-3-1105\"\nname = 'CORP\\bob'\ngroups = [\"readers\"]\n";

/// Returns the warnings for a route with these keys in `[from]`.
fn warnings(setup: &DirectoryFolder, from: &str) -> String {
    let route =
        format!("[to]\nconnector = \"rabbit\"\nexchange = \"orders\"\n[from]\nqueue = 'private$\\orders'\n{from}\n");
    setup.write("routes/orders.toml", route);
    let (code, _, err) = run(setup, &["check"]);
    assert_eq!(code, 0, "{err}");
    err
}

#[test]
fn a_route_that_admits_nothing_is_a_warning() {
    let only_readers = "[[queue]]\npath = 'bridge01\\private$\\orders'\naccess = [\"readers\"]\n";
    let signed = "authenticate = \"required\"";
    for (directory, from, key) in [
        (BOB.to_owned(), format!("{signed}\nprivacy = \"required\"{TRANSPARENT}"), "from.authenticate"),
        (String::new(), "privacy = \"required\"\nciphers = [\"rsa512\"]".to_owned(), "from.ciphers"),
        (String::new(), "privacy = \"required\"\nciphers = []".to_owned(), "from.ciphers"),
        (BOB.to_owned(), signed.to_owned(), "from.authenticate"),
        (format!("{ALICE}{BOB}{WIN01}"), format!("{signed}\nsenders = [\"readers\"]"), "from.authenticate"),
        (format!("{ALICE}{BOB}{only_readers}"), signed.to_owned(), "from.authenticate"),
        (format!("{ALICE}{BOB}{only_readers}"), "senders = [\"orders-senders\"]".to_owned(), "from.senders"),
    ] {
        let err = warnings(&configured(&directory), &from);
        assert!(err.contains(key) && err.contains("the route admits nothing"), "{from}: {err}");
    }
}

#[test]
fn a_route_that_admits_something_is_not_a_warning() {
    let signed = "authenticate = \"required\"";
    for (directory, from) in [
        (ALICE, format!("{signed}\nprivacy = \"required\"{TRANSPARENT}")),
        (ALICE, format!("{signed}\nprivacy = \"required\"\nsenders = [\"orders-senders\"]")),
        (WIN01, signed.to_owned()),
        (BOB, format!("privacy = \"required\"\nciphers = []{TRANSPARENT}")),
        (BOB, "senders = [\"S-1-5-21-9-9-9-1\"]\nmin_hash = \"md5\"".to_owned()),
    ] {
        assert_eq!(warnings(&configured(directory), &from), "", "{from}");
    }
}

#[test]
fn settings_that_promise_more_than_they_admit_are_warnings() {
    let setup = configured(ALICE);
    for hash in ["md2", "md4"] {
        let err = warnings(&setup, &format!("min_hash = \"{hash}\""));
        assert!(err.contains("from.min_hash") && err.contains("always refused"), "{err}");
    }
}
