//! Lookups against a real domain controller (Samba) with a read-only account.

use std::fmt::Write as _;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use base64ct::{Base64, Encoding as _};
use bytes::Bytes;
use mqbridge::internals::config::{LdapConfig, LdapUri, Password, PasswordSource};
use mqbridge::internals::directory::cached::CachedDirectory;
use mqbridge::internals::directory::ldap::LdapDirectory;
use mqbridge::internals::directory::published::write_sign_certificates;
use mqbridge::internals::directory::{CacheMode, Directory, Host, MachineAddress, PrivacyLevel, digest};
use mqbridge::internals::security::Groups;
use msmq::net::Clock;
use msmq::wire::{Guid, SenderId, Sid};
use testkit::{Certificates, Domain, SharedDomain, require};

use crate::harness::domain_objects::{certificate, descriptor, key, keys, path};
use crate::harness::lookups::UserLookups;

/// An account with only the default rights.
const READER: &str = "ldapreader";
const LONG: &str = "ldap-orders-of-the-department-for-everything-that-has-a-longer-name-than-others";

/// A computer name that is too long for an account name.
const LONG_COMPUTER: &str = "ldapwinlongname01";
const LONG_HOST: &str = "ldapwinlongname01.test.lan";

/// Returns the shared domain with the entries that these tests need, or records a skip if this machine cannot run one.
fn domain() -> Option<&'static Domain> {
    static FILLED: OnceLock<Domain> = OnceLock::new();
    let domain = require("samba", SharedDomain::open().unwrap())?;
    Some(FILLED.get_or_init(|| {
        fill(&domain);
        domain
    }))
}

