//! `mqbridge directory add-cert` and `add-machine` add one entry and leave the rest of the file unchanged.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};

use mqbridge::internals::directory::digest;

use super::commands::{configured, run};
use super::{ALICE, DirectoryFolder, KEY_PEM, ORDERS, WIN01, certificate};

fn text(setup: &DirectoryFolder) -> String {
    fs::read_to_string(setup.file()).unwrap()
}

/// As run, with file names of the setup.
fn add(setup: &DirectoryFolder, arguments: &[&str]) -> (i32, String, String) {
    let named: Vec<String> = arguments
        .iter()
        .map(|argument| match argument.strip_prefix('@') {
            Some(file) => setup.dir.path().join(file).to_str().unwrap().to_owned(),
            None => (*argument).to_owned(),
        })
        .collect();
    let named: Vec<&str> = named.iter().map(String::as_str).collect();
    run(setup, &[&["directory"], &named[..]].concat())
}

const BOB: &str = "S-1-5-21-1-2-3-1105";
const GUID: &str = "6a7b8c9d-1234-4060-80c0-aeee428d53ae";
const OTHER: &str = "6a7b8c9d-1234-4060-80c0-000000000002";

#[test]
fn add_cert_changes_only_the_given_user() {
    let before = format!("# Ours.\n{}\n{WIN01}# The end.\n", ALICE.replace("sid", "# whoami /user\nsid"));
    let setup = configured(&before);
    setup.write("certs.der", certificate("second"));
    fs::set_permissions(setup.file(), fs::Permissions::from_mode(0o640)).unwrap();
    let inode = fs::metadata(setup.file()).unwrap().ino();
    let (code, out, err) = add(&setup, &["add-cert", "corp\\ALICE", "@certs.der"]);
    assert_eq!((code, err.as_str()), (0, ""));
    assert!(out.contains("certificate of S-1-5-21-1-2-3-1104") && out.contains("mqbridge reload"), "{out}");
    assert_eq!(text(&setup), before.replace("[\"alice.der\"]", "[\"alice.der\", \"certs.der\"]"));
    let metadata = fs::metadata(setup.file()).unwrap();
    assert_eq!(metadata.permissions().mode() & 0o7777, 0o640);
    assert!(metadata.ino() != inode, "it was replaced, not written over");
    assert!(setup.read().user_by_certificate(digest(&certificate("second"))).is_some());

    // Add a certificate to an existing user who has none yet.
    let before = text(&setup) + &format!("[[user]]\nsid = \"{BOB}\" # of the office\nname = 'CORP\\bob'\n");
    setup.write("directory.toml", &before);
    let (code, _, err) = add(&setup, &["add-cert", BOB, "@bob2.der"]);
    assert!(code == 1 && err.contains("bob2.der does not exist"), "{err}");
    setup.write("bob2.der", certificate("bob2"));
    assert_eq!(add(&setup, &["add-cert", BOB, "@bob2.der"]).0, 0);
    assert_eq!(text(&setup), format!("{before}certificates = [\"bob2.der\"]\n"));
    let before = text(&setup);
    setup.write("carol.der", certificate("carol"));
    let carol = ["add-cert", "S-1-5-21-1-2-3-1106", "@carol.der", "--name", "CORP\\${carol}", "--groups", "a,b c"];
    assert_eq!(add(&setup, &carol).0, 0);
    let entry = "\n[[user]]\nsid = \"S-1-5-21-1-2-3-1106\"\nname = 'CORP\\$${carol}'\ngroups = [\"a\", \"b c\"]\n\
                 certificates = [\"carol.der\"]\n";
    assert_eq!(text(&setup), before + entry);
    assert_eq!(setup.read().users()[2].name, "CORP\\${carol}");
}

