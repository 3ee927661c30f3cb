//! A bridge that authorizes senders against Active Directory. While the directory is unavailable, messages are neither
//! accepted nor refused.

use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::time::Duration;

use connector_api::memory::MemoryBroker;
use mqbridge::internals::bridge::{Bridge, BridgeParts, Selector};
use mqbridge::internals::directory::cached::CachedDirectory;
use mqbridge::internals::directory::ldap::LdapDirectory;
use mqbridge::internals::security::{Certificate, HashAlgorithm, PrivateKey, SignatureForm, SignatureVersion, Signer};
use msmq::net::{Clock, DialError};
use msmq::wire::{
    DeliveryMode, FormatName, Guid, MessageId, QueueField, SecurityHeader, SecurityItem, Sid, UserMessage,
};
use test_support::wait::{pass, until};

use super::ber::entry;
use super::fake_domain::{administrators, alice, but, domain, manager, senders};
use super::server::{FakeServer, ScriptedResponse};
use crate::harness::bridge::{self, RunningBridge};
use crate::harness::domain_objects::keys;
use crate::harness::orders_route::{between, replay};
use crate::harness::setup::{Builder, Setup};

pub(crate) struct LdapBridge {
    pub(crate) system: MemoryBroker,
    pub(crate) bridge: Bridge,
    address: SocketAddr,
    behind: LdapDirectory,
    cache: CachedDirectory,
    setup: Setup,
}

impl LdapBridge {
    /// Starts the bridge as WIN01, with a public queue that exists in the domain.
    pub(crate) async fn start(server: &FakeServer) -> Self {
        Self::with_routes(server, &[]).await
    }

    /// Like `start`, with additional routes.
    pub(crate) async fn with_routes(server: &FakeServer, routes: &[(&str, String)]) -> Self {
        let directory = "[directory]\nkind = \"ldap\"\nuris = [\"ldaps://dc1.corp.example\"]\nbase_dn = \"DC=corp,DC=example\"\n\
                    bind_dn = \"mqbridge@corp.example\"\nbind_password_file = \"password\"\n";
        let builder = Builder::in_process().name("win01").settings(directory).route("orders", &route(""));
        Self::run(server, builder.routes(routes).build()).await
    }

    async fn run(server: &FakeServer, setup: Setup) -> Self {
        let behind = server.directory();
        let cache = CachedDirectory::new(Arc::new(behind.clone()), Duration::from_mins(20), Clock::start());
        let parts = BridgeParts {
            guid: super::fake_domain::win01(),
            directory: Some(Arc::new(cache.clone())),
            clock: setup.clock.unwrap_or_else(Clock::start),
            ..setup.parts().await
        };
        let RunningBridge { bridge, address } = bridge::start(parts).await;
        Self { system: setup.system.clone(), bridge, address, behind, cache, setup }
    }

    /// Restarts the bridge with different `[from]` keys in its route.
    pub(crate) async fn restart(self, server: &FakeServer, from: &str) -> Self {
        let Self { system, bridge, setup, .. } = self;
        bridge.stop().await.unwrap();
        system.reconnect();
        setup.write("routes/orders.toml", route(from));
        Self::run(server, setup).await
    }

    /// Sends a message as the user `sid`. Fails if the message is neither accepted nor refused.
    pub(crate) async fn send(&self, number: u32, sid: &Sid) -> Result<(), DialError> {
        self.send_all(&[(number, sid)]).await
    }

    /// Sends several messages in one session.
    async fn send_all(&self, messages: &[(u32, &Sid)]) -> Result<(), DialError> {
        let messages: Vec<_> = messages.iter().map(|(number, sid)| message(*number, sid)).collect();
        self.send_messages(&messages).await
    }

    pub(crate) async fn send_messages(&self, messages: &[UserMessage]) -> Result<(), DialError> {
        let packets = messages.iter().map(|message| (message.to_packet().unwrap(), true));
        bridge::send_packets(source(), self.address, packets).await
    }

    /// Clears the directory caches, as SIGHUP does.
    pub(crate) async fn forget(&self) {
        self.cache.forget();
        self.behind.forget().await;
        self.cache.forget();
    }

    /// Waits until the queues are empty and returns the number of accepted messages.
    pub(crate) async fn taken(&self) -> usize {
        let waiting = || {
            let queues = self.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).queues;
            queues.iter().filter(|queue| queue.kind == "route").map(|queue| queue.messages).sum::<u64>()
        };
        until("nothing waits", || waiting() == 0).await;
        self.system.arrived().len()
    }
}

/// Returns the route of the public queue, with the extra keys `from` in `[from]`.
pub(crate) fn route(from: &str) -> String {
    format!("[from]\nqueue = 'orders'\nignore_expiry = true\n{from}\n[to]\nconnector = \"memory\"\nexchange = \"x\"\n")
}

