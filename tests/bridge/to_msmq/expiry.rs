//! Messages that expire together leave their outgoing queue together.

use connector_api::IncomingMessage;
use test_support::machine::FakeQueueManager;

use super::until;
use crate::harness::bridge;
use crate::harness::setup::{Setup, incoming, route};

const COUNT: u64 = 300;

/// Returns how many commits remove the expired messages of a machine that was off.
async fn commits_for_expiry(delivery: &str, comes_back: bool) -> u64 {
    let mut machine = FakeQueueManager::new("expiry");
    let to = format!("delivery = '{delivery}'\ndead_letter = true");
    let setup = Setup::new("", &[("back", route(&machine.queue("q"), "settle_after = '1s'", &to))]);
    setup.know(&[&machine]);
    for number in 0..COUNT {
        setup.system.put("out", IncomingMessage { expiration: Some(3_600_000), ..incoming(&number.to_string()) });
    }
    let mut running = setup.start().await;
    until("all are settled", || setup.system.waiting("out") + setup.system.unsettled("out") == 0).await;
    running.bridge.stop().await.unwrap();
    if comes_back {
        machine.switch_on().await;
    }
    setup.set_forward(7200);
    let store = bridge::store(setup.path()).await;
    running = setup.start_on(store.clone()).await;
    let name = if delivery == "transactional" { "system$;deadxact" } else { "system$;deadletter" };
    until("all are dead letters", || store.find(name).is_some_and(|it| store.depth(it).messages == COUNT)).await;
    let commits = store.commits();
    running.bridge.stop().await.unwrap();
    commits
}

#[tokio::test]
async fn expired_messages_share_their_commits() {
    let mut commits = Vec::new();
    for delivery in ["recoverable", "transactional"] {
        for comes_back in [false, true] {
            commits.push(commits_for_expiry(delivery, comes_back).await);
        }
    }
    assert!(commits.iter().all(|count| *count < COUNT / 2), "{commits:?}");
}
