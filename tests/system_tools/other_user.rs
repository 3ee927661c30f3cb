//! Root runs the commands, and another user the bridge.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

use crate::harness::process::{NO_BROKER, program};
use crate::harness::setup::Builder;

const NOBODY: u32 = 65534;

#[test]
fn another_user_can_load_what_root_has_added_from_its_own_folder() {
    // The same rights are needed to change the user.
    let Some(_) = testkit::require("network-namespaces", testkit::NetworkNamespace::new()) else { return };
    let setup = Builder::with_broker(NO_BROKER).table("[directory]\nkind = 'file'").build();
    fs::set_permissions(setup.path(), Permissions::from_mode(0o755)).unwrap();
    let script = r#"
        install -m 755 "$PROGRAM" mqbridge
        umask 077
        mkdir home
        openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=alice -keyout home/key.pem -out home/certificate.pem
        cat home/key.pem home/certificate.pem > home/alice.pem
        ./mqbridge key new home/win01.key --public home/win01.pem
        ln -s home/win01.pem link.pem
        ./mqbridge directory add-cert -c mqbridge.toml S-1-5-21-1-2-3-1104 home/alice.pem --name alice
        ./mqbridge directory add-machine -c mqbridge.toml c778ca24-7c5a-4060-80c0-aeee428d53ae --name win01 --key-file link.pem
        openssl x509 -in home/certificate.pem -outform der | cmp - alice-*.der
        ./mqbridge new trial
        test -z "$(find trial home/win01.pem ! -perm -044)"
    "#;
    let added =
        Command::new("sh").args(["-ec", script]).env("PROGRAM", program()).current_dir(setup.path()).output().unwrap();
    assert!(added.status.success(), "{added:?}");
    assert_eq!(String::from_utf8_lossy(&added.stderr).matches("the entry refers to this copy").count(), 2);
    let mut check = Command::new(setup.path().join("mqbridge"));
    let checked =
        check.args(["directory", "check", "-c"]).arg(setup.config()).uid(NOBODY).gid(NOBODY).output().unwrap();
    assert!(String::from_utf8_lossy(&checked.stdout).contains("1 user, 1 machine"), "{checked:?}");
}