fn fill(domain: &Domain) {
    domain.add_user(READER).unwrap();
    let base = Domain::BASE_DN;
    let mut ldif = String::new();
    let mut named = |cn: &str, name: &str, certificates: &[Bytes]| {
        let _ = write!(
            ldif,
            "dn: CN={cn},CN=Users,{base}\nobjectClass: user\nsAMAccountName: {name}\n{}",
            registered(certificates)
        );
        for certificate in certificates {
            let _ = writeln!(ldif, "mSMQDigests:: {}", Base64::encode_string(&digest(certificate).0));
        }
        ldif.push('\n');
    };
    named("ldap\\, bob (x)*", "ldapbob", &[]);
    let mut user = |name: &str, certificates: &[Bytes]| named(name, name, certificates);
    user("ldapalice", &[certificate("ldap-alice"), certificate("ldap-alice-2")]);
    user("ldapmany", &many());
    user("ldaptwin1", &[certificate("ldap-twin")]);
    user("ldaptwin2", &[certificate("ldap-twin")]);
    for number in 0..50 {
        user(&format!("ldapsender{number}"), &[certificate(&format!("ldap-sender-{number}"))]);
    }
    let group = |name: &str, member: &str| {
        format!(
            "dn: CN={name},CN=Users,{base}\nobjectClass: group\nsAMAccountName: {name}\nmember: CN={member},CN=Users,{base}\n\n"
        )
    };
    ldif += &group("ldapinner", "ldapalice");
    ldif += &group("ldapouter", "ldapinner");
    let computer = format!("CN=LDAPWIN1,CN=Computers,{base}");
    let _ = write!(
        ldif,
        "dn: {computer}\nobjectClass: computer\nsAMAccountName: LDAPWIN1$\ndNSHostName: ldapwin1.test.lan\n{}\n\
         dn: CN=msmq,{computer}\nobjectClass: mSMQConfiguration\nmSMQEncryptKey:: {}\n\n\
         dn: CN=LDAPBARE,CN=Computers,{base}\nobjectClass: computer\nsAMAccountName: LDAPBARE$\n\n",
        registered(&[certificate("ldap-win01")]),
        Base64::encode_string(&keys())
    );
    // Computers whose freely chosen names collide with those of others, each with a queue manager and a queue.
    let _ = write!(ldif, "dn: OU=LdapMallory,{base}\nobjectClass: organizationalUnit\n\n");
    for (cn, account, host) in [
        ("LDAPWIN1", "LDAPEVIL1", "ldapwin1.test.lan"),
        ("LDAPBARE", "LDAPEVIL2", "ldapbare.test.lan"),
        (LONG_COMPUTER, "LDAPEVIL3", LONG_HOST),
    ] {
        let computer = format!("CN={cn},OU=LdapMallory,{base}");
        let _ = write!(
            ldif,
            "dn: {computer}\nobjectClass: computer\nsAMAccountName: {account}$\ndNSHostName: {host}\n\n\
             dn: CN=msmq,{computer}\nobjectClass: mSMQConfiguration\n\n\
             dn: CN=LdapOrders,CN=msmq,{computer}\nobjectClass: mSMQQueue\n\n"
        );
    }
    let computer_with_long_name = format!("CN=LDAPWINLONGNAME,CN=Computers,{base}");
    let _ = write!(
        ldif,
        "dn: {computer_with_long_name}\nobjectClass: computer\nsAMAccountName: LDAPWINLONGNAME$\ndNSHostName: {LONG_HOST}\n\n\
         dn: CN=msmq,{computer_with_long_name}\nobjectClass: mSMQConfiguration\n\n"
    );
    domain.ldapmodify(&ldif).unwrap();

    let outer = sid_of(domain, "ldapouter");
    let security = Base64::encode_string(&descriptor(&outer));
    let front: String = LONG.chars().take(55).collect();
    let behind: String = LONG.chars().skip(55).collect();
    let queues = format!(
        "dn: CN=LdapOrders,CN=msmq,{computer}\nobjectClass: mSMQQueue\nmSMQTransactional: TRUE\nmSMQAuthenticate: TRUE\n\
         mSMQPrivacyLevel: 2\nmSMQQueueQuota: 1024\nnTSecurityDescriptor:: {security}\n\n\
         dn: CN={front}-0a1b2c3d,CN=msmq,{computer}\nobjectClass: mSMQQueue\nmSMQQueueNameExt: {behind}\n\
         nTSecurityDescriptor:: {security}\n\n"
    );
    domain.ldapmodify(&queues).unwrap();
}

fn many() -> Vec<Bytes> {
    (0..500).map(|number| certificate(&format!("ldap-many-{number}"))).collect()
}

fn registered(certificates: &[Bytes]) -> String {
    if certificates.is_empty() {
        return String::new();
    }
    format!("mSMQSignCertificates:: {}\n", Base64::encode_string(&write_sign_certificates(certificates)))
}

/// Returns the attribute `name` of the object that matches `filter`.
fn attribute(domain: &Domain, filter: &str, name: &str) -> Vec<u8> {
    let text = domain.ldapsearch(filter, &[name]).unwrap();
    let value = text.lines().find_map(|line| line.strip_prefix(&format!("{name}:: ")));
    Base64::decode_vec(value.unwrap_or_else(|| panic!("{text}"))).unwrap()
}

fn sid_of(domain: &Domain, name: &str) -> Sid {
    Sid::from_wire(attribute(domain, &format!("(sAMAccountName={name})"), "objectSid").into()).unwrap()
}

fn guid_of(domain: &Domain, filter: &str) -> Guid {
    Guid::from_wire(attribute(domain, filter, "objectGUID").try_into().unwrap())
}

fn config(domain: &Domain, uri: &str) -> LdapConfig {
    LdapConfig {
        uris: vec![LdapUri::parse(uri).unwrap()],
        base_dn: Domain::BASE_DN.to_owned(),
        bind_dn: format!("{READER}@test.lan"),
        password: PasswordSource::Given(Password::new(Domain::PASSWORD).unwrap()),
        ca_file: Some(domain.authority_file()),
        connect_timeout: Duration::from_secs(30),
        timeout: Duration::from_secs(30),
        cache_lifetime: Duration::from_mins(20),
    }
}

