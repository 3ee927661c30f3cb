//! What `route explain`, `check` and `directory public-key` tell about routes with encrypted messages.

use crate::harness::key_rotation::{done, run, setup, with_directory};
use crate::harness::process::{return_route, route};
use crate::harness::vectors::{file, key};

const REQUIRED: &str = "privacy = 'required'";
const TRANSPARENT: &str = "[security]\nmode = 'transparent'";

#[test]
fn an_explained_message_is_encrypted_on_request_or_if_its_queue_requires_that() {
    let setup = setup("");
    for (from, to, flags, code, expected) in [
        (REQUIRED, TRANSPARENT, &[][..], 0, "msmq-dest-symm-key: "),
        (REQUIRED, "body = 'json'", &[], 0, "for the bridge, and the route decrypts it"),
        ("", TRANSPARENT, &["--encrypted"], 0, "msmq-encrypted: true"),
        ("privacy = 'none'", "", &["--encrypted"], 1, "has a route, which refuses such a message"),
        ("ciphers = ['aes128']", "", &["--encrypted"], 1, "encrypted with aes256, which the queue does not accept"),
    ] {
        setup.write("routes/orders.toml", route("orders", "orders", "x", from, to));
        let (exit, said, error) = run(&setup, &[&["route", "explain", r"private$\orders"], flags].concat());
        assert!(exit == code && said.contains(expected), "{expected}: {said}{error}");
        assert_eq!(said.contains("msmq-dest-symm-key: "), to == TRANSPARENT, "{said}");
    }
}

#[test]
fn an_explained_message_is_signed_if_its_queue_requires_that() {
    const ALICE: &str = "S-1-5-21-1-2-3-1104";
    const SIGNED: &str = "authenticate = 'required'";
    let setup = with_directory();
    setup.write("alice.der", file("keys/user-a-1024-internal.der"));
    done(&setup, &["directory", "add-cert", ALICE, "alice.der", "--name", "alice", "--groups", "staff"]);
    setup.append("[machines.win01]\nhost = '127.0.0.1'\nlogin = 'none'\n");
    for (from, to, flags, code, expected) in [
        ("", "", &[][..], 0, "msmq-authenticated: true"),
        ("senders = ['staff']", "", &[], 0, "signed by a sender that the route admits"),
        ("senders = ['staff']", "", &["--sender", ALICE], 0, "msmq-authenticated: true"),
        ("senders = ['S-1-5-21-1-2-3-9']", "", &["--sender", ALICE], 1, "(access-denied)"),
        ("", "", &["--sender", "S-1-5-21-1-2-3-9"], 1, "the sender is not in the directory"),
        (REQUIRED, "", &[], 0, "msmq-was-encrypted: true"),
        (REQUIRED, TRANSPARENT, &["--sender", ALICE], 0, "msmq-certificate-checked: true"),
        ("machine = 'win01'", "", &[], 0, "msmq-authenticated: true"),
    ] {
        setup.write("routes/orders.toml", route("orders", "orders", "x", &format!("{SIGNED}\n{from}"), to));
        let (exit, said, error) = run(&setup, &[&["route", "explain", "orders"], flags].concat());
        assert!(exit == code && said.contains(expected), "{expected}: {said}{error}");
    }
}

#[test]
fn check_and_explain_say_that_a_decrypted_body_would_be_exposed() {
    const WHY: &str = "the plaintext would cross the network to rabbit1.invalid:5672 without TLS";
    let setup = setup("");
    setup.append("[connectors.far]\ntype = 'amqp091'\nuris = ['amqp://rabbit1.invalid']\n");
    for (from, to, warns, fails) in
        [("", "", false, true), (REQUIRED, "", true, true), (REQUIRED, TRANSPARENT, false, false)]
    {
        setup.write("routes/orders.toml", route("orders", "orders", "x", from, to).replace("\"rabbit\"", "'far'"));
        assert_eq!(run(&setup, &["check"]).2.contains(WHY), warns, "{from} {to}");
        let (exit, said, _) = run(&setup, &["route", "explain", "orders", "--encrypted"]);
        assert_eq!((exit == 1, said.contains(WHY)), (fails, fails), "{said}");
    }
}

#[test]
fn check_says_what_several_bridges_do_not_share() {
    let setup = setup("");
    for (shared, queue, to, expected) in [
        (true, "'", "", [true, true]),
        (true, "'", TRANSPARENT, [true, false]),
        (true, r"'private$\", "", [false, true]),
        (false, "'", "", [false, false]),
    ] {
        let route = route("orders", "orders", "x", REQUIRED, to).replace(r"'private$\", queue);
        setup.write("routes/orders.toml", format!("shared = {shared}\n{route}"));
        let said = done(&setup, &["check", "--verbose"]);
        assert_eq!(
            ["can share a public queue only", "the same private key"].map(|note| said.contains(note)),
            expected,
            "{said}"
        );
    }
}

#[test]
fn a_destination_is_kept_only_where_that_can_keep_a_signature_valid() {
    let setup = setup("");
    for to in ["[security]", &format!("delivery = 'transactional'\n{TRANSPARENT}")] {
        let to = format!("{to}\nkeep_destination = true");
        setup.write("routes/out.toml", return_route("out", r"DIRECT=OS:win01\private$\q", "", &to));
        let (code, _, error) = run(&setup, &["check"]);
        assert!(
            code == 78 && error.contains("security.keep_destination: ") && error.contains("remove this line"),
            "{error}"
        );
    }
}

#[test]
fn the_public_key_of_a_machine_is_printed_once_the_directory_has_it() {
    const PRINT: [&str; 3] = ["directory", "public-key", "WIN01"];
    assert!(run(&setup(""), &PRINT).2.contains("has no [directory]"));
    let setup = with_directory();
    let (code, said, error) = run(&setup, &PRINT);
    assert!(code == 1 && said.is_empty() && error.contains("add-machine GUID --name NAME --key-file FILE"), "{error}");
    let pem = key("qm-other-1024").public().to_pem().unwrap();
    setup.write("win01.pub", &pem);
    let guid = "c778ca24-7c5a-4060-80c0-aeee428d53ae";
    done(&setup, &["directory", "add-machine", guid, "--name", "win01", "--key-file", "win01.pub"]);
    assert_eq!(done(&setup, &PRINT), pem);
}
