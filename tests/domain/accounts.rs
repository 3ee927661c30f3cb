//! Senders whose accounts may not log on.

use std::fs;

use mqbridge::internals::directory::registration::{first_certificate, render};
use mqbridge::internals::security::Certificate;
use msmq::wire::{Guid, SenderId, Sid};
use test_support::transactional_sender::TransactionalSender;
use testkit::Domain;

use super::helpers::{base64, domain};
use super::machine::value;
use super::senders::{KEY, LOG, signed, unsigned, verdict};
use super::windows_checks::{installation, receive};
use crate::harness::process::BridgeProcess;
use crate::harness::vectors::key;

const QUEUE: &str = r"private$\orders";

fn account(domain: &Domain, dn: &str) -> SenderId {
    SenderId::Sid(Sid::from_wire(value(domain, dn, "objectSid").remove(0).into()).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_bridge_refuses_the_accounts_that_the_judge_refuses() {
    let Some(domain) = domain() else { return };
    let machine = installation(&domain, "accounts", "qm-local-2048", LOG);
    machine.route("orders", QUEUE, "authenticate = 'required'\nsenders = ['Domain Users']\nignore_expiry = true");
    let process = BridgeProcess::start(&machine.path("mqbridge.toml"));
    let now = (jiff::Timestamp::now().as_second() + 11_644_473_600) * 10_000_000;
    let hour = 36_000_000_000;
    for (name, attribute, setting, denial) in [
        ("disabled", "userAccountControl", " 514".to_owned(), Some("is disabled")),
        ("expired", "accountExpires", format!(" {}", now - hour), Some("has expired")),
        ("expires-later", "accountExpires", format!(" {}", now + hour), None),
        ("never-expires", "accountExpires", " 0".to_owned(), None),
        ("no-hours", "logonHours", format!(": {}", base64(&[0; 21])), Some("may not log on at this hour")),
        ("all-hours", "logonHours", format!(": {}", base64(&[0xFF; 21])), None),
        ("locked-out", "lockoutTime", format!(" {now}"), Some("is locked out")),
    ] {
        let name = format!("acc-{name}");
        let dn = format!("CN={name},CN=Users,{}", Domain::BASE_DN);
        let certificate = Certificate::internal(&key(KEY), &name, "win01", 0, 365, &mut rand::rng()).unwrap();
        domain.add_user(&name).unwrap();
        domain.ldapmodify(&render(&[first_certificate(&dn, certificate.der()).unwrap()])).unwrap();
        let sender = account(&domain, &dn);
        assert_eq!(verdict(&process, &signed(&sender, &certificate, QUEUE)).await, "admitted");
        domain
            .ldapmodify(&format!("dn: {dn}\nchangetype: modify\nreplace: {attribute}\n{attribute}:{setting}\n-\n"))
            .unwrap();
        assert_eq!(machine.run(&["reload"]).code, Some(0));
        let message = signed(&sender, &certificate, QUEUE);
        let judged = receive(Some(&domain), &message);
        assert_eq!(judged["refused"].as_str(), denial.map(|_| "MQMSG_CLASS_NACK_ACCESS_DENIED"), "{name}: {judged}");
        let expected = denial.map_or_else(|| "admitted".to_owned(), |why| format!("{name} {why}"));
        let verdict = verdict(&process, &message).await;
        assert!(verdict.contains(&expected), "{name}: {verdict}");
    }
    domain.set_user_attribute("acc-disabled", "userAccountControl", "512").unwrap();
    assert_eq!(machine.run(&["reload"]).code, Some(0));
    let replayed: serde_json::Value =
        serde_json::from_str(&machine.run(&["queue", "replay", "failed", "--json"]).out).unwrap();
    assert_eq!(replayed["replayed"]["messages"], 1, "{replayed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bridge_signs_with_the_disabled_account_of_its_registration_until_that_has_had_a_password() {
    let Some(domain) = domain() else { return };
    let sending = installation(&domain, "pair-sends", KEY, "");
    assert_eq!(sending.run(&["key", "new-cert"]).code, Some(0));
    assert_eq!(sending.register(&["--create-computer"]).code, Some(0));
    let certificate = Certificate::from_der(fs::read(sending.state().join("qm-cert.der")).unwrap().into()).unwrap();
    let senders = [account(&domain, &sending.computer_dn()), SenderId::QueueManager(sending.guid().parse().unwrap())];
    let receiving = installation(&domain, "pair-receives", "qm-local-2048", LOG);
    receiving.route("orders", QUEUE, "authenticate = 'required'\nignore_expiry = true");
    let process = BridgeProcess::start(&receiving.path("mqbridge.toml"));
    for sender in &senders {
        assert_eq!(verdict(&process, &signed(sender, &certificate, QUEUE)).await, "admitted");
    }
    for command in [["directory", "check"], ["check", "--online"]] {
        let checked = receiving.run(&command).err;
        assert!(checked.contains("Enable-ADAccount 'PAIR-SENDS$'"), "{checked}");
    }

    domain.samba_tool(&["user", "setpassword", "PAIR-SENDS$", "--newpassword", Domain::PASSWORD]).unwrap();
    domain.samba_tool(&["user", "disable", "PAIR-SENDS$"]).unwrap();
    assert_eq!(receiving.run(&["reload"]).code, Some(0));
    for sender in &senders {
        let verdict = verdict(&process, &signed(sender, &certificate, QUEUE)).await;
        assert!(verdict.contains("PAIR-SENDS$ is disabled"), "{verdict}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_that_admits_everyone_takes_the_unsigned_transactions_of_a_locked_account() {
    let Some(domain) = domain() else { return };
    let machine = installation(&domain, "everyone", "qm-local-2048", LOG);
    machine.route("orders", "orders", "transactional = true");
    assert_eq!(machine.register(&["--create-computer"]).code, Some(0));
    domain.add_user("service").unwrap();
    let SenderId::Sid(sid) = account(&domain, &format!("CN=service,CN=Users,{}", Domain::BASE_DN)) else { panic!() };
    let process = BridgeProcess::start(&machine.path("mqbridge.toml"));
    let mut sender = TransactionalSender::new("win01", r"OS:everyone\orders");
    sender.connect(process.address).await;
    let now = (jiff::Timestamp::now().as_second() + 11_644_473_600) * 10_000_000;
    for (numbers, locked_at) in [(1..=3, 0), (4..=6, now), (7..=9, 0)] {
        domain.set_user_attribute("service", "lockoutTime", &locked_at.to_string()).unwrap();
        assert_eq!(machine.run(&["reload"]).code, Some(0));
        let as_service = |number| {
            let mut message = sender.message(number - 1, number);
            message.security.get_or_insert_default().set_user(&sid);
            message
        };
        sender.send(&numbers.map(as_service).collect::<Vec<_>>()).await;
    }
    let judged =
        process.wait_for_count(9, |line| line["event"] == "message_stored" || line["event"] == "message_refused");
    assert!(judged.iter().all(|line| line["event"] == "message_stored"), "{judged:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn in_a_domain_that_restricts_reading_the_rights_that_check_names_are_enough() {
    // The property sets of MS-ADTS 3.1.1.2.3.3.
    const RIGHTS: [(&str, &str); 3] = [
        ("Read account restrictions", "4c164200-20c0-11d0-a768-00aa006e0529"),
        ("Read logon information", "5f202010-79a5-11d0-9020-00c04fc2d4cf"),
        ("Read remote access information", "037088f8-0ae1-11d2-b422-00a0c968f939"),
    ];
    let Some(domain) = domain() else { return };
    let base = Domain::BASE_DN;
    let dn = format!("CN=hidden,OU=Hidden,{base}");
    // General, public and personal information.
    let readable = [
        "59ba2f42-79a2-11d0-9020-00c04fc2d3cf",
        "e48d0154-bcf8-11d1-8702-00c04fb96050",
        "77b5b886-944a-11d1-aebd-0000f80367c1",
    ];
    let grant = |sets: &[&str]| {
        let change = format!("replace: nTSecurityDescriptor\nnTSecurityDescriptor:: {}", base64(&descriptor(sets)));
        domain.ldapmodify(&format!("dn: {dn}\nchangetype: modify\n{change}\n-\n")).unwrap();
    };
    let hours = base64(&[0; 21]);
    domain
        .ldapmodify(&format!(
            "dn: OU=Hidden,{base}\nobjectClass: organizationalUnit\n\n\
             dn: {dn}\nobjectClass: user\nsAMAccountName: hidden\nuserAccountControl: 544\nlogonHours:: {hours}\n\n\
             dn: CN=hiders,CN=Users,{base}\nobjectClass: group\nsAMAccountName: hiders\nmember: {dn}\n"
        ))
        .unwrap();
    let sender = account(&domain, &dn);
    grant(&readable);
    let machine = installation(&domain, "restricted", "qm-local-2048", LOG);
    machine.route("members", QUEUE, "senders = ['hiders']\nignore_expiry = true");
    assert_eq!(machine.register(&["--create-computer"]).code, Some(0));
    let process = BridgeProcess::start(&machine.path("mqbridge.toml"));
    assert_eq!(verdict(&process, &unsigned(&sender, "orders")).await, "admitted");
    assert_eq!(verdict(&process, &unsigned(&sender, QUEUE)).await, "held");
    for command in [["directory", "check"], ["check", "--online"]] {
        let checked = machine.run(&command).err;
        assert!(RIGHTS.iter().all(|(right, _)| checked.contains(right)), "{checked}");
    }

    grant(&[]);
    let checked = machine.run(&["directory", "check"]).err;
    assert!(checked.contains(r#""Read all properties" on members of hiders"#), "{checked}");

    grant(&[readable, RIGHTS.map(|(_, set)| set)].concat());
    let checked = machine.run(&["directory", "check"]).err;
    assert!(!checked.contains("needs the right"), "{checked}");
    assert_eq!(machine.run(&["reload"]).code, Some(0));
    assert!(verdict(&process, &unsigned(&sender, QUEUE)).await.contains("may not log on at this hour"));

    // Another user's certificate is readable, but that one may not send.
    machine.route("members", QUEUE, "senders = ['hiders']\nauthenticate = 'required'");
    let checked = machine.run(&["directory", "check"]).err;
    assert!(checked.contains("signatures of hiders") && checked.contains("Read personal information"), "{checked}");
}

/// Returns a protected descriptor (MS-DTYP 2.4.6) with which users may read only these property sets.
fn descriptor(sets: &[&str]) -> Vec<u8> {
    let entry = |kind: u8, mask: u32, object: &[u8], sid: &str| {
        let rest = [&mask.to_le_bytes(), object, sid.parse::<Sid>().unwrap().as_wire()].concat();
        [&[kind, 0, 4 + rest.len() as u8, 0][..], &rest].concat()
    };
    let mut entries = vec![entry(0, 0x000F_01FF, &[], "S-1-5-32-544"), entry(0, 0x0002_0004, &[], "S-1-5-11")];
    for set in sets {
        let object = [&[1, 0, 0, 0][..], &set.parse::<Guid>().unwrap().to_wire()].concat();
        entries.push(entry(5, 0x10, &object, "S-1-5-11"));
    }
    let count = entries.len() as u8;
    let entries = entries.concat();
    let header = [1, 0, 0x04, 0x90, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 20, 0, 0, 0];
    [&header[..], &[4, 0], &(8 + entries.len() as u16).to_le_bytes(), &[count, 0, 0, 0], &entries].concat()
}
