//! What `store restore` makes of a machine that has a configuration already, or half of an earlier restore.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use mqbridge::internals::security::{BodyEncryptionKey, Cipher, PrivateKey, Provider};
use msmq::wire::UserMessage;

use crate::harness::key_rotation::{done, key, run, state};
use crate::harness::process::{program, route, status};
use crate::harness::sender::{deliver, message_to};
use crate::harness::setup::{Builder, Setup};

const PACKAGED: &str = include_str!("../../packaging/debian/mqbridge.toml");
const BROKER: &str = "amqp://shop:secret@127.0.0.1:1/%2f";
const MARKER: &str = "store.redb.restoring";
/// The size of the largest file in the backup, which is its last route.
const LARGE: usize = 1_000_000;

/// A bridge that has one encrypted message, and its backup.
struct Original {
    setup: Setup,
    backup: String,
    id: String,
    key: PrivateKey,
}

impl Original {
    fn new() -> Self {
        let padding = "#".repeat(99) + "\n";
        let setup = Builder::with_broker(BROKER)
            .name("shop01")
            .route("orders", &route("orders", "orders", "orders", "", ""))
            .route("returns", &(route("returns", "returns", "returns", "", "") + &padding.repeat(LARGE / 100)))
            .build();
        setup.edit("level = \"info\"", "level = \"debug\"");
        let bridge = setup.spawn();
        let key = key(&state(&setup, "qm.pem"));
        deliver(bridge.address, &[encrypted("orders", 1, &key)]);
        assert!(bridge.stop().success());
        let backup = setup.path().join("backup.tar").display().to_string();
        done(&setup, &["store", "backup", &backup]);
        Self { id: done(&setup, &["id"]), setup, backup, key }
    }

    fn restore(&self) -> [&str; 3] {
        ["store", "restore", &self.backup]
    }

    /// Runs a restore that the kernel kills when it writes a file beyond `bytes`.
    fn kill_restore(&self, site: &Setup, bytes: usize) {
        let script = format!("ulimit -c 0; ulimit -f {}; exec \"$0\" \"$@\" --config mqbridge.toml", bytes / 512);
        let mut shell = Command::new("sh");
        let output = shell.args(["-c", &script]).arg(program()).args(self.restore()).current_dir(site.path()).output();
        assert!(output.as_ref().unwrap().status.signal().is_some(), "{output:?}");
    }

    /// Checks that `site` is this bridge: its configuration, name, GUID, key and message.
    fn assert_restored(&self, site: &Setup) {
        assert!(configuration(site) == configuration(&self.setup), "{:?}", configuration(site).keys());
        assert_eq!(done(site, &["id"]), self.id);
        let bridge = site.spawn();
        assert_eq!(bridge.wait_for_event("store_restored")["count"], 1);
        deliver(bridge.address, &[encrypted("returns", 2, &self.key)]);
        assert_eq!(bridge.wait_for_event("message_stored")["route"], "returns");
        assert_eq!(status(site)["queue_manager"]["name"], "shop01");
        assert!(bridge.stop().success());
    }
}

fn encrypted(queue: &str, ordinal: u32, receiver: &PrivateKey) -> UserMessage {
    let mut message = message_to(&format!(r"OS:shop01\private$\{queue}"), ordinal);
    let key = BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes256, receiver.public(), &mut rand::rng());
    key.unwrap().seal(&mut message).unwrap();
    message
}

fn new_installation() -> Setup {
    Builder::new().file("mqbridge.toml", PACKAGED).build()
}

/// Returns the contents of all files below `folder`, by relative path.
fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let (name, path) = (PathBuf::from(entry.file_name()), entry.path());
        if path.is_dir() {
            found.extend(files(&path).into_iter().map(|(below, contents)| (name.join(below), contents)));
        } else {
            found.insert(name, fs::read(path).unwrap());
        }
    }
    found
}

fn configuration(site: &Setup) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = files(site.path());
    files.retain(|name, _| !name.starts_with("state") && !name.ends_with("backup.tar"));
    files
}

fn assert_refused(site: &Setup, command: &[&str], why: &str) {
    let before = files(site.path());
    let (code, out, err) = run(site, command);
    let said = out + &err;
    assert!(code != 0 && said.contains(why) && !said.contains("delete"), "{command:?}: {said}");
    assert!(files(site.path()) == before, "{command:?} has changed a file");
}

