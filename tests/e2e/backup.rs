//! `mqbridge store`, and the commands in `docs/operations.md` and `docs/backup.md` exactly as written.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use msmq::wire::UserMessage;
use serde_json::Value;
use test_support::receiver::{DESTINATION, OrderAckMode, ReferenceReceiver};
use test_support::upgrade_fixtures;
use testkit::SharedBroker;

use crate::harness::broker::{Publisher, ReceivedDelivery, unique};
use crate::harness::process::{BridgeProcess, NO_BROKER, RETURNING, eventually, mqbridge, return_route, route, until};
use crate::harness::sender::{deliver, message, runtime};
use crate::harness::setup::Setup;

const WITH_DIRECTORY: &str = "[directory]\nkind = \"file\"";

/// Runs a command. Returns its exit code and combined output.
fn run(config: &Path, words: &[&str]) -> (i32, String) {
    let output = mqbridge(words).arg("--config").arg(config).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

fn succeeds(config: &Path, words: &[&str]) -> String {
    let (code, said) = run(config, words);
    assert_eq!(code, 0, "{words:?}: {said}");
    said
}

fn fails(config: &Path, words: &[&str], why: &str) {
    let (code, said) = run(config, words);
    assert!(code == 1 && said.contains(why), "{words:?}: {code}, {said}");
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn orders(numbers: std::ops::RangeInclusive<u32>) -> Vec<UserMessage> {
    let with_body = |number| {
        let mut order = message("orders", number);
        order.properties.set_body(format!("order {number:06};").repeat(70).into(), 0);
        order
    };
    numbers.map(with_body).collect()
}

/// A setup whose broker is away, so that messages wait.
fn setup(queue: &str) -> Setup {
    let setup = Setup::with_broker(NO_BROKER, WITH_DIRECTORY, &[("orders", &route("orders", "", queue, "", ""))]);
    fs::write(setup.path().join("directory.toml"), "").unwrap();
    setup
}

fn files_below(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<_> =
        entries.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect();
    files.sort();
    files
}

/// Zeroes every store page that contains the body of order `number`.
fn zero_pages_of(store: &Path, number: u32) {
    let (mut bytes, marker) = (fs::read(store).unwrap(), format!("order {number:06};"));
    let has_order = |page: &&mut [u8]| page.windows(marker.len()).any(|window| window == marker.as_bytes());
    assert!(bytes.chunks_mut(4096).filter(has_order).map(|page| page.fill(0)).count() > 0);
    fs::write(store, bytes).unwrap();
}

/// Runs the commands of a section of the manual in `setup`. Returns the exit code and output of those of the bridge.
fn follow(section: &str, setup: &Setup, bridge: &mut Option<BridgeProcess>) -> Vec<(i32, String)> {
    let manual = ["docs/operations.md", "docs/backup.md"].map(|page| fs::read_to_string(page).unwrap()).concat();
    let lines = manual.lines().skip_while(|line| *line != section).skip(1).take_while(|line| !line.starts_with('#'));
    let mut results = Vec::new();
    for line in lines.filter_map(|line| line.strip_prefix("    sudo ")) {
        let line = line
            .replace("/var/lib/mqbridge", text(&setup.path().join("state")))
            .replace("/var/backups", text(setup.path()));
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["systemctl", "stop", "mqbridge"] => assert!(bridge.take().is_none_or(|it| it.stop().success())),
            ["systemctl", "start", "mqbridge"] => *bridge = Some(setup.spawn()),
            ["mqbridge", ref words @ ..] => results.push(run(&setup.config(), words)),
            _ => assert!(Command::new("sh").args(["-c", &line]).status().unwrap().success(), "{line}"),
        }
    }
    results
}

#[test]
fn the_manual_backs_up_restores_and_salvages() {
    let (uri, queue) = (SharedBroker::uri().unwrap(), unique("backup"));
    let setup = setup(&queue);
    let mut bridge = Some(setup.spawn());
    deliver(bridge.as_ref().unwrap().address, &orders(1..=2000));
    let [(0, said)] = &follow("## Back up", &setup, &mut bridge)[..] else { panic!("the backup has failed") };
    assert!(said.contains("2000 messages"), "{said}");
    deliver(bridge.as_ref().unwrap().address, &orders(2001..=2010));

    let identity = succeeds(&setup.config(), &["id"]);
    let results = follow("## Restore", &setup, &mut bridge);
    assert!(matches!(&results[..], [(0, said)] if said.contains("2000 messages")), "{results:?}");
    assert_eq!(bridge.as_ref().unwrap().wait_for_event("store_restored")["count"], 2000);
    assert_eq!(succeeds(&setup.config(), &["id"]), identity);

    assert!(bridge.take().unwrap().stop().success());
    zero_pages_of(&setup.path().join("state/store.redb"), 500);
    let damaged = setup.spawn();
    let export = setup.path().join("export");
    fails(&setup.config(), &["queue", "export", r"private$\orders", text(&export)], "mqbridge store salvage");
    fails(&setup.config(), &["store", "backup", text(&setup.path().join("mqbridge.tar"))], "mqbridge store salvage");
    damaged.wait_for_event("store_damaged");
    assert!(succeeds(&setup.config(), &["status"]).starts_with("problem: the store is damaged"));
    damaged.kill();
    runtime().block_on(async { Publisher::connect(&uri).await.declare(&queue, None).await });
    setup.edit(NO_BROKER, &uri);
    let results = follow("## A damaged store", &setup, &mut bridge);
    let [(1, verified), (0, salvaged)] = &results[..] else { panic!("{results:?}") };
    for said in [verified, salvaged] {
        assert!(said.contains(r"private$\orders: 1997 intact, 3 lost, 0 may repeat"), "{said}");
    }
    let arrived = runtime().block_on(async { Publisher::connect(&uri).await.take(&queue, 1997).await });
    let expected = orders(1..=2000).into_iter().filter(|order| !(499..=501).contains(&order.id().ordinal));
    assert!(
        expected
            .zip(&arrived)
            .all(|(order, it)| (order.id().ordinal, &order.properties.body[..]) == (it.ordinal(), it.body()))
    );
    assert!(arrived.iter().all(ReceivedDelivery::redelivered), "they come from a backup");
    assert!(files_below(&setup.path().join("state")).iter().any(|file| text(file).contains("store.redb.damaged-")));
    assert!(bridge.unwrap().stop().success());
}

/// A backup reads the file under a pin, which ends when another reader runs into the damage.
#[test]
fn the_bridge_reports_damage_when_it_ends_a_pin() {
    let setup = setup("pinned");
    let bridge = setup.spawn();
    deliver(bridge.address, &orders(1..=200));
    assert!(bridge.stop().success());
    zero_pages_of(&setup.path().join("state/store.redb"), 100);
    let _damaged = setup.spawn();
    let export = setup.path().join("export");
    let end = eventually("the store is reopened during a pin", || {
        let socket = UnixStream::connect(setup.path().join("admin.sock")).unwrap();
        let mut answers = BufReader::new(&socket).lines();
        let mut ask = |line: &str| -> Value {
            writeln!(&socket, "{line}").unwrap();
            serde_json::from_str(&answers.next().unwrap().unwrap()).unwrap()
        };
        ask(r#"{"command":"store-pin"}"#).get("begin")?;
        fails(&setup.config(), &["queue", "export", r"private$\orders", text(&export)], "mqbridge store salvage");
        Some(ask(r#"{"end":true}"#)).filter(|end| end["ok"]["held"] == false)
    });
    assert_eq!(end["ok"]["damaged"], true);
}

/// Each round restores an earlier state and sends one message to a receiver that drops known IDs.
#[test]
fn windows_accepts_new_messages_after_any_state_rollback() {
    for delivery in ["recoverable", "transactional"] {
        let (uri, queue, windows) =
            (SharedBroker::uri().unwrap(), unique("back"), ReferenceReceiver::start(OrderAckMode::AtOnce));
        let back = return_route(&queue, DESTINATION, "", &format!("delivery = '{delivery}'\ndead_letter = false"));
        let setup = Setup::with_broker(&uri, RETURNING, &[("back", &back)]);
        fs::write(setup.path().join("directory.toml"), windows.directory()).unwrap();
        let runtime = runtime();
        let publisher = runtime.block_on(Publisher::connect(&uri));
        runtime.block_on(publisher.declare(&queue, None));
        let restore = "rm -r state; $0 store restore b.tar --config mqbridge.toml";
        let rounds = [
            "",
            "$0 store backup b.tar --config mqbridge.toml; cp -a state copy",
            restore,
            restore,
            "rm -r state; cp -a copy state",
            "mv state/store.redb aside",
            "rm state/store.*",
            "rm state/store.*; $0 init --config mqbridge.toml",
        ];
        for (number, script) in (1_u32..).zip(rounds) {
            let mut shell = Command::new("sh");
            let done = shell.args(["-ec", script, env!("CARGO_BIN_EXE_mqbridge")]).current_dir(setup.path()).output();
            assert!(done.as_ref().unwrap().status.success(), "{done:?}");
            let bridge = setup.spawn();
            runtime.block_on(publisher.publish(&queue, lapin::BasicProperties::default(), &number.to_be_bytes()));
            until(script, || windows.state().highest == number || windows.state().discarded > 0);
            assert!(bridge.stop().success());
            assert_eq!(windows.state().accepted, (1..=number).collect::<Vec<_>>(), "{delivery}: {script}");
        }
    }
}

#[test]
fn a_backup_under_load_has_every_message_that_was_acknowledged_before_it() {
    let setup = setup("q");
    let (bridge, file) = (setup.spawn(), setup.path().join("b.tar"));
    deliver(bridge.address, &orders(1..=500));
    let (later, address) = (orders(501..=6000), bridge.address);
    let counts = std::thread::scope(|scope| {
        let sending = scope.spawn(|| deliver(address, &later));
        let mut counts = Vec::new();
        while counts.is_empty() || !sending.is_finished() && counts.len() < 100 {
            succeeds(&setup.config(), &["store", "verify"]);
            let said = succeeds(&setup.config(), &["store", "backup", text(&file), "--json"]);
            counts.push(serde_json::from_str::<Value>(&said).unwrap()["messages"].as_u64().unwrap());
        }
        counts
    });
    assert!(counts[0] >= 500 && counts.is_sorted(), "{counts:?}");
    let elsewhere = tempfile::tempdir().unwrap();
    let config = elsewhere.path().join("mqbridge.toml");
    succeeds(&config, &["store", "restore", text(&file)]);
    let restored = BridgeProcess::start(&config);
    let peeked = succeeds(&config, &["queue", "peek", r"private$\orders", "--limit", "10000", "--json"]);
    let labels = serde_json::from_str::<Vec<Value>>(&peeked).unwrap().into_iter().map(|row| row["label"].clone());
    assert!(labels.eq((1..=*counts.last().unwrap()).map(|number| Value::from(format!("message {number}")))));
    assert!(restored.stop().success() && bridge.stop().success());
}

#[test]
fn a_backup_has_keys_secrets_and_added_certificates_and_is_restored_on_an_empty_machine() {
    let (setup, outside) = (setup("q"), tempfile::tempdir().unwrap());
    let (config, secret, file) = (setup.config(), outside.path().join("rabbit.uri"), outside.path().join("b.tar"));
    fs::write(&secret, NO_BROKER).unwrap();
    fs::set_permissions(&secret, fs::Permissions::from_mode(0o600)).unwrap();
    let main = fs::read_to_string(&config).unwrap();
    fs::write(&config, main.replace(&format!("uris = [\"{NO_BROKER}\"]"), &format!("uri_file = '{}'", text(&secret))))
        .unwrap();
    let certificate = setup.path().join("win01.der");
    succeeds(&config, &["init"]);
    succeeds(&config, &["key", "new-cert"]);
    fs::copy(setup.path().join("state/qm-cert.der"), &certificate).unwrap();
    succeeds(&config, &["key", "rotate"]);
    succeeds(&config, &["directory", "add-machine", "a0c5c6a0-3c1e-4b53-9f4e-2f3c0d6f1b7a", "--name", "win01"]);
    succeeds(&config, &["directory", "add-cert", "win01", text(&certificate)]);
    let is_root = fs::metadata(&config).unwrap().uid() == 0;
    for file in files_below(&setup.path().join("state")).iter().filter(|_| is_root) {
        chown(file, Some(10_001), Some(10_001)).unwrap();
    }
    let described = || {
        let is_rebuilt = |file: &PathBuf| file.file_stem().is_some_and(|stem| stem == "store");
        let files = files_below(setup.path()).into_iter().chain([secret.clone()]).filter(|file| !is_rebuilt(file));
        let describe = |file: PathBuf| {
            (fs::metadata(&file).map(|it| (it.mode(), it.uid())).unwrap(), fs::read(&file).unwrap(), file)
        };
        files.map(describe).collect::<Vec<_>>()
    };
    let before = described();
    assert!(before.len() >= 9, "identity, two keys, two certificates and four files of configuration");
    succeeds(&config, &["store", "backup", text(&file)]);
    assert_eq!(fs::metadata(&file).unwrap().mode() & 0o777, 0o600);
    let listed = Command::new("tar").arg("-tf").arg(&file).output().unwrap();
    assert!(listed.status.success() && listed.stderr.is_empty() && listed.stdout.ends_with(b"state/store.redb\n"));

    fs::remove_dir_all(setup.path()).unwrap();
    fs::remove_file(&secret).unwrap();
    succeeds(&config, &["store", "restore", text(&file)]);
    assert!(described() == before);
    succeeds(&config, &["check"]);
    fs::remove_file(setup.path().join("state/store.redb")).unwrap();
    succeeds(&config, &["init"]);
    let owner = |name: &str| fs::metadata(setup.path().join("state").join(name)).unwrap().uid();
    assert_eq!(owner("store.redb"), owner("identity"));

    fs::remove_dir_all(setup.path().join("state")).unwrap();
    fs::write(&secret, "amqp://rotated").unwrap();
    assert!(
        succeeds(&config, &["store", "restore", text(&file)]).contains(&format!("did not restore {}", text(&secret)))
    );
    assert_eq!(fs::read_to_string(&secret).unwrap(), "amqp://rotated");
}

#[test]
fn failed_store_commands_change_nothing() {
    let setup = setup("q");
    let (config, file, bridge) = (setup.config(), setup.path().join("b.tar"), setup.spawn());
    deliver(bridge.address, &orders(1..=50));
    succeeds(&config, &["store", "backup", text(&file)]);
    fails(&config, &["store", "restore", text(&file)], "in use by a running bridge");
    fails(&config, &["store", "salvage"], "Stop the bridge first");
    assert!(bridge.stop().success());
    fails(&config, &["store", "restore", text(&file)], "is not empty");
    fails(&config, &["store", "backup", text(&config)], "is not a backup");
    fails(&config, &["store", "restore", text(&config)], "is not a file made by");

    // A backup that fails for lack of space leaves the earlier backup intact.
    let (good, before) = (fs::read(&file).unwrap(), files_below(setup.path()));
    let script = "trap '' XFSZ; ulimit -f 100; exec \"$0\" store backup \"$1\" --config \"$2\"";
    let output = Command::new("sh")
        .args(["-c", script, env!("CARGO_BIN_EXE_mqbridge"), text(&file), text(&config)])
        .output()
        .unwrap();
    assert!(
        output.status.code() == Some(1) && String::from_utf8_lossy(&output.stderr).contains("cannot write"),
        "{output:?}"
    );
    assert!(fs::read(&file).unwrap() == good && files_below(setup.path()) == before);

    let find = |what: &[u8]| good.windows(what.len()).position(|window| window == what).unwrap();
    let changed = |at: usize| [&good[..at], b"\xFF\xFF", &good[at + 2..]].concat();
    let cut = [600, 3000, good.len() / 2, good.len() - 2000].map(|length| good[..length].to_vec());
    for damaged in
        [find(b"PRIVATE KEY"), find(b"order 000007"), find(b"\"members\""), 130].map(changed).into_iter().chain(cut)
    {
        let elsewhere = tempfile::tempdir().unwrap();
        fs::write(&file, damaged).unwrap();
        fails(&elsewhere.path().join("etc/mqbridge.toml"), &["store", "restore", text(&file)], "damaged");
        assert_eq!(fs::read_dir(elsewhere.path()).unwrap().count(), 0);
    }
}

#[test]
fn only_a_backup_needs_the_whole_configuration_and_half_a_restore_does_not_start() {
    let setup = setup("q");
    let (config, file, state) = (setup.config(), setup.path().join("b.tar"), setup.path().join("state"));
    succeeds(&config, &["init"]);
    succeeds(&config, &["store", "backup", text(&file)]);
    let main = fs::read_to_string(&config).unwrap();
    fs::write(&config, main.replace("\"json\"", "\"${MQBRIDGE_UNSET}\"")).unwrap();
    assert_eq!(run(&config, &["store", "backup", text(&file)]).0, 78);
    succeeds(&config, &["store", "verify"]);
    succeeds(&config, &["store", "salvage"]);
    for doubtful in [main.replace("\"state\"", "\"${MQBRIDGE_UNSET}\""), main.replace("state_dir", "stat_dir")] {
        fs::write(&config, doubtful).unwrap();
        assert_eq!(run(&config, &["store", "verify"]).0, 78);
    }

    fs::write(&config, &main).unwrap();
    fs::remove_dir_all(&state).unwrap();
    fs::create_dir(&state).unwrap();
    fs::write(state.join("store.redb.restoring"), "half").unwrap();
    fails(&config, &["run"], "a restore is running or was interrupted");
    fails(&config, &["init"], "a restore is running or was interrupted");
    succeeds(&config, &["store", "restore", text(&file)]);
    assert!(setup.spawn().stop().success());
}

#[test]
fn progress_is_shown_on_a_terminal_only() {
    let setup = setup("q");
    succeeds(&setup.config(), &["init"]);
    let backup = format!("'{}' store backup b.tar --config mqbridge.toml", env!("CARGO_BIN_EXE_mqbridge"));
    for (program, flags, more, is_terminal) in [("script", "-qec", &["/dev/null"][..], true), ("sh", "-c", &[], false)]
    {
        let mut command = Command::new(program);
        command.args([flags, &backup]).args(more).current_dir(setup.path()).env("TERM", "xterm").env_remove("NO_COLOR");
        let output = command.output().unwrap();
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(output.status.success() && said.contains(" 0 messages, ") == is_terminal, "{program}: {said:?}");
    }
}

#[test]
fn a_store_of_a_later_format_fails_the_check_and_is_not_salvaged() {
    let setup = setup("q");
    succeeds(&setup.config(), &["init"]);
    let database = redb::Database::open(setup.path().join("state/store.redb")).unwrap();
    let transaction = database.begin_write().unwrap();
    transaction.open_table(redb::TableDefinition::<&str, u64>::new("meta")).unwrap().insert("version", 99).unwrap();
    transaction.commit().unwrap();
    drop(database);
    let (code, said) = run(&setup.config(), &["check"]);
    assert!(code == 78 && said.contains("in format 99"), "{code}: {said}");
    eventually("no child of another test has the file's lock", || {
        let (code, said) = run(&setup.config(), &["store", "salvage"]);
        (!said.contains("in use")).then(|| assert!(code == 1 && said.contains("in format 99"), "{code}: {said}"))
    });
}

#[test]
fn a_conversion_is_announced_and_a_backup_keeps_the_old_format() {
    for (state, _) in upgrade_fixtures::STATES {
        let (setup, format) = (setup("q"), u64::from(state.as_bytes()[7] - b'0'));
        upgrade_fixtures::unpack(state, setup.path());
        let (config, file, store) = (setup.config(), setup.path().join("b.tar"), setup.path().join("state/store.redb"));
        let (bytes, announcement) = (fs::read(&store).unwrap(), format!("from format {format} to format 5"));
        assert!(succeeds(&config, &["check"]).contains(&announcement), "{state}");
        succeeds(&config, &["store", "backup", text(&file)]);
        assert!(fs::read(&store).unwrap() == bytes, "{state}: neither command changes the store");
        fs::remove_dir_all(setup.path().join("state")).unwrap();
        succeeds(&config, &["store", "restore", text(&file)]);
        let verified: Value = serde_json::from_str(&succeeds(&config, &["store", "verify", "--json"])).unwrap();
        let messages = upgrade_fixtures::manifest(state).values().map(Vec::len).sum::<usize>();
        assert_eq!((&verified["format"], &verified["messages"]), (&format.into(), &messages.into()), "{state}");
        let bridge = setup.spawn();
        assert_eq!(bridge.count("store_converting"), 1, "{state}");
        assert!(!succeeds(&config, &["check"]).contains("from format"));
        assert!(bridge.stop().success());
    }
}
