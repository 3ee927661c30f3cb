//! Outgoing messages use the names, addresses and keys that the domain publishes for other machines.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};

use bytes::Bytes;
use connector_api::{Address, IncomingMessage};
use mqbridge::internals::directory::PublicKeys;
use mqbridge::internals::directory::published::write_public_keys;
use msmq::wire::Guid;
use test_support::machine::FakeQueueManager;
use testkit::skip;

use super::ber::entry;
use super::bridge::LdapBridge;
use super::fake_domain::{BASE, but, senders};
use super::server::{FakeServer, ScriptedResponse, SearchRequest};
use crate::harness::domain_objects::{descriptor, key};

/// Returns a loopback address unique to this process. Machines in a domain always use port 1801.
fn address() -> SocketAddr {
    let [.., high, low] = std::process::id().to_be_bytes();
    SocketAddr::from(([127, 77, high, low], 1801))
}

/// Returns the same address in a form that the bridge treats as a host name and the system resolver accepts.
fn host() -> String {
    address().ip().to_string().replacen("127.", "0x7f.", 1)
}

fn replies() -> Guid {
    "6b75a622-35c4-4a5b-95a5-6d33a2f1f5c1".parse().unwrap()
}

/// Answers searches for the machine WIN02 and its public queue `replies`.
fn win02(machine: Guid) -> impl Fn(&SearchRequest) -> Option<ScriptedResponse> {
    let computer = format!("CN=WIN02,CN=Computers,{BASE}");
    let manager = format!("CN=msmq,{computer}");
    let keys = write_public_keys(&PublicKeys::all(key()));
    move |search| {
        let has = |guid: Guid| search.filter.windows(16).any(|window| window == guid.to_wire());
        let is_manager = search.is_about("mSMQConfiguration") && (has(machine) || search.base == computer);
        let found = if search.is_about("mSMQQueue") && has(replies()) {
            let descriptor = descriptor(&senders());
            let attributes: [(&str, &[&[u8]]); 3] = [
                ("objectGUID", &[&replies().to_wire()]),
                ("cn", &[b"replies"]),
                ("nTSecurityDescriptor", &[&descriptor]),
            ];
            entry(&format!("CN=replies,{manager}"), &attributes)
        } else if is_manager {
            entry(&manager, &[("objectGUID", &[&machine.to_wire()]), ("mSMQEncryptKey", &[&keys])])
        } else if search.is_about("sAMAccountName") && (search.is_about("WIN02") || search.is_about("win02")) {
            entry(&computer, &[("sAMAccountName", &[b"WIN02$"])])
        } else if search.base == computer {
            entry(&computer, &[("dNSHostName", &[host().as_bytes()])])
        } else {
            return None;
        };
        Some(ScriptedResponse::Entries(vec![found]))
    }
}

/// `PUBLIC=` resolves through the queue object to its computer's DNS name, and `PRIVATE=` through the queue manager
/// object. Bodies are encrypted with the key published there.
#[tokio::test(flavor = "multi_thread")]
async fn outgoing_messages_use_the_address_and_key_from_the_domain() {
    let mut machine = FakeQueueManager::new("WIN02");
    machine.address = address();
    // Another bridge on this machine may be listening on all addresses.
    if let Err(why) = TcpListener::bind(machine.address) {
        assert_eq!(why.kind(), ErrorKind::AddrInUse, "{why}");
        return skip("port-1801", &format!("{}: {why}", machine.address));
    }
    testkit::wait_until_closed(machine.address).unwrap();
    machine.switch_on().await;
    let server = FakeServer::new(but(win02(machine.guid)));
    let names = [format!("PUBLIC={}", replies()), format!("PRIVATE={}\\0000000a", machine.guid)];
    let route = |number: usize, name: &str, more: &str| {
        format!("[from]\nconnector = \"memory\"\nqueue = \"out{number}\"\n[to]\nqueue = '{name}'\n{more}")
    };
    let routes = [
        ("public", route(0, &names[0], "")),
        ("private", route(1, &names[1], "")),
        ("sealed", route(2, &names[0], "[security]\nencrypt = \"aes256\"\n")),
    ];
    let setup = LdapBridge::with_routes(&server, &routes).await;
    for number in 0..3 {
        let address = Address { exchange: String::new(), routing_key: format!("out{number}") };
        setup.system.put(format!("out{number}"), IncomingMessage::new(address, Bytes::from(format!("body {number}"))));
    }
    let mut arrived = machine.wait_for(3).await;
    // Each queue has its own sender task, so the order of arrival varies.
    arrived.sort_by_key(|message| (message.is_encrypted(), message.properties.body.clone()));
    let clear: Vec<_> = arrived.iter().take(2).map(|message| &message.properties.body[..]).collect();
    assert_eq!(clear, [b"body 0", b"body 1"]);
    assert!(arrived[2].is_encrypted() && !arrived[2].properties.body.windows(4).any(|window| window == b"body"));
    let destinations: Vec<_> = arrived.iter().map(|message| message.destination().unwrap().to_string()).collect();
    let expected = [&names[0], &names[1], &names[0]].map(|name| name.to_uppercase());
    assert_eq!(destinations.iter().map(|name| name.to_uppercase()).collect::<Vec<_>>(), expected);
    setup.bridge.stop().await.unwrap();
}
