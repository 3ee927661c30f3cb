//! A program without the optional features names the one that a configuration needs.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use crate::harness::process::mqbridge;
use crate::harness::setup::Builder;

#[test]
fn check_and_run_name_the_missing_feature() {
    let amqp10 = "[connectors.other]\ntype = 'amqp10'\nuris = ['amqps://127.0.0.1']";
    let entra = format!("{amqp10}\nentra = {{ method = 'managed-identity', metadata_host = 'http://127.0.0.1:1' }}");
    let machine = "[machines.win01]\nhost = '127.0.0.1'\nlogin = 'kerberos'\nuser = 'a@CORP.TEST'\nkeytab = 'keytab'";
    let pulling = "[from]\nmachine = 'win01'\nqueue = 'private$\\q'\n[to]\nconnector = 'memory'\nexchange = 'x'";
    for (feature, builder) in [
        ("amqp10", Builder::in_process().table(amqp10)),
        ("entra", Builder::in_process().table(&entra)),
        ("kerberos", Builder::in_process().table(machine).route("pulling", pulling)),
    ] {
        let setup = builder.file("keytab", "\x05\x02").build();
        fs::set_permissions(setup.path().join("keytab"), Permissions::from_mode(0o600)).unwrap();
        for command in ["check", "run"] {
            let output = mqbridge(&[command, "--config", setup.config().to_str().unwrap()]).output().unwrap();
            let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            assert!(!output.status.success() && text.contains(&format!("--features {feature}")), "{command}: {text}");
        }
    }
}

#[test]
fn version_names_the_missing_features() {
    let text = String::from_utf8(mqbridge(&["version"]).output().unwrap().stdout).unwrap();
    assert!(text.ends_with("\nfeatures: amqp091\nbuilt without: amqp10, entra, kerberos\n"), "{text}");
}
