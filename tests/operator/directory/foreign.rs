//! How `check` validates and shows `[foreign_computers]`.

use super::commands::{configured, run};
use super::{DirectoryFolder, WIN01};

const TRANSPARENT: &str = "[security]\nmode = \"transparent\"";

/// Runs `check` with `sections` in the main file and a route from `queue`. The directory contains the machine `win01`.
fn check(sections: &str, queue: &str, more: &str) -> (i32, String, String) {
    let setup: DirectoryFolder = configured(WIN01);
    let main = std::fs::read_to_string(setup.dir.path().join("mqbridge.toml")).unwrap();
    setup.write("mqbridge.toml", format!("{main}{sections}\n"));
    let other = std::fs::read_to_string("tests/fixtures/vectors/keys/partner-2048.pem").unwrap();
    setup.write("other.pem", &other);
    setup.write(
        "other.pub",
        mqbridge::internals::security::PrivateKey::from_pem(&other).unwrap().public().to_pem().unwrap(),
    );
    setup.write(
        "routes/foreign.toml",
        format!("[to]\nconnector = \"rabbit\"\nexchange = \"x\"\n[from]\nqueue = '{queue}'\n{more}\n"),
    );
    run(&setup, &["check", "--verbose"])
}

#[test]
fn a_foreign_computer_is_shown_with_its_queues() {
    for more in [TRANSPARENT, "privacy = \"none\""] {
        let (code, out, err) =
            check("[foreign_computers.WIN01]\npublic_key_file = \"key.pem\"", r"win01\private$\orders", more);
        assert_eq!((code, err.as_str()), (0, ""));
        assert!(out.contains("foreign computer win01: GUID from the directory, public key in"), "{out}");
        assert!(out.contains(r"route foreign: DIRECT=OS:win01\private$\orders"), "{out}");
    }
}

#[test]
fn errors_are_reported() {
    const GUID: &str = "guid = \"11111111-aaaa-4aaa-8aaa-111111111111\"";
    for (sections, more, code, expected) in [
        ("[foreign_computers.win01]".to_owned(), "", 78, "the bridge has no private key for foreign computer win01"),
        (String::new(), TRANSPARENT, 78, "or [foreign_computers.win01] to the main file"),
        (
            "[foreign_computers.win01]\npublic_key_file = \"other.pem\"".to_owned(),
            TRANSPARENT,
            78,
            "holds a private key",
        ),
        (
            "[foreign_computers.win01]\n[foreign_computers.Bridge01]".to_owned(),
            TRANSPARENT,
            78,
            "is a name of the bridge itself",
        ),
        (
            "[foreign_computers.win01]\n[foreign_computers.\"a.b\"]".to_owned(),
            TRANSPARENT,
            78,
            "is not a computer name",
        ),
        ("[foreign_computers.win01]\n[foreign_computers.10]".to_owned(), TRANSPARENT, 78, "is not a computer name"),
        ("[foreign_computers.win01]\n[foreign_computers.Win01]".to_owned(), TRANSPARENT, 78, "differs only in case"),
        (
            format!("[foreign_computers.win01]\n{GUID}\n[foreign_computers.b]\n{GUID}"),
            TRANSPARENT,
            78,
            "is also the GUID of",
        ),
        ("[foreign_computers.win01]\npublic_key_file = \"absent.pub\"".to_owned(), TRANSPARENT, 78, "absent.pub"),
        (format!("[foreign_computers.win01]\n{GUID}"), TRANSPARENT, 0, "so the bridge refuses its senders"),
        (
            "[foreign_computers.win01]\npublic_key_file = \"other.pub\"".to_owned(),
            TRANSPARENT,
            0,
            "does not have the key in",
        ),
        (
            "[foreign_computers.win01]\n[foreign_computers.b]".to_owned(),
            TRANSPARENT,
            0,
            "the directory has no machine b",
        ),
    ] {
        let (exit, _, err) = check(&sections, r"win01\orders", more);
        assert!(exit == code && err.contains(expected), "{sections}: {exit} {err}");
    }
}

#[test]
fn no_route_leads_back_to_a_foreign_computer() {
    let setup = configured(WIN01);
    let main = std::fs::read_to_string(setup.dir.path().join("mqbridge.toml")).unwrap();
    setup.write("mqbridge.toml", format!("{main}[foreign_computers.win01]\n"));
    setup.write(
        "routes/back.toml",
        "[from]\nconnector = \"rabbit\"\nqueue = \"q\"\n[to]\nqueue = 'DIRECT=OS:WIN01\\orders'\n",
    );
    let (code, _, err) = run(&setup, &["check"]);
    assert!(code == 78 && err.contains("is a queue of foreign computer win01, which is this bridge"), "{err}");
}
