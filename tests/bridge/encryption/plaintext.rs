//! A body that was sent encrypted leaves the machine as plaintext only if a key says so.

use bytes::Bytes;
use connector_api::memory::PublishResponse;
use connector_api::{Address, IncomingMessage, Message};
use mqbridge::internals::bridge::Record;
use mqbridge::internals::security::Jwe;
use msmq::wire::{FormatName, Guid, QueueField};
use test_support::machine::FakeQueueManager;
use test_support::queued_packet::{QueueForm, stored};

use super::site::{OWN_KEY, UNSENDABLE, encrypted, is_set, outcome, restart, start};
use super::until;
use crate::harness::orders_route::{FAILED, ORDERS, message, orders, ordinal, send, treat};
use crate::harness::setup::{Builder, RunningBridge, Setup, incoming, route};
use crate::harness::vectors::key;

const MARK: &str = "msmq-was-encrypted";
const LOCAL: &str = "amqp://127.0.0.1";
const REMOTE: &str = "amqp://rabbit1.invalid";
const RESEAL: &str = "[security]\nreseal_for = 'win-a'";
const REPLIES: &str = r"DIRECT=OS:win-a\private$\replies";
const ELSEWHERE: &str = r"DIRECT=OS:win-a\private$\elsewhere";

/// The directory has `windows` with its key. `connector` has further keys of the connector.
fn site(windows: &FakeQueueManager, uris: &[&str], connector: &str, routes: &[(&str, String)]) -> Setup {
    let builder = Builder::new().any_port().impatient().connector("memory", uris).table(connector);
    let entry = format!(
        "[[machine]]\nguid = '{}'\nname = 'win-a'\naddresses = ['{}']\nkey_files = ['win-a.pem']",
        windows.guid, windows.address
    );
    let builder = builder.table("[directory]\nkind = 'file'").directory(&entry).routes(routes);
    builder.file("win-a.pem", &key("qm-other-1024").public().to_pem().unwrap()).build()
}

