//! Shared helpers for the domain tests.

use std::fmt::Write as _;
use std::sync::OnceLock;

use base64ct::{Base64, Encoding as _};
use mqbridge::internals::store::{NewMessage, QueueId};
use testkit::{Domain, SharedDomain, require};

/// Returns the shared domain, or records a skip if this machine cannot run one.
pub(crate) fn domain() -> Option<Domain> {
    require("samba", SharedDomain::open().unwrap())
}

/// Encodes a binary value for an LDIF line of the form `name:: value`.
pub(crate) fn base64(bytes: &[u8]) -> String {
    Base64::encode_string(bytes)
}

/// Escapes a binary value for an LDAP search filter.
pub(crate) fn escaped(bytes: &[u8]) -> String {
    let mut text = String::new();
    for byte in bytes {
        write!(text, "\\{byte:02x}").unwrap();
    }
    text
}

/// Returns a placeholder message for `queue`.
pub(crate) fn message(queue: QueueId) -> NewMessage {
    NewMessage {
        queue,
        priority: 3,
        frame: b"a frame".to_vec().into(),
        received_at: 1,
        duplicate_key: None,
        sequence: None,
        sent_time: 0,
        foreign: None,
        marks: 0,
        queue_quota: 1 << 20,
        counts_too: None,
        stream: None,
        companions: Vec::new(),
        if_full: None,
    }
}

/// Ensures that at least one user in the domain has a registered certificate.
pub(crate) fn ensure_registered_certificate(domain: &Domain) {
    static DONE: OnceLock<()> = OnceLock::new();
    DONE.get_or_init(|| {
        domain.add_user("signer").unwrap();
        let dn = format!("CN=signer,CN=Users,{}", Domain::BASE_DN);
        let digest = base64(&[0x5A; 16]);
        domain
            .ldapmodify(&format!("dn: {dn}\nchangetype: modify\nadd: mSMQDigests\nmSMQDigests:: {digest}\n-\n"))
            .unwrap();
    });
}
