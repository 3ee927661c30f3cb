//! The three calls of MS-SAMR that look up names.

use bytes::BufMut;
use msmq::net::{RemoteError, RemoteLogin, RpcConnection};
use msmq::remote::Interface;
use testkit::Domain;

use super::machine;

const CONNECT: u16 = 0;
const OPEN_DOMAIN: u16 = 7;
const LOOKUP_NAMES_IN_DOMAIN: u16 = 17;
const MAXIMUM_ALLOWED: u32 = 0x0200_0000;
/// The limit of one lookup.
const NAMES: u32 = 1000;
/// Groups of the built-in domain, with their well-known relative ids.
const GROUPS: [(&str, u32); 3] = [("Administrators", 544), ("Users", 545), ("Guests", 546)];

pub(super) fn interface() -> Interface {
    Interface::new("12345778-1234-abcd-ef00-0123456789ac".parse().unwrap(), 1, 0)
}

/// Logs in and calls `SamrConnect`. Returns the connection and the server's handle.
pub(super) async fn connect(domain: &Domain, login: &dyn RemoteLogin) -> Result<(RpcConnection, Vec<u8>), RemoteError> {
    let mut connection = RpcConnection::open(&machine(domain), login, interface()).await?;
    let answer = connection.call(CONNECT, &words(&[0, MAXIMUM_ALLOWED])).await?;
    Ok((connection, handle(&answer)))
}

/// Looks up 1000 names, twice. Each request has about 40 KB and each response 8 KB, so both need several fragments.
pub(super) async fn assert_long_calls_work(domain: &Domain, login: &dyn RemoteLogin) {
    let (mut connection, server) = connect(domain, login).await.unwrap();
    // S-1-5-32.
    let sid = [words(&[1]), vec![1, 1, 0, 0, 0, 0, 0, 5], words(&[32])].concat();
    let answer = connection.call(OPEN_DOMAIN, &[server, words(&[MAXIMUM_ALLOWED]), sid].concat()).await.unwrap();
    let groups = || GROUPS.iter().cycle().take(NAMES as usize);
    let mut request = [handle(&answer), words(&[NAMES, NAMES, 0, NAMES])].concat();
    for (pointer, (name, _)) in (1..).zip(groups()) {
        let size = name.len() as u32 * 2;
        request.extend(words(&[size << 16 | size, pointer]));
    }
    for (name, _) in groups() {
        request.resize(request.len().next_multiple_of(4), 0);
        request.extend(words(&[name.len() as u32, 0, name.len() as u32]));
        name.encode_utf16().for_each(|unit| request.put_u16_le(unit));
    }
    let ids = words(&groups().map(|(_, id)| *id).collect::<Vec<_>>());
    for _ in 0..2 {
        let answer = connection.call(LOOKUP_NAMES_IN_DOMAIN, &request).await.unwrap();
        // Two arrays, each after a count, a pointer and a size: the ids, and their type, 4. Then the status.
        assert_eq!(answer[12..][..ids.len()], ids);
        assert_eq!(answer[24 + ids.len()..], [words(&[4; NAMES as usize]), words(&[0])].concat());
    }
}

fn handle(answer: &[u8]) -> Vec<u8> {
    let (handle, status) = answer.split_at(20);
    assert_eq!(status, [0; 4]);
    assert_ne!(handle, [0; 20]);
    handle.to_vec()
}

fn words(values: &[u32]) -> Vec<u8> {
    values.iter().flat_map(|value| value.to_le_bytes()).collect()
}
