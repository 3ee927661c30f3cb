//! Which messages a running bridge decrypts before, during and after the overlap of two keys.

use bytes::Bytes;
use mqbridge::internals::security::{BodyEncryptionKey, Cipher, PrivateKey, Provider};
use msmq::wire::{Guid, UserMessage};
use serde_json::Value;

use crate::harness::key_rotation::{done, key, run, setup, state};
use crate::harness::process::{BridgeProcess, status};
use crate::harness::sender::{deliver, message};
use crate::harness::setup::Setup;

fn sealing(receiver: &PrivateKey, provider: Provider, cipher: Cipher) -> BodyEncryptionKey {
    BodyEncryptionKey::generate(provider, cipher, receiver.public(), &mut rand::rng()).unwrap()
}

fn sealed(ordinal: u32, key: &BodyEncryptionKey) -> UserMessage {
    let mut message = message("orders", ordinal);
    message.properties.body = Bytes::from_static(b"for whoever has the key");
    key.seal(&mut message).unwrap();
    message
}

/// Sends the message and returns the log line with its outcome.
fn fate(bridge: &BridgeProcess, message: &UserMessage) -> Value {
    deliver(bridge.address, std::slice::from_ref(message));
    let id = message.id().to_string();
    bridge.wait_for(|line| {
        (line["event"] == "message_stored" || line["event"] == "message_refused") && line["message_id"] == id.as_str()
    })
}

fn is_stored(bridge: &BridgeProcess, message: &UserMessage) -> bool {
    fate(bridge, message)["event"] == "message_stored"
}

fn reload(bridge: &BridgeProcess, times: usize) -> Value {
    bridge.signal("HUP");
    bridge.wait_for_count(times, |line| line["event"] == "keys_reloaded").pop().unwrap()
}

#[test]
fn old_and_new_key_overlap_until_the_old_one_is_retired() {
    let setup = setup("");
    done(&setup, &["init"]);
    let old = key(&state(&setup, "qm.pem"));
    let bridge = setup.spawn();
    let kept_for_old = sealing(&old, Provider::Aes, Cipher::Aes256);
    assert!(is_stored(&bridge, &sealed(1, &kept_for_old)));

    let said = done(&setup, &["key", "rotate"]);
    assert!(said.contains("number 1") && said.contains("mqbridge reload"), "{said}");
    let new = key(&state(&setup, "qm.pem"));
    assert!(new != old && key(&state(&setup, "qm-key.former-1.pem")) == old);
    let to = |key: &PrivateKey, ordinal| sealed(ordinal, &sealing(key, Provider::Aes, Cipher::Aes256));
    // The bridge has not been reloaded yet.
    assert!(is_stored(&bridge, &to(&old, 2)) && !is_stored(&bridge, &to(&new, 3)));
    let line = reload(&bridge, 1);
    assert_eq!((line["published"].as_u64(), line["former"].as_u64()), (Some(1), Some(1)));
    assert!(is_stored(&bridge, &to(&old, 4)) && is_stored(&bridge, &to(&new, 5)));
    let before = status(&setup)["key_cache"].clone();
    assert!(is_stored(&bridge, &sealed(6, &kept_for_old)));
    let after = status(&setup)["key_cache"].clone();
    assert_eq!(
        after["rsa_operations"], before["rsa_operations"],
        "the cached key is kept when no private key has gone"
    );
    assert_eq!(after["hits"].as_u64(), before["hits"].as_u64().map(|hits| hits + 1));

    let said = done(&setup, &["key", "retire", "--former", "1", "--force"]);
    assert!(said.contains("can no longer be decrypted"), "{said}");
    assert!(!state(&setup, "qm-key.former-1.pem").exists());
    reload(&bridge, 2);
    // One message needs an RSA operation; the key of the other was cached.
    for (ordinal, refused) in [(7, to(&old, 7)), (8, sealed(8, &kept_for_old))] {
        let line = fate(&bridge, &refused);
        assert_eq!(
            (&line["outcome"], &line["class"]),
            (&"unopened".into(), &"NACK_BAD_ENCRYPTION".into()),
            "{ordinal}"
        );
    }
    assert!(is_stored(&bridge, &to(&new, 9)));
    assert!(bridge.stop().success());
}