#[test]
fn additions_keep_the_existing_list_style() {
    let user = |certificates: &str| format!("user = [{{ sid = \"{BOB}\", name = \"b\"{certificates} }}]\n");
    let lines =
        "[[user]]\nsid = \"S-1-5-21-1-2-3-1104\"\nname = 'a'\ncertificates = [\n    \"alice.der\", # first\n]\n";
    for (before, after) in [
        (lines.to_owned(), lines.replace("# first\n", "# first\n    \"new.der\",\n")),
        (lines.replace('\n', "\r\n"), lines.replace("# first\n", "# first\n    \"new.der\",\n").replace('\n', "\r\n")),
        (lines.replace("\", # first", "\""), lines.replace("\", # first\n", "\",\n    \"new.der\"\n")),
        (user(""), user(" , certificates = [\"new.der\"]")),
        (user(", certificates = [ \"alice.der\" ]"), user(", certificates = [ \"alice.der\", \"new.der\" ]")),
    ] {
        let setup = configured(&before);
        setup.write("new.der", certificate("new"));
        let who = if before.contains(BOB) { BOB } else { "a" };
        let (code, _, err) = add(&setup, &["add-cert", who, "@new.der"]);
        assert_eq!((code, err.as_str()), (0, ""), "{before}");
        assert_eq!(text(&setup), after);
    }
    // The same for a file that is a single line.
    let setup = configured(&user(""));
    setup.write("new.der", certificate("new"));
    let (code, _, err) = add(&setup, &["add-cert", "S-1-5-21-1-2-3-1104", "@new.der", "--name", "a"]);
    assert_eq!((code, err.as_str()), (0, ""));
    assert_eq!(setup.read().users().len(), 2);
}

#[test]
fn a_machine_is_added_with_all_its_options() {
    let shipped = fs::read_to_string("config/directory.toml").unwrap();
    for before in [shipped.as_str(), &format!("{ALICE}{WIN01}{ORDERS}"), &format!("{ALICE}# no line end"), ""] {
        let setup = configured(before);
        fs::create_dir(setup.dir.path().join("keys")).unwrap();
        setup.write("keys/win02.pem", KEY_PEM);
        setup.write("win02.der", certificate("win02"));
        let arguments = [
            "add-machine",
            GUID,
            "--name",
            "win02",
            "--address",
            "10.1.2.4:1802",
            "--address",
            "win02.corp.example",
            "--key-file",
            "@keys/win02.pem",
            "--certificate",
            "@win02.der",
        ];
        let (code, out, err) = add(&setup, &arguments);
        assert_eq!((code, err.as_str()), (0, ""), "{before}");
        assert!(out.contains(&format!("added machine win02 ({GUID}) to ")) && out.contains("mqbridge reload"), "{out}");
        let entry = format!(
            "[[machine]]\nguid = \"{GUID}\"\nname = \"win02\"\naddresses = [\"10.1.2.4:1802\", \"win02.corp.example\"]\n\
             key_files = [\"keys/win02.pem\"]\ncertificates = [\"win02.der\"]\n"
        );
        assert!(text(&setup).starts_with(before) && text(&setup).ends_with(&entry), "{}", text(&setup));
        let snapshot = setup.read();
        assert_eq!(snapshot.machine_by_name("WIN02").unwrap().keys.named().count(), 3);
        // A duplicate GUID or name is refused.
        for (guid, name) in [(GUID, "win03"), ("6a7b8c9d-1234-4060-80c0-000000000001", "WIN02")] {
            let (code, _, err) = add(&setup, &["add-machine", guid, "--name", name]);
            assert!(code == 1 && err.contains(&format!("machine win02 ({GUID}) already exists")), "{err}");
        }
    }
    let setup = configured("");
    let keys = ["--key-file", "base=@", "--key-file", "@key.blob"];
    let base = format!("base={}", setup.dir.path().join("key.pem").display());
    let mixed = ["add-machine", GUID, "--name", "w", keys[0], &base, keys[2], keys[3]];
    let (code, _, err) = add(&setup, &mixed);
    assert!(code == 1 && err.contains("one per provider: base=FILE"), "{err}");
    assert_eq!(add(&setup, &["add-machine", GUID, "--name", "w", "--key-file", &base]).0, 0);
    assert!(text(&setup).ends_with("key_files = { base = \"key.pem\" }\n"), "{}", text(&setup));
}

/// A symlink is kept and its target is replaced. Paths are relative to the symlink, as when the file is read.
#[test]
fn a_link_is_followed() {
    let setup = configured(ALICE);
    fs::create_dir(setup.dir.path().join("kept")).unwrap();
    fs::rename(setup.file(), setup.dir.path().join("kept/real.toml")).unwrap();
    std::os::unix::fs::symlink("kept/real.toml", setup.file()).unwrap();
    let (code, _, err) = add(&setup, &["add-machine", GUID, "--name", "w", "--key-file", "@key.pem"]);
    assert_eq!((code, err.as_str()), (0, ""));
    assert!(fs::symlink_metadata(setup.file()).unwrap().is_symlink());
    assert!(text(&setup).contains("key_files = [\"key.pem\"]"), "{}", text(&setup));
    assert_eq!(fs::read_dir(setup.dir.path().join("kept")).unwrap().count(), 1, "nothing is left beside it");
}