fn source() -> Guid {
    Guid::derived(Guid::NULL, "a sender")
}

/// Returns an unsigned message from the user `sid`.
pub(crate) fn message(number: u32, sid: &Sid) -> UserMessage {
    message_to(r"DIRECT=OS:win01\orders", number, sid)
}

/// Returns an unsigned message from the user `sid` to the format name `name`.
pub(crate) fn message_to(name: &str, number: u32, sid: &Sid) -> UserMessage {
    let name: FormatName = name.parse().unwrap();
    let queue = QueueField::naming(&name, Guid::NULL).unwrap();
    let mut message = UserMessage::new(MessageId { source: source(), ordinal: number }, 0, Guid::NULL, queue);
    let sender_id = SecurityItem::new(sid.as_wire().clone());
    message.delivery = DeliveryMode::Recoverable;
    message.security = Some(SecurityHeader { flags: 1, sender_id, ..SecurityHeader::default() });
    message
}

/// Returns a message from the user `sid`, signed with an unregistered certificate.
fn signed(number: u32, sid: &Sid) -> UserMessage {
    let file = format!("{}/tests/fixtures/vectors/keys/user-a-2048.pem", env!("CARGO_MANIFEST_DIR"));
    let key = PrivateKey::from_pem(&fs::read_to_string(file).unwrap()).unwrap();
    let certificate = Certificate::internal(&key, "CORP", "mallory", 1_700_000_000, 365, &mut rand::rng()).unwrap();
    let (hash, form) = (HashAlgorithm::Sha256, SignatureForm::Property);
    let signer = Signer { key: &key, certificate: &certificate, hash, form };
    let mut message = message(number, sid);
    signer.sign(&mut message, SignatureVersion::V2, &mut rand::rng()).unwrap();
    message
}

