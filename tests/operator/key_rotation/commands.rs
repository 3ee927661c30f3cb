//! `mqbridge key`: creating, rotating and retiring keys.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use mqbridge::internals::security::Certificate;
use serde_json::Value;

use super::mode;
use crate::harness::key_rotation::{done, key, run, setup, state};
use crate::harness::process::mqbridge;

#[test]
fn a_new_key_is_private_to_its_owner_and_overwrites_nothing() {
    let setup = setup("");
    let made = done(&setup, &["key", "new", "fresh.pem"]);
    let path = setup.path().join("fresh.pem");
    let fingerprint = key(&path).public().fingerprint().unwrap();
    let expected = format!("/fresh.pem, RSA with 2048 bits, fingerprint {fingerprint}\n");
    assert!(made.contains(&expected) && made.contains("former_key_files") && made.contains("key new-cert"), "{made}");
    assert_eq!(mode(&path), 0o600);
    let before = fs::read(&path).unwrap();
    let (code, _, err) = run(&setup, &["key", "new", "fresh.pem"]);
    assert_eq!(code, 1);
    assert!(err.contains("fresh.pem exists already and was not changed"), "{err}");
    assert_eq!(fs::read(&path).unwrap(), before);
    std::os::unix::fs::symlink("nowhere.pem", setup.path().join("link.pem")).unwrap();
    assert_eq!(run(&setup, &["key", "new", "link.pem"]).0, 1);
    assert!(!setup.path().join("nowhere.pem").exists());
    let (code, _, err) = run(&setup, &["key", "new", "absent/fresh.pem"]);
    assert!(code == 1 && err.contains("absent/fresh.pem can't be written"), "{err}");
}

#[test]
fn former_keys_are_numbered_shown_limited_and_retired() {
    let setup = setup("");
    let (code, _, err) = run(&setup, &["key", "rotate"]);
    assert!(code == 1 && err.contains("holds no identity yet; restore it if the bridge has run before, and otherwise create it with: mqbridge init"), "{err}");
    done(&setup, &["init"]);
    let mut keys = vec![key(&state(&setup, "qm.pem"))];
    for number in 1..=3 {
        done(&setup, &["key", "rotate"]);
        assert!(key(&state(&setup, &format!("qm-key.former-{number}.pem"))) == keys[number - 1], "{number}");
        assert_eq!(mode(&state(&setup, "qm.pem")), 0o600);
        keys.push(key(&state(&setup, "qm.pem")));
    }
    let (code, _, err) = run(&setup, &["key", "rotate"]);
    assert!(code == 1 && err.contains("3 former keys already") && err.contains("key retire --former N"), "{err}");
    assert!(key(&state(&setup, "qm.pem")) == keys[3], "and nothing is changed");

    let shown: Value = serde_json::from_str(&done(&setup, &["key", "show", "--json"])).unwrap();
    let numbers: Vec<_> = shown["former"].as_array().unwrap().iter().map(|key| key["number"].as_u64()).collect();
    assert_eq!(numbers, [Some(3), Some(2), Some(1)]);
    assert_eq!(shown["published"].as_array().unwrap().len(), 1);
    assert_eq!(shown["published"][0]["providers"], serde_json::json!(["base", "enhanced", "aes"]));
    assert_eq!(shown["key"]["pem"], keys[3].public().to_pem().unwrap());
    let card: Value = serde_json::from_str(&done(&setup, &["id", "--json"])).unwrap();
    assert_eq!((card["public_keys"].as_array().unwrap().len(), card["former_keys"].as_array().unwrap().len()), (1, 3));
    let text = done(&setup, &["key", "show"]) + &done(&setup, &["id"]);
    let fingerprint = |index: usize| keys[index].public().fingerprint().unwrap();
    let former = format!("/state/qm-key.former-2.pem, RSA with 2048 bits, number 2, fingerprint {}\n", fingerprint(1));
    assert!(text.contains(&former), "{text}");
    let published = format!("\npublic key, RSA with 2048 bits, fingerprint {}\n-----BEGIN PUBLIC KEY", fingerprint(3));
    assert!(text.contains(&published) && !text.contains("PRIVATE"), "{text}");
    assert_eq!(card["public_keys"][0]["fingerprint"], fingerprint(3));

    for (arguments, why) in [
        (&["--former", "9"][..], "number 9 is not a former key in"),
        (&["--former", "9"], "available: --former 3, --former 2, --former 1"),
        (&["state/qm.pem"], "is the published key; replace it first"),
        (&["qm.pem"], "is the published key"),
        (&["state/identity"], "is not a former key in"),
    ] {
        let (code, _, err) = run(&setup, &[&["key", "retire"], arguments].concat());
        assert!(code == 1 && err.contains(why), "{arguments:?}: {err}");
    }
    let (code, _, err) = run(&setup, &["key", "retire"]);
    assert!(code == 2 && err.contains("<FILE|--former <N>>"), "{err}");
    assert_eq!(run(&setup, &["key", "retire", "qm-key.former-1.pem", "--former", "1"]).0, 2);
    done(&setup, &["key", "retire", "qm-key.former-2.pem"]);
    done(&setup, &["key", "retire", "state/qm-key.former-3.pem"]);
    // A number is not reused while a higher one exists, and unrelated files are ignored.
    fs::write(state(&setup, "qm-key.former-01.pem"), "mine").unwrap();
    let said = done(&setup, &["key", "rotate"]);
    assert!(said.contains("qm-key.former-2.pem (number 2)"), "{said}");
}

