//! Messages are admitted, settled and forwarded without a TCP session.

use std::path::Path;

use connector_api::memory::{MemoryBroker, PublishResponse};
use mqbridge::bridge::Bridge;
use msmq::net::{LocalSession, LocalSessionError, Peer};
use msmq::session::Settled;
use msmq::wire::{Frame, Guid, UserMessage};

use crate::harness::setup::Builder;
use crate::harness::{bridge, orders_route};

async fn start(home: &Path, broker: &MemoryBroker, from: &str) -> (Bridge, LocalSession) {
    Builder::in_process().routes(&[orders_route::orders(from, "")]).write_to(home);
    let bridge = bridge::start(bridge::parts(home, broker, bridge::store(home).await)).await.bridge;
    let address = "127.0.0.1:1801".parse().unwrap();
    let session = bridge.local_session(Peer { address, local: address, queue_manager: Guid::from_random([9; 16]) });
    (bridge, session)
}

async fn settle(session: &mut LocalSession, message: &UserMessage) -> Result<(u64, Settled), LocalSessionError> {
    session.submit(Frame::new(message.to_packet().unwrap()).unwrap()).await?;
    tokio::time::timeout(std::time::Duration::from_mins(1), session.settled()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_are_admitted_deduplicated_and_refused() {
    let (home, broker) = (tempfile::tempdir().unwrap(), MemoryBroker::new());
    let (bridge, mut session) = start(home.path(), &broker, "").await;
    let (first, second) = (orders_route::message(1), orders_route::message(2));

    assert_eq!(settle(&mut session, &first).await.unwrap(), (1, Settled::Stored));
    assert_eq!(settle(&mut session, &first).await.unwrap(), (2, Settled::Stored));
    assert_eq!(settle(&mut session, &orders_route::to("unknown", 3)).await.unwrap(), (3, Settled::Rejected));
    assert_eq!(settle(&mut session, &second).await.unwrap(), (4, Settled::Stored));

    let published = bridge::arrived(&broker, 2).await;
    assert_eq!(published.iter().map(|message| orders_route::ordinal(&message.message_id)).collect::<Vec<_>>(), [1, 2]);
    let report = bridge.view().status(mqbridge::bridge::Audience::Operator);
    assert_eq!((report.routes[0].duplicates, report.rejected_without_route, report.sessions.len()), (1, 1, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_queue_closes_the_session_without_settling() {
    let (home, broker) = (tempfile::tempdir().unwrap(), MemoryBroker::new());
    broker.treat(orders_route::address(), PublishResponse::Nack);
    let (_bridge, mut session) = start(home.path(), &broker, "acknowledge = \"stored\"\nquota = \"1MiB\"").await;
    let large = |ordinal| {
        let mut message = orders_route::message(ordinal);
        message.properties.set_body(vec![0; 600 << 10].into(), 0);
        message
    };

    assert_eq!(settle(&mut session, &large(1)).await.unwrap(), (1, Settled::Stored));
    for message in [large(2), orders_route::message(3)] {
        let outcome = settle(&mut session, &message).await;
        assert!(matches!(outcome, Err(LocalSessionError::Closed(_))), "{outcome:?}");
    }
}
