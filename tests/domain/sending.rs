//! End to end in a domain: a user with a registered certificate sends to a public queue.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use connector_api::memory::MemoryBroker;
use connector_api::{Body, Connector, Message, Value};
use mqbridge::internals::bridge::{Bridge, BridgeParts};
use mqbridge::internals::config::DirectoryConfig;
use mqbridge::internals::directory::cached::CachedDirectory;
use mqbridge::internals::directory::digest;
use mqbridge::internals::directory::ldap::LdapDirectory;
use mqbridge::internals::directory::published::write_sign_certificates;
use mqbridge::internals::security::{
    BodyEncryptionKey, Certificate, Cipher, HashAlgorithm, Provider, SignatureForm, SignatureVersion, Signer,
};
use msmq::net::{Clock, DialError};
use msmq::wire::{Guid, QueueField, SecurityItem, Sid, UserMessage};
use test_support::wait::{TIMEOUT, until};
use testkit::{Domain, PrivateDomain, require};

use super::helpers::{base64, domain};
use super::machine::{BridgeInstallation, fixture, object_guid, value};
use crate::harness::bridge::{self, RunningBridge};
use crate::harness::vectors::{key, message};

const SECRET: &[u8] = b"<order id=\"17\"/>";

/// A domain user with a certificate, which may or may not be registered.
struct DomainUser {
    sid: Sid,
    certificate: Certificate,
}

impl DomainUser {
    fn new(domain: &Domain, name: &str) -> Self {
        domain.add_user(name).unwrap();
        let sid = value(domain, &user_dn(name), "objectSid").remove(0);
        let certificate = Certificate::internal(&key("user-a-2048"), name, "win01", 0, 365, &mut rand::rng()).unwrap();
        Self { sid: Sid::from_wire(sid.into()).unwrap(), certificate }
    }

    /// Registers the certificate for the account `for_whom`, which may be another user.
    fn register(self, domain: &Domain, for_whom: &str) -> Self {
        let der = self.certificate.der();
        let list = write_sign_certificates(std::slice::from_ref(der));
        domain
            .ldapmodify(&format!(
                "dn: {}\nchangetype: modify\nadd: mSMQSignCertificates\nmSMQSignCertificates:: {}\n-\nadd: mSMQDigests\nmSMQDigests:: {}\n-\n",
                user_dn(for_whom),
                base64(&list),
                base64(&digest(der).0)
            ))
            .unwrap();
        self
    }

    /// A message to the setup's queue, signed and then encrypted for its machine.
    fn message(&self, setup: &DomainBridge, ordinal: u32) -> UserMessage {
        let mut message = message(SECRET);
        message.user.message_id = ordinal;
        message.user.destination = QueueField::Public(setup.queue);
        message.user.queue_manager_address = setup.guid;
        message.security.as_mut().unwrap().sender_id = SecurityItem::new(self.sid.as_wire().clone());
        let key = key("user-a-2048");
        let hash = HashAlgorithm::Sha256;
        let signer = Signer { key: &key, certificate: &self.certificate, hash, form: SignatureForm::Property };
        signer.sign(&mut message, SignatureVersion::V2, &mut rand::rng()).unwrap();
        let receiver = crate::harness::vectors::key("qm-local-2048");
        let sealing =
            BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes256, receiver.public(), &mut rand::rng()).unwrap();
        sealing.seal(&mut message).unwrap();
        message
    }
}

fn user_dn(name: &str) -> String {
    format!("CN={name},CN=Users,{}", Domain::BASE_DN)
}

/// A bridge registered in the domain, with one public queue that allows a group and denies one user.
struct DomainBridge {
    _machine: BridgeInstallation,
    bridge: Bridge,
    address: SocketAddr,
    guid: Guid,
    queue: Guid,
    system: MemoryBroker,
}