/// After a rollback the former key file is the published key again, and the only copy of it.
#[test]
fn a_former_key_that_is_in_use_is_not_retired_by_its_number_either() {
    use std::os::unix::fs::symlink;

    for (keys, why) in [
        ("private_key_file = \"state/qm-key.former-1.pem\"", "is the published key"),
        ("base = { private_key_file = \"state/qm-key.former-1.pem\" }", "is the published key"),
        ("private_key_file = \"link.pem\"", "is the published key"),
        ("former_key_files = [\"state/qm-key.former-1.pem\"]", "is listed in keys.former_key_files"),
    ] {
        let setup = setup("");
        done(&setup, &["init"]);
        let first = key(&state(&setup, "qm.pem"));
        done(&setup, &["key", "rotate"]);
        symlink("state/qm-key.former-1.pem", setup.path().join("link.pem")).unwrap();
        let config = fs::read_to_string(setup.config()).unwrap();
        fs::write(setup.config(), format!("{config}\n[keys]\n{keys}\n")).unwrap();
        for former in [&["--former", "1"][..], &["qm-key.former-1.pem"], &["state/../state/qm-key.former-1.pem"]] {
            let (code, out, err) = run(&setup, &[&["key", "retire"], former].concat());
            assert!(code == 1 && out.is_empty() && err.contains(why), "{keys} {former:?}: {out}{err}");
        }
        assert!(key(&state(&setup, "qm-key.former-1.pem")) == first, "{keys}");
    }
}

/// Retiring must delete the key itself, and any statement about other copies must have been checked.
#[test]
fn a_former_key_behind_a_link_is_left_to_the_operator() {
    let setup = setup("");
    done(&setup, &["init"]);
    done(&setup, &["key", "rotate"]);
    let (place, elsewhere) = (state(&setup, "qm-key.former-1.pem"), setup.path().join("elsewhere.pem"));
    fs::rename(&place, &elsewhere).unwrap();
    std::os::unix::fs::symlink("../elsewhere.pem", &place).unwrap();
    let (code, out, err) = run(&setup, &["key", "retire", "--former", "1"]);
    assert!(code == 1 && out.is_empty(), "{out}{err}");
    assert!(err.contains("qm-key.former-1.pem is a link to ../elsewhere.pem"), "{err}");
    assert!(place.is_symlink() && elsewhere.exists());
    // A symlink to the key does not count as a copy; a file with the same key does.
    fs::remove_file(&place).unwrap();
    fs::rename(&elsewhere, &place).unwrap();
    std::os::unix::fs::symlink("qm-key.former-1.pem", state(&setup, "qm-key.former-2.pem")).unwrap();
    let said = done(&setup, &["key", "retire", "--former", "1"]);
    assert!(said.contains("can no longer be decrypted"), "{said}");
    fs::remove_file(state(&setup, "qm-key.former-2.pem")).unwrap();
    done(&setup, &["key", "rotate"]);
    fs::copy(state(&setup, "qm-key.former-1.pem"), state(&setup, "qm-key.former-7.pem")).unwrap();
    let said = done(&setup, &["key", "retire", "--former", "1"]);
    assert!(said.contains("/state/qm-key.former-7.pem, so nothing is lost"), "{said}");
}

