//! A transactional message for another machine, or for an unconfigured name of this one, stays with its sender.

use std::collections::BTreeMap;

use mqbridge::internals::bridge::ReloadInput;
use msmq::wire::Guid;
use test_support::transactional_sender::TransactionalSender;

use super::sequencing::{QUEUE, arrived, called, numbers, read, setup};
use super::until;
use crate::harness::setup::{RunningBridge, Setup};

/// Changes `accept_as` and reloads the configuration the way the daemon does.
async fn rename(setup: &Setup, bridge: &RunningBridge, accept_as: &str) {
    let path = setup.path().join("mqbridge.toml");
    let text = std::fs::read_to_string(&path).unwrap();
    std::fs::write(&path, text.replace("accept_as = []", accept_as)).unwrap();
    let config = mqbridge::internals::config::load(&path, |_| None).unwrap();
    let renewal = ReloadInput { config: &config, connectors: BTreeMap::new(), routes: [].into(), directory: None };
    let reloader = bridge.bridge.reloader();
    let plan = reloader.plan(renewal).await.unwrap();
    reloader.carry_out(plan).await.unwrap();
}

/// A refusal would make the sender delete the message. Once the name is configured, the sender's resend is accepted.
#[tokio::test]
async fn a_message_for_an_unknown_name_stays_with_its_sender_until_the_name_is_configured() {
    let (setup, bridge) = setup("accept_as = []", "transactional = true").await;
    let mut sender = TransactionalSender::new("win01", r"OS:shop.corp.example\private$\orders");
    let known = TransactionalSender::new("win01", QUEUE);
    sender.connect(bridge.address).await;
    sender.send_numbers(1..=2).await;
    let mut routed = sender.message(2, 3);
    routed.user.queue_manager_address = Guid::from_random([9; 16]);
    // Acknowledgments for the earlier messages would arrive before the one for this message.
    let mut taken = known.message(0, 50);
    taken.user.message_id += 100;
    sender.send(&[routed, taken]).await;
    sender.wait_for_order(50).await;
    sender.wait_for_finals(&read(50..=50)).await;
    assert_eq!((sender.ordered(), arrived(&setup)), (vec![50], numbers([50])));
    let refused = bridge.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).rejected_without_route;
    assert_eq!(refused, 3);

    rename(&setup, &bridge, "accept_as = [\"shop.corp.example\"]").await;
    until("the session ends", || bridge.report().sessions.is_empty()).await;
    sender.disconnect();
    sender.connect(bridge.address).await;
    sender.send_numbers(1..=2).await;
    sender.wait_for_order(2).await;
    assert_eq!(arrived(&setup), numbers([50, 1, 2]));
    bridge.bridge.stop().await.unwrap();
}

/// Windows also accepts its own fully qualified DNS name.
#[tokio::test]
async fn the_machine_name_is_accepted_with_any_domain_suffix() {
    let (setup, bridge) = setup("", "transactional = true").await;
    let mut sender = TransactionalSender::new("win01", r"OS:bridge01.corp.example\private$\orders");
    sender.connect(bridge.address).await;
    sender.send_numbers(1..=2).await;
    sender.wait_for_order(2).await;
    assert_eq!(arrived(&setup), numbers(1..=2));
    bridge.bridge.stop().await.unwrap();
}

/// A bridge with fresh state, or another bridge with the same name, accepts any first sequence number: the sender has
/// no older message.
#[tokio::test]
async fn a_sender_resumes_its_sequence_with_a_bridge_that_does_not_know_it() {
    let (setup, bridge, mut sender) = called("", "transactional = true").await;
    sender.send(&[sender.message(100, 101), sender.message(101, 102), sender.message(103, 104)]).await;
    sender.wait_for_order(102).await;
    // A gap within a session is not accepted, so 103 is resent.
    sender.send(&[sender.message(102, 103), sender.message(103, 104)]).await;
    sender.wait_for_order(104).await;
    // A new session may skip messages that the sender has abandoned.
    sender.disconnect();
    sender.connect(bridge.address).await;
    sender.send(&[sender.message(103, 104), sender.message(109, 110), sender.message(110, 111)]).await;
    assert_eq!(arrived(&setup), numbers([101, 102, 103, 104]), "104 is a repeat, and has begun the session");
    sender.disconnect();
    sender.connect(bridge.address).await;
    sender.send(&[sender.message(109, 110), sender.message(110, 111)]).await;
    sender.wait_for_order(111).await;
    until("the rest", || arrived(&setup) == numbers([101, 102, 103, 104, 110, 111])).await;
    bridge.bridge.stop().await.unwrap();
}