/// Users write their own certificate attribute. An invalid value affects only that user's signed messages, not those of
/// other users on the same machine.
#[tokio::test(flavor = "multi_thread")]
async fn a_user_with_damaged_certificates_does_not_block_others() {
    const DN: &str = "CN=Mallory,CN=Users,DC=corp,DC=example";
    let mallory: Sid = "S-1-5-21-1-2-3-6666".parse().unwrap();
    let sid = mallory.clone();
    let server = FakeServer::new(but(move |search| {
        if search.wants("tokenGroups") && search.base == DN {
            return Some(ScriptedResponse::Entries(vec![entry(DN, &[("tokenGroups", &[senders().as_wire()])])]));
        }
        let wire = sid.as_wire();
        let is_asked_for = search.filter.windows(wire.len()).any(|window| window == &wire[..]);
        (search.wants("mSMQSignCertificates") && is_asked_for)
            .then(|| ScriptedResponse::Entries(vec![super::fake_domain::user(DN, &sid, &[1])]))
    }));
    let setup = LdapBridge::start(&server).await;
    // For unsigned messages the access check trusts the sender ID and does not read the certificates.
    setup.send_messages(&[message(1, &mallory), signed(2, &mallory), message(3, &alice())]).await.unwrap();
    assert_eq!(setup.taken().await, 2);
    let report = setup.bridge.view().status(mqbridge::internals::bridge::Audience::Operator);
    assert_eq!(report.routes.iter().map(|route| route.rejected_messages).collect::<Vec<_>>(), [1]);
    setup.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_sender_gets_its_name_from_the_domain_later_and_keeps_it_while_that_is_down() {
    let server = FakeServer::new(but(|search| {
        let is_asked_for = search.filter.windows(16).any(|window| window == source().to_wire());
        is_asked_for.then(|| ScriptedResponse::Entries(vec![manager(&source(), &keys())]))
    }));
    let setup = LdapBridge::start(&server).await;
    setup.send(1, &alice()).await.unwrap();
    let name = |setup: &LdapBridge| setup.bridge.view().senders().senders[0].name.clone().map(|it| it.to_lowercase());
    pass(Duration::from_secs(10)).await;
    until("the name is known", || name(&setup).as_deref() == Some("win01")).await;
    server.set_down(true);
    let setup = setup.restart(&server, "").await;
    assert_eq!(name(&setup).as_deref(), Some("win01"));
}

#[tokio::test(flavor = "multi_thread")]
async fn senders_are_authorized_by_the_domain_and_wait_while_it_is_down() {
    let server = FakeServer::new(domain);
    server.set_down(true);
    // The bridge starts while the domain is down.
    let setup = LdapBridge::start(&server).await;
    for number in 1..=3 {
        assert!(setup.send(number, &alice()).await.is_err(), "it was decided");
    }
    assert_eq!(setup.taken().await, 0);
    let stats = || setup.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).directory.unwrap();
    assert_eq!(stats().state, "unreachable");
    server.set_down(false);
    setup.forget().await;
    // Alice is authorized through a group in the queue's descriptor. This resends the first message.
    setup.send(1, &alice()).await.unwrap();
    assert_eq!(setup.taken().await, 1);
    // An unknown user is refused, and the sender still gets a session acknowledgment.
    let stranger: Sid = "S-1-5-21-1-2-3-9999".parse().unwrap();
    setup.send(4, &stranger).await.unwrap();
    assert_eq!(setup.taken().await, 1);
    // Both lookups are now cached.
    let searches = server.searches();
    let alice = alice();
    let both: Vec<_> = (10..30).flat_map(|number| [(number, &alice), (number + 100, &stranger)]).collect();
    setup.send_all(&both).await.unwrap();
    assert_eq!((setup.taken().await, server.searches()), (21, searches));
    // A changed access list takes effect once it is read again.
    let other = crate::harness::domain_objects::descriptor(&stranger);
    server.say(but(move |search| {
        search.is_about("mSMQQueue").then(|| ScriptedResponse::Entries(vec![super::fake_domain::queue(&other)]))
    }));
    setup.forget().await;
    setup.send(200, &alice).await.unwrap();
    assert_eq!(setup.taken().await, 21);
    setup.send(201, &stranger).await.unwrap();
    assert_eq!(setup.taken().await, 22);
    setup.bridge.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_waits_while_the_state_of_its_senders_account_may_not_be_read() {
    let server = FakeServer::new(but(|search| {
        search.wants("accountExpires").then(|| ScriptedResponse::Entries(vec![entry(&search.base, &[])]))
    }));
    let setup = LdapBridge::start(&server).await;
    assert!(setup.send(1, &alice()).await.is_err(), "it was decided");
    server.say(domain);
    setup.forget().await;
    setup.send(1, &alice()).await.unwrap();
    assert_eq!(setup.taken().await, 1);
    setup.bridge.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_failed_within_its_senders_logon_hours_can_be_replayed_outside_them() {
    static HALF_A_DAY: AtomicI64 = AtomicI64::new(12 * 3600);
    // This hour and the next, counted from Sunday. 1970 began on a Thursday.
    let mut hours = [0_u8; 21];
    for hour in [0, 1].map(|later| (Clock::start().unix_now() / 3600 + 4 * 24 + later) % 168) {
        hours[hour as usize / 8] |= 1 << (hour % 8);
    }
    let server = FakeServer::new(but(move |search| {
        let state: [(&str, &[&[u8]]); 4] = [
            ("sAMAccountName", &[b"alice"]),
            ("userAccountControl", &[b"512"]),
            ("accountExpires", &[b"0"]),
            ("logonHours", &[&hours]),
        ];
        search.wants("logonHours").then(|| ScriptedResponse::Entries(vec![entry(&search.base, &state)]))
    }));
    let mut by_day = LdapBridge::start(&server).await.restart(&server, "privacy = 'required'").await;
    by_day.send(1, &alice()).await.unwrap();
    by_day.setup.clock = Some(Clock::start().off_by(&HALF_A_DAY));
    let at_night = by_day.restart(&server, "").await;
    at_night.send(2, &alice()).await.unwrap();
    let replayed = replay(&at_night.bridge, "failed", Selector::default()).await.unwrap();
    assert_eq!((replayed.messages, at_night.taken().await), (1, 1), "{replayed:?}");
    assert!(replayed.skipped.keys().any(|why| why.contains("may not log on at this hour")), "{replayed:?}");
    at_night.bridge.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_applies_the_list_of_the_queues_object_only_if_that_has_changed() {
    let stranger: Sid = "S-1-5-21-1-2-3-9999".parse().unwrap();
    for (allowed, replayed) in [(senders(), 1), (stranger, 0)] {
        let server = FakeServer::new(domain);
        let setup = LdapBridge::start(&server).await;
        setup.system.disconnect("the broker is down");
        setup.send(1, &alice()).await.unwrap();
        let mut moving = between("orders", "orders;failed").begin(setup.bridge.view().internal()).unwrap();
        while moving.step().await.unwrap() {}
        let list = crate::harness::domain_objects::descriptor(&allowed);
        // Alice has left her group.
        server.say(but(move |search| {
            let groups = || entry(&search.base, &[("tokenGroups", &[administrators().as_wire()])]);
            let queue = search.is_about("mSMQQueue").then(|| super::fake_domain::queue(&list));
            queue.or_else(|| search.wants("tokenGroups").then(groups)).map(|it| ScriptedResponse::Entries(vec![it]))
        }));
        setup.forget().await;
        assert_eq!(replay(&setup.bridge, "failed", Selector::default()).await.unwrap().messages, replayed, "{allowed}");
        setup.bridge.stop().await.unwrap();
    }
}
