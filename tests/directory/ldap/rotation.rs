//! A password file in a Kubernetes secret volume, rotated while the bridge runs.

use std::fs;
use std::os::unix::fs::symlink;

use mqbridge::internals::config::PasswordSource;
use mqbridge::internals::directory::ldap::LdapDirectory;
use msmq::net::Clock;
use test_support::projected_volume::ProjectedVolume;

use super::commands::{LdapInstallation, counted};
use super::fake_domain::{PASSWORD, alice, config, domain, pki};
use super::server::FakeServer;
use crate::harness::lookups::UserLookups;
use crate::harness::process::{mqbridge, until};

#[tokio::test]
async fn the_previous_password_is_used_while_the_file_is_unusable() {
    let (server, folder) = (FakeServer::new(domain), tempfile::tempdir().unwrap());
    let mut secret = ProjectedVolume::at(folder.path());
    secret.publish(&[("password", PASSWORD)]);
    let mut config = config(vec![server.uri()], &pki().path("root"));
    config.password = PasswordSource::File(folder.path().join("password"));
    let directory = LdapDirectory::new(config, Clock::start());
    for (logins, files, mode) in
        [(1, &[][..], 0o400), (2, &[("password", "")], 0o400), (3, &[("password", "exposed")], 0o644)]
    {
        secret.mode = mode;
        secret.publish(files);
        assert!(directory.user_by_sid(&alice()).await.unwrap().is_some());
        assert_eq!(server.logins(), logins);
        server.set_down(true);
        server.set_down(false);
    }
}

#[test]
fn a_refused_login_is_repeated_only_with_a_new_password() {
    let server = counted();
    let setup = LdapInstallation::new(&server, "");
    let mut secret = ProjectedVolume::at(&setup.0.path().join("secret"));
    secret.publish(&[("password", "old-s3cret")]);
    fs::remove_file(setup.0.path().join("password")).unwrap();
    symlink("secret/password", setup.0.path().join("password")).unwrap();
    let mut bridge = setup.start();
    bridge.wait_for_event("directory_unreachable");
    let port = bridge.address.port().to_string();
    let is_accepted = || {
        let mut send = mqbridge(&["send", "--host", "127.0.0.1", "--port", &port]);
        send.args(["--to", r"DIRECT=OS:WIN01\orders", "--body", "x"]).output().unwrap().status.success()
    };

    secret.publish(&[]);
    assert!(!is_accepted() && !is_accepted());
    let kept = bridge.wait_for_event("directory_password_kept");
    assert!(kept["reason"].as_str().unwrap().contains("password does not exist"), "{kept}");
    assert_eq!(server.logins(), 1);

    secret.publish(&[("password", PASSWORD)]);
    until("a message is accepted", is_accepted);
    assert_eq!(server.logins(), 2);
    bridge.signal("TERM");
    assert!(bridge.wait().success());
    assert_eq!(bridge.count("directory_password_kept"), 1);
    for line in bridge.log().iter().map(ToString::to_string) {
        assert!(!line.contains("s3cret") && !line.contains(PASSWORD), "{line}");
    }
}
