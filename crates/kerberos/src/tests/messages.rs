//! Kerberos messages for the tests.

use std::time::{Duration, UNIX_EPOCH};

use rskrb5::client::AsRepSession as Ticket;

use super::{AES256, key};

/// The time in [`error`], 2020-01-01.
pub(super) const PEERS_TIME: Duration = Duration::from_secs(1_577_836_800);

pub(super) fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    assert!(content.len() < 128);
    [&[tag, content.len() as u8], content].concat()
}

/// Builds a KRB-ERROR (RFC 4120, 5.9.1).
pub(super) fn error(code: u8) -> Vec<u8> {
    let integer = |tag, value| der(tag, &der(2, &[value]));
    let name = [integer(0xa0, 1), der(0xa1, &der(0x30, &der(0x1b, b"a")))].concat();
    let fields = [
        integer(0xa0, 5),
        integer(0xa1, 30),
        der(0xa4, &der(0x18, b"20200101000000Z")),
        integer(0xa5, 0),
        integer(0xa6, code),
        der(0xa9, &der(0x1b, b"B")),
        der(0xaa, &der(0x30, &name)),
    ];
    der(0x7e, &der(0x30, &fields.concat()))
}

/// Returns a ticket of the realm `B` for `a@B`, whose session key is `key(AES256, 1)`.
pub(super) fn ticket() -> Ticket {
    let integer = |tag, value| der(tag, &der(2, &[value]));
    let name = [integer(0xa0, 3), der(0xa1, &der(0x30, &der(0x1b, b"host")))].concat();
    let encrypted = [integer(0xa0, 18), der(0xa2, &der(4, b"opaque"))].concat();
    let fields = [
        integer(0xa0, 5),
        der(0xa1, &der(0x1b, b"B")),
        der(0xa2, &der(0x30, &name)),
        der(0xa3, &der(0x30, &encrypted)),
    ];
    Ticket {
        client: rskrb5::Principal::user("B", "a"),
        service: rskrb5::Principal::user("B", "host"),
        session_key: key(AES256, 1),
        ticket: der(0x61, &der(0x30, &fields.concat())),
        ticket_flags: [0; 4],
        auth_time: UNIX_EPOCH,
        start_time: UNIX_EPOCH,
        end_time: UNIX_EPOCH,
        renew_till: None,
        key_expiration: None,
    }
}
