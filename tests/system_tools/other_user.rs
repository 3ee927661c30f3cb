//! Root runs the commands, and another user the bridge.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

use crate::harness::process::{NO_BROKER, program};
use crate::harness::setup::Builder;
use crate::harness::vectors::key;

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
        install -m 644 home/win01.pem public.pem
        ln -s ../public.pem home/link.pem
        ln -s home/link.pem link.pem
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

#[test]
fn only_a_file_that_the_bridges_user_cannot_read_is_copied() {
    let Some(_) = testkit::require("network-namespaces", testkit::NetworkNamespace::new()) else { return };
    // The owner of the bridge's state, or whether only the service's user exists. Then the owner and mode of the key file.
    for (bridge, owner, mode, is_copied) in [
        ("65534:65534", "0:65534", "640", false),
        ("65534:65534", "65534:0", "600", false),
        ("65534:65534", "0:0", "640", true),
        ("65534:65534", "0:65534", "600", true),
        ("0:0", "0:0", "600", false),
        ("", "0:65534", "640", false),
        ("", "0:0", "600", true),
        ("", "0:0", "640", true),
        ("", "0:0", "644", false),
        ("service", "1000:1000", "640", true),
        ("service", "1000:65534", "640", false),
    ] {
        let setup = Builder::with_broker(NO_BROKER).table("[directory]\nkind = 'file'").build();
        fs::set_permissions(setup.path(), Permissions::from_mode(0o755)).unwrap();
        let script = r#"
            install -m 755 "$PROGRAM" mqbridge
            # Stands in for the machine's list of users.
            mkdir bin
            printf '#!/bin/sh\n[ "$2" != mqbridge ] || [ "%s" = service ] && echo 65534\n' "$1" > bin/id
            chmod +x bin/id
            PATH="$PWD/bin:$PATH"
            case "$1" in *:*) ./mqbridge init -c mqbridge.toml; chown -R "$1" state; esac
            install -o "${2%:*}" -g "${2#*:}" -m "$3" "$KEY" win01.pem
            ./mqbridge directory add-machine -c mqbridge.toml c778ca24-7c5a-4060-80c0-aeee428d53ae --name win01 --key-file win01.pem
        "#;
        setup.write("key.pem", key("qm-local-2048").public().to_pem().unwrap());
        let mut shell = Command::new("sh");
        shell.args(["-ec", script, "sh", bridge, owner, mode]).env("PROGRAM", program()).env("KEY", "key.pem");
        let added = shell.current_dir(setup.path()).output().unwrap();
        assert!(added.status.success(), "{added:?}");
        let entry = fs::read_to_string(setup.path().join("directory.toml")).unwrap();
        assert_eq!(!entry.contains("\"win01.pem\""), is_copied, "{bridge} {owner} {mode}: {entry}");
        let user = if bridge == "0:0" { 0 } else { NOBODY };
        let mut check = Command::new(setup.path().join("mqbridge"));
        let checked =
            check.args(["directory", "check", "-c"]).arg(setup.config()).uid(user).gid(user).output().unwrap();
        assert!(checked.status.success(), "{checked:?}");
    }
}
