//! `from.trust`: which certificates are accepted.

use connector_api::{Message, Value};
use mqbridge::internals::security::{Certificate, SignatureForm};
use msmq::wire::{MessageClass, SecurityHeader, SecurityItem, UserMessage};

use super::fixture::{GuardedBridge, asking};
use super::{numbered, without_sender};
use crate::harness::pki::{AUTHORITY, CertificateRequest, LEAF, Pki};
use crate::harness::vectors::{certificate, key, message, sign_with};

const ROOT: Option<(&str, &str)> = Some(("root", "qm-local-2048"));

/// Signs the message with the given key and certificate, and requests negative acknowledgments.
fn signed_with(message: UserMessage, key_name: &str, certificate: &Certificate) -> UserMessage {
    let mut message = asking(message);
    sign_with(&mut message, &key(key_name), certificate, SignatureForm::Property);
    message
}

fn of_nobody(key: &str, certificate: &Certificate) -> UserMessage {
    signed_with(without_sender(message(b"x")), key, certificate)
}

fn of_user_a(key: &str, certificate: &Certificate) -> UserMessage {
    signed_with(message(b"x"), key, certificate)
}

fn flags(message: &Message) -> (bool, bool) {
    let flag = |name| message.headers.get(name) == Some(&Value::Bool(true));
    (flag("msmq-authenticated"), flag("msmq-certificate-verified"))
}

/// Returns a `trust` setting that lists the named certificate files of `pki`.
fn trusting(pki: &Pki, names: &[&str]) -> String {
    let files: Vec<_> = names.iter().map(|name| format!("'{}'", pki.path(name).display())).collect();
    format!("trust = [{}]", files.join(", "))
}

fn authorities() -> Pki {
    let pki = Pki::new();
    pki.issue("root", &AUTHORITY, None);
    pki.issue("between", &CertificateRequest { subject: "between", key: "qm-local-4096", ..AUTHORITY }, ROOT);
    pki.issue("stranger", &CertificateRequest { subject: "stranger", ..AUTHORITY }, None);
    pki
}

fn issued(pki: &Pki, request: &CertificateRequest<'_>, issuer: Option<(&str, &str)>) -> Certificate {
    pki.issue("leaf", request, issuer);
    pki.certificate("leaf")
}

/// The expected (authenticated, certificate verified) flags, or `None` if the message is refused.
type ExpectedFlags = Option<(bool, bool)>;