#[test]
fn a_faulty_key_file_changes_nothing_in_a_running_bridge() {
    let setup = setup("[keys]\nformer_key_files = [\"former.pem\"]");
    done(&setup, &["key", "new", "former.pem"]);
    done(&setup, &["init"]);
    let (own, former) = (key(&state(&setup, "qm.pem")), key(&setup.path().join("former.pem")));
    let bridge = setup.spawn();
    let to = |key: &PrivateKey, ordinal| sealed(ordinal, &sealing(key, Provider::Aes, Cipher::Aes128));
    assert!(is_stored(&bridge, &to(&own, 1)) && is_stored(&bridge, &to(&former, 2)));
    std::fs::write(setup.path().join("former.pem"), "nonsense").unwrap();
    std::fs::remove_file(state(&setup, "qm.pem")).unwrap();
    bridge.signal("HUP");
    let line = bridge.wait_for(|line| line["event"] == "config_not_reloaded");
    assert_eq!(line["level"], "error");
    let reason = line["reason"].as_str().unwrap();
    assert!(reason.contains("former.pem is not usable: it is not an RSA private key"), "{reason}");
    assert!(is_stored(&bridge, &to(&own, 3)) && is_stored(&bridge, &to(&former, 4)));
    assert!(!bridge.log().iter().any(|line| line["event"] == "keys_reloaded"));
    assert!(bridge.stop().success());
}

#[test]
fn each_provider_has_its_own_key_and_status_shows_which_without_showing_any() {
    let setup = setup("[keys.base]\nprivate_key_file = \"base.pem\"");
    done(&setup, &["key", "new", "base.pem"]);
    let route = setup.path().join("routes/orders.toml");
    let text = std::fs::read_to_string(&route).unwrap();
    std::fs::write(&route, text.replace("[to]", "ciphers = [\"aes256\", \"rc4\"]\nkey_salt = \"none\"\n[to]")).unwrap();
    done(&setup, &["init"]);
    let (own, base) = (key(&state(&setup, "qm.pem")), key(&setup.path().join("base.pem")));
    let bridge = setup.spawn();
    assert!(is_stored(&bridge, &sealed(1, &sealing(&own, Provider::Aes, Cipher::Aes256))));
    assert!(is_stored(&bridge, &sealed(2, &sealing(&own, Provider::Enhanced, Cipher::Rc4))));
    assert!(is_stored(&bridge, &sealed(3, &sealing(&base, Provider::Base, Cipher::Rc4))));
    assert!(!is_stored(&bridge, &sealed(4, &sealing(&base, Provider::Aes, Cipher::Aes256))));
    let fingerprint = |key: &PrivateKey| key.public().fingerprint().unwrap();
    let shown = status(&setup);
    let keys = &shown["key_cache"];
    assert_eq!(
        (keys["machines"].as_u64(), keys["keys"].as_u64(), keys["misses"].as_u64()),
        (Some(1), Some(3), Some(4))
    );
    assert_eq!((keys["rsa_operations"].as_u64(), keys["evictions"].as_u64()), (Some(4), Some(0)));
    assert_eq!(
        keys["private_keys"],
        serde_json::json!([
            { "fingerprint": fingerprint(&base), "bits": 2048, "published": ["base"], "former": [] },
            { "fingerprint": fingerprint(&own), "bits": 2048, "published": ["enhanced", "aes"], "former": [] },
        ])
    );
    let text = done(&setup, &["status", "--keys"]);
    for wanted in [
        &format!("  {}, 2048 bits, current key for enhanced, aes\n", fingerprint(&own)),
        "holds 3 keys of 1 machine; removed 0\n",
        "  0 hits, 4 misses, hit rate 0.0 %\n",
        "4 RSA operations took ",
    ] {
        assert!(text.contains(wanted), "{text}");
    }
    let json: Value = serde_json::from_str(&done(&setup, &["status", "--keys", "--json"])).unwrap();
    assert_eq!(&json, keys);
    assert!(bridge.stop().success());
}

