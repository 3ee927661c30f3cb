//! Foreign computers in the domain: registered with their own keys, and served under the GUIDs that the domain chose.

use mqbridge::internals::directory::published::read_public_keys;
use testkit::Domain;

use super::helpers::{domain, ensure_registered_certificate};
use super::machine::{BridgeInstallation, object_guid, value};
use crate::harness::process::{BridgeProcess, mqbridge, until};
use crate::harness::vectors::key;

/// A bridge `NAME` with the foreign computers `NAME-a` and `NAME-b`. All three have a public queue `orders`.
fn bridge_with_two_computers(domain: &Domain, name: &str) -> BridgeInstallation {
    ensure_registered_certificate(domain);
    let machine = BridgeInstallation::new(domain, name, Domain::ADMINISTRATOR);
    let mut sections = "[log]\nformat = \"json\"\n".to_owned();
    for (letter, private) in KEYS {
        machine.write(&format!("{letter}.pub"), &key(private).public().to_pem().unwrap());
        machine.route(
            letter,
            &format!(r"{name}-{letter}\orders"),
            "privacy = \"required\"\n[security]\nmode = \"transparent\"",
        );
        sections = format!("{sections}[foreign_computers.{name}-{letter}]\npublic_key_file = \"{letter}.pub\"\n");
    }
    machine.configure(domain, Domain::ADMINISTRATOR, &sections);
    machine
}

const KEYS: [(&str, &str); 2] = [("a", "partner-2048"), ("b", "qm-other-1024")];

fn manager_dn(name: &str, letter: &str) -> String {
    format!("CN=msmq,CN={name}-{letter},CN=Computers,{}", Domain::BASE_DN)
}

/// Checks with `ldapsearch` the attributes that a sender reads (MS-MQBR 3.1.5.1, MS-MQQB 3.1.7.1.5).
fn assert_registered(domain: &Domain, machine: &BridgeInstallation, name: &str) {
    for (letter, private) in KEYS {
        let manager = manager_dn(name, letter);
        let keys = read_public_keys(&value(domain, &manager, "mSMQEncryptKey")[0]).unwrap().keys;
        assert_eq!(keys.aes.as_ref(), Some(key(private).public()));
        assert_eq!(value(domain, &manager, "mSMQForeign"), [b"FALSE"]);
        assert_eq!(value(domain, &manager, "mSMQSites"), value(domain, &machine.manager_dn(), "mSMQSites"));
        let host = value(domain, manager.trim_start_matches("CN=msmq,"), "dNSHostName");
        assert_eq!(host, [format!("{name}-{letter}.test.lan").into_bytes()]);
        assert_eq!(value(domain, &format!("CN=orders,{manager}"), "mSMQPrivacyLevel"), [b"2"]);
    }
}

fn start(machine: &BridgeInstallation) -> BridgeProcess {
    BridgeProcess::start(&machine.path("mqbridge.toml"))
}

/// Returns whether the bridge accepts a handshake for the computer's GUID. The queue number used matches no queue.
fn answers_for(domain: &Domain, bridge: &BridgeProcess, manager: &str) -> bool {
    let to = format!(r"PRIVATE={}\ffff", object_guid(domain, manager));
    mqbridge(&["send", "--to", &to, "--host", &bridge.address.to_string()]).output().unwrap().status.success()
}

#[test]
fn foreign_computers_are_registered_and_served_under_the_guids_of_the_domain() {
    let Some(domain) = domain() else { return };
    let machine = bridge_with_two_computers(&domain, "standin");
    let registered = machine.register(&["--create-computer"]);
    assert_eq!(registered.code, Some(0), "{}{}", registered.out, registered.err);
    assert_registered(&domain, &machine, "standin");
    let verified = machine.verify();
    assert_eq!(verified.code, Some(0), "{}{}", verified.out, verified.err);
    assert!(verified.out.contains(r"standin-b: send to standin-b\orders: yes"), "{}", verified.out);
    assert!(machine.register(&[]).out.contains("nothing to change"));

    let bridge = start(&machine);
    for (letter, _) in KEYS {
        let manager = manager_dn("standin", letter);
        until("the bridge has adopted the GUID", || answers_for(&domain, &bridge, &manager));
        let queue = format!("PUBLIC={}", object_guid(&domain, &format!("CN=orders,{manager}")));
        let (host, key) =
            (bridge.address.to_string(), format!("aes256,{}", machine.path(&format!("{letter}.pub")).display()));
        let send = ["send", "--to", &queue, "--host", &host, "--body", letter, "--encrypt", &key, "--wait-final"];
        until("the message is in its queue", || mqbridge(&send).output().unwrap().status.success());
        assert!(machine.run(&["queue", "peek", &format!(r"standin-{letter}\orders")]).out.contains(" bytes"));
    }
    assert!(bridge.stop().success());

    let main = std::fs::read_to_string(machine.path("mqbridge.toml")).unwrap();
    machine.write("mqbridge.toml", &main.replace(&domain.uri(), "ldaps://127.0.0.1:1"));
    let bridge = start(&machine);
    assert!(
        answers_for(&domain, &bridge, &manager_dn("standin", "b")),
        "the GUID is known while the domain is unreachable"
    );
    assert!(bridge.stop().success());
}

#[test]
fn the_ldif_registers_foreign_computers_and_a_different_key_is_replaced_only_on_request() {
    let Some(domain) = domain() else { return };
    let machine = bridge_with_two_computers(&domain, "byldif");
    domain.ldapmodify(&machine.run(&["directory", "register", "--ldif", "--create-computer"]).out).unwrap();
    assert_registered(&domain, &machine, "byldif");
    assert_eq!(machine.register(&[]).code, Some(0));

    machine.write("b.pub", &key("qm-local-1024").public().to_pem().unwrap());
    let verified = machine.verify();
    assert!(
        verified.code == Some(1) && verified.out.contains("NO  byldif-b: encrypt with AES: with a different key"),
        "{}",
        verified.out
    );
    let refused = machine.register(&[]);
    assert!(refused.code == Some(1) && refused.err.contains("--take-over"), "{}", refused.err);
    assert_registered(&domain, &machine, "byldif");
    assert_eq!(machine.register(&["--take-over"]).code, Some(0));
    assert_eq!(machine.verify().code, Some(0));
}