impl DomainBridge {
    /// Starts a bridge whose queue allows the SID `allowed` and denies the SID `denied`.
    async fn start(domain: &Domain, name: &str, allowed: &[u8], denied: Option<&Sid>) -> Self {
        // The bridge queries the directory as an unprivileged user.
        let login = format!("{name}-login");
        domain.add_user(&login).unwrap();
        let login = format!("{login}@test.lan");
        let machine = BridgeInstallation::new(domain, name, &login);
        machine.write("qm.pem", &std::fs::read_to_string(fixture("qm-local-2048.pem")).unwrap());
        machine.configure(domain, &login, "[keys]\nprivate_key_file = \"qm.pem\"\n");
        let from = "authenticate = \"required\"\nprivacy = \"required\"\nignore_expiry = true";
        machine.route("orders", "orders", from);
        machine.register(&["--create-computer"]);
        let queue_dn = format!("CN=orders,{}", machine.manager_dn());
        let (guid, queue) = (object_guid(domain, &machine.manager_dn()), object_guid(domain, &queue_dn));
        let list = descriptor(allowed, denied);
        domain
            .ldapmodify(&format!(
                "dn: {queue_dn}\nchangetype: modify\nreplace: nTSecurityDescriptor\nnTSecurityDescriptor:: {}\n-\n",
                base64(&list)
            ))
            .unwrap();
        let verified = machine.verify();
        assert_eq!(verified.code, Some(0), "{}{}", verified.out, verified.err);

        let config = mqbridge::internals::config::load(&machine.path("mqbridge.toml"), |_: &str| None).unwrap();
        let Some(DirectoryConfig::Ldap(ldap)) = config.directory else { panic!("no directory") };
        let clock = Clock::start();
        let lifetime = ldap.cache_lifetime;
        let directory = CachedDirectory::new(Arc::new(LdapDirectory::new(ldap, clock)), lifetime, clock);
        let system = MemoryBroker::new();
        let connector: Arc<dyn Connector> = Arc::new(system.connector("rabbit"));
        let home = machine.path("");
        let parts = BridgeParts {
            guid,
            connectors: BTreeMap::from([("rabbit".to_owned(), connector)]),
            keyring: crate::harness::vectors::keyring(),
            directory: Some(Arc::new(directory)),
            clock,
            ..bridge::parts(&home, &system, bridge::store(&home).await)
        };
        let RunningBridge { bridge, address } = bridge::start(parts).await;
        // Wait until the bridge has adopted the queue's GUID from the domain.
        let name = format!("PUBLIC={queue:X}");
        until(&name, || {
            bridge.view().status(mqbridge::internals::bridge::Audience::Operator).routes[0].format_names.contains(&name)
        })
        .await;
        Self { _machine: machine, bridge, address, guid, queue, system }
    }

    async fn send(&self, messages: &[UserMessage]) -> Result<(), DialError> {
        let packets = messages.iter().map(|message| (message.to_packet().unwrap(), true));
        bridge::send_packets(Guid::from_random([9; 16]), self.address, packets).await
    }

    fn refused(&self) -> u64 {
        self.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).routes[0].rejected_messages
    }

    async fn arrived(&self, count: usize) -> Vec<Message> {
        bridge::arrived(&self.system, count).await
    }
}

/// Returns a security descriptor that grants the send right to `allowed` and denies it to `denied`.
fn descriptor(allowed: &[u8], denied: Option<&Sid>) -> Vec<u8> {
    let send: Guid = "06bd3202-df3e-11d1-9c86-006008764d0e".parse().unwrap();
    let entry = |kind: u8, sid: &[u8]| {
        let content = [&0x100_u32.to_le_bytes()[..], &1_u32.to_le_bytes(), &send.to_wire(), sid].concat();
        [&[kind, 0][..], &(content.len() as u16 + 4).to_le_bytes(), &content].concat()
    };
    let readers = [&[0, 0, 20, 0, 0x94, 0, 2, 0, 1, 1, 0, 0, 0, 0, 0, 5, 11, 0, 0, 0][..]].concat();
    let mut entries = Vec::new();
    entries.extend(denied.map(|sid| entry(0x06, sid.as_wire())));
    entries.extend([entry(0x05, allowed), readers]);
    let size = 8 + entries.iter().map(Vec::len).sum::<usize>();
    let head = [1, 0, 0x04, 0x80, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 20, 0, 0, 0, 4, 0];
    [&head[..], &(size as u16).to_le_bytes(), &(entries.len() as u16).to_le_bytes(), &[0, 0], &entries.concat()]
        .concat()
}