/// A description, a message and the expected result.
type TrustCase = (&'static str, UserMessage, ExpectedFlags);

/// Sends each message and checks that it is either delivered with the expected flags or refused for a bad signature.
async fn judge(setup: &GuardedBridge, cases: Vec<TrustCase>) {
    let (mut passed, mut refused) = (0, 0);
    for (ordinal, (what, message, expected)) in (1..).zip(cases) {
        setup.send(&[numbered(message, ordinal)]).await;
        if let Some(expected) = expected {
            passed += 1;
            let arrived = setup.wait_for(passed).await;
            assert_eq!(flags(&arrived[passed - 1]), expected, "{what}");
        } else {
            refused += 1;
            let answers = setup.machine.wait_for(refused).await;
            assert_eq!(answers[refused - 1].properties.class, MessageClass::NACK_BAD_SIGNATURE, "{what}");
        }
        assert_eq!(setup.system.arrived().len(), passed, "{what}");
        assert_eq!(setup.machine.inbox.messages().len(), refused, "{what}");
    }
}

const AUTHENTICATED: ExpectedFlags = Some((true, false));
const VERIFIED: ExpectedFlags = Some((false, true));
const NOTHING_PROVEN: ExpectedFlags = Some((false, false));
const REFUSED: ExpectedFlags = None;

#[tokio::test(flavor = "multi_thread")]
async fn with_trust_a_certificate_comes_from_an_authority_or_from_the_directory() {
    let pki = authorities();
    let leaf = |request: CertificateRequest<'_>, issuer| of_nobody("partner-2048", &issued(&pki, &request, issuer));
    let internal = certificate("user-a-1024-internal");
    let external = certificate("user-a-2048-external");
    let unsigned = || {
        let mut message = asking(message(b"x"));
        message.security.as_mut().unwrap().sender_certificate = SecurityItem::new(external.der().clone());
        message
    };
    let cases = |is_optional: bool| {
        vec![
            ("a leaf of the root", leaf(LEAF, ROOT), VERIFIED),
            ("through an intermediate", leaf(LEAF, Some(("between", "qm-local-4096"))), VERIFIED),
            ("another authority", leaf(LEAF, Some(("stranger", "qm-local-2048"))), REFUSED),
            ("expired", leaf(CertificateRequest { until: 2022, ..LEAF }, ROOT), REFUSED),
            ("not yet valid", leaf(CertificateRequest { from: 2098, ..LEAF }, ROOT), REFUSED),
            ("signed with SHA-1", leaf(CertificateRequest { hash: "sha1", ..LEAF }, ROOT), REFUSED),
            ("its own issuer, of nobody", of_nobody("user-a-1024", &internal), REFUSED),
            ("its own issuer, of its user", of_user_a("user-a-1024", &internal), AUTHENTICATED),
            ("of its user, from another authority", of_user_a("user-a-2048", &external), REFUSED),
            (
                "under the name of a user who has another",
                of_user_a("partner-2048", &issued(&pki, &LEAF, ROOT)),
                REFUSED,
            ),
            ("not signed", unsigned(), if is_optional { NOTHING_PROVEN } else { REFUSED }),
        ]
    };
    let trust = trusting(&pki, &["root", "between"]);
    judge(&GuardedBridge::start("insecure_nacks = true", &trust).await, cases(true)).await;
    let required = format!("{trust}\nauthenticate = \"required\"");
    judge(&GuardedBridge::start("insecure_nacks = true", &required).await, cases(false)).await;
}

/// Ownership and issuer are separate checks; if both apply, both must pass.
#[tokio::test(flavor = "multi_thread")]
async fn a_user_s_external_certificate_needs_its_authority_and_the_directory() {
    let pki = authorities();
    pki.adopt("ca-2048");
    let setup = GuardedBridge::start("insecure_nacks = true", &trusting(&pki, &["root", "ca-2048"])).await;
    let external = certificate("user-a-2048-external");
    let mut of_user_b = message(b"x");
    let user_b: msmq::wire::Sid = "S-1-5-21-1552933431-374529340-4150820168-1105".parse().unwrap();
    of_user_b.security = Some(SecurityHeader {
        flags: 1 | SecurityHeader::DATA_PRESENT,
        sender_id: SecurityItem::new(user_b.as_wire().clone()),
        ..SecurityHeader::default()
    });
    let cases = vec![
        ("of its user", of_user_a("user-a-2048", &external), AUTHENTICATED),
        ("of nobody", of_nobody("user-a-2048", &external), VERIFIED),
        ("of another", signed_with(of_user_b, "user-a-2048", &external), REFUSED),
    ];
    judge(&setup, cases).await;
}

/// Without `trust` the issuer is not checked and has no effect.
#[tokio::test(flavor = "multi_thread")]
async fn without_trust_the_issuer_is_not_checked() {
    let pki = authorities();
    let expired = issued(&pki, &CertificateRequest { until: 2022, ..LEAF }, Some(("stranger", "qm-local-2048")));
    let cases = |expected| vec![("expired, of a stranger", of_nobody("partner-2048", &expired), expected)];
    judge(&GuardedBridge::start("insecure_nacks = true", "").await, cases(VERIFIED)).await;
    judge(&GuardedBridge::start("insecure_nacks = true", "authenticate = \"required\"").await, cases(REFUSED)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transparent_route_checks_trust_whether_or_not_it_can_verify() {
    let pki = authorities();
    let from = format!("\n[security]\nmode = \"transparent\"\n[from]\n{}", trusting(&pki, &["root"]));
    let setup = GuardedBridge::start("insecure_nacks = true", &from).await;
    let stranger = issued(&pki, &LEAF, Some(("stranger", "qm-local-2048")));
    let trusted = issued(&pki, &LEAF, ROOT);
    let key = super::sealing_key("qm-other-1024", mqbridge::internals::security::Cipher::Aes256);
    let sealed = |certificate| super::sealed(of_nobody("partner-2048", certificate), &key);
    let cases = vec![
        ("trusted and clear", of_nobody("partner-2048", &trusted), VERIFIED),
        ("untrusted and clear", of_nobody("partner-2048", &stranger), REFUSED),
        ("trusted and sealed", sealed(&trusted), NOTHING_PROVEN),
        ("untrusted and sealed", sealed(&stranger), REFUSED),
    ];
    judge(&setup, cases).await;
}
