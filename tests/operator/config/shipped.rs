//! The shipped configuration files are valid. `tests/documentation` checks the defaults that they state.

use std::fs;
use std::path::{Path, PathBuf};

use mqbridge::internals::config;

use super::{ConfigFiles, ROUTE};

fn shipped() -> Vec<PathBuf> {
    let config = Path::new(env!("CARGO_MANIFEST_DIR")).join("config");
    let examples = fs::read_dir(config.join("examples")).unwrap().map(|entry| entry.unwrap().path());
    std::iter::once(config.clone()).chain(examples).map(|dir| dir.join("mqbridge.toml")).collect()
}

#[test]
fn every_shipped_configuration_is_valid() {
    let files = shipped();
    assert!(files.len() >= 4, "{files:?}");
    for file in files {
        let passwords = |name: &str| match name {
            "SERVICEBUS_CONNECTION_STRING" => {
                Some("Endpoint=sb://127.0.0.1;SharedAccessKeyName=a;SharedAccessKey=b".to_owned())
            }
            _ => name.ends_with("_PASSWORD").then(|| "s3cret".to_owned()),
        };
        match config::load(&file, passwords) {
            Ok(config) => {
                assert_eq!(config.warnings, [], "{}", file.display());
                assert!(!config.routes.is_empty(), "{}", file.display());
            }
            Err(problems) => panic!("{problems}"),
        }
    }
}

/// Only systemd creates `/run/mqbridge`, so a socket there would keep `mqbridge run` from starting in a terminal.
#[test]
fn the_main_files_for_an_installation_are_valid_and_have_the_socket_in_the_state_directory() {
    for file in ["packaging/debian/mqbridge.toml", "config/mqbridge.toml"] {
        let main = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).unwrap();
        let config = ConfigFiles::new(&main).with("routes/orders.toml", ROUTE).with_nothing_wrong();
        assert_eq!(config.admin.socket, config.queue_manager.state_dir.join("admin.sock"), "{file}");
    }
}

/// Keys keep their names, and valid files stay valid.
#[test]
fn the_files_of_the_last_release_are_still_valid() {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/upgrade/config");
    let nothing = |_: &str| None;
    let config = config::load(&released.join("mqbridge.toml"), nothing).unwrap();
    assert_eq!((config.warnings.as_slice(), config.routes.len()), (&[] as &[config::Problem], 1));
    // Also enable the keys that are commented out.
    let all = |name: &str| {
        let text = fs::read_to_string(released.join(name)).unwrap();
        let is_key = |line: &str| line.starts_with('#') && !line.starts_with("# ") && line.len() > 1;
        text.lines().map(|line| if is_key(line) { &line[1..] } else { line }).collect::<Vec<_>>().join("\n")
    };
    let (main, orders, replies) = (all("mqbridge.toml"), all("routes/orders.toml"), all("routes/replies.toml"));
    assert!(main.contains("\nquota = ") && orders.contains("\nstrict_order = "));
    let files = ConfigFiles::new(&main).with("routes/orders.toml", &orders).with("routes/replies.toml", &replies);
    let problems = files.problems();
    // The changelog says to delete this key.
    let gone: Vec<_> = problems.iter().filter(|problem| problem.contains("unknown key")).collect();
    assert!(matches!(gone[..], [only] if only.contains("log.style")), "{gone:#?}");
}