#[test]
fn a_key_is_retired_only_after_its_senders_have_moved_and_leaves_a_copy() {
    let setup = setup("");
    let bridge = setup.spawn();
    let mut ordinal = 0;
    let mut send = |machine: Guid, key: &PrivateKey| {
        ordinal += 1;
        let mut message = sealed(ordinal, &sealing(key, Provider::Aes, Cipher::Aes256));
        message.user.source_queue_manager = machine;
        is_stored(&bridge, &message)
    };
    let [quick, slow, silent] = [1, 2, 3].map(|byte| Guid::from_random([byte; 16]));
    let listed = || {
        let shown = done(&setup, &["status", "--keys"]);
        [quick, slow, silent].map(|machine| shown.contains(&format!("127.0.0.1 (machine {machine}), ")))
    };
    // Stored messages would prevent the retirement too.
    let purge = || done(&setup, &["queue", "purge", r"private$\orders", "--yes"]);
    let named_in_refusal = || {
        purge();
        let (code, _, error) = run(&setup, &["key", "retire", "--former", "1"]);
        assert!(code == 1 && error.contains("add --force") && !error.contains("stored messages"), "{error}");
        [quick, slow, silent].map(|machine| error.contains(&format!("127.0.0.1 (machine {machine}), ")))
    };
    let old = key(&state(&setup, "qm.pem"));
    let fingerprint = old.public().fingerprint().unwrap();
    assert!(send(quick, &old) && send(slow, &old) && send(silent, &old));
    assert_eq!(listed(), [false; 3]);

    done(&setup, &["key", "rotate"]);
    let new = key(&state(&setup, "qm.pem"));
    assert_eq!(named_in_refusal(), [true; 3], "the bridge does not have the new key yet");
    let said = done(&setup, &["reload"]);
    assert!(said.contains(&format!("private key {fingerprint}: now a former key\n")), "{said}");
    assert!(!done(&setup, &["reload"]).contains("private key"));
    let logged = bridge.wait_for_event("keys_reloaded")["private_keys"].to_string();
    assert!(
        logged.contains("not used by a sender since")
            && logged.contains(&format!("former key {fingerprint}, last used")),
        "{logged}"
    );
    assert!(send(quick, &new) && send(slow, &old) && send(slow, &old));
    assert_eq!(listed(), [false, true, true]);
    assert_eq!(bridge.count("former_key_used"), 1);
    assert_eq!(bridge.wait_for_event("former_key_used")["sender"], format!("127.0.0.1 (machine {slow})"));

    assert_eq!(named_in_refusal(), [false, true, true]);
    done(&setup, &["reload"]);
    assert!(send(slow, &old), "the key still decrypts");

    purge();
    assert!(send(slow, &new) && send(silent, &new));
    let copy = format!("qm-key.retired-{fingerprint}.pem");
    assert!(done(&setup, &["key", "retire", "--former", "1"]).contains(&copy));
    assert_eq!(super::mode(&state(&setup, &copy)), 0o600);
    done(&setup, &["reload"]);
    assert!(!send(silent, &old));
    std::fs::rename(state(&setup, &copy), state(&setup, "qm-key.former-1.pem")).unwrap();
    done(&setup, &["reload"]);
    done(&setup, &["queue", "replay", "failed"]);

    done(&setup, &["key", "retire", "--former", "1", "--force"]);
    assert!(!state(&setup, &copy).exists() && !state(&setup, "qm-key.former-1.pem").exists());
}

#[test]
fn a_key_is_not_retired_while_the_store_is_unreadable() {
    let setup = setup("");
    done(&setup, &["init"]);
    done(&setup, &["key", "rotate"]);
    setup.write("state/store.redb", vec![0xAB; 20_000]);
    let (code, _, error) = run(&setup, &["key", "retire", "--former", "1"]);
    assert!(
        code == 1 && error.contains("cannot be checked") && state(&setup, "qm-key.former-1.pem").exists(),
        "{error}"
    );
}

/// The steps of "Encrypted messages" in docs/shared-routes.md, and the remedy if they were left out.
#[test]
fn a_second_bridge_decrypts_with_a_copy_of_the_key_of_the_first() {
    let first = setup("");
    done(&first, &["init"]);
    let message = sealed(1, &sealing(&key(&state(&first, "qm.pem")), Provider::Aes, Cipher::Aes256));
    let copy_key = |to: &Setup| std::fs::copy(state(&first, "qm.pem"), to.path().join("shop.pem")).unwrap();
    let second = setup("[keys]\nprivate_key_file = 'shop.pem'");
    copy_key(&second);
    assert!(is_stored(&second.spawn(), &message));

    let third = setup("");
    let bridge = third.spawn();
    let reason = fate(&bridge, &message)["reason"].to_string();
    assert!(reason.contains("another bridge's key, add that key to keys.former_key_files"), "{reason}");
    copy_key(&third);
    third.append("[keys]\nformer_key_files = ['shop.pem']\n");
    done(&third, &["reload"]);
    done(&third, &["queue", "replay", "failed"]);
}
