//! Checks that the test domain supports what MSMQ needs from Active Directory.

use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use mqbridge::internals::directory::digest;
use testkit::{Domain, PrivateDomain, require};

use super::helpers::{base64, domain, escaped};

#[test]
fn a_user_is_found_by_the_digest_of_a_registered_certificate() {
    let Some(domain) = domain() else { return };
    domain.add_user("zoe").unwrap();
    // The directory does not validate the certificate.
    let certificate = [0x30, 0x03, 0x02, 0x01, 0xFF];
    let digest = digest(&certificate).0;
    let changes = format!(
        "dn: CN=zoe,CN=Users,{}\nchangetype: modify\nadd: mSMQSignCertificates\nmSMQSignCertificates:: {}\n-\n\
         add: mSMQDigests\nmSMQDigests:: {}\n-\n",
        Domain::BASE_DN,
        base64(&certificate),
        base64(&digest)
    );
    domain.ldapmodify(&changes).unwrap();
    let found = domain.ldapsearch_as(
        "zoe@test.lan",
        &format!("(mSMQDigests={})", escaped(&digest)),
        &["cn", "mSMQSignCertificates"],
    );
    let found = found.unwrap();
    assert!(found.contains("cn: zoe\n"), "{found}");
    assert!(found.contains(&format!("mSMQSignCertificates:: {}\n", base64(&certificate))), "{found}");
    let other = domain.ldapsearch(&format!("(mSMQDigests={})", escaped(&[0; 16])), &["cn"]).unwrap();
    assert!(!other.contains("zoe"), "{other}");
}

#[test]
fn a_domain_keeps_its_entries_across_a_crash_and_cleans_up_afterwards() {
    let Some(()) = require("samba", PrivateDomain::install_if_missing()) else { return };
    let controller = PrivateDomain::running().unwrap();
    let domain = controller.domain().clone();
    domain.add_user("yves").unwrap();
    controller.kill().unwrap();
    assert!(domain.ldapsearch("(cn=yves)", &["cn"]).is_err(), "it still answers");
    controller.start().unwrap();
    assert!(domain.ldapsearch("(cn=yves)", &["cn"]).unwrap().contains("cn: yves"));
    // A paused controller answers no query until it is resumed.
    controller.pause().unwrap();
    let (told, outcome) = mpsc::channel();
    let asked = domain.clone();
    let asking = thread::spawn(move || told.send(asked.ldapsearch("(cn=yves)", &["cn"])));
    assert!(outcome.recv_timeout(Duration::from_millis(500)).is_err(), "it answers");
    controller.resume().unwrap();
    assert!(outcome.recv().unwrap().unwrap().contains("cn: yves"));
    asking.join().unwrap().unwrap();
    drop(controller);
    assert!(!domain.directory().exists());
    assert!(domain.ldapsearch("(cn=yves)", &["cn"]).is_err(), "it still answers");
}
