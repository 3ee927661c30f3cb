//! Messages that stay unsettled for a long time, as when they wait for a broker.
//!
//! Rule 11: a session stays open while its messages wait.

use msmq::session::CloseCause;

use crate::script::{MILLISECOND, SECOND, SETTINGS, ScriptedSession, THEIRS, header};

/// Returns a session that has received one unsettled message per flag, recoverable if `true`.
fn holding(recoverable: &[bool]) -> ScriptedSession {
    let mut script = ScriptedSession::open_acceptor();
    for recoverable in recoverable {
        script.message(*recoverable);
    }
    script.take_received();
    script
}

#[test]
fn rule_11_a_session_with_unsettled_messages_says_so_every_ten_seconds_and_is_not_idle() {
    let mut script = holding(&[true]);
    for _ in 0..360 {
        script.wait_almost(10 * SECOND);
        assert_eq!(script.acks(), []);
        script.wait(MILLISECOND);
        assert_eq!(script.acks(), [header(0, 0, 0, 0, 0)]);
    }
    script.settle();
    assert_eq!(script.acks(), [header(1, 1, 1, 0, 0)]);
    script.wait(SETTINGS.cleanup_timeout);
    assert!(script.session.is_open());
    assert_eq!(script.acks(), []);
    script.wait(SETTINGS.cleanup_timeout);
    assert_eq!(script.cause(), CloseCause::Idle(SETTINGS.cleanup_timeout));
}

#[test]
fn rule_11_empty_acknowledgments_keep_a_sender_session_open() {
    let mut script = ScriptedSession::open_initiator(THEIRS);
    script.send_all(&[true, false]);
    for _ in 0..360 {
        script.wait(10 * SECOND);
        script.ack(header(0, 0, 0, 0, 0));
    }
    assert!(script.acknowledged().is_empty());
    script.wait(40 * SECOND);
    assert_eq!(script.cause(), CloseCause::AckTimeout { unacknowledged: 2, waited: 20 * SECOND });
}

#[test]
fn rule_11_an_express_message_passes_an_unsettled_recoverable_one_and_the_bits_do_not() {
    let mut script = holding(&[true, true, false, true]);
    script.settle_at(&[1, 2, 3]);
    script.wait(SECOND);
    assert_eq!(script.acks(), [header(3, 0, 0, 0, 0)]);
    script.settle();
    script.wait(SECOND);
    assert_eq!(script.acks(), [header(4, 1, 0b111, 0, 0)]);
}

#[test]
fn rule_11_an_unsettled_express_message_is_never_passed() {
    let mut script = holding(&[true, false, false]);
    script.settle_at(&[2]);
    script.wait(10 * SECOND);
    assert_eq!(script.acks(), [header(0, 0, 0, 0, 0)]);
    script.settle_at(&[1]);
    assert_eq!(script.acks(), [header(3, 0, 0, 0, 0)]);
}

#[test]
fn express_messages_pass_without_end_and_take_no_memory() {
    let mut script = holding(&[true]);
    for _ in 0..40_000 {
        script.message(false);
        script.take_received();
        script.settle_at(&[1]);
    }
    assert_eq!(script.acks(), [header(40_001, 0, 0, 0, 0)]);
    assert_eq!(script.session.unsettled(), 1);
}

#[test]
fn no_more_than_64_recoverable_messages_are_passed() {
    let mut script = holding(&[true, false].repeat(70));
    script.settle_at(&(1..140).collect::<Vec<_>>());
    assert_eq!(script.acks(), [header(128, 0, 0, 0, 0)]);
}

#[test]
fn the_recoverable_message_with_number_zero_is_not_passed() {
    let mut script = ScriptedSession::open_acceptor();
    for _ in 0..0xFFFF {
        script.message(true);
        script.take_received();
        script.settle();
    }
    script.message(true);
    script.message(false);
    script.take_received();
    script.settle_at(&[1]);
    assert_eq!(script.acks().last().unwrap().ack_sequence_number, 0xFFFF);
}