#[test]
fn an_edit_with_an_invalid_input_or_result_is_not_written() {
    let faulty = format!("{ALICE}[[machine]]\nname = \"x y\"\n");
    let setup = configured(&faulty);
    setup.write("new.der", certificate("new"));
    for arguments in [
        &["add-cert", "S-1-5-21-1-2-3-1104", "@new.der"][..],
        &["add-machine", GUID, "--name", "win02", "--key-file", "@key.pem"],
    ] {
        let (code, _, err) = add(&setup, arguments);
        assert_eq!(code, 78, "{err}");
        assert!(err.contains("machine.guid: is missing") && err.contains("has errors, and was not changed"), "{err}");
        assert_eq!(text(&setup), faulty);
    }
    let right = format!("{ALICE}{WIN01}[[user]]\nsid = \"{BOB}\"\nname = 'corp\\Alice'\n");
    let setup = configured(&right);
    setup.write("new.der", certificate("new"));
    setup.write("secret.pem", "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n");
    for (arguments, why) in [
        (&["add-cert", BOB, "@alice.der"][..], "alice.der is already registered for CORP\\alice (S-1-5-21-1-2-3-1104)"),
        (&["add-cert", BOB, "@key.pem"], "key.pem is not a certificate"),
        (
            &["add-cert", "CORP\\alice", "@new.der"],
            "matches both S-1-5-21-1-2-3-1104 and S-1-5-21-1-2-3-1105; give the SID",
        ),
        (&["add-cert", "CORP\\carol", "@new.der"], "for a new user give the SID and --name"),
        (&["add-cert", "CORP\\carol", "@new.der", "--name", "carol"], "a new user needs a SID, not CORP\\carol"),
        (&["add-cert", BOB, "@new.der", "--name", "bob"], "a name and groups can be given only for a new user"),
        // The remaining errors come from validating the edited file.
        (&["add-cert", "S-1-5-21-1-2-3-9", "@new.der", "--name", " "], "user.name: is empty"),
        (&["add-machine", GUID, "--name", "w x"], "\"w x\" is not a valid computer name"),
        (
            &["add-machine", GUID, "--name", "w", "--address", "a b"],
            "machine.addresses: \"a b\" is not a valid address",
        ),
        (&["add-machine", GUID, "--name", "w", "--key-file", "@secret.pem"], "holds a private key"),
        (&["add-machine", GUID, "--name", "w", "--certificate", "@absent.der"], "absent.der does not exist"),
    ] {
        let (code, _, err) = add(&setup, arguments);
        assert_eq!(code, 1, "{arguments:?}: {err}");
        assert!(err.contains(why), "{arguments:?}: {err}");
        assert_eq!(text(&setup), right, "{arguments:?}");
    }
    let names = fs::read_dir(setup.dir.path()).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    assert!(!names.into_iter().any(|name| name.starts_with('.')), "nothing is left beside it");
}

#[test]
fn the_first_entry_makes_the_file() {
    let setup = configured("");
    fs::remove_file(setup.file()).unwrap();
    let (code, _, err) = add(&setup, &["add-machine", GUID, "--name", "w x"]);
    assert!(code == 1 && err.contains("is not a valid computer name") && !setup.file().exists(), "{err}");
    let (code, _, err) = add(&setup, &["add-machine", GUID, "--name", "w"]);
    assert_eq!((code, err.as_str()), (0, ""));
    assert_eq!(text(&setup), format!("[[machine]]\nguid = \"{GUID}\"\nname = \"w\"\n"));
    assert_eq!(fs::metadata(setup.file()).unwrap().permissions().mode() & 0o7777, 0o644);
    assert_eq!(run(&setup, &["check"]).0, 0);
    // A dangling symlink is an error.
    fs::remove_file(setup.file()).unwrap();
    std::os::unix::fs::symlink("absent.toml", setup.file()).unwrap();
    let (code, _, err) = add(&setup, &["add-machine", GUID, "--name", "w"]);
    assert!(code == 78 && err.contains("directory.toml: does not exist"), "{err}");
}

