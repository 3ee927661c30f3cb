//! Messages and logins that the broker refuses.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use connector_api::conformance::{ArrivedMessage, ArrivedValue, numbered, numbers};
use connector_api::{Address, Body, Connector, DeliveryError, Headers, Message, Status, Value};
use lapin::options::{ExchangeDeleteOptions, QueueBindOptions};
use lapin::types::{AMQPValue, FieldTable};
use test_support::wait::median;
use testkit::PrivateBroker;
use tokio::time::{Instant, timeout};

use crate::peer::{
    BrokerClient, ExclusiveBroker, TIMEOUT, await_status, connector, deliver, deliver_one, fresh_name, open, settle,
};

/// RabbitMQ's default maximum frame size.
const FRAME_MAX: usize = 131_072;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_that_fills_up_accepts_only_some_messages() {
    let peer = BrokerClient::shared().await;
    let overflow = AMQPValue::LongString("reject-publish".into());
    let address = peer.queue(&[("x-max-length", AMQPValue::LongInt(5)), ("x-overflow", overflow)]).await;
    let connector = connector(&[peer.uri()]);
    let mut outlet = open(&connector, "full").await;
    let mut taken = 0;
    for number in 0..12 {
        match deliver_one(&mut *outlet, numbered(&address, number)).await {
            Ok(()) => taken += 1,
            Err(DeliveryError::Retry(fault)) => {
                let reason = &fault.reveal().reason;
                assert!(reason.contains("negative confirm"), "{reason}");
                let place = format!("exchange {:?}, routing key {:?}", address.exchange, address.routing_key);
                assert!(reason.ends_with(&place), "where it was to go: {reason}");
            }
            Err(other) => panic!("{other:?}"),
        }
    }
    assert_eq!(numbers(&peer.drain(&address).await).len(), taken);
    assert!((5..12).contains(&taken), "{taken} taken");
    assert!(deliver_one(&mut *outlet, numbered(&address, 12)).await.is_ok(), "room again");
    connector.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_exchange_fails_its_route_only_and_costs_little() {
    let peer = BrokerClient::shared().await;
    let queue = peer.queue(&[]).await;
    let missing = Address { exchange: fresh_name(), routing_key: "key".to_owned() };
    let connector = connector(&[peer.uri()]);
    let mut other = open(&connector, "healthy").await;

    // Like a route, reopen the outlet immediately and submit more than one write can hold.
    let mut opened = 0;
    let two_seconds = Instant::now() + Duration::from_secs(2);
    while Instant::now() < two_seconds || opened < 5 {
        let mut outlet = open(&connector, "failing").await;
        opened += 1;
        let burst = (0..1000).map(|number| numbered(&missing, number)).collect();
        for outcome in deliver(&mut *outlet, burst).await {
            let Err(DeliveryError::Retry(fault)) = outcome else { panic!("{outcome:?}") };
            let reason = fault.reveal().reason.clone();
            assert!(reason.contains("404") && reason.contains(&missing.exchange), "{reason}");
            assert!(
                reason.contains("; create the exchange in RabbitMQ, or set declare = true in the route"),
                "{reason}"
            );
        }
        let after = deliver_one(&mut *outlet, numbered(&queue, 0)).await;
        assert!(matches!(after, Err(DeliveryError::Retry(_))), "the channel is gone: {after:?}");
        assert_eq!(deliver_one(&mut *other, numbered(&queue, opened)).await, Ok(()), "the other route goes on");
    }
    assert!((2..9).contains(&opened), "opened {opened} times");
    assert!(matches!(*connector.status().borrow(), Status::Up { .. }), "the connection stays");

    peer.exchange(&missing.exchange, &queue).await;
    let mut outlet = open(&connector, "failing").await;
    assert!(deliver_one(&mut *outlet, numbered(&missing, 7)).await.is_ok());
    connector.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_backoff_of_a_route_ends_when_it_restarts_or_gets_a_confirm() {
    /// The shortest delay once the backoff has reached its maximum of 10 s, which has a jitter of 50 %.
    const BACKOFF: Duration = Duration::from_secs(5);
    let peer = BrokerClient::shared().await;
    let queue = peer.queue(&[]).await;
    let missing = Address { exchange: fresh_name(), routing_key: "key".to_owned() };
    let connector = connector(&[peer.uri()]);
    for restarts in [true, false] {
        let mut times = Vec::new();
        for _ in 0..3 {
            let route = fresh_name();
            // Outlets that are opened first and fail afterwards raise the backoff without waiting for it.
            let mut outlets = Vec::new();
            for _ in 0..12 {
                outlets.push(open(&connector, &route).await);
            }
            let mut healthy = outlets.remove(0);
            for outlet in &mut outlets {
                assert!(deliver_one(&mut **outlet, numbered(&missing, 0)).await.is_err());
            }
            assert!(timeout(Duration::from_millis(500), open(&connector, &route)).await.is_err(), "no backoff");
            if restarts {
                connector.begin(&route);
            } else {
                assert_eq!(deliver_one(&mut *healthy, numbered(&queue, 0)).await, Ok(()));
            }
            let started = Instant::now();
            open(&connector, &route).await;
            times.push(started.elapsed());
        }
        assert!(median(&times) < BACKOFF, "restarts: {restarts}; {times:?}");
    }
    connector.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_exchange_that_vanishes_under_traffic_loses_nothing() {
    let peer = BrokerClient::shared().await;
    let (queue, name) = (peer.queue(&[]).await, fresh_name());
    let address = Address { exchange: name.clone(), routing_key: "key".to_owned() };
    peer.exchange(&name, &queue).await;
    let connector = connector(&[peer.uri()]);
    let mut outlet = open(&connector, "vanishing").await;
    let mut settlements = Vec::new();
    for start in (0..2000).step_by(100) {
        settlements
            .extend(outlet.deliver((start..start + 100).map(|number| numbered(&address, number)).collect()).await);
        if start == 1000 {
            let (_connection, channel) = peer.channel().await;
            channel.exchange_delete(name.as_str().into(), ExchangeDeleteOptions::default()).await.unwrap();
        }
    }
    let outcomes = settle(settlements).await;
    assert!(matches!(outcomes.last(), Some(Err(DeliveryError::Retry(_)))), "{:?}", outcomes.last());

    peer.exchange(&name, &queue).await;
    let mut outlet = open(&connector, "vanishing").await;
    let again =
        (0..2000).filter(|number| outcomes[*number].is_err()).map(|number| numbered(&address, number)).collect();
    let outcomes = deliver(&mut *outlet, again).await;
    assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
    let arrived: BTreeSet<_> = numbers(&peer.drain(&queue).await).into_iter().collect();
    assert!(arrived.into_iter().eq(0..2000), "all there");
    connector.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_header_table_over_the_frame_limit_is_refused_before_it_is_sent() {
    let peer = BrokerClient::shared().await;
    let address = peer.queue(&[]).await;
    let connector = connector(&[peer.uri()]);
    let mut outlet = open(&connector, "headers").await;
    let with_extension = |number, length| {
        let mut headers = Headers::new();
        headers.set("msmq-extension", Value::Bytes(Bytes::from(vec![0x5A; length])));
        Message { headers, ..numbered(&address, number) }
    };
    let refused = |outcome: &Result<(), DeliveryError>| matches!(outcome, Err(DeliveryError::Refused(_)));

    // Find the largest size that the connector accepts; the broker must accept it too.
    let mut length = FRAME_MAX - 300;
    let last = loop {
        let outcome = deliver_one(&mut *outlet, with_extension(0, length)).await;
        if refused(&outcome) {
            break outcome;
        }
        assert!(outcome.is_ok(), "{length}: {outcome:?}");
        length += 1;
    };
    let Err(DeliveryError::Refused(reason)) = last else { panic!() };
    assert!(reason.contains("131073") && reason.contains("131072"), "{reason}");

    let burst = vec![with_extension(1, 10), with_extension(2, 1_000_000), with_extension(3, 10)];
    let outcomes = deliver(&mut *outlet, burst).await;
    assert!(outcomes[0].is_ok() && refused(&outcomes[1]) && outcomes[2].is_ok(), "{outcomes:?}");
    assert!(matches!(*connector.status().borrow(), Status::Up { .. }));
    assert_eq!(numbers(&peer.drain(&address).await).len(), length - (FRAME_MAX - 300) + 2);
    connector.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_too_long_for_a_property_does_not_break_the_channel() {
    const TEN_YEARS: u64 = 3650 * 86_400_000;
    let peer = BrokerClient::shared().await;
    let address = peer.queue(&[]).await;
    let connector = connector(&[peer.uri()]);
    let mut outlet = open(&connector, "long").await;
    let long = "ü".repeat(128);
    let far = Address { exchange: String::new(), routing_key: long.clone() };
    let burst = vec![
        Message { correlation_id: Some(long.clone()), reply_to: Some(long.clone()), ..numbered(&address, 0) },
        numbered(&far, 1),
        Message { expiration: Some(TEN_YEARS + 1), ..numbered(&address, 2) },
        Message { expiration: Some(TEN_YEARS), ..numbered(&address, 3) },
    ];
    let outcomes = deliver(&mut *outlet, burst).await;
    assert!(matches!(&outcomes[1], Err(DeliveryError::Refused(reason)) if reason.contains("routing key")));
    assert!([0, 2, 3].iter().all(|number| outcomes[*number].is_ok()), "{outcomes:?}");

    let arrived = peer.drain(&address).await;
    assert_eq!(numbers(&arrived), [0, 2, 3]);
    let ArrivedMessage { correlation_id, reply_to, headers, .. } = &arrived[0];
    assert_eq!((correlation_id, reply_to), (&None, &None));
    assert_eq!(headers["msmq-correlation-id"], ArrivedValue::Text(long.clone()));
    assert_eq!(headers["msmq-reply-to"], ArrivedValue::Text(long));
    assert_eq!((arrived[1].expiration, arrived[2].expiration), (None, Some(TEN_YEARS)));
    connector.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn more_routes_than_channels_get_further_connections() {
    let peer = BrokerClient::shared().await;
    let address = peer.queue(&[]).await;
    let connector = connector(&[&format!("{}?channel_max=2", peer.uri())]);
    let mut outlets = Vec::new();
    for number in 0..5 {
        outlets.push(open(&connector, &format!("route {number}")).await);
    }
    for (number, outlet) in outlets.iter_mut().enumerate() {
        assert!(deliver_one(&mut **outlet, numbered(&address, number)).await.is_ok());
    }
    assert_eq!(numbers(&peer.drain(&address).await), [0, 1, 2, 3, 4]);
    connector.close().await;
    for outlet in &mut outlets {
        assert!(matches!(deliver_one(&mut **outlet, numbered(&address, 9)).await, Err(DeliveryError::Retry(_))));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_limit_is_reported_and_a_freed_channel_is_reused() {
    let fragile = ExclusiveBroker::turn().await;
    let peer = BrokerClient::at(fragile.broker.uri());
    let address = peer.queue(&[]).await;
    fragile
        .act(|broker| {
            broker.rabbitmqctl(&["add_user", "lonely", "secret"]).unwrap();
            broker.rabbitmqctl(&["set_permissions", "lonely", ".*", ".*", ".*"]).unwrap();
            broker.rabbitmqctl(&["set_user_limits", "lonely", r#"{"max-connections": 1}"#]).unwrap();
        })
        .await;
    let uri = format!("amqp://lonely:secret@127.0.0.1:{}/%2f?channel_max=1", fragile.broker.port());
    let connector = connector(&[&uri]);
    let mut first = open(&connector, "first").await;
    fragile.wait_for_limit("connection", "lonely").await;
    let waiting = connector.outlet(crate::peer::options("second"));
    tokio::pin!(waiting);
    let deadline = Instant::now() + TIMEOUT;
    let reason = loop {
        assert!(timeout(Duration::from_millis(100), &mut waiting).await.is_err(), "there is no channel");
        if let Some(fault) = connector.held_up("second") {
            let reason = fault.reveal().reason.clone();
            break reason;
        }
        assert!(Instant::now() < deadline, "nobody says why the route waits");
    };
    assert!(reason.contains("channels") && reason.contains("limit (1)") && reason.contains("raise"), "{reason}");
    assert!(!reason.contains("lonely"), "{reason}");
    assert_eq!(connector.held_up("first"), None);
    assert!(deliver_one(&mut *first, numbered(&address, 0)).await.is_ok(), "the first is not disturbed");
    drop(first);
    let mut second = timeout(TIMEOUT, &mut waiting).await.expect("a channel is free again");
    assert_eq!(connector.held_up("second"), None);
    assert!(deliver_one(&mut *second, numbered(&address, 1)).await.is_ok());
    connector.close().await;
    fragile.act(|broker| drop(broker.rabbitmqctl(&["delete_user", "lonely"]).unwrap())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_probe_says_in_one_sentence_what_is_wrong() {
    let peer = BrokerClient::shared().await;
    let endpoint = format!("127.0.0.1:{}", peer.port());
    let nobody = testkit::Proxy::refusing(peer.port()).unwrap();
    for (uri, words) in [
        (format!("amqp://guest:hunter2@{endpoint}/%2f"), vec![endpoint.as_str(), "login", "password"]),
        (format!("amqp://guest:guest@{endpoint}/nope"), vec![&endpoint, "virtual host", "nope", "%2f"]),
        (format!("amqp://guest:guest@{endpoint}/"), vec![&endpoint, "virtual host", "\"\"", "%2f"]),
        (nobody.uri(), vec!["refuses connections", "running"]),
        ("amqp://guest:guest@no.such.host.invalid/%2f".to_owned(), vec!["no.such.host.invalid:5672", "resolved"]),
        (format!("amqps://guest:guest@{endpoint}/%2f"), vec![&endpoint, "TLS"]),
    ] {
        let connector = connector(&[&uri]);
        let sentence = connector.probe(TIMEOUT).await.unwrap_err().reveal().reason.clone();
        for word in words {
            assert!(sentence.contains(word), "{word:?} is missing in: {sentence}");
        }
        assert!(!sentence.contains("hunter2") && !sentence.contains("guest"), "{sentence}");
        assert!(!sentence.contains('\n'), "{sentence}");
    }
    let several = connector(&[&nobody.uri(), peer.uri()]);
    assert_eq!(several.probe(TIMEOUT).await, Ok(()), "one of several addresses is enough");
}

/// The broker closes the channel because of one message, which loses the confirms of earlier ones.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_closes_the_channel_is_found_and_refused() {
    const BEFORE: usize = 50;
    const TOTAL: usize = 80;
    let fragile = ExclusiveBroker::turn().await;
    fragile.act(|broker| limit_messages(broker, 5000)).await;
    fragile
        .act(|broker| {
            let run = |arguments: &[&str]| drop(broker.rabbitmqctl(arguments).unwrap());
            run(&["add_user", "seller", "secret"]);
            run(&["set_permissions", "seller", ".*", ".*", ".*"]);
            run(&["set_topic_permissions", "seller", "amq.topic", "^orders[.]", ".*"]);
        })
        .await;
    let peer = BrokerClient::at(fragile.broker.uri());
    let connector = connector(&[&format!("amqp://seller:secret@127.0.0.1:{}/%2f", fragile.broker.port())]);
    let queue = peer.queue(&[]).await;
    let (_connection, channel) = peer.channel().await;
    let (bind, none) = (QueueBindOptions::default(), FieldTable::default());
    channel.queue_bind(queue.routing_key.as_str().into(), "amq.topic".into(), "#".into(), bind, none).await.unwrap();
    let address = |key: &str| Address { exchange: "amq.topic".to_owned(), routing_key: key.to_owned() };

    let good = |number| numbered(&address("orders.new"), number);
    let too_large = Message { body: Body::Clear(Bytes::from(vec![b'x'; 6000])), ..good(BEFORE) };
    let forbidden = numbered(&address("secret.new"), BEFORE);
    for (bad, words) in [(too_large, "message size 6000"), (forbidden, "access to topic 'secret.new'")] {
        let message = |number| if number == BEFORE { bad.clone() } else { good(number) };
        // Like a route, resubmit unsettled messages in order.
        let mut left: Vec<_> = (0..TOTAL).collect();
        let (mut opened, mut refused) = (0, Vec::new());
        while !left.is_empty() {
            let mut outlet = open(&connector, "one bad").await;
            opened += 1;
            assert!(opened < 10, "{left:?} are left");
            let outcomes = deliver(&mut *outlet, left.iter().map(|number| message(*number)).collect()).await;
            let outcomes = std::mem::take(&mut left).into_iter().zip(outcomes);
            for (number, outcome) in outcomes {
                match outcome {
                    Ok(()) => {}
                    Err(DeliveryError::Retry(_)) => left.push(number),
                    Err(DeliveryError::Refused(reason)) => refused.push((number, reason)),
                    Err(other) => panic!("{other:?}"),
                }
            }
        }
        assert!(refused.len() == 1 && refused[0].0 == BEFORE && refused[0].1.contains(words), "{refused:?}");
        let arrived = numbers(&peer.drain(&queue).await);
        for number in (0..TOTAL).filter(|number| *number != BEFORE) {
            let copies = arrived.iter().filter(|one| **one == number).count();
            assert!((1..=2).contains(&copies), "{copies} copies of {number}");
        }
    }
    connector.close().await;
    fragile.act(|broker| limit_messages(broker, 134_217_728)).await;
    fragile.act(|broker| drop(broker.rabbitmqctl(&["delete_user", "seller"]).unwrap())).await;
}

/// Sets the maximum message size for new channels. Where the limit is stored depends on the release.
fn limit_messages(broker: &PrivateBroker, bytes: usize) {
    let code = format!(
        "application:set_env(rabbit, max_message_size, {bytes}), persistent_term:put(max_message_size, {bytes})."
    );
    broker.rabbitmqctl(&["eval", &code]).unwrap();
}

/// Returns the cause and the remedy of a login with a token of 9,000 bytes.
async fn login_with_long_token(port: u16) -> String {
    let uri = format!("amqp://guest:eyJ9.e30.{}@127.0.0.1:{port}/%2f", "x".repeat(8991));
    let connector = connector(&[&uri]);
    let status = await_status(&connector, |it| matches!(it, Status::Connecting { fault: Some(_), .. })).await;
    let Status::Connecting { fault: Some(fault), .. } = status else { unreachable!() };
    let reason = fault.reveal().reason.clone();
    assert!(!reason.contains("xxx"), "the reason quotes the token");
    connector.close().await;
    fault.reveal().to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_token_is_named_with_its_length_and_the_remedy_works() {
    let own = ExclusiveBroker::turn().await;
    let words = login_with_long_token(own.broker.port()).await;
    assert!(words.contains("has 9000 bytes") && words.contains("initial_frame_max = 16384"), "{words}");

    let eval = |code: &'static str| own.act(move |broker| drop(broker.rabbitmqctl(&["eval", code]).unwrap()));
    eval("application:set_env(rabbit, initial_frame_max, 16384).").await;
    let words = login_with_long_token(own.broker.port()).await;
    eval("application:unset_env(rabbit, initial_frame_max).").await;
    // Now the broker reads the token, which is not the password of guest.
    assert!(words.starts_with("the broker refuses the OAuth 2 token"), "{words}");
}
