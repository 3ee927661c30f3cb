//! Brokers that crash, freeze, block, are unreachable or close all connections.

use std::time::Duration;

use connector_api::conformance::{numbered, numbers};
use connector_api::{BrokerConfig, Connector, DeliveryError, Status};
use lapin::types::AMQPValue;
use tokio::time::{Instant, sleep, timeout};

use crate::peer::{
    BrokerClient, ExclusiveBroker, SHORT_HEARTBEAT, TIMEOUT, await_status, config, connector,
    connector_with_confirm_timeout, connector_with_short_heartbeat, deliver, deliver_one, make, open, options, settle,
};

fn is_down(status: &Status) -> bool {
    matches!(status, Status::Connecting { fault: Some(_), .. })
}

fn is_up(status: &Status) -> bool {
    matches!(status, Status::Up { .. })
}

fn is_retry(outcome: &Result<(), DeliveryError>) -> bool {
    matches!(outcome, Err(DeliveryError::Retry(_)))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_crash_loses_nothing_that_was_confirmed() {
    const TOTAL: usize = 2000;
    const BURST: usize = 50;
    let fragile = ExclusiveBroker::turn().await;
    let peer = BrokerClient::at(fragile.broker.uri());
    // Use a quorum queue, because a half-written classic queue index could prevent the broker from restarting.
    let address = peer.queue(&[("x-queue-type", AMQPValue::LongString("quorum".into()))]).await;
    // Sync the metadata, because a crash can lose a queue that was just declared.
    let sync = ["eval", "[dets:sync(Table) || Table <- dets:all()], mnesia:sync_log()."];
    fragile.act(move |broker| drop(broker.rabbitmqctl(&sync).unwrap())).await;
    // Messages lost by a queue without a leader are republished after this timeout.
    let connector = connector_with_confirm_timeout(Duration::from_secs(10), &fragile.broker.uri());
    let mut outlet = open(&connector, "crash").await;
    let mut settlements = Vec::new();
    for start in (0..TOTAL).step_by(BURST) {
        let burst = (start..start + BURST).map(|number| numbered(&address, number)).collect();
        settlements.extend(outlet.deliver(burst).await);
        if start == TOTAL / 4 {
            // Kill the broker while some confirms are still outstanding.
            settlements[..BURST].iter_mut().last().unwrap().await.unwrap();
            fragile.act(|broker| broker.kill().unwrap()).await;
        }
    }
    // This settlement was already awaited above.
    drop(settlements.remove(BURST - 1));
    let mut outcomes = settle(settlements).await;
    outcomes.insert(BURST - 1, Ok(()));
    let confirmed = outcomes.iter().filter(|outcome| outcome.is_ok()).count();
    assert!((BURST..TOTAL).contains(&confirmed), "{confirmed} confirmed");
    await_status(&connector, is_down).await;

    fragile.act(|broker| broker.start().unwrap()).await;
    let mut outlet = open(&connector, "crash").await;
    assert!(is_up(&connector.status().borrow().clone()));
    let mut again: Vec<_> = (0..TOTAL).filter(|number| is_retry(&outcomes[*number])).collect();
    assert_eq!(again.len(), TOTAL - confirmed, "all others are to be delivered again");
    // Nothing is confirmed until the queue has a leader again.
    let end = Instant::now() + TIMEOUT;
    while !again.is_empty() {
        assert!(Instant::now() < end, "{} are not taken", again.len());
        let burst = again.iter().take(BURST).map(|number| numbered(&address, *number)).collect();
        let outcomes = deliver(&mut *outlet, burst).await;
        assert!(outcomes.iter().all(|outcome| outcome.is_ok() || is_retry(outcome)), "{outcomes:?}");
        let is_through = outcomes.iter().all(Result::is_ok);
        let mut outcomes = outcomes.iter();
        again.retain(|_| outcomes.next().is_none_or(Result::is_err));
        if !is_through {
            outlet = open(&connector, "crash").await;
        }
    }
    let mut seen = vec![false; TOTAL];
    let first_arrivals: Vec<_> = numbers(&peer.drain(&address).await)
        .into_iter()
        .filter(|number| !std::mem::replace(&mut seen[*number], true))
        .collect();
    let lost: Vec<_> = (0..TOTAL).filter(|number| outcomes[*number].is_ok() && !seen[*number]).collect();
    assert!(lost.is_empty(), "confirmed and lost: {lost:?}");
    assert_eq!(first_arrivals, (0..TOTAL).collect::<Vec<_>>(), "all there, in order");
    connector.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_is_started_later_is_waited_for() {
    let fragile = ExclusiveBroker::turn().await;
    fragile.act(|broker| broker.kill().unwrap()).await;
    let connector = connector(&[&fragile.broker.uri()]);
    let status = await_status(&connector, |status| matches!(status, Status::Connecting { attempt: 2.., .. })).await;
    let Status::Connecting { fault: Some(fault), .. } = status else { panic!("{status:?}") };
    let reason = fault.reveal().reason.clone();
    let endpoint = format!("127.0.0.1:{}", fragile.broker.port());
    assert!(reason.contains(&endpoint) && reason.contains("refuses connections"), "{reason}");

    let waiting = tokio::spawn(async move {
        // The timeout begins only once the broker runs, because its start waits for other brokers to boot.
        let mut outlet = connector.outlet(options("later")).await;
        (deliver_one(&mut *outlet, numbered(&BrokerClient::nowhere(), 0)).await, connector)
    });
    fragile.act(|broker| broker.start().unwrap()).await;
    let (outcome, connector) = timeout(TIMEOUT, waiting).await.unwrap().unwrap();
    assert!(matches!(outcome, Err(DeliveryError::Unroutable(_))), "{outcome:?}");
    connector.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_broker_is_detected_after_two_heartbeats() {
    let fragile = ExclusiveBroker::turn().await;
    let address = BrokerClient::at(fragile.broker.uri()).queue(&[]).await;
    let connector = connector_with_short_heartbeat(&fragile.broker.uri());
    let mut outlet = open(&connector, "frozen").await;
    assert!(deliver_one(&mut *outlet, numbered(&address, 0)).await.is_ok());

    fragile.act(|broker| broker.pause().unwrap()).await;
    // The heartbeats detect this; TCP alone never would.
    let outcomes = deliver(&mut *outlet, (1..100).map(|number| numbered(&address, number)).collect()).await;
    assert!(outcomes.iter().all(is_retry), "{outcomes:?}");
    let Err(DeliveryError::Retry(fault)) = &outcomes[0] else { panic!() };
    let reason = fault.reveal().reason.clone();
    assert!(reason.contains("no heartbeat"), "{reason}");
    await_status(&connector, is_down).await;

    fragile.act(|broker| broker.resume().unwrap()).await;
    let mut outlet = open(&connector, "frozen").await;
    assert!(deliver_one(&mut *outlet, numbered(&address, 100)).await.is_ok());
    connector.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_block_outlasts_the_heartbeats() {
    let fragile = ExclusiveBroker::turn().await;
    let peer = BrokerClient::at(fragile.broker.uri());
    let address = peer.queue(&[]).await;
    // The confirm timeout does not apply while the broker reports that it is blocked.
    let limits = BrokerConfig {
        heartbeat: SHORT_HEARTBEAT,
        confirm_timeout: SHORT_HEARTBEAT,
        ..config(&[&fragile.broker.uri()])
    };
    let connector = make(limits);
    let mut outlet = open(&connector, "blocked").await;
    let alarm = |limit: &'static str| {
        fragile.act(move |broker| {
            broker.rabbitmqctl(&["set_vm_memory_high_watermark", "absolute", limit]).unwrap();
        })
    };
    alarm("1MB").await;
    let settlements = outlet.deliver((0..100).map(|number| numbered(&address, number)).collect()).await;
    let status = await_status(&connector, |status| matches!(status, Status::Blocked { .. })).await;
    let Status::Blocked { peer: shown, fault } = status else { panic!("{status:?}") };
    let reason = fault.reveal().reason.clone();
    assert!(reason.contains("memory"), "{reason}");
    assert!(shown.contains(&fragile.broker.port().to_string()) && !shown.contains("guest"), "{shown}");

    let mut changes = connector.status();
    changes.mark_unchanged();
    sleep(SHORT_HEARTBEAT * 3).await;
    assert!(!changes.has_changed().unwrap(), "still blocked, still connected: {:?}", *changes.borrow());
    alarm("4GB").await;
    await_status(&connector, is_up).await;
    assert!(settle(settlements).await.iter().all(Result::is_ok));
    assert_eq!(numbers(&peer.drain(&address).await), (0..100).collect::<Vec<_>>());
    connector.close().await;
}

/// Simulates a queue that has lost its leader or its disk. The connection stays healthy for other routes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unresponsive_queue_closes_the_channel_of_its_route_and_is_retried() {
    const LIMIT: Duration = Duration::from_secs(6);
    let fragile = ExclusiveBroker::turn().await;
    let peer = BrokerClient::at(fragile.broker.uri());
    let (address, other) = (peer.queue(&[]).await, peer.queue(&[]).await);
    let connector = connector_with_confirm_timeout(LIMIT, &fragile.broker.uri());
    let mut outlet = open(&connector, "silent").await;
    assert!(deliver_one(&mut *outlet, numbered(&address, 0)).await.is_ok());
    let act = |what: &'static str, queue: &str| {
        let found = format!("{{ok, Queue}} = rabbit_amqqueue:lookup(rabbit_misc:r(<<\"/\">>, queue, <<\"{queue}\">>))");
        let code = format!("{found}, sys:{what}(amqqueue:get_pid(Queue)).");
        fragile.act(move |broker| drop(broker.rabbitmqctl(&["eval", &code]).unwrap()))
    };
    act("suspend", &address.routing_key).await;

    let began = Instant::now();
    let outcomes = deliver(&mut *outlet, (1..=3).map(|number| numbered(&address, number)).collect()).await;
    assert!(began.elapsed() >= LIMIT, "{:?}", began.elapsed());
    for outcome in &outcomes {
        let Err(DeliveryError::Retry(fault)) = outcome else { panic!("{outcomes:?}") };
        let reason = fault.reveal().reason.clone();
        assert!(reason.contains("neither confirmed nor refused anything for 6 s"), "{reason}");
    }
    // Later messages fail immediately.
    assert!(is_retry(&deliver_one(&mut *outlet, numbered(&address, 4)).await));
    let mut of_other = open(&connector, "other").await;
    assert!(deliver_one(&mut *of_other, numbered(&other, 0)).await.is_ok());
    assert!(is_up(&connector.status().borrow().clone()));

    act("resume", &address.routing_key).await;
    let mut outlet = open(&connector, "silent").await;
    let outcomes = deliver(&mut *outlet, (1..=4).map(|number| numbered(&address, number)).collect()).await;
    assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
    // The confirm timeout does not apply to an idle outlet.
    sleep(LIMIT + Duration::from_secs(1)).await;
    assert!(deliver_one(&mut *outlet, numbered(&address, 5)).await.is_ok());
    connector.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forced_close_of_all_connections_is_reported_and_recovered_from() {
    let fragile = ExclusiveBroker::turn().await;
    let address = BrokerClient::at(fragile.broker.uri()).queue(&[]).await;
    let connector = connector(&[&fragile.broker.uri()]);
    let mut outlet = open(&connector, "operator").await;
    assert!(deliver_one(&mut *outlet, numbered(&address, 0)).await.is_ok());
    let mut status = connector.status();
    status.mark_unchanged();
    fragile
        .act(|broker| {
            broker.rabbitmqctl(&["close_all_connections", "maintenance tonight"]).unwrap();
        })
        .await;
    timeout(TIMEOUT, status.changed()).await.unwrap().unwrap();
    let outcome = deliver_one(&mut *outlet, numbered(&address, 1)).await;
    let Err(DeliveryError::Retry(fault)) = outcome else { panic!("{outcome:?}") };
    let reason = fault.reveal().reason.clone();
    assert!(reason.contains("320") && reason.contains("maintenance tonight"), "{reason}");

    timeout(TIMEOUT, status.wait_for(is_up)).await.unwrap().unwrap();
    let mut outlet = open(&connector, "operator").await;
    assert!(deliver_one(&mut *outlet, numbered(&address, 2)).await.is_ok());
    connector.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_reachable_address_is_used() {
    let peer = BrokerClient::shared().await;
    let nobody = testkit::Proxy::refusing(peer.port()).unwrap();
    let (dead, alive) = (nobody.uri(), peer.uri());
    let connector = connector(&[&dead, &dead, alive, &dead]);
    let mut outlet = open(&connector, "several").await;
    let status = await_status(&connector, is_up).await;
    assert_eq!(status, Status::Up { peer: format!("amqp://127.0.0.1:{}/%2f", peer.port()) });
    assert!(deliver_one(&mut *outlet, numbered(&peer.queue(&[]).await, 0)).await.is_ok());
    connector.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropping_the_connector_closes_its_connections() {
    let peer = BrokerClient::shared().await;
    let address = peer.queue(&[]).await;
    let connector = connector(&[peer.uri()]);
    let mut outlet = open(&connector, "dropped").await;
    drop(connector);
    let outcome = timeout(TIMEOUT, async {
        loop {
            match deliver_one(&mut *outlet, numbered(&address, 0)).await {
                Ok(()) => sleep(Duration::from_millis(10)).await,
                Err(error) => return error,
            }
        }
    });
    assert!(matches!(outcome.await.unwrap(), DeliveryError::Retry(_)));
}