/// Creates two nested groups with `members` in the inner one. Returns the SID of the outer group.
fn nested_groups(domain: &Domain, name: &str, members: &[&str]) -> Vec<u8> {
    let (inner, outer) = (format!("{name}-inner"), format!("{name}-outer"));
    for group in [&inner, &outer] {
        domain.samba_tool(&["group", "add", group]).unwrap();
    }
    domain.samba_tool(&["group", "addmembers", &outer, &inner]).unwrap();
    domain.samba_tool(&["group", "addmembers", &inner, &members.join(",")]).unwrap();
    value(domain, &user_dn(&outer), "objectSid").remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn only_messages_of_a_registered_member_of_a_nested_group_are_delivered() {
    let Some(domain) = domain() else { return };
    let alice = DomainUser::new(&domain, "e2e-alice").register(&domain, "e2e-alice");
    let bob = DomainUser::new(&domain, "e2e-bob");
    let denied = DomainUser::new(&domain, "e2e-denied").register(&domain, "e2e-denied");
    let outsider = DomainUser::new(&domain, "e2e-outsider").register(&domain, "e2e-outsider");
    domain.add_user("e2e-other").unwrap();
    // Bob's certificate is registered, but for another user.
    let bob = bob.register(&domain, "e2e-other");
    let group = nested_groups(&domain, "e2e", &["e2e-alice", "e2e-bob", "e2e-denied"]);
    let setup = DomainBridge::start(&domain, "bre2e", &group, Some(&denied.sid)).await;

    setup.send(&[alice.message(&setup, 1)]).await.unwrap();
    let arrived = setup.arrived(1).await;
    assert_eq!(arrived[0].body, Body::Clear(Bytes::from_static(SECRET)));
    assert_eq!(arrived[0].headers.get("msmq-authenticated"), Some(&Value::Bool(true)));
    assert_eq!(arrived[0].headers.get("msmq-sender-id"), Some(&Value::Text(alice.sid.to_string())));
    assert_eq!(setup.refused(), 0);

    // Refused messages still get a session acknowledgment.
    for (number, sender) in [(2, &bob), (3, &denied), (4, &outsider)] {
        setup.send(&[sender.message(&setup, number)]).await.unwrap();
        assert_eq!(setup.refused(), u64::from(number) - 1, "message {number}");
    }
    setup.send(&[alice.message(&setup, 5)]).await.unwrap();
    assert_eq!(setup.arrived(2).await.len(), 2);
    setup.bridge.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_stay_with_their_senders_while_the_domain_is_down() {
    let Some(()) = require("samba", PrivateDomain::install_if_missing()) else { return };
    let controller = PrivateDomain::running().unwrap();
    let domain = controller.domain();
    let alice = DomainUser::new(domain, "alice").register(domain, "alice");
    let group = nested_groups(domain, "clerks", &["alice"]);
    let setup = DomainBridge::start(domain, "braway", &group, None).await;

    controller.kill().unwrap();
    let sent = [alice.message(&setup, 1)];
    // The session is held, or closed: either way nothing is acknowledged.
    let outcome = tokio::time::timeout(Duration::from_secs(3), setup.send(&sent)).await;
    assert!(!matches!(outcome, Ok(Ok(()))), "acknowledged without a directory");
    assert_eq!((setup.system.arrived().len(), setup.refused()), (0, 0));

    controller.start().unwrap();
    let deadline = Instant::now() + TIMEOUT;
    while !matches!(tokio::time::timeout(Duration::from_secs(15), setup.send(&sent)).await, Ok(Ok(()))) {
        assert!(Instant::now() < deadline, "not acknowledged in {TIMEOUT:?}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    let arrived = setup.arrived(1).await;
    assert_eq!(arrived.len(), 1);
    assert_eq!(arrived[0].headers.get("msmq-authenticated"), Some(&Value::Bool(true)));
    assert_eq!(setup.refused(), 0);
    setup.bridge.stop().await.unwrap();
}