fn directory(domain: &Domain) -> LdapDirectory {
    LdapDirectory::new(config(domain, &domain.uri()), Clock::start())
}

#[tokio::test]
async fn a_user_has_its_certificates_and_all_its_groups() {
    let Some(domain) = domain() else { return };
    let directory = directory(domain);
    let sid = sid_of(domain, "ldapalice");
    let user = directory.user_by_sid(&sid).await.unwrap().unwrap();
    assert_eq!((&user.sid, user.name.as_str()), (&sid, r"TEST\ldapalice"));
    assert_eq!(user.certificates, [certificate("ldap-alice"), certificate("ldap-alice-2")]);
    for group in ["ldapinner", "ldapouter", "Domain Users"] {
        assert!(user.group_sids.contains(&sid_of(domain, group)), "{group}: {user:?}");
        for name in [group.to_owned(), format!("TEST\\{group}")] {
            assert!(user.groups.contains(&name), "{name}: {:?}", user.groups);
        }
    }
    assert!(user.groups.contains(&r"BUILTIN\Users".to_owned()), "{:?}", user.groups);
    for name in ["ldap-alice", "ldap-alice-2"] {
        assert_eq!(directory.user_by_certificate(digest(&certificate(name))).await.unwrap().unwrap(), user);
    }
    assert_eq!(directory.user_by_certificate(digest(b"nobody's")).await, Ok(None));
    assert_eq!(directory.user_by_sid(&"S-1-5-21-1-2-3-4".parse().unwrap()).await, Ok(None));
    // A computer account can be a sender; a group cannot.
    let computer = directory.user_by_sid(&sid_of(domain, "LDAPWIN1$")).await.unwrap().unwrap();
    assert_eq!((computer.name.as_str(), computer.certificates.len()), (r"TEST\LDAPWIN1$", 1));
    assert_eq!(directory.user_by_sid(&sid_of(domain, "ldapouter")).await, Ok(None));
}

#[tokio::test]
async fn an_object_with_special_characters_in_its_name_is_read() {
    let Some(domain) = domain() else { return };
    let directory = directory(domain);
    let user = directory.user_by_sid(&sid_of(domain, "ldapbob")).await.unwrap().unwrap();
    assert_eq!(user.name, r"TEST\ldapbob");
    assert!(!user.group_sids.is_empty());
}

#[tokio::test]
async fn five_hundred_certificates_of_one_user_are_found() {
    let Some(domain) = domain() else { return };
    let directory = directory(domain);
    let user = directory.user_by_certificate(digest(&certificate("ldap-many-499"))).await.unwrap().unwrap();
    assert_eq!(user.certificates, many());
}

#[tokio::test]
async fn a_certificate_registered_for_two_users_is_an_error() {
    let Some(domain) = domain() else { return };
    let answer = directory(domain).user_by_certificate(digest(&certificate("ldap-twin"))).await;
    let reason = answer.unwrap_err().reason;
    assert!(reason.contains("CN=ldaptwin1,") && reason.contains("CN=ldaptwin2,"), "{reason}");
}