#[test]
fn a_key_that_the_configuration_names_is_left_to_the_operator() {
    let setup = setup("[keys]\nprivate_key_file = \"own.pem\"\nformer_key_files = [\"former.pem\"]");
    done(&setup, &["key", "new", "own.pem"]);
    done(&setup, &["key", "new", "former.pem"]);
    done(&setup, &["init"]);
    let own = key(&setup.path().join("own.pem"));
    let (code, _, err) = run(&setup, &["key", "rotate"]);
    assert_eq!(code, 1);
    // Paths are relative to the configuration file, not to the working directory.
    let former = format!("former_key_files = [\"{}\"]", setup.path().join("own.pem").display());
    for part in ["own.pem, and only keys in the state directory", "mqbridge key new NEW.pem", &former, "key new-cert"] {
        assert!(err.contains(part), "{err}");
    }
    // The same with a relative `--config` path.
    let output = mqbridge(&["key", "rotate", "--config", "mqbridge.toml"]).current_dir(setup.path()).output().unwrap();
    let err = String::from_utf8(output.stderr).unwrap();
    assert!(err.contains(&former), "{err}");
    assert!(key(&setup.path().join("own.pem")) == own && !state(&setup, "qm.pem").exists());
    let (code, _, err) = run(&setup, &["key", "retire", "former.pem"]);
    assert!(code == 1 && err.contains("former.pem is listed in keys.former_key_files: remove it there"), "{err}");
    assert!(setup.path().join("former.pem").exists());
    let shown = done(&setup, &["key", "show"]);
    assert!(
        shown.contains("former key   ") && shown.contains("former.pem, RSA with 2048 bits, fingerprint "),
        "{shown}"
    );
}

/// The certificate is renewed with the key and never prevents a start.
#[test]
fn the_certificate_follows_the_key() {
    let setup = setup("");
    done(&setup, &["init"]);
    let said = done(&setup, &["key", "rotate"]);
    assert!(!said.contains("certificate") && !state(&setup, "qm-cert.der").exists(), "{said}");
    done(&setup, &["key", "new-cert"]);
    let certificate = || Certificate::from_der(fs::read(state(&setup, "qm-cert.der")).unwrap().into()).unwrap();
    let before = certificate();
    let said = done(&setup, &["key", "rotate"]);
    let md5 = mqbridge::internals::directory::digest(certificate().der()).to_string();
    assert!(said.contains(&md5) && said.contains("Register the certificate"), "{said}");
    assert!(certificate() != before && certificate().key() == key(&state(&setup, "qm.pem")).public());
}

/// For a key in `[keys]` the operator creates the certificate, so that receivers can register it before it is used.
#[test]
fn the_next_certificate_can_be_registered_before_it_is_signed_with() {
    let setup = setup("[keys]\nprivate_key_file = \"one.pem\"");
    let route = "[from]\nconnector = \"rabbit\"\nqueue = \"out\"\n[to]\nqueue = 'DIRECT=OS:win01\\private$\\in'\n\
                 [security]\nsign = true\n";
    fs::write(setup.path().join("routes/out.toml"), route).unwrap();
    done(&setup, &["key", "new", "one.pem"]);
    done(&setup, &["key", "new", "two.pem"]);
    let bridge = setup.spawn();
    let certificate = || Certificate::from_der(fs::read(state(&setup, "qm-cert.der")).unwrap().into()).unwrap();
    let signs_with = || certificate().key() == key(&setup.path().join("one.pem")).public();
    assert!(signs_with());
    let config = fs::read_to_string(setup.config()).unwrap();
    let both = "private_key_file = \"two.pem\"\nformer_key_files = [\"one.pem\"]";
    fs::write(setup.config(), config.replace("private_key_file = \"one.pem\"", both)).unwrap();
    let said = done(&setup, &["key", "new-cert"]);
    assert!(said.contains("Only then run \"mqbridge reload\"") && said.contains("beside the former one"), "{said}");
    assert!(!signs_with() && certificate().key() == key(&setup.path().join("two.pem")).public());
    let next = certificate();
    bridge.signal("HUP");
    bridge.wait_for(|line| line["event"] == "keys_reloaded");
    assert!(certificate() == next, "it is this one that is signed with");
    // The third reload is a barrier: anything that the second one logs precedes it.
    for times in [2, 3] {
        bridge.signal("HUP");
        bridge.wait_for_count(times, |line| line["event"] == "keys_reloaded");
    }
    let log = bridge.log();
    assert_eq!(log.iter().filter(|line| line["event"] == "certificate_made").count(), 1, "only at the start");
    assert!(bridge.stop().success());
}

