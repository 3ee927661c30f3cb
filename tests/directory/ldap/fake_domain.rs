//! The contents of the fake domain, as LDAP responses.

use std::path::Path;
use std::sync::OnceLock;
use std::time::Duration;

use mqbridge::internals::config::{LdapConfig, LdapUri, Password, PasswordSource};
use mqbridge::internals::directory::published::write_sign_certificates;
use msmq::wire::{Guid, Sid};

use super::ber::entry;
use super::server::{LdapRequest, ScriptedResponse, SearchRequest, issue};
use crate::harness::domain_objects::{certificate, descriptor, keys};
use crate::harness::pki::Pki;

pub(crate) const BASE: &str = "DC=corp,DC=example";
pub(crate) const BIND_DN: &str = "mqbridge@corp.example";
pub(crate) const PASSWORD: &str = "Passw0rd.1";

pub(crate) const ALICE_DN: &str = "CN=Alice,CN=Users,DC=corp,DC=example";
pub(crate) const WIN01_DN: &str = "CN=WIN01,CN=Computers,DC=corp,DC=example";
pub(crate) const MANAGER_DN: &str = "CN=msmq,CN=WIN01,CN=Computers,DC=corp,DC=example";
pub(crate) const QUEUE_DN: &str = "CN=orders,CN=msmq,CN=WIN01,CN=Computers,DC=corp,DC=example";

pub(crate) fn alice() -> Sid {
    "S-1-5-21-1-2-3-1104".parse().unwrap()
}

pub(crate) fn senders() -> Sid {
    "S-1-5-21-1-2-3-1201".parse().unwrap()
}

pub(crate) fn administrators() -> Sid {
    "S-1-5-32-544".parse().unwrap()
}

pub(crate) fn win01() -> Guid {
    "c778ca24-7c5a-4060-80c0-aeee428d53ae".parse().unwrap()
}

pub(crate) fn orders() -> Guid {
    "0b5fcb4e-35c4-4a5b-95a5-6d33a2f1f5c1".parse().unwrap()
}

/// Answers a request as the healthy domain does.
pub(crate) fn domain(asked: &LdapRequest) -> ScriptedResponse {
    match asked {
        LdapRequest::Login { dn, password } if dn == BIND_DN && password == PASSWORD => ScriptedResponse::Welcome,
        LdapRequest::Login { .. } => ScriptedResponse::Unwelcome(
            49,
            "80090308: LdapErr: DSID-0C09050F, comment: AcceptSecurityContext error, data 52e, v4563".to_owned(),
        ),
        LdapRequest::Search(search) => ScriptedResponse::Entries(search_of_domain(search)),
    }
}

/// Returns the entries that `search` finds in the healthy domain.
pub(crate) fn search_of_domain(search: &SearchRequest) -> Vec<Vec<u8>> {
    let SearchRequest { base, .. } = search;
    if search.wants("configurationNamingContext") {
        return vec![entry("", &[("configurationNamingContext", &[b"CN=Configuration,DC=corp,DC=example"])])];
    }
    if search.is_about("crossRef") {
        assert_eq!(base, "CN=Partitions,CN=Configuration,DC=corp,DC=example");
        let dn = "CN=CORP,CN=Partitions,CN=Configuration,DC=corp,DC=example";
        return vec![entry(dn, &[("nCName", &[BASE.as_bytes()]), ("nETBIOSName", &[b"CORP"])])];
    }
    if search.wants("accountExpires") {
        return vec![entry(
            base,
            &[("sAMAccountName", &[b"alice"]), ("userAccountControl", &[b"512"]), ("accountExpires", &[b"0"])],
        )];
    }
    if search.wants("tokenGroups") {
        assert_eq!(base, ALICE_DN);
        return vec![entry(ALICE_DN, &[("tokenGroups", &[senders().as_wire(), administrators().as_wire()])])];
    }
    let group = |name: &str, sid: &Sid| {
        let dn = format!("CN={name},CN=Users,DC=corp,DC=example");
        entry(&dn, &[("objectSid", &[sid.as_wire()]), ("sAMAccountName", &[name.as_bytes()])])
    };
    let has = |bytes: &[u8]| search.filter.windows(bytes.len()).any(|window| window == bytes);
    if search.is_about("mSMQQueue") {
        let asks = has(&orders().to_wire()) || search.is_about("orders") || search.is_about("Orders");
        assert!(search.controls.iter().any(|oid| oid == "1.2.840.113556.1.4.801"), "{search:?}");
        return if asks { vec![queue(&descriptor(&senders()))] } else { Vec::new() };
    }
    if search.is_about("mSMQConfiguration") {
        let asks = has(&win01().to_wire()) || base.eq_ignore_ascii_case(WIN01_DN);
        return if asks { vec![manager(&win01(), &keys())] } else { Vec::new() };
    }
    if search.is_about("computer") {
        let asks = search.is_about("win01") || search.is_about("WIN01");
        return if asks { vec![entry(WIN01_DN, &[("cn", &[b"WIN01"])])] } else { Vec::new() };
    }
    if base == WIN01_DN {
        let certificates = write_sign_certificates(&[certificate("win01")]);
        let attributes: &[(&str, &[&[u8]])] =
            &[("dNSHostName", &[b"win01.corp.example"]), ("mSMQSignCertificates", &[&certificates])];
        return vec![entry(WIN01_DN, attributes)];
    }
    let digest = mqbridge::internals::directory::digest(&certificate("alice"));
    let mut found = Vec::new();
    if has(alice().as_wire()) || has(&digest.0) {
        found.push(user(ALICE_DN, &alice(), &write_sign_certificates(&[certificate("alice")])));
    }
    if has(senders().as_wire()) {
        found.push(group("orders-senders", &senders()));
    }
    if has(administrators().as_wire()) {
        found.push(group("Administrators", &administrators()));
    }
    found
}