fn assert_cannot_start(site: &Setup) {
    for command in [&["run"][..], &["run", "--require-state"], &["init"], &["init", "--if-new"], &["check"]] {
        assert_refused(site, command, "again with the same backup");
    }
}

#[test]
fn a_new_installation_gets_the_whole_configuration_of_the_backup() {
    let (original, site) = (Original::new(), new_installation());
    done(&site, &original.restore());
    // A restore that is killed just before it exits looks like this one.
    done(&site, &original.restore());
    original.assert_restored(&site);
    assert_refused(&site, &original.restore(), "is not empty");
}

#[test]
fn the_configuration_of_the_site_gets_no_file_of_the_backup() {
    let original = Original::new();
    let other = Builder::with_broker(BROKER).name("shop02").route("own", &route("own", "own", "own", "", "")).build();
    let without_a_route = Builder::new().build();
    for name in ["mqbridge.toml", "routes/orders.toml"] {
        without_a_route.write(name, fs::read(original.setup.path().join(name)).unwrap());
    }
    for (site, name) in [(other, "shop02"), (without_a_route, "shop01")] {
        let before = configuration(&site);
        original.kill_restore(&site, 4096);
        let said = done(&site, &original.restore());
        assert!(configuration(&site) == before, "{said}");
        assert_eq!(done(&site, &["id"]), original.id.replace("shop01", name));

        let [_, unpack, rest] = said.splitn(3, '"').collect::<Vec<_>>()[..] else { panic!("{said}") };
        assert!(Command::new("sh").args(["-c", unpack]).current_dir(site.path()).status().unwrap().success());
        let main = format!("files{}", original.setup.config().display());
        assert!(rest.contains(&main) && fs::read_to_string(site.path().join(main)).unwrap().contains(BROKER), "{said}");
    }
}

#[test]
fn a_second_restore_completes_one_that_was_killed() {
    let (original, site) = (Original::new(), new_installation());
    original.kill_restore(&site, 4096);
    assert!(state(&site, MARKER).exists() && !state(&site, "store.redb").exists());

    original.kill_restore(&site, LARGE);
    assert!(state(&site, "store.redb").exists() && site.path().join("routes/orders.toml").exists());
    assert_cannot_start(&site);

    // This one has removed the store of the previous one.
    original.kill_restore(&site, 4096);
    assert_cannot_start(&site);

    done(&site, &original.restore());
    original.assert_restored(&site);
}

#[test]
fn a_restore_that_lacks_only_the_identity_is_completed() {
    let (original, site) = (Original::new(), new_installation());
    done(&site, &original.restore());
    fs::remove_file(state(&site, "identity")).unwrap();
    fs::hard_link(state(&site, "store.redb"), state(&site, MARKER)).unwrap();
    assert_cannot_start(&site);
    done(&site, &original.restore());
    original.assert_restored(&site);
}

#[test]
fn a_restore_that_fails_after_a_killed_one_still_prevents_a_start() {
    let (original, site) = (Original::new(), new_installation());
    original.kill_restore(&site, LARGE);
    let obstacle = state(&site, "identity.restoring");
    fs::create_dir(&obstacle).unwrap();
    assert_eq!(run(&site, &original.restore()).0, 1);
    assert_cannot_start(&site);
    if obstacle.exists() {
        fs::remove_dir(obstacle).unwrap();
    }
    done(&site, &original.restore());
    original.assert_restored(&site);
}

#[test]
fn the_marker_of_a_killed_restore_exposes_no_other_state() {
    let (original, site) = (Original::new(), new_installation());
    let other = Builder::with_broker(BROKER).build();
    done(&other, &["init"]);
    original.kill_restore(&site, LARGE);
    for name in ["store.redb", "qm.pem", "identity"] {
        fs::copy(state(&other, name), state(&site, name)).unwrap();
        assert_refused(&site, &original.restore(), "is not empty");
        fs::remove_file(state(&site, name)).unwrap();
    }

    let bridge = other.spawn();
    other.write(&format!("state/{MARKER}"), "");
    assert!(run(&other, &original.restore()).2.contains("in use by a running bridge"));
    assert!(bridge.stop().success());

    let running = fs::File::open(site.path().join("state")).unwrap();
    running.lock().unwrap();
    assert_refused(&site, &original.restore(), "another restore");
}
