//! Journal copies of forwarded messages.

use connector_api::memory::PublishResponse;
use mqbridge::internals::bridge::BridgeParts;
use mqbridge::internals::security::{BodyEncryptionKey, Cipher, Provider};
use msmq::wire::{Guid, MessageClass, QueueField, UserMessage, WideText};
use test_support::body_encoders;
use test_support::machine::FakeQueueManager;

use super::{eventually, until};
use crate::harness::orders_route::{ORDERS, arrived, asking, between, classes, marked, message, orders, send, treat};
use crate::harness::setup::{Setup, inward, route};
use crate::harness::vectors::{key, keyring};

const JOURNAL: &str = r"private$\orders;journal";

#[tokio::test]
async fn confirmed_messages_are_journaled_and_can_be_replayed() {
    let setup = Setup::new("", &[orders("journal = true", "")]);
    treat(&setup, PublishResponse::Nack);
    let running = setup.start().await;
    send(&running, (1..=100).map(message)).await;
    eventually("the route fails", || running.failing()).await;
    assert_eq!(running.depth(JOURNAL), 0, "nothing is confirmed");
    treat(&setup, PublishResponse::Accept);
    running.wait_for_depth(JOURNAL, 100).await;
    running.wait_for_depth(ORDERS, 0).await;
    assert_eq!(running.ordinals(JOURNAL), (1..=100).collect::<Vec<_>>());
    assert_eq!(running.peek(JOURNAL)[0].reason, None);
    let before = arrived(&setup).len();
    let tally = running
        .order(crate::harness::queue_admin::MoveRequest { limit: Some(3), ..between(JOURNAL, ORDERS) })
        .await
        .unwrap();
    assert_eq!(tally.messages, 3);
    until("they arrive again", || arrived(&setup)[before..] == [1, 2, 3]).await;
    assert_eq!(marked(&setup)[before..], [true; 3], "their consumers have had them");
    running.wait_for_depth(JOURNAL, 100).await;
    let refused = running.shift(ORDERS, JOURNAL, &[]).await.unwrap_err().to_string();
    assert!(refused.contains("holds only copies of forwarded messages"), "{refused}");
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn an_expired_copy_stays_in_the_journal_and_its_sender_hears_nothing() {
    let mut machine = FakeQueueManager::new("admin");
    machine.switch_on().await;
    let setup = Setup::new("", &[orders("journal = true", "")]);
    setup.know(&[&machine]);
    let running = setup.start().await;
    let mut for_a_day = asking(&machine, 1);
    for_a_day.user.time_to_be_received = 86_400;
    send(&running, [for_a_day, message(2)]).await;
    running.wait_for_depth(JOURNAL, 2).await;
    setup.set_forward(2 * 86_400);
    let tally = running.shift(JOURNAL, ORDERS, &[]).await.unwrap();
    assert_eq!((tally.messages, tally.unfit), (1, 1));
    assert!(tally.unfit_reason.unwrap().contains("from.ignore_expiry"));
    until("the other arrives again", || arrived(&setup) == [1, 2, 2]).await;
    running.wait_for_depth(JOURNAL, 2).await;
    assert_eq!(running.depth("system$;deadletter"), 0);
    assert!(!classes(&machine).contains(&MessageClass::NACK_RECEIVE_TIMEOUT));
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_full_journal_skips_copies_without_blocking_the_route() {
    let setup = Setup::new("", &[orders("journal = true\njournal_quota = \"1 MiB\"", "")]);
    let running = setup.start().await;
    let large = |ordinal| {
        let mut message = message(ordinal);
        message.properties.set_body(vec![b'x'; 400_000].into(), 8);
        message
    };
    send(&running, (1..=5).map(large)).await;
    until("all arrive", || arrived(&setup) == [1, 2, 3, 4, 5]).await;
    running.wait_for_depth(ORDERS, 0).await;
    assert_eq!(running.ordinals(JOURNAL), [1, 2]);
    running.purge(JOURNAL).await.unwrap();
    send(&running, [large(6)]).await;
    running.wait_for_depth(JOURNAL, 1).await;
    running.bridge.stop().await.unwrap();
}

/// What a reader on Windows sees of a message.
fn content(message: &UserMessage) -> impl PartialEq + std::fmt::Debug {
    let it = &message.properties;
    (&it.body, it.body_type, &it.label, &it.extension, it.app_specific, it.correlation_id, message.response_queue())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_journal_of_a_converting_route_gives_windows_the_original_bytes() {
    for delivery in ["recoverable", "transactional"] {
        let mut machine = FakeQueueManager::new("win01");
        machine.switch_on().await;
        // Neither conversion may apply.
        let there = inward("orders", "orders", "journal = true") + "body = 'json'\nextension_policy = 'omit'";
        let back = route(&machine.queue("orders"), "", &format!("delivery = '{delivery}'\nbody = 'xml-string'"));
        let back = back + "[security]\nencrypt = 'none'";
        let setup =
            Setup::new(&format!("[addresses]\nwin01 = '{}'", machine.address), &[("orders", there), ("back", back)]);
        let running = crate::harness::bridge::start(BridgeParts { keyring: keyring(), ..setup.parts().await }).await;
        let bodies = [body_encoders::orders(300), body_encoders::orders(100_000)].concat();
        let originals = bodies.into_iter().zip(1..).map(|((form, body_type, body), ordinal)| {
            let mut original = message(ordinal);
            original.properties.set_body(body.into(), body_type);
            original.properties.label = Some(WideText::from_text(form));
            original.properties.extension = vec![7; 70_000].into();
            original.properties.app_specific = ordinal;
            original.user.response =
                QueueField::naming(&machine.queue("replies").parse().unwrap(), Guid::NULL).unwrap();
            original
        });
        let originals: Vec<_> = originals.collect();
        let mut sent = originals.clone();
        let own = key("qm-local-2048");
        let body_key = BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes256, own.public(), &mut rand::rng());
        body_key.unwrap().seal(&mut sent[0]).unwrap();
        send(&running, sent).await;
        running.wait_for_depth(JOURNAL, 8).await;
        assert!(setup.system.arrived().iter().all(|it| it.headers.get("msmq-body-form").is_some()));

        let dry_run = crate::harness::queue_admin::MoveRequest { dry_run: true, ..between(JOURNAL, "back") };
        assert_eq!(running.order(dry_run).await.unwrap().messages, 8);
        let target =
            if delivery == "recoverable" { format!("outgoing:{}", machine.queue("orders")) } else { "back".into() };
        assert_eq!(running.shift(JOURNAL, &target, &[]).await.unwrap().messages, 8);
        assert_eq!(running.depth(JOURNAL), 0);
        for (received, original) in machine.wait_for(8).await.iter().zip(&originals) {
            assert_eq!(content(received), content(original));
            assert_eq!(received.destination().unwrap().to_string(), machine.queue("orders"));
            assert_eq!(received.transaction().is_some(), delivery == "transactional");
            assert!(!received.is_encrypted() && received.id().source != original.id().source);
        }
        running.crash().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn windows_gets_no_expired_copy_and_no_message_whose_sender_awaits_an_answer() {
    let setup =
        Setup::new("", &[orders("journal = true", ""), ("back", route(r"DIRECT=OS:win01\private$\orders", "", ""))]);
    let running = setup.start().await;
    let mut for_a_day = message(1);
    for_a_day.user.time_to_be_received = 86_400;
    send(&running, [for_a_day]).await;
    running.wait_for_depth(JOURNAL, 1).await;
    treat(&setup, PublishResponse::Nack);
    send(&running, [message(2)]).await;
    setup.set_forward(2 * 86_400);
    for (queue, reason) in [(JOURNAL, "its time limit has passed"), (ORDERS, "only journal copies")] {
        let tally = running.shift(queue, "back", &[]).await.unwrap();
        assert!(tally.messages == 0 && tally.unfit_reason.as_ref().unwrap().contains(reason), "{tally:?}");
    }
}
