//! Senders whose accounts may not log on.

use std::fs;

use mqbridge::directory::registration::{first_certificate, render};
use mqbridge::mqqb::wire::{SenderId, Sid};
use mqbridge::security::Certificate;
use testkit::Domain;

use super::helpers::{base64, domain};
use super::machine::value;
use super::senders::{KEY, LOG, signed, verdict};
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
