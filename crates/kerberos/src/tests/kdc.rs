use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

use rskrb5::{ap_req, kdc_req};

use super::messages::{PEERS_TIME, error, ticket};
use super::*;
use crate::Client;
use crate::account::Account;
use crate::config::ConfigFiles;
use crate::kdc::Kdc;

fn read_request(stream: &mut TcpStream) -> Vec<u8> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).unwrap();
    let mut request = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut request).unwrap();
    request
}

/// Starts a KDC that answers one request with each of `answers`. An empty one closes the connection.
fn kdc(answers: Vec<Vec<u8>>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for answer in answers {
            let (mut stream, _) = listener.accept().unwrap();
            read_request(&mut stream);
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
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let (starting, working) = (kdc(vec![error(29)]), kdc(vec![error(25), error(37)]));
    assert_unavailable(login(&[silent.local_addr().unwrap(), starting, working]), "KDC of B differ by 600 s");
}

#[test]
fn an_unanswered_key_is_not_sent_to_another_kdc() {
    let second = TcpListener::bind("127.0.0.1:0").unwrap();
    let outcome = login(&[kdc(vec![error(25), vec![]]), second.local_addr().unwrap()]);
    assert!(matches!(&outcome, Err(SecurityError::Refused(text)) if text.contains("may have counted")), "{outcome:?}");
    second.set_nonblocking(true).unwrap();
    // On a busy machine it may have got the first request, which has no key.
    while let Ok((mut stream, _)) = second.accept() {
        let mut bytes = Vec::new();
        stream.read_to_end(&mut bytes).unwrap();
        let request = bytes.get(4..).and_then(|request| kdc_req::decode_as_req(request).ok());
        assert!(request.is_none_or(|request| request.0.padata.is_none()));
    }
}

#[test]
fn a_request_with_a_ticket_of_another_realm_names_the_clients_own() {
    let (folder, listener) = (TempDir::new().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let config =
        save(&folder, "krb5.conf", format!("[realms]\nHOME = {{\nkdc = {}\n}}", listener.local_addr().unwrap()));
    let account = Account::from_keytab("a", &save(&folder, "keytab", keytab(&[("a@HOME", 1, AES256)]))).unwrap();
    let mut granting = ticket();
    granting.client = account.principal.clone();
    let server = thread::spawn(move || read_request(&mut listener.accept().unwrap().0));
    let mut kdc = Kdc::new(ConfigFiles::named(vec![config]).read().unwrap()).unwrap();
    assert_unavailable(kdc.service_ticket(&account, &granting, "win01", UNIX_EPOCH), "no KDC of HOME answers");

    let request = kdc_req::decode_tgs_req(&server.join().unwrap()).unwrap();
    let request = ap_req::decode_ap_req(&request.0.padata.unwrap()[0].value).unwrap();
    let authenticator = ap_req::decrypt_ap_req_authenticator(&request, &granting.session_key, 7).unwrap();
    assert_eq!(authenticator.crealm.as_bytes(), b"HOME");
}
