use std::time::Duration;

use super::*;
use crate::store::{Store, StoreOptions};

fn guid(number: usize) -> Guid {
    Guid::derived(Guid::NULL, &number.to_string())
}

fn ip(host: u8) -> IpAddr {
    [10, 0, 0, host].into()
}

/// Returns a list in which the address 10.0.0.3 has a name.
fn list() -> Senders {
    let senders = Senders::new(Names::new(Guid::NULL, None));
    senders.names.set_addresses([("site03".to_owned(), Some(vec![ip(3)]))]);
    senders
}

fn find(senders: &Senders, machine: usize) -> Option<Sender> {
    senders.all().into_iter().find(|(listed, _)| *listed == guid(machine)).map(|(_, sender)| sender)
}

#[test]
fn refused_messages_neither_displace_a_sender_nor_change_what_is_known_of_it() {
    let senders = list();
    senders.accepted(guid(0), Some(ip(1)), "orders", None, 7);
    (0..3 * MAX_SENDERS).for_each(|stranger| senders.failed(guid(stranger), Some(ip(66)), Some("other")));
    assert_eq!(senders.all().len(), 1 + MAX_STRANGERS.get());
    let sender = find(&senders, 0).unwrap();
    assert_eq!((sender.address, sender.last_message, sender.failed), (Some(ip(1)), Some(7), 1));
    assert_eq!(sender.details.routes, ["orders"]);
}

#[test]
fn a_machine_with_a_name_outlasts_a_full_list_and_any_silence() {
    let senders = list();
    senders.accepted(guid(0), Some(ip(3)), "orders", None, 1);
    (1..2 * MAX_SENDERS).for_each(|machine| senders.accepted(guid(machine), Some(ip(1)), "orders", None, 2));
    assert_eq!((senders.all().len(), find(&senders, 1)), (MAX_SENDERS, None));
    senders.forget_silent_since(2);
    assert_eq!(senders.all().len(), MAX_SENDERS);
    senders.forget_silent_since(3);
    assert_eq!((senders.all().len(), senders.name_of(guid(0), None).as_deref()), (1, Some("site03")));
}

#[test]
fn the_former_guid_of_a_reinstalled_machine_is_forgotten() {
    let senders = list();
    (0..2).for_each(|machine| senders.accepted(guid(machine), Some(ip(3)), "orders", None, 1 + machine as u64));
    senders.forget_silent_since(9);
    assert_eq!((find(&senders, 0), find(&senders, 1).is_some()), (None, true));
}

#[test]
fn an_address_names_a_machine_unless_several_share_it() {
    let senders = list();
    let name = |host| senders.name_of(guid(0), Some(ip(host)));
    let entry = |name: &str, hosts: &[u8]| (name.to_owned(), Some(hosts.iter().copied().map(ip).collect()));
    senders.names.set_addresses([("site03".to_owned(), None), entry("a", &[1, 1, 9]), entry("b", &[9])]);
    assert_eq!([1, 3, 9].map(name), [Some("a".to_owned()), Some("site03".to_owned()), None]);
    senders.names.set_addresses([]);
    assert_eq!(name(3), None);
}

#[test]
fn only_the_latest_routes_are_listed() {
    let senders = list();
    (0..40).for_each(|route| senders.accepted(guid(0), None, &route.to_string(), None, 1));
    assert_eq!(find(&senders, 0).unwrap().details.routes, (24..40).map(|it| it.to_string()).collect::<Vec<_>>());
}

#[tokio::test]
async fn the_list_survives_a_restart_and_is_written_only_after_a_change() {
    let options = StoreOptions { quota: 1 << 20, history_lifetime: Duration::from_mins(1), history_rows: 1 };
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(&directory.path().join("store.redb"), options).unwrap();
    let senders = list();
    let signer = Signer { user: "S-1-5-21-1-2-3-1001".parse().ok(), certificate: CertificateDigest([7; 16]) };
    senders.accepted(guid(0), Some(ip(1)), "orders", Some(signer), 20);
    senders.accepted(guid(1), None, "orders", None, 10);
    senders.failed(guid(2), None, None);
    senders.set_directory_name(guid(0), Some("lab03".to_owned()));
    senders.save(&store).await.unwrap();
    senders.forget_silent_since(15);
    senders.save(&store).await.unwrap();
    let commits = store.condition().commits;
    senders.save(&store).await.unwrap();
    assert_eq!(store.condition().commits, commits);
    let loaded = Senders::load(&store, Names::new(Guid::NULL, None)).unwrap();
    assert_eq!(loaded.all(), [(guid(0), Sender { accepted: 0, ..find(&senders, 0).unwrap() })]);
}
