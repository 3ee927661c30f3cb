//! Crosses each way to Windows and to the broker with each protection of a route, also one that is added later.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;
use mqbridge::internals::bridge::{BridgeParts, Credentials, ReloadInput};
use mqbridge::internals::directory::file::FileDirectory;
use mqbridge::internals::security::{
    Authenticity, BodyEncryptionKey, Cipher, ClearBody, Keyring, Provider, SignatureVersion,
};
use msmq::wire::{Guid, UserMessage};
use test_support::machine::FakeQueueManager;

use super::until;
use crate::controlled::ControlledBridge;
use crate::harness::bridge;
use crate::harness::setup::{Builder, Setup, incoming, inward, route};
use crate::harness::vectors::{self, ANY_HASH, any_cipher, certificate, key, keyring};

const BODY: &str = "the order";
const LOCAL: &str = r"private$\in";
const DESTINATION: &str = r"DIRECT=OS:win-a\private$\q";
const USER: &str = "S-1-5-21-1552933431-374529340-4150820168-1104";
const SIGN: &str = "sign = true";
const ENCRYPT: &str = "encrypt = 'aes256'";
const BOTH: &str = "sign = true\nencrypt = 'aes256'";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Live,
    Backlog,
    Replay,
    Move,
    MoveToRoute,
    Import,
    Journal,
    Takeover,
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_leaves_with_less_protection_than_the_route_or_the_reload_has_stated() {
    use Way::*;
    let outward = async |way| {
        // The route's former and its new protection, and whether a stored packet can get from one to the other.
        for (before, after, is_possible) in [
            (SIGN, SIGN, true),
            (ENCRYPT, ENCRYPT, true),
            (BOTH, BOTH, true),
            ("", SIGN, true),
            ("", ENCRYPT, true),
            ("mode = 'transparent'", BOTH, true),
            (SIGN, BOTH, true),
            (ENCRYPT, BOTH, false),
            ("encrypt = 'rc2'", ENCRYPT, false),
        ] {
            let expected = match way {
                // The reload says so; the target `e2e` tests its words and their advice.
                Backlog => Some(before.trim_start_matches("mode = 'transparent'")),
                Replay | Move | MoveToRoute | Import if !is_possible => None,
                _ => Some(after),
            };
            let arrived = to_windows(way, before, after).await.as_ref().map(protection_of);
            assert_eq!(arrived.as_deref(), expected, "{way:?}: {before:?}, then {after:?}");
        }
    };
    let inward = async |way| {
        // The new setting, and which of the three messages of `send_to_bridge` it admits.
        for (setting, admitted) in [
            ("authenticate = 'required'", &[2, 3][..]),
            ("privacy = 'required'", &[3]),
            ("privacy = 'none'", &[1, 2]),
            ("senders = ['clerks']", &[2, 3]),
            ("min_signature = '2.0'", &[1, 3]),
            ("min_hash = 'sha512'", &[1]),
            ("[security]\nreseal_for = 'win-a'", &[1, 2, 3]),
        ] {
            let expected = if way == Backlog { &[1, 2, 3] } else { admitted };
            assert_eq!(to_broker(way, setting).await, expected, "{way:?}: {setting:?}");
        }
    };
    join_all([Live, Backlog, Replay, Move, MoveToRoute, Import, Journal, Takeover].map(&outward)).await;
    join_all([Live, Backlog, Replay, Move, Import, Journal].map(&inward)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_is_moved_to_another_machine_is_protected_for_that_one() {
    let mut windows = FakeQueueManager::new("win-a");
    let former = FakeQueueManager::new("win-b");
    let setup = site("bridge01", &windows, &route(&former.queue("q"), "settle_after = '1s'", ""));
    setup.know(&[&former]);
    let bridge = start(&setup).await;
    setup.system.put("out", incoming(BODY));
    until("only the bridge has it", || setup.system.waiting("out") + setup.system.unsettled("out") == 0).await;
    reload(&setup, &bridge, "out", &route(DESTINATION, "", &format!("[security]\n{BOTH}"))).await;
    bridge.queue(&format!("move outgoing:{} outgoing:{DESTINATION}", former.queue("q"))).await.unwrap();
    windows.switch_on().await;
    let message = windows.wait_for(1).await.remove(0);
    assert_eq!(protection_of(&message), BOTH);
    assert_eq!(message.destination().unwrap().to_string(), DESTINATION);
}

/// Opens a message as its receiver would, and returns the settings that give it this protection.
fn protection_of(message: &UserMessage) -> String {
    let mut body =
        ClearBody::open(message, &Keyring::new(&key("qm-other-1024")), &any_cipher(), &mut rand::rng()).unwrap();
    let signature = Authenticity::of(message, &mut body, &ANY_HASH).unwrap().proof().map(|_| SIGN.to_owned());
    let cipher = Cipher::from_calg(message.properties.encryption_algorithm).filter(|_| message.is_encrypted());
    // Without a signature, RC2 can have two plaintexts.
    assert!(body.plaintext() == BODY || cipher == Some(Cipher::Rc2));
    signature.into_iter().chain(cipher.map(|cipher| format!("encrypt = '{cipher}'"))).collect::<Vec<_>>().join("\n")
}

/// Returns the message that arrives, or `None` if the command has refused it.
async fn to_windows(way: Way, before: &str, after: &str) -> Option<UserMessage> {
    let mut windows = FakeQueueManager::new("win-a");
    if way == Way::Takeover {
        return Some(taken_over(windows, before, after).await);
    }
    let route = |security| route(DESTINATION, "settle_after = '1s'", &format!("[security]\n{security}"));
    let setup = site("bridge01", &windows, &route(before));
    let bridge = start(&setup).await;
    let outgoing = format!("outgoing:{DESTINATION}");
    let file = setup.path().join("export").display().to_string();
    match way {
        Way::Live => {}
        Way::Journal => {
            send_to_bridge(&bridge).await;
            bridge.running.wait_for_depth(&format!("{LOCAL};journal"), 3).await;
        }
        _ => {
            setup.system.put("out", incoming(BODY));
            bridge.running.wait_for_depth(&outgoing, 1).await;
        }
    }
    if way == Way::Backlog {
        // Until then, a reload returns the message to the broker, and the new route takes it as a live one.
        until("the broker no longer has it", || setup.system.unsettled("out") == 0).await;
    }
    if matches!(way, Way::Replay | Way::Move | Way::MoveToRoute | Way::Import) {
        bridge.queue(&format!("move {outgoing} deadletter")).await.unwrap();
        bridge.queue(&format!("export deadletter {file}")).await.unwrap();
    }
    // A message that the former route has taken counts as backlog, so the new one has a queue of its own.
    setup.system.declare("new");
    reload(&setup, &bridge, "out", &route(after).replace("\"out\"", if way == Way::Live { "'new'" } else { "'out'" }))
        .await;
    setup.system.put("new", incoming(BODY));
    let command = match way {
        Way::Replay => Some("replay out".to_owned()),
        Way::Move => Some(format!("move deadletter {outgoing}")),
        Way::MoveToRoute => Some("move failed out".to_owned()),
        Way::Import => Some(format!("import {outgoing} {file}")),
        Way::Journal => Some(format!("move {LOCAL};journal out --limit 1")),
        _ => None,
    };
    if let Some(command) = command {
        let answer = bridge.queue(&command).await.unwrap().to_string();
        if bridge.running.depth(&outgoing) == 0 {
            assert!(answer.contains("which the route now demands"), "{answer}");
            assert_eq!(bridge.running.depth("system$;deadletter"), 1);
            bridge.crash().await;
            return None;
        }
    }
    windows.switch_on().await;
    let arrived = windows.wait_for(1).await.pop();
    bridge.crash().await;
    arrived
}

async fn taken_over(mut windows: FakeQueueManager, before: &str, after: &str) -> UserMessage {
    let route = |security| {
        format!(
            "shared = true\n{}",
            route(DESTINATION, "", &format!("delivery = 'transactional'\n[security]\n{security}"))
        )
    };
    let first = site("bridge01", &windows, &route(before));
    let mut second = site("bridge02", &windows, &route(after));
    first.system.single_active_consumer("out");
    first.system.replace_stream("out.ledger", Vec::new());
    second.system = first.system.clone();
    windows.switch_on().await;
    let active = start(&first).await;
    first.system.put("out", connector_api::IncomingMessage { message_id: Some("1".into()), ..incoming(BODY) });
    windows.wait_for(1).await;
    active.crash().await;
    let sent = windows.inbox.messages();
    let standby = start(&second).await;
    let resent = windows.wait_for(sent.len() + 1).await.pop().unwrap();
    assert_eq!(resent.id(), sent[0].id());
    standby.crash().await;
    resent
}

/// Returns the numbers of the messages that the route publishes after it has got `setting`.
async fn to_broker(way: Way, setting: &str) -> Vec<u32> {
    let setup = site("bridge01", &FakeQueueManager::new("win-a"), &route(DESTINATION, "", ""));
    if way != Way::Journal {
        setup.system.disconnect("the broker is down");
    }
    let bridge = start(&setup).await;
    let file = setup.path().join("export").display().to_string();
    if way != Way::Live {
        send_to_bridge(&bridge).await;
    }
    match way {
        Way::Journal => bridge.running.wait_for_depth(&format!("{LOCAL};journal"), 3).await,
        Way::Replay | Way::Move | Way::Import => {
            bridge.queue(&format!("move {LOCAL} {LOCAL};failed")).await.unwrap();
            bridge.queue(&format!("export {LOCAL};failed {file}")).await.unwrap();
        }
        _ => {}
    }
    let earlier = setup.system.arrived().len();
    reload(&setup, &bridge, "in", &route_in(setting)).await;
    match way {
        Way::Live => send_to_bridge(&bridge).await,
        Way::Replay => drop(bridge.queue("replay in").await.unwrap()),
        Way::Move => drop(bridge.queue(&format!("move {LOCAL};failed {LOCAL}")).await.unwrap()),
        Way::Import => drop(bridge.queue(&format!("import {LOCAL} {file}")).await.unwrap()),
        Way::Journal => drop(bridge.queue(&format!("move {LOCAL};journal {LOCAL}")).await.unwrap()),
        _ => {}
    }
    setup.system.reconnect();
    until("nothing waits", || bridge.running.depth(LOCAL) == 0).await;
    bridge.crash().await;
    let arrived = setup.system.arrived().split_off(earlier);
    assert!(arrived.iter().all(|message| (message.body.bytes() == BODY) != setting.contains("reseal_for")));
    arrived.iter().map(|message| message.message_id.rsplit_once('\\').unwrap().1.parse().unwrap()).collect()
}

/// Sends an anonymous message, one with a 1.0 signature, and an encrypted one with a 2.0 signature.
async fn send_to_bridge(bridge: &ControlledBridge) {
    let source = Guid::from_random([9; 16]);
    let mut messages = [1, 2, 3].map(|number| bridge::message(source, &format!(r"OS:bridge01\{LOCAL}"), number));
    for (message, version) in messages.iter_mut().zip([None, Some(SignatureVersion::V1), Some(SignatureVersion::V2)]) {
        message.properties.set_body(BODY.into(), 0);
        if let Some(version) = version {
            message.security = vectors::message(b"").security;
            vectors::sign(message, version);
        }
    }
    let secret =
        BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes256, key("qm-local-2048").public(), &mut rand::rng());
    secret.unwrap().seal(&mut messages[2]).unwrap();
    bridge::send_as(source, bridge.running.address, messages).await;
}

fn route_in(setting: &str) -> String {
    inward("in", "in", &format!("journal = true\nignore_expiry = true\n{setting}"))
}

fn site(name: &str, windows: &FakeQueueManager, route_out: &str) -> Setup {
    let directory = format!(
        "[[machine]]\nguid = '{}'\nname = 'win-a'\naddresses = ['{}']\nkey_files = ['win-a.pem']\n\
         [[user]]\nsid = '{USER}'\nname = 'alice'\ngroups = ['clerks']\ncertificates = ['alice.der']\n",
        windows.guid, windows.address
    );
    let builder =
        Builder::in_process().name(name).impatient().table("[directory]\nkind = 'file'").directory(&directory);
    let setup = builder.route("out", route_out).route("in", &route_in("")).build();
    setup.write("win-a.pem", key("qm-other-1024").public().to_pem().unwrap());
    setup.write("alice.der", certificate("user-a-1024-internal").der());
    setup
}

async fn start(setup: &Setup) -> ControlledBridge {
    let parts = BridgeParts {
        guid: setup.guid,
        keyring: keyring(),
        credentials: Some(Credentials { key: key("user-a-2048"), certificate: certificate("user-a-2048-internal") }),
        directory: Some(Arc::new(FileDirectory::open(&setup.path().join("directory.toml"), &|_| None).unwrap().0)),

        ..setup.parts().await
    };
    ControlledBridge::new(setup, bridge::start(parts).await)
}

async fn reload(setup: &Setup, bridge: &ControlledBridge, name: &str, route: &str) {
    setup.write(&format!("routes/{name}.toml"), route);
    let config = bridge::config(setup.path());
    let reloader = bridge.running.bridge.reloader();
    let input = ReloadInput { config: &config, connectors: BTreeMap::new(), routes: BTreeSet::new(), directory: None };
    reloader.carry_out(reloader.plan(input).await.unwrap()).await.unwrap();
}
