//! Links reach the kind of node that the route means, and no check creates one.

use connector_amqp10::BrokerKind;
use connector_api::conformance::numbered;
use connector_api::{BrokerEntity, Connector};
use futures_util::future::join_all;
use serde_json::json;
use testkit::BrokerProfile::{ActiveMq, Artemis, IbmMq, ServiceBus};
use testkit::{BrokerProfile, ProtonBroker};

use super::{number, send, start, state_when};
use crate::client::{TIMEOUT, assert_says, at, config, connector, deliver, inlet, make_with, options, receive};

/// Starts a broker with the queue `q`, and the topic `news/uk` with the subscription `s`.
fn broker(profile: BrokerProfile) -> ProtonBroker {
    start(profile, &[json!({ "queue": "q" }), json!({ "topic": "news/uk", "subscriptions": ["s"] })])
}

#[tokio::test]
async fn a_message_reaches_its_queue_or_the_subscriptions_of_its_topic() {
    for (profile, target, source) in [
        (Artemis, "q", "q"),
        (Artemis, "queue://q", "queue://q"),
        (Artemis, "new", "new"),
        (Artemis, "queue://new", "new"),
        (Artemis, "news/uk", "news/uk::s"),
        (Artemis, "topic://news/uk", "news/uk::s"),
        (Artemis, "queue://news/uk::s", "queue://news/uk::s"),
        (ActiveMq, "queue://q", "q"),
        (ActiveMq, "topic://news/uk", "s"),
        (IbmMq, "q", "q"),
        (IbmMq, "queue:///q", "queue://q"),
        (IbmMq, "news/uk", "s"),
        (IbmMq, "topic://news/uk", "s"),
        (ServiceBus, "queue://q", "queue://q"),
        (ServiceBus, "topic://news/uk", "news/uk/subscriptions/s"),
    ] {
        let broker = broker(profile);
        let connector = connector(&broker.uri());
        send(&connector, target, 0..1).await;
        assert_eq!(broker.state().unwrap()["discarded"], 0, "{profile:?} {target}");
        assert_eq!(number(&receive(&mut *inlet(&connector, source).await).await), 0, "{profile:?} {target}");
    }
}

#[tokio::test]
async fn a_node_of_the_wrong_kind_or_none_is_unroutable() {
    for (profile, target, reason) in [
        (Artemis, "queue://news/uk", "is a topic"),
        (Artemis, "topic://q", "is a queue"),
        (Artemis, "s", "news/uk::s"),
        (Artemis, "14e9672d-0149-11f2-8468-02fc00000001", "temporary queue"),
        (IbmMq, "misspelled", "not-found"),
        (ActiveMq, "temp-queue://deleted", "temp-queue://deleted"),
    ] {
        let broker = broker(profile);
        let before = broker.state().unwrap()["addresses"].clone();
        assert_says(&deliver(&connector(&broker.uri()), vec![numbered(&at(target), 0)]).await, &["Unroutable", reason]);
        state_when(&broker, |state| state["addresses"] == before).await;
    }
}

#[tokio::test]
async fn a_topic_is_refused_as_a_source() {
    for (profile, source, remedy) in [
        (Artemis, "news/uk", "ADDRESS::QUEUE"),
        (Artemis, "topic://news/uk", "ADDRESS::QUEUE"),
        (ActiveMq, "topic://news/uk", "virtual topic"),
        (ActiveMq, "q,topic://news/uk", "virtual topic"),
        (IbmMq, "topic://news/uk", "administrative subscription"),
        (IbmMq, "news/uk", "not-found"),
        (ServiceBus, "news/uk", "Topic"),
    ] {
        let broker = broker(profile);
        let connector = connector(&broker.uri());
        assert_says(&inlet(&connector, source).await.receive().await, &["Err", remedy]);
        let mut problems = connector.missing(&[BrokerEntity::Queue(source.to_owned())], TIMEOUT).await.unwrap();
        problems.extend(connector.unfit(&[source.to_owned()], TIMEOUT).await.unwrap());
        assert!(
            problems.len() == 1 && problems[0].reveal().reason.contains(remedy),
            "{profile:?} {source}: {problems:?}"
        );
    }
}

#[tokio::test]
async fn a_check_of_artemis_reports_what_would_lose_messages_and_creates_nothing() {
    let broker = broker(Artemis);
    broker.order(&json!({ "topic": "unused" })).unwrap();
    let (connector, before) = (connector(&broker.uri()), broker.state().unwrap()["addresses"].clone());
    assert_eq!(connector.why_unchecked(TIMEOUT).await, Ok(None));
    let usable = ["q", "queue://q", "news/uk", "topic://news/uk", "topic://unused", "news/uk::s"].map(str::to_owned);
    assert_eq!(connector.unwritable(&usable, TIMEOUT).await, Ok(vec![]));
    for (target, reason) in [
        ("misspelled", "no such queue"),
        ("news/uk::misspelled", "no such queue"),
        ("s", "belongs to the address"),
        ("unused", "without a subscription"),
        ("queue://news/uk", "is a topic"),
        ("topic://q", "is a queue"),
    ] {
        assert_says(&connector.unwritable(&[target.to_owned()], TIMEOUT).await, &[target, reason]);
    }
    state_when(&broker, |state| state["addresses"] == before).await;
}

