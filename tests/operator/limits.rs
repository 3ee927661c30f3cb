//! Input of any size gets a short refusal that names the limit.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::harness::process::program;
use crate::harness::setup::Builder;

/// Returns the program with 1.5 GB of address space, so that it can't read everything first.
fn mqbridge(arguments: &[&str]) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"ulimit -v 1500000 && exec "$0" "$@""#]).arg(program()).args(arguments);
    shell
}

/// Creates a sparse file of 3 GiB.
fn huge_file(folder: &Path, beginning: &str) -> PathBuf {
    let path = folder.join("huge");
    let mut file = File::create(&path).unwrap();
    file.write_all(beginning.as_bytes()).unwrap();
    file.set_len(3 << 30).unwrap();
    path
}

fn assert_refused(command: &mut Command, words: &str) -> String {
    let output = command.output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.code().is_some_and(|code| code != 0) && text.contains(words), "{command:?}: {text}");
    text
}

#[test]
fn an_export_with_an_endless_line_is_refused() {
    let setup = Builder::new().build();
    let header = r#"{"format":"mqbridge queue export","version":1,"queue":"q","queue_manager":"m","exported_at":""}"#;
    let file = huge_file(setup.path(), &format!("{header}\n"));
    let mut import = mqbridge(&["queue", "import", "orders"]);
    assert_refused(import.arg(file).arg("--config").arg(setup.config()), "longer than the limit of 1 GiB");
}

#[test]
fn a_huge_body_or_extension_is_refused_from_a_file_and_from_standard_input() {
    let folder = tempfile::tempdir().unwrap();
    let file = huge_file(folder.path(), "");
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port().to_string();
    for flag in ["--body-file", "--extension-file"] {
        for (path, name) in [(file.as_path(), "huge"), (Path::new("-"), "standard input")] {
            let mut send = mqbridge(&["send", "--to", r"DIRECT=TCP:127.0.0.1\private$\q", "--port", &port, flag]);
            let words = format!("{name} can't be read: it is larger than the limit of 4 MiB");
            assert_refused(send.arg(path).stdin(File::open(&file).unwrap()), &words);
        }
    }
}

#[test]
fn of_60000_unknown_keys_the_text_shows_50_and_json_has_all() {
    let setup = Builder::new().build();
    let keys: Vec<_> = (0..60_000).map(|number| format!("k{number} = 1\n")).collect();
    let valid = fs::read_to_string(setup.config()).unwrap();
    fs::write(setup.config(), keys.concat() + &valid).unwrap();
    let mut check = mqbridge(&["check", "--config"]);
    let text = assert_refused(check.arg(setup.config()), "more; at most 50 problems are shown");
    assert_eq!(text.matches("unknown key").count(), 50);
    assert!(text.contains("60000 errors"), "{text}");
    let json: Value = serde_json::from_slice(&check.arg("--json").output().unwrap().stdout).unwrap();
    assert!(json["problems"].as_array().unwrap().len() >= 60_000);
}

#[test]
fn a_reload_shows_and_logs_50_problems() {
    let setup = Builder::with_broker("amqp://127.0.0.1:1").build();
    let bridge = setup.spawn();
    let keys: Vec<_> = (0..60).map(|number| format!("k{number} = 1\n")).collect();
    let valid = fs::read_to_string(setup.config()).unwrap();
    fs::write(setup.config(), keys.concat() + &valid).unwrap();
    let mut reload = mqbridge(&["reload", "--config"]);
    let text = assert_refused(reload.arg(setup.config()), "more; at most 50 problems are shown");
    assert_eq!(text.matches("unknown key").count(), 50);
    fs::write(setup.config(), valid).unwrap();
    assert!(reload.output().unwrap().status.success());
    bridge.wait_for_event("config_reloaded");
    assert_eq!(bridge.count("config_not_reloaded"), 50);
}