pub(crate) fn user(dn: &str, sid: &Sid, certificates: &[u8]) -> Vec<u8> {
    let attributes: &[(&str, &[&[u8]])] =
        &[("objectSid", &[sid.as_wire()]), ("sAMAccountName", &[b"alice"]), ("mSMQSignCertificates", &[certificates])];
    entry(dn, attributes)
}

pub(crate) fn manager(guid: &Guid, keys: &[u8]) -> Vec<u8> {
    entry(MANAGER_DN, &[("objectGUID", &[&guid.to_wire()]), ("mSMQEncryptKey", &[keys])])
}

pub(crate) fn queue(descriptor: &[u8]) -> Vec<u8> {
    queue_that_takes(descriptor, "FALSE", "1")
}

/// Returns the queue entry with these values of `mSMQAuthenticate` and `mSMQPrivacyLevel`.
pub(crate) fn queue_that_takes(descriptor: &[u8], authenticate: &str, privacy: &str) -> Vec<u8> {
    let attributes: &[(&str, &[&[u8]])] = &[
        ("objectGUID", &[&orders().to_wire()]),
        ("cn", &[b"orders"]),
        ("mSMQTransactional", &[b"TRUE"]),
        ("mSMQAuthenticate", &[authenticate.as_bytes()]),
        ("mSMQPrivacyLevel", &[privacy.as_bytes()]),
        ("mSMQQueueQuota", &[b"1024"]),
        ("nTSecurityDescriptor", &[descriptor]),
    ];
    entry(QUEUE_DN, attributes)
}

/// Returns a script for the healthy domain in which `exception` can override the response to a search.
pub(crate) fn but(
    exception: impl Fn(&SearchRequest) -> Option<ScriptedResponse> + Send + Sync,
) -> impl Fn(&LdapRequest) -> ScriptedResponse + Send + Sync {
    move |asked| {
        let other = if let LdapRequest::Search(search) = asked { exception(search) } else { None };
        other.unwrap_or_else(|| domain(asked))
    }
}

pub(crate) fn config(uris: Vec<LdapUri>, ca_file: &Path) -> LdapConfig {
    LdapConfig {
        uris,
        base_dn: BASE.to_owned(),
        bind_dn: BIND_DN.to_owned(),
        password: PasswordSource::Given(Password::new(PASSWORD).unwrap()),
        ca_file: Some(ca_file.to_owned()),
        // Long enough for a busy machine.
        connect_timeout: Duration::from_secs(30),
        timeout: Duration::from_secs(30),
        cache_lifetime: Duration::from_mins(20),
    }
}

/// Returns the CAs and certificates shared by all tests.
pub(crate) fn pki() -> &'static Pki {
    static PKI: OnceLock<Pki> = OnceLock::new();
    PKI.get_or_init(|| {
        let pki = Pki::new();
        issue(&pki);
        pki
    })
}
