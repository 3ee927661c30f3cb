use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use msmq::wire::{Guid, QueueField};

use super::*;
use crate::bridge::encryption::decryptor::SenderTrustLevel;
use crate::bridge::encryption::protector::MessageProtector;
use crate::bridge::from_msmq::publishing::dry_run::{DryOutcome, DryRun};
use crate::bridge::routes::replies::OwnQueues;
use crate::bridge::routes::{RouteServices, RouteTable};
use crate::bridge::security_checks::{NotAdmitted, SecurityChecker, SessionLiveness};
use crate::bridge::services::peers::locator::Locator;
use crate::bridge::services::peers::return_addresses::ReturnAddresses;
use crate::harness::setup::{Builder, inward};
use crate::security::{BodyEncryptionKey, Cipher, Keyring, PrivateKey, Provider, SendKeyCache};
use crate::store::{Store, StoreOptions};

/// Returns a non-transparent route that has this private key.
async fn route_with(key: &PrivateKey, folder: &std::path::Path) -> DryRun {
    Builder::in_process().route("orders", &inward("orders", "orders", "")).write_to(folder);
    let config = crate::config::load(&folder.join("mqbridge.toml"), |_| None).unwrap();
    let limits = StoreOptions { quota: 1 << 20, history_lifetime: Duration::from_mins(1), history_rows: 1 };
    let store = Store::open(&folder.join("store.redb"), limits).unwrap();
    let clock = Clock::start();
    let decryptor = BodyDecryptor::from_config(&config, Keyring::new(key), clock);
    let cpu_pool = decryptor.cpu_pool();
    let locator = Locator::new(None, ReturnAddresses::load(&store).unwrap());
    let send_keys = SendKeyCache::new(config.key_cache.machines, config.key_cache.lifetime);
    let protector = MessageProtector::new(Guid::NULL, None, locator, send_keys, cpu_pool.clone(), clock);
    let own_queues = OwnQueues::from_config(&config);
    let services = RouteServices::from_config(&config, &own_queues, Guid::NULL, &store, &decryptor, &protector).await;
    let routes = RouteTable::build(&config, &services, &BTreeMap::new(), &RouteTable::default(), |_| false);
    let checker = SecurityChecker::new(None, cpu_pool.clone(), clock, Arc::default());
    let (route, admission) =
        (routes.unwrap().entries()[0].clone(), LateAdmission { checker, max_message: u32::MAX, senders: None });
    DryRun { route, admission, requests: Requests::empty(), cpu_pool, clock }
}

/// A refusal would tell the sender that its message is invalid, and would take a stored one out of its queue.
#[test]
fn an_interrupted_decryption_refuses_nothing_on_arrival_or_in_the_forwarder() {
    let (key, folder) = (PrivateKey::generate(&mut rand::rng()).unwrap(), tempfile::tempdir().unwrap());
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    // The runtime is dropped at once, so the CPU pool can start no job on it.
    let (running, stopped) = (runtime(), runtime().handle().clone());
    let forwarder = running.block_on(route_with(&key, folder.path()));

    let id = MessageId { source: Guid::derived(Guid::NULL, "sender"), ordinal: 1 };
    let mut message = UserMessage::new(id, 0, Guid::NULL, QueueField::PrivateOnDestination(1));
    message.properties.set_body("order".into(), 0);
    let symmetric = BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes256, key.public(), &mut rand::rng());
    symmetric.unwrap().seal(&mut message).unwrap();
    let outcomes = async || {
        let sender =
            DecryptionRequester::Sender { address: Ipv4Addr::LOCALHOST.into(), trust_level: SenderTrustLevel::Good };
        let (_open, mut session) = SessionLiveness::begin();
        let arrival = forwarder.admission.checker.examine(&message, &forwarder.route, sender, &mut session).await;
        (arrival, forwarder.outcome(message.to_packet().unwrap()).await)
    };

    assert!(matches!(stopped.block_on(outcomes()), (Err(NotAdmitted::Later(_)), DryOutcome::Held(_))));
    let (Ok(_), DryOutcome::Published(published)) = running.block_on(outcomes()) else { panic!("it is valid") };
    assert_eq!(published.body.bytes(), "order");
}

#[test]
fn waiting_time_is_the_longer_of_both_clocks_ignoring_second_rounding() {
    let millis = Duration::from_millis;
    for (by_wall, steady, expected) in [
        (1000, Some(3), 3),
        (0, Some(900), 900),
        (11_000, Some(11_400), 11_400),
        // Clock set back; clock set forward; queued before the last start.
        (0, Some(11_400), 11_400),
        (3_600_000, Some(5), 3_600_000),
        (60_000, None, 60_000),
        (1000, None, 0),
    ] {
        assert_eq!(waited(millis(by_wall), steady.map(millis)), millis(expected), "{by_wall} {steady:?}");
    }
}