/// `check` reports what would prevent `run` from starting, and creates no files.
#[test]
fn check_validates_the_existing_keys() {
    let setup = setup("");
    assert_eq!(run(&setup, &["check"]).0, 0);
    assert!(!setup.path().join("state").exists(), "it has made something");
    done(&setup, &["init"]);
    done(&setup, &["key", "rotate"]);
    done(&setup, &["key", "rotate"]);
    done(&setup, &["check"]);
    let faulty = |expected: &[&str]| {
        let (code, out, err) = run(&setup, &["check"]);
        assert_eq!((code, out.as_str()), (78, ""), "{err}");
        for part in expected {
            assert!(err.contains(part), "{part}: {err}");
        }
    };
    let set_mode =
        |file: &str, mode| fs::set_permissions(state(&setup, file), fs::Permissions::from_mode(mode)).unwrap();
    set_mode("qm.pem", 0o644);
    set_mode("qm-key.former-1.pem", 0o604);
    fs::write(state(&setup, "qm-key.former-2.pem"), "nonsense").unwrap();
    faulty(&[
        "mqbridge.toml: queue_manager.state_dir: ",
        "/state/qm.pem holds a secret and has mode 0644",
        "/state/qm-key.former-1.pem holds a secret and has mode 0604",
        "/state/qm-key.former-2.pem is not usable: ",
        "\n3 errors, 0 warnings\n",
    ]);
    set_mode("qm.pem", 0o600);
    set_mode("qm-key.former-1.pem", 0o600);
    fs::remove_file(state(&setup, "qm-key.former-2.pem")).unwrap();
    done(&setup, &["check"]);

    // Former keys in the state directory and in the configuration share one limit.
    let config = fs::read_to_string(setup.config()).unwrap();
    let names = ["a.pem", "b.pem", "c.pem"];
    for name in names {
        done(&setup, &["key", "new", name]);
    }
    let with_keys = |keys: &str| {
        fs::write(
            setup.config(),
            config.replace("[connectors.rabbit]", &format!("[keys]\n{keys}\n[connectors.rabbit]")),
        )
        .unwrap();
    };
    with_keys("former_key_files = [\"a.pem\", \"b.pem\", \"c.pem\"]");
    faulty(&["there are 4 former keys in "]);
    with_keys("former_key_files = [\"state/qm.pem\"]");
    faulty(&["mqbridge.toml: keys.former_key_files: ", "state/qm.pem is the published key, not a former one"]);

    // Warn about a key that is no longer used for decryption.
    with_keys("private_key_file = \"a.pem\"");
    let (code, _, err) = run(&setup, &["check"]);
    assert!(code == 0 && err.contains("warning: keys.private_key_file: replaces "), "{err}");
    assert!(err.contains("state/qm.pem, which is no longer used for decryption"), "{err}");
    with_keys("private_key_file = \"a.pem\"\nformer_key_files = [\"state/qm.pem\"]");
    let (code, _, err) = run(&setup, &["check"]);
    assert_eq!((code, err.as_str()), (0, ""));
    // The certificate belongs to a key that no longer exists.
    let route = "[from]\nconnector = \"rabbit\"\nqueue = \"out\"\n[to]\nqueue = 'DIRECT=OS:win01\\private$\\in'\n\
                 [security]\nsign = true\n";
    fs::write(setup.path().join("routes/out.toml"), route).unwrap();
    done(&setup, &["key", "new-cert"]);
    done(&setup, &["check"]);
    with_keys("private_key_file = \"b.pem\"\nformer_key_files = [\"state/qm.pem\"]");
    faulty(&[
        "it does not match this queue manager's key; restore the key or the certificate if one was lost, and otherwise create a new certificate with: mqbridge key new-cert",
    ]);
}

