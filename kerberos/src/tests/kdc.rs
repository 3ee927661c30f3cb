use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

use super::*;
use crate::Client;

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

/// Starts a KDC that answers one request with each of `answers`. An empty one closes the connection.
fn kdc(answers: Vec<Vec<u8>>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for answer in answers {
            let (mut stream, _) = listener.accept().unwrap();
            let mut length = [0; 4];
            stream.read_exact(&mut length).unwrap();
            stream.read_exact(&mut vec![0; u32::from_be_bytes(length) as usize]).unwrap();
            if !answer.is_empty() {
                stream.write_all(&[&(answer.len() as u32).to_be_bytes()[..], &answer].concat()).unwrap();
            }
        }
    });
    address
}

fn login(kdcs: &[SocketAddr]) -> Result<(), SecurityError> {
    let folder = TempDir::new().unwrap();
    let kdcs = kdcs.iter().map(|address| format!("kdc = {address}")).collect::<Vec<_>>().join("\n");
    let config =
        save(&folder, "krb5.conf", format!("[libdefaults]\ndns_lookup_kdc = false\n[realms]\nB = {{\n{kdcs}\n}}"));
    let client =
        Client::new().with_config_file(config).with_clock(|| UNIX_EPOCH + PEERS_TIME + Duration::from_secs(600));
    client.login("a", &save(&folder, "keytab", keytab(&[("a@B", 1, AES256)])), "win01").map(drop)
}

#[test]
fn without_a_kdc_the_login_is_unavailable() {
    assert_unavailable(login(&[]), "no KDC of B is known; name a domain controller");
    assert_unavailable(login(&[kdc(vec![vec![]])]), "open TCP port 88");
    assert_unavailable(login(&[kdc(vec![b"not Kerberos".to_vec()])]), "the exchange with the KDC of B failed");
}

#[test]
fn the_next_kdc_is_asked_and_its_clock_is_compared() {
    assert_unavailable(login(&[kdc(vec![vec![]]), kdc(vec![error(25), error(37)])]), "KDC of B differ by 600 s");
}

#[test]
fn an_unanswered_key_is_not_sent_to_another_kdc() {
    let second = TcpListener::bind("127.0.0.1:0").unwrap();
    let outcome = login(&[kdc(vec![error(25), vec![]]), second.local_addr().unwrap()]);
    assert!(matches!(&outcome, Err(SecurityError::Refused(text)) if text.contains("may have counted")), "{outcome:?}");
    second.set_nonblocking(true).unwrap();
    assert!(second.accept().is_err());
}
