//! A bridge without a broker, and the commands and files with which tests rotate its keys.

use std::fs;
use std::path::{Path, PathBuf};

use mqbridge::internals::security::PrivateKey;

use crate::harness::process::{NO_BROKER, mqbridge, route};
use crate::harness::setup::Setup;

const DIRECTORY: &str = "[directory]\nkind = \"file\"";

/// Returns a site that accepts encrypted messages for `private$\orders`.
pub fn setup(process: &str) -> Setup {
    let setup = Setup::with_broker(NO_BROKER, process, &[("orders", &route("orders", "orders", "orders", "", ""))]);
    setup.edit("level = \"info\"", "level = \"debug\"");
    setup
}

/// A command with this setup's configuration: exit code, stdout, stderr.
pub fn run(setup: &Setup, arguments: &[&str]) -> (i32, String, String) {
    let config = setup.config();
    let is_without = arguments.starts_with(&["key", "new"]);
    let with = if is_without { &[][..] } else { &["--config", config.to_str().unwrap()] };
    let arguments = [arguments, with].concat();
    let output = mqbridge(&arguments).current_dir(setup.path()).output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

/// Runs a command that must succeed and returns its stdout.
pub fn done(setup: &Setup, arguments: &[&str]) -> String {
    let (code, out, err) = run(setup, arguments);
    assert_eq!(code, 0, "{arguments:?}: {err}");
    out
}

pub fn state(setup: &Setup, file: &str) -> PathBuf {
    setup.path().join("state").join(file)
}

pub fn key(path: &Path) -> PrivateKey {
    PrivateKey::from_pem(&fs::read_to_string(path).unwrap()).unwrap()
}

/// Returns a site with a file directory, which is reloaded before the keys.
pub fn with_directory() -> Setup {
    let setup = setup(DIRECTORY);
    fs::write(setup.path().join("directory.toml"), "").unwrap();
    done(&setup, &["init"]);
    setup
}

pub fn locked(setup: &Setup) -> fs::File {
    let identity = fs::File::open(state(setup, "identity")).unwrap();
    identity.lock().unwrap();
    identity
}
