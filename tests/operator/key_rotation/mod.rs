//! Key rotation loses no messages. These tests use the real process, its commands and SIGHUP. No broker is running, so
//! accepted messages stay in the store.

mod commands;
mod memory;
mod overlap;
mod reload;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use mqbridge::security::PrivateKey;
use test_support::process::{NO_BROKER, mqbridge, route};
use test_support::setup::Setup;

/// Returns a site that accepts encrypted messages for `private$\orders`.
fn setup(process: &str) -> Setup {
    let setup = Setup::with_broker(NO_BROKER, process, &[("orders", &route("orders", "orders", "orders", "", ""))]);
    setup.edit("level = \"info\"", "level = \"debug\"");
    setup
}

/// A command with this setup's configuration: exit code, stdout, stderr.
fn run(setup: &Setup, arguments: &[&str]) -> (i32, String, String) {
    let config = setup.config();
    let is_without = arguments.starts_with(&["key", "new"]);
    let with = if is_without { &[][..] } else { &["--config", config.to_str().unwrap()] };
    let arguments = [arguments, with].concat();
    let output = mqbridge(&arguments).current_dir(setup.path()).output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

/// Runs a command that must succeed and returns its stdout.
fn done(setup: &Setup, arguments: &[&str]) -> String {
    let (code, out, err) = run(setup, arguments);
    assert_eq!(code, 0, "{arguments:?}: {err}");
    out
}

fn state(setup: &Setup, file: &str) -> PathBuf {
    setup.path().join("state").join(file)
}

fn key(path: &Path) -> PrivateKey {
    PrivateKey::from_pem(&fs::read_to_string(path).unwrap()).unwrap()
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o7777
}
