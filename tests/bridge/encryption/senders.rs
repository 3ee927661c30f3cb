//! Both security modes check the sender in the same way. They differ only in who verifies the signature.

use mqbridge::internals::security::SignatureForm;
use msmq::wire::UserMessage;

use self::Certificate::{Foreign, Missing, Valid, Withdrawn};
use super::site::{REFUSED, encrypted, is_set, outcome, restart, start};
use crate::harness::orders_route::{FAILED, ORDERS, message, orders, send};
use crate::harness::setup::Setup;
use crate::harness::vectors::{certificate, key, sign_with};

const ALICE: &str = "S-1-5-21-1-2-3-1104";
const REQUIRED: &str = "authenticate = 'required'";
const CHECKED: &str = "msmq-certificate-checked";
const AUTHENTICATED: &str = "msmq-authenticated";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Certificate {
    Missing,
    /// Registered for another user.
    Foreign,
    /// Once registered for the sender.
    Withdrawn,
    Valid,
}

fn fixture(name: &str) -> String {
    test_support::root().join(format!("tests/fixtures/vectors/keys/{name}")).display().to_string()
}

fn directory(of_alice: &[&str]) -> String {
    let files: Vec<_> = of_alice.iter().map(|name| fixture(&format!("{name}.der"))).collect();
    format!(
        "[[user]]\nsid = '{ALICE}'\nname = 'alice'\ncertificates = {files:?}\n\
         [[user]]\nsid = 'S-1-5-21-1-2-3-1105'\nname = 'bob'\ncertificates = ['{}']",
        fixture("user-b-1024-internal.der")
    )
}

fn route(mode: &str, from: &str) -> (&'static str, String) {
    orders(from, &format!("[security]\nmode = '{mode}'"))
}

fn site(mode: &str, from: &str) -> Setup {
    let setup = Setup::new("[directory]\nkind = 'file'", &[route(mode, from)]);
    setup.write("directory.toml", directory(&["user-a-1024-internal", "user-a-2048-internal"]));
    setup
}

fn from_alice(number: u32, kind: Certificate) -> UserMessage {
    let mut message = message(number);
    message.security.get_or_insert_default().set_user(&ALICE.parse().unwrap());
    let name = match kind {
        Missing => return message,
        Foreign => "user-b-1024",
        Withdrawn => "user-a-2048",
        Valid => "user-a-1024",
    };
    sign_with(&mut message, &key(name), &certificate(&format!("{name}-internal")), SignatureForm::Property);
    message
}

fn altered(mut message: UserMessage) -> UserMessage {
    message.properties.app_specific += 1;
    message
}

#[tokio::test(flavor = "multi_thread")]
async fn the_modes_differ_only_in_who_verifies_the_signature() {
    for (mode, from) in ["non-transparent", "transparent"].into_iter().flat_map(|mode| [(mode, ""), (mode, REQUIRED)]) {
        let setup = site(mode, from);
        let running = start(&setup).await;
        send(&running, [encrypted(from_alice(100, Withdrawn))]).await;
        assert!(outcome(&setup, &running, REFUSED, 100).await.is_ok(), "{mode} {from}");
        setup.write("directory.toml", directory(&["user-a-1024-internal"]));
        let running = restart(running, &setup).await;

        let signatures = [(Missing, false), (Foreign, false), (Withdrawn, false), (Valid, false), (Valid, true)];
        let cases = [false, true].into_iter().flat_map(|is_encrypted| signatures.map(|it| (is_encrypted, it)));
        let cases: Vec<_> = (1..).zip(cases).collect();
        let messages = cases.iter().map(|&(number, (is_encrypted, (kind, is_altered)))| {
            let message = from_alice(number, kind);
            let message = if is_altered { altered(message) } else { message };
            if is_encrypted { encrypted(message) } else { message }
        });
        send(&running, messages).await;
        for (number, case @ (is_encrypted, (kind, is_altered))) in cases {
            let consumer_verifies = mode == "transparent" && is_encrypted;
            let expected = match kind {
                Missing if from == REQUIRED => Err("the message is not signed"),
                Missing => Ok([false, false]),
                Foreign | Withdrawn => Err("the certificate is not registered for the sender"),
                Valid if consumer_verifies => Ok([false, true]),
                Valid if is_altered => Err("does not match its signature"),
                Valid => Ok([true, false]),
            };
            let found = outcome(&setup, &running, REFUSED, number).await;
            let found = found.map(|message| [AUTHENTICATED, CHECKED].map(|header| is_set(&message, header)));
            let is_right = match (&found, expected) {
                (Err(reason), Err(part)) => reason.contains(part),
                (found, expected) => found.clone().ok() == expected.ok(),
            };
            assert!(is_right, "{mode} {from} {case:?}: {found:?}, not {expected:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_directory_the_consumer_keeps_the_list_and_the_route_checks_only_its_own_settings() {
    let trust = format!("trust = ['{}']", fixture("ca-2048.der"));
    let anonymous = |name: &str, certified: &str| {
        let mut message = message(1);
        sign_with(&mut message, &key(name), &certificate(certified), SignatureForm::Property);
        message
    };
    for (from, message, is_checked) in [
        (String::new(), from_alice(1, Foreign), Some(false)),
        (REQUIRED.to_owned(), from_alice(1, Valid), None),
        (trust.clone(), from_alice(1, Valid), None),
        (format!("{trust}\n{REQUIRED}"), anonymous("user-a-1024", "user-a-1024-internal"), None),
        (format!("{trust}\n{REQUIRED}"), anonymous("partner-2048", "partner-2048-external"), Some(true)),
    ] {
        let setup = Setup::new("", &[route("transparent", &from)]);
        let running = start(&setup).await;
        send(&running, [encrypted(message)]).await;
        let found = outcome(&setup, &running, REFUSED, 1).await;
        assert_eq!(found.as_ref().ok().map(|message| is_set(message, CHECKED)), is_checked, "{from}: {found:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_route_that_begins_to_decrypt_verifies_the_signatures_of_its_backlog() {
    let setup = site("transparent", REQUIRED);
    setup.system.disconnect("down");
    let running = start(&setup).await;
    send(&running, [altered(from_alice(1, Valid)), from_alice(2, Valid)].map(encrypted)).await;
    running.wait_for_depth(ORDERS, 2).await;
    setup.write("routes/orders.toml", route("non-transparent", REQUIRED).1);
    let running = restart(running, &setup).await;
    assert!(outcome(&setup, &running, FAILED, 1).await.unwrap_err().contains("does not match its signature"));
    let genuine = outcome(&setup, &running, FAILED, 2).await.unwrap();
    assert!(is_set(&genuine, AUTHENTICATED) && !is_set(&genuine, CHECKED));
}