#[tokio::test]
async fn a_check_that_would_create_a_queue_is_left_out() {
    for (profile, reason) in [(Artemis, "send and manage"), (ActiveMq, "would create")] {
        let broker = start(profile, &[json!({ "manage": false })]);
        let connector = connector(&broker.uri());
        assert_eq!(connector.unwritable(&["target".to_owned()], TIMEOUT).await, Ok(vec![]));
        assert_eq!(connector.missing(&[BrokerEntity::Queue("source".to_owned())], TIMEOUT).await, Ok(vec![]));
        assert_says(&connector.why_unchecked(TIMEOUT).await, &[reason]);
        state_when(&broker, |state| state["addresses"] == json!({})).await;
    }
}

#[tokio::test]
async fn the_setting_overrides_the_detected_dialect() {
    let broker = broker(Artemis);
    send(&make_with(config(&broker.uri()), |settings| settings.dialect = Some(BrokerKind::Standard)), "new", 0..1)
        .await;
    assert_eq!(broker.state().unwrap()["discarded"], 1);
}

#[tokio::test]
async fn a_new_address_of_artemis_becomes_a_queue_without_the_right_to_manage() {
    let broker = start(Artemis, &[json!({ "manage": false })]);
    let outcomes = deliver(&connector(&broker.uri()), ["a", "b"].map(|name| numbered(&at(name), 0)).into()).await;
    assert_eq!((outcomes, &broker.state().unwrap()["discarded"]), (vec![Ok(()); 2], &json!(0)));
}

#[tokio::test]
async fn a_queue_that_is_deleted_under_its_link_is_unroutable() {
    let broker = start(Artemis, &[json!({ "queue": "q", "auto_create": false })]);
    let connector = connector(&broker.uri());
    let mut outlet = connector.outlet(options()).await;
    assert_eq!(join_all(outlet.deliver(vec![numbered(&at("q"), 0)]).await).await, [Ok(())]);
    broker.order(&json!({ "delete": "q" })).unwrap();
    assert_says(&join_all(outlet.deliver(vec![numbered(&at("q"), 1)]).await).await, &["Unroutable"]);
}

#[tokio::test]
async fn a_placeholder_cannot_add_address_syntax() {
    for (profile, example, allowed, refused) in [
        (Artemis, "queue://k.x", "queue://k.Order #5, *new*", &["queue://k.a::b", "queue://k.*", "queue://k.a.#"][..]),
        (Artemis, "x", "q", &["topic://t", "#"]),
        (ActiveMq, "audit,g.x", "audit,g.a#", &["audit,g.a,payroll", "audit,g.why?", "audit,g.>"]),
        (IbmMq, "x", "q", &["topic://t", "a/b"]),
    ] {
        let broker = broker(profile);
        let (connector, options) = (connector(&broker.uri()), options());
        connector.restrict_addresses(&options.route, example);
        let burst = [allowed].iter().chain(refused).map(|address| numbered(&at(*address), 0)).collect();
        let outcomes = join_all(connector.outlet(options).await.deliver(burst).await).await;
        assert_eq!(outcomes[0], Ok(()), "{allowed}");
        for outcome in &outcomes[1..] {
            assert_says(outcome, &["Refused", "a placeholder put"]);
        }
    }
}

#[tokio::test]
async fn a_requester_can_name_only_one_queue() {
    for (profile, refused) in [
        (Artemis, &["topic://t", "t::subscription", "#", "temp-queue://x"][..]),
        (ActiveMq, &["topic://t", "q,topic://t", "q,other", ">", "temp-topic://t", "temp-queue://a,topic://t"]),
        (IbmMq, &["topic://t", "a/b"]),
    ] {
        let broker = broker(profile);
        let (connector, options) = (connector(&broker.uri()), options());
        connector.restrict_to_queues(&options.route);
        let mut outlet = connector.outlet(options).await;
        let mut publish =
            async |address: &str| join_all(outlet.deliver(vec![numbered(&at(address), 0)]).await).await.remove(0);
        assert_eq!(publish("q").await, Ok(()));
        for address in refused {
            assert_says(&publish(address).await, &["Refused", "a placeholder put"]);
        }
        if profile == ActiveMq {
            // The broker is asked, and does not have it.
            assert_says(&publish("temp-queue://ID:host-1:1:1").await, &["Unroutable"]);
        }
    }
}