#[test]
fn a_machine_gets_a_further_certificate() {
    let before = format!("{ALICE}[[machine]]\nguid = \"{GUID}\"\nname = \"first\"\n{WIN01}");
    let setup = configured(&before);
    setup.write("second.der", certificate("second"));
    let (code, out, err) = add(&setup, &["add-cert", "WIN01", "@second.der"]);
    assert_eq!((code, err.as_str()), (0, ""));
    assert!(out.contains("certificate of machine c778ca24-7c5a-4060-80c0-aeee428d53ae"), "{out}");
    assert_eq!(text(&setup), before.replace("[\"bob.pem\"]", "[\"bob.pem\", \"second.der\"]"));
    let (code, _, err) = add(&setup, &["add-cert", GUID, "@second.der"]);
    assert!(code == 1 && err.contains("is already registered for machine win01 (c778ca24"), "{err}");
    setup.write("third.der", certificate("third"));
    assert_eq!(add(&setup, &["add-cert", GUID, "@third.der"]).0, 0);
    assert_eq!(setup.read().machine_by_name("first").unwrap().certificates.len(), 1);
    let (code, _, err) = add(&setup, &["add-cert", "win09", "@alice.der"]);
    assert!(code == 1 && err.contains("alice.der is already registered for CORP\\alice"), "{err}");
    setup.write("fourth.der", certificate("fourth"));
    let (code, _, err) = add(&setup, &["add-cert", "win09", "@fourth.der"]);
    assert!(code == 1 && err.contains("win09 is neither a user nor a machine in"), "{err}");
}

/// Covers certificates and keys that could never be used to verify or encrypt.
#[test]
fn unusable_certificates_and_keys_are_reported() {
    let setup = configured(ALICE);
    let vectors = std::path::Path::new("tests/fixtures/vectors/keys");
    setup.write("ec.der", fs::read(vectors.join("user-a-p256-external.der")).unwrap());
    let short = mqbridge::internals::security::PrivateKey::from_pem(
        &fs::read_to_string(vectors.join("qm-local-512.pem")).unwrap(),
    );
    setup.write("short.pem", short.unwrap().public().to_pem().unwrap());
    for arguments in
        [&["add-cert", "corp\\alice", "@ec.der"][..], &["add-machine", GUID, "--name", "w", "--certificate", "@ec.der"]]
    {
        let (code, _, err) = add(&setup, arguments);
        assert!(code == 1 && err.contains("ec.der cannot be used: the certificate's key is not an RSA key"), "{err}");
    }
    assert_eq!(text(&setup), ALICE);
    let (code, _, err) = add(&setup, &["add-machine", GUID, "--name", "w", "--key-file", "@short.pem"]);
    let expected = "warning: machine.key_files: the key in \"short.pem\" has 512 bits; it is not used for enhanced and aes, where the minimum is 1024";
    assert!(code == 0 && err.contains(expected), "{err}");
    let base = format!("base={}", setup.dir.path().join("short.pem").display());
    let (code, _, err) = add(&setup, &["add-machine", OTHER, "--name", "v", "--key-file", &base]);
    assert!(code == 0 && !err.contains("key_files.base"), "{err}");
    setup.write("directory.toml", ALICE.replace("alice.der", "ec.der"));
    assert_eq!(
        setup.problems(),
        [
            "directory.toml:5: warning: user.certificates: \"ec.der\" cannot be used: the certificate's key is not an RSA key"
        ]
    );
}

#[test]
fn a_large_directory_takes_another_user_unless_the_bridge_would_refuse_the_result() {
    const LIMIT: usize = 64 << 20;
    let user = |number| format!("[[user]]\nsid = 'S-1-5-21-1-2-3-{}'\nname = 'CORP\\user{number}'\n", 2000 + number);
    let users: String = (0..20_000).map(user).collect();
    assert!(users.len() > 1 << 20);
    let setup = configured(&users);
    let add_bob = || add(&setup, &["add-cert", BOB, "@bob.pem", "--name", "bob"]);
    assert_eq!(add_bob().0, 0);
    assert_eq!(setup.read().users().len(), 20_001);

    let full = format!("#{}\n", "-".repeat(LIMIT - 2));
    setup.write("directory.toml", &full);
    let (code, _, err) = add_bob();
    assert!(code == 1 && err.contains("was not changed") && text(&setup) == full, "{err}");
}