#[tokio::test]
async fn a_machine_has_its_keys_and_certificates() {
    let Some(domain) = domain() else { return };
    let directory = directory(domain);
    let guid = guid_of(domain, &format!("(distinguishedName=CN=msmq,CN=LDAPWIN1,CN=Computers,{})", Domain::BASE_DN));
    let by_name = directory.machine_by_name("ldapwin1").await.unwrap().unwrap();
    assert_eq!((by_name.name.as_str(), by_name.keys.aes.as_ref()), ("LDAPWIN1", Some(&key())));
    assert_eq!(by_name.certificates, [certificate("ldap-win01")]);
    let host = Host::Name("ldapwin1.test.lan".to_owned());
    assert_eq!(by_name.addresses, [MachineAddress { host, port: None }]);
    assert_eq!(directory.machine_by_name("LDAPwin1.TEST.lan").await.unwrap().unwrap(), by_name);
    assert_eq!(by_name.guid, guid);
    assert_eq!(directory.machine_by_guid(guid, CacheMode::Cached).await.unwrap().unwrap(), by_name);
    // A computer without a queue manager is not found as a machine, by name or by GUID.
    assert_eq!(directory.machine_by_name("ldapbare").await, Ok(None));
    assert_eq!(
        directory.machine_by_guid(guid_of(domain, "(sAMAccountName=LDAPBARE$)"), CacheMode::Cached).await,
        Ok(None)
    );
}

#[tokio::test]
async fn a_computer_with_a_colliding_name_does_not_shadow_another() {
    let Some(domain) = domain() else { return };
    let directory = directory(domain);
    let manager =
        |computer: &str| guid_of(domain, &format!("(distinguishedName=CN=msmq,{computer},{})", Domain::BASE_DN));
    let ours = manager("CN=LDAPWIN1,CN=Computers");
    for name in ["ldapwin1", "LDAPWIN1", "ldapwin1.test.lan"] {
        assert_eq!(directory.machine_by_name(name).await.unwrap().unwrap().guid, ours, "{name}");
    }
    for name in ["ldapbare", "ldapbare.test.lan"] {
        assert_eq!(directory.machine_by_name(name).await, Ok(None), "{name}");
        assert_eq!(
            directory.queue_by_path(&path(&format!(r"{name}\LdapOrders")), CacheMode::Cached).await,
            Ok(None),
            "{name}"
        );
    }
    // A computer with a different DNS name is not found by a host name derived from its account name.
    assert_eq!(directory.machine_by_name("ldapevil1.test.lan").await, Ok(None));
    let cut = manager("CN=LDAPWINLONGNAME,CN=Computers");
    for name in ["ldapwinlongname", LONG_COMPUTER, LONG_HOST] {
        assert_eq!(directory.machine_by_name(name).await.unwrap().unwrap().guid, cut, "{name}");
    }
    for other in ["ldapwinlongname02", "ldapwinlongname02.test.lan"] {
        assert_eq!(directory.machine_by_name(other).await, Ok(None), "{other}");
    }
}

#[tokio::test]
async fn a_queue_has_its_properties_and_admits_the_senders_in_its_descriptor() {
    let Some(domain) = domain() else { return };
    let directory = directory(domain);
    let queue = directory.queue_by_path(&path(r"LdapWin1\ldaporders"), CacheMode::Cached).await.unwrap().unwrap();
    assert_eq!(queue.path.to_string(), r"LDAPWIN1\LdapOrders");
    assert_eq!((queue.is_transactional, queue.authenticate), (Some(true), Some(true)));
    assert_eq!((queue.privacy, queue.quota_kib), (Some(PrivacyLevel::Body), Some(1024)));
    let guid = guid_of(
        domain,
        &format!("(distinguishedName=CN=LdapOrders,CN=msmq,CN=LDAPWIN1,CN=Computers,{})", Domain::BASE_DN),
    );
    assert_eq!(queue.guid, Some(guid));
    assert_eq!(directory.queue_by_guid(guid).await.unwrap().unwrap(), queue);
    let access = queue.access.as_ref().unwrap();
    let permits = async |name: &str| {
        let sid = sid_of(domain, name);
        let user = directory.user_by_sid(&sid).await.unwrap().unwrap();
        access.permit(&SenderId::Sid(sid), Groups { names: &user.groups, sids: &user.group_sids }).is_ok()
    };
    assert!(permits("ldapalice").await, "by a group in a group");
    assert!(!permits("ldapmany").await);
    let long = directory.queue_by_path(&path(&format!(r"ldapwin1\{LONG}")), CacheMode::Cached).await.unwrap().unwrap();
    assert_eq!(long.path.to_string(), format!(r"LDAPWIN1\{LONG}"));
    assert_eq!(directory.queue_by_guid(long.guid.unwrap()).await.unwrap().unwrap(), long);
    for other in [r"ldapwin1\other", r"ldapbare\LdapOrders", r"nobody\LdapOrders"] {
        assert_eq!(directory.queue_by_path(&path(other), CacheMode::Cached).await, Ok(None), "{other}");
    }
}