/// Puts a message into the route's queue, as if it had been pulled.
async fn pull(running: &RunningBridge, form: &QueueForm) {
    let frame = stored(r"win01\private$\orders", 1, 1, &form.build());
    let record = Record {
        priority: 0,
        received_at: crate::harness::sender::now().into(),
        marks: 0,
        reason: None,
        route: None,
        foreign_id: None,
        frame,
    };
    assert_eq!(running.import(ORDERS, &[record]).await.unwrap().messages, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_gets_it_over_tls_on_this_machine_or_in_a_trusted_network() {
    let windows = FakeQueueManager::new("win-a");
    let own_name = format!("amqp://{}", rustix::system::uname().nodename().to_str().unwrap());
    for (uris, connector, rest, passes) in [
        (&[REMOTE][..], "", "", false),
        (&[REMOTE], "trusted_network = false", "", false),
        (&["amqps://rabbit1.invalid", "amqp://192.0.2.1"], "", "", false),
        (&[REMOTE], "trusted_network = true", "", true),
        (&[REMOTE], "", RESEAL, true),
        (&["amqps://rabbit1.invalid"], "", "", true),
        (&[LOCAL, "amqp://LocalHost", "amqp://[::1]", &own_name], "", "", true),
    ] {
        let setup = site(&windows, uris, connector, &[orders("", rest)]);
        let running = start(&setup).await;
        send(&running, [encrypted(message(1)), message(2)]).await;
        pull(&running, &QueueForm::new(3, "body 3").decrypted()).await;
        for number in [1, 3] {
            match outcome(&setup, &running, FAILED, number).await {
                Ok(message) => assert!(passes && is_set(&message, MARK), "{uris:?} {connector} {rest}"),
                Err(reason) => assert!(!passes && reason.contains("trusted_network = true"), "{uris:?}: {reason}"),
            }
        }
        assert!(!is_set(&outcome(&setup, &running, FAILED, 2).await.unwrap(), MARK));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_message_is_replayed_once_the_network_is_trusted() {
    let setup = site(&FakeQueueManager::new("win-a"), &[REMOTE], "#trusted_network = true", &[orders("", "")]);
    let running = start(&setup).await;
    send(&running, [encrypted(message(1))]).await;
    running.wait_for_depth(FAILED, 1).await;
    setup.edit("#trusted", "trusted");
    let running = restart(running, &setup).await;
    running.replay(FAILED).await;
    assert_eq!(outcome(&setup, &running, FAILED, 1).await.unwrap().body.bytes(), "body 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exchange_for_failed_messages_gets_no_plaintext_that_the_route_would_hide() {
    let windows = FakeQueueManager::new("win-a");
    // Message 1 is encrypted, 2 is not, 3 has been decrypted by Windows, and 4 was pulled without that.
    for (uri, rest, kept) in [(LOCAL, "", &[][..]), (LOCAL, RESEAL, &[2, 3, 4]), (REMOTE, "", &[3])] {
        let (name, text) = orders("", rest);
        let setup = site(&windows, &[uri], "", &[(name, format!("shared = true\n{text}"))]);
        treat(&setup, PublishResponse::Refuse);
        let running = start(&setup).await;
        send(&running, [encrypted(message(1)), message(2)]).await;
        pull(&running, &QueueForm::new(3, "body 3").decrypted()).await;
        pull(&running, &QueueForm::new(4, "body 4")).await;
        running.wait_for_depth(ORDERS, 0).await;
        running.wait_for_depth(FAILED, kept.len() as u64).await;
        let diverted = setup.system.take(&Address { exchange: "refused".to_owned(), routing_key: name.to_owned() });
        let diverted: Vec<_> = diverted.iter().map(|message| ordinal(&message.message_id)).collect();
        assert_eq!(diverted, (1..=4).filter(|number| !kept.contains(number)).collect::<Vec<_>>(), "{uri} {rest}");
    }
}

/// Returns a decrypted request as a program that copies all properties publishes it.
async fn request() -> IncomingMessage {
    let setup = site(&FakeQueueManager::new("win-a"), &[LOCAL], "", &[orders("", "")]);
    let running = start(&setup).await;
    let mut message = message(1);
    message.properties.set_body("CANARY: the request".into(), 0);
    message.user.response = QueueField::naming(&REPLIES.parse::<FormatName>().unwrap(), Guid::NULL).unwrap();
    send(&running, [encrypted(message)]).await;
    let Message { message_id, correlation_id, headers, body, .. } = outcome(&setup, &running, FAILED, 1).await.unwrap();
    IncomingMessage {
        message_id: Some(message_id),
        correlation_id,
        headers,
        body: body.bytes().clone(),
        ..incoming("")
    }
}

/// Returns whether Windows gets the delivery encrypted, or `None` if it fails.
async fn relay(delivery: &IncomingMessage, destination: &str, security: &str) -> Option<bool> {
    let mut windows = FakeQueueManager::new("win-a");
    windows.switch_on().await;
    let setup = site(&windows, &[LOCAL], "", &[("out", route(destination, "", &format!("[security]\n{security}")))]);
    let running = start(&setup).await;
    setup.system.put("out", delivery.clone());
    until("the outcome", || running.depth(UNSENDABLE) == 1 || !windows.inbox.messages().is_empty()).await;
    if let Some(message) = windows.inbox.messages().first() {
        return Some(message.is_encrypted());
    }
    assert!(running.peek(UNSENDABLE)[0].reason.as_ref().unwrap().contains("would go on as plaintext"));
    let copy = running.export(UNSENDABLE).remove(0).frame;
    assert!(!copy.windows(6).any(|part| part == b"CANARY"));

    setup.write("routes/out.toml", route(destination, "", "[security]\nencrypt = 'none'"));
    let running = restart(running, &setup).await;
    running.replay(UNSENDABLE).await;
    assert!(windows.wait_for(1).await[0].properties.body.starts_with(b"CANARY"));
    None
}

#[tokio::test(flavor = "multi_thread")]
async fn a_route_to_windows_needs_the_key_encrypt() {
    let jwe = Jwe::seal(b"CANARY", key(OWN_KEY).public(), &mut rand::rng()).unwrap();
    let jwe = IncomingMessage { content_type: Some("application/jose".to_owned()), ..incoming(jwe.as_str()) };
    let request = request().await;
    for (delivery, security, is_encrypted) in [
        (&request, "", None),
        (&request, "mode = 'transparent'", None),
        (&request, "encrypt = 'aes256'", Some(true)),
        (&request, "encrypt = 'none'", Some(false)),
        (&request, "mode = 'transparent'\nencrypt = 'none'", Some(false)),
        (&jwe, "", None),
        (&jwe, "encrypt = 'none'", Some(false)),
    ] {
        assert_eq!(relay(delivery, ELSEWHERE, security).await, is_encrypted, "{security}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reply_with_copied_headers_passes_and_the_request_itself_does_not() {
    let request = request().await;
    let same = request.clone();
    let changed = IncomingMessage { body: Bytes::from("CANARY: another body"), ..request.clone() };
    let correlated = |it: &IncomingMessage| IncomingMessage { message_id: None, ..it.clone() };
    let headers_only = |it: &IncomingMessage| IncomingMessage { correlation_id: None, ..correlated(it) };
    for (what, delivery, destination, passes) in [
        ("a reply with the headers", headers_only(&changed), REPLIES, true),
        ("a reply with all properties", changed.clone(), REPLIES, true),
        ("a reply to an agreed queue", correlated(&changed), ELSEWHERE, true),
        ("the request on its way back", same.clone(), REPLIES, false),
        ("its body under another id", correlated(&same), REPLIES, false),
        ("a changed request with all properties", changed.clone(), ELSEWHERE, false),
        ("a changed request with the headers", headers_only(&changed), ELSEWHERE, false),
    ] {
        assert_eq!(relay(&delivery, destination, "").await.is_some(), passes, "{what}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_encrypted_journal_copy_needs_that_key_too() {
    const JOURNAL: &str = r"private$\orders;journal";
    for (security, left) in [("", &[1][..]), ("encrypt = 'none'", &[])] {
        let routes = [orders("journal = true", ""), ("out", route(ELSEWHERE, "", &format!("[security]\n{security}")))];
        let setup = site(&FakeQueueManager::new("win-a"), &[LOCAL], "", &routes);
        let running = start(&setup).await;
        send(&running, [encrypted(message(1)), message(2)]).await;
        running.wait_for_depth(JOURNAL, 2).await;
        running.shift(JOURNAL, "out", &[]).await.unwrap();
        assert_eq!(running.ordinals(JOURNAL), left, "{security}");
    }
}