#[test]
fn a_der_key_gets_a_conversion_hint() {
    let setup = setup("[keys]\nprivate_key_file = \"own.der\"");
    fs::write(setup.path().join("own.der"), [&[0x30, 0x82, 4, 0xBD, 2, 1, 0, 0x30, 0x0D][..], &[0xFF; 64]].concat())
        .unwrap();
    fs::set_permissions(setup.path().join("own.der"), fs::Permissions::from_mode(0o600)).unwrap();
    let (code, _, err) = run(&setup, &["check"]);
    assert!(
        code == 78
            && err.contains("in DER format; use the file that this command writes: openssl pkey -inform DER -in"),
        "{err}"
    );
}

/// After a power failure at any step, both the published key and the former key exist, and the next rotation succeeds.
#[test]
fn an_interrupted_rotation_loses_no_key() {
    let setup = setup("");
    done(&setup, &["init"]);
    let first = key(&state(&setup, "qm.pem"));
    // The new key is written and the former key is linked, but the new key is not yet renamed into place.
    fs::write(state(&setup, ".qm.pem.0123456789abcdef.new"), "half a k").unwrap();
    fs::hard_link(state(&setup, "qm.pem"), state(&setup, "qm-key.former-1.pem")).unwrap();
    let shown: Value = serde_json::from_str(&done(&setup, &["key", "show", "--json"])).unwrap();
    assert_eq!(shown["former"], serde_json::json!([]), "what is published is not former");
    assert_eq!(shown["key"]["pem"], first.public().to_pem().unwrap());
    let said = done(&setup, &["key", "rotate"]);
    assert!(said.contains("(number 1)") && !state(&setup, "qm-key.former-2.pem").exists(), "{said}");
    assert!(key(&state(&setup, "qm-key.former-1.pem")) == first && key(&state(&setup, "qm.pem")) != first);
    // Undoing the interrupted rotation loses no key, and the output says so.
    fs::hard_link(state(&setup, "qm.pem"), state(&setup, "qm-key.former-2.pem")).unwrap();
    let said = done(&setup, &["key", "retire", "--former", "2"]);
    assert!(said.contains("nothing is lost") && state(&setup, "qm.pem").exists(), "{said}");

    // The new key is in place, but the certificate still belongs to the former key.
    done(&setup, &["key", "new-cert"]);
    let old = fs::read(state(&setup, "qm-cert.der")).unwrap();
    done(&setup, &["key", "rotate"]);
    fs::write(state(&setup, "qm-cert.der"), &old).unwrap();
    let shown = done(&setup, &["key", "show"]);
    assert!(shown.contains("certificate  unusable: ") && shown.contains("mqbridge key new-cert"), "{shown}");
    let route = "[from]\nconnector = \"rabbit\"\nqueue = \"out\"\n[to]\nqueue = 'DIRECT=OS:win01\\private$\\in'\n\
                 [security]\nsign = true\n";
    fs::write(setup.path().join("routes/out.toml"), route).unwrap();
    let bridge = setup.spawn();
    bridge.wait_for(|line| line["event"] == "certificate_made");
    let made = Certificate::from_der(fs::read(state(&setup, "qm-cert.der")).unwrap().into()).unwrap();
    assert!(made.key() == key(&state(&setup, "qm.pem")).public());
    assert!(!state(&setup, ".qm.pem.0123456789abcdef.new").exists(), "what was left is removed at the start");
    // The same while the bridge is running.
    done(&setup, &["key", "retire", "--former", "1"]);
    done(&setup, &["key", "rotate"]);
    fs::write(state(&setup, "qm-cert.der"), made.der()).unwrap();
    bridge.signal("HUP");
    bridge.wait_for(|line| line["event"] == "keys_reloaded");
    let again = Certificate::from_der(fs::read(state(&setup, "qm-cert.der")).unwrap().into()).unwrap();
    assert!(again.key() == key(&state(&setup, "qm.pem")).public());
    assert!(bridge.stop().success());
}

/// Concurrent rotations would each treat the other's new key as the former key.
#[test]
fn only_one_rotation_runs_at_a_time() {
    let setup = setup("");
    done(&setup, &["init"]);
    let identity = fs::File::open(state(&setup, "identity")).unwrap();
    identity.lock().unwrap();
    for arguments in [&["key", "rotate"][..], &["key", "new-cert"], &["key", "retire", "--former", "1"]] {
        let (code, _, err) = run(&setup, arguments);
        assert!(code == 1 && err.contains("is using the keys in "), "{err}");
    }
    identity.unlock().unwrap();
    done(&setup, &["key", "rotate"]);
}