#[tokio::test]
async fn start_tls_leads_to_the_same_answers() {
    let Some(domain) = domain() else { return };
    let sid = sid_of(domain, "ldapalice");
    let encrypted = LdapDirectory::new(config(domain, &domain.plain_uri()), Clock::start());
    assert_eq!(encrypted.user_by_sid(&sid).await, directory(domain).user_by_sid(&sid).await);
    let mut wrong = config(domain, &domain.plain_uri());
    wrong.password = PasswordSource::Given(Password::new("wrong").unwrap());
    let reason = LdapDirectory::new(wrong, Clock::start()).user_by_sid(&sid).await.unwrap_err().reason;
    assert!(reason.contains("invalidCredentials"), "{reason}");
    // A server whose certificate is from an untrusted CA is not queried.
    let mut stranger = config(domain, &domain.plain_uri());
    let folder = tempfile::tempdir().unwrap();
    stranger.ca_file = Some(Certificates::make(folder.path(), "nobody").unwrap().authority_file());
    let reason = LdapDirectory::new(stranger, Clock::start()).user_by_sid(&sid).await.unwrap_err().reason;
    assert!(reason.contains("UnknownIssuer"), "{reason}");
}

#[tokio::test]
async fn a_survey_counts_the_objects_and_finds_this_queue_manager() {
    let Some(domain) = domain() else { return };
    let survey = directory(domain).survey("LDAPWIN1").await.unwrap();
    assert!(survey.is_registered && survey.queues >= 2 && survey.users >= 54 && survey.machines >= 1, "{survey:?}");
    assert!(!directory(domain).survey("ldapbare").await.unwrap().is_registered);
    let mut elsewhere = config(domain, &domain.uri());
    elsewhere.base_dn = "DC=elsewhere,DC=lan".to_owned();
    LdapDirectory::new(elsewhere, Clock::start()).survey("LDAPWIN1").await.unwrap_err();
}

#[tokio::test]
async fn ten_thousand_messages_of_fifty_users_cost_fifty_lookups() {
    let Some(domain) = domain() else { return };
    let behind: Arc<dyn Directory> = Arc::new(directory(domain));
    let cached = CachedDirectory::new(behind, Duration::from_mins(20), Clock::start());
    let uncached = directory(domain);
    uncached.user_by_certificate(digest(&certificate("ldap-sender-0"))).await.unwrap().unwrap();
    let began = Instant::now();
    for sender in 0..50 {
        uncached.user_by_certificate(digest(&certificate(&format!("ldap-sender-{sender}")))).await.unwrap().unwrap();
    }
    let one_by_one = began.elapsed() / 50;
    let began = Instant::now();
    let tasks = (0..10_000_usize).map(|message| {
        let cached = cached.clone();
        tokio::spawn(async move {
            let sender = message % 50;
            let registered = certificate(&format!("ldap-sender-{sender}"));
            let user = cached.user_by_certificate(digest(&registered)).await.unwrap().unwrap();
            assert_eq!(user.certificates, [registered]);
        })
    });
    for task in tasks.collect::<Vec<_>>() {
        task.await.unwrap();
    }
    println!(
        "10,000 messages of 50 users: {} lookups, {:?} in all; a lookup without cache {one_by_one:?}",
        cached.report().users_by_certificate.lookups,
        began.elapsed()
    );
    assert_eq!(cached.report().users_by_certificate.lookups, 50);
}
