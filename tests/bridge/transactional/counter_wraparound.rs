//! Wraparound of the 16-bit session counters (MS-MQQB 3.1.1.3.1, A-48).

use msmq::net::{Clock, dial};
use msmq::session::{SendToken, SessionSettings};
use msmq::wire::{DeliveryMode, Guid, MessageId};
use test_support::transactional_sender::TransactionalSender;

use super::sequencing::{QUEUE, setup};
use super::until;

/// Enough to wrap both counters twice: the one for all messages and the one for recoverable messages.
const MESSAGES: u32 = 140_000;

#[tokio::test(flavor = "multi_thread")]
async fn a_session_survives_counter_wraparound() {
    let (_site, bridge) = setup("", "transactional = false").await;
    let sender = TransactionalSender::new("win01", QUEUE);
    let settings = SessionSettings::new(sender.machine.guid);
    let mut dialed = dial(Clock::start(), &[bridge.address], Guid::NULL, settings, super::TIMEOUT).await.unwrap();
    let (mut sent, mut acknowledged) = (0, 0);
    while acknowledged < MESSAGES {
        while sent < MESSAGES && dialed.window_left() > 0 {
            let mut message = sender.message(0, 1);
            message.delivery = if sent.is_multiple_of(100) { DeliveryMode::Express } else { DeliveryMode::Recoverable };
            message.user.message_id = MessageId { source: sender.machine.guid, ordinal: sent + 1 }.ordinal;
            dialed.send(SendToken(u64::from(sent)), message.to_packet().unwrap(), message.is_recoverable()).unwrap();
            sent += 1;
        }
        let news = tokio::time::timeout(super::TIMEOUT, dialed.acknowledged()).await.unwrap().unwrap();
        acknowledged += u32::try_from(news.len()).unwrap();
    }
    until("all are confirmed", || bridge.report().routes[0].confirmed_messages == u64::from(MESSAGES)).await;
    let report = bridge.report();
    assert_eq!((report.sessions.len(), report.sessions[0].received_messages), (1, u64::from(MESSAGES)));
    assert_eq!(report.routes[0].duplicates, 0);
    dialed.close().await;
    bridge.bridge.stop().await.unwrap();
}
