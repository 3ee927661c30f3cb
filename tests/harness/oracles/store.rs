//! Invariants of store recovery: any file can be verified, and a salvaged store is intact.

use std::ffi::OsString;
use std::fs;
use std::path::Path;

use mqbridge::internals::commands::{Cli, CommandContext, Exit};

pub fn store(input: &[u8]) {
    let home = tempfile::tempdir().unwrap();
    let config = home.path().join("mqbridge.toml");
    fs::write(&config, "[queue_manager]\nname = 'bridge01'\nstate_dir = '.'\n").unwrap();
    fs::write(home.path().join("store.redb"), input).unwrap();
    let (verified, said) = run("verify", &config);
    assert!(matches!(verified, Exit::Done | Exit::Failed), "{said}");
    let (salvaged, said) = run("salvage", &config);
    if !said.contains("another program") && !said.contains("later version") {
        assert_eq!(salvaged, Exit::Done, "{said}");
        let (verified, said) = run("verify", &config);
        assert_eq!(verified, Exit::Done, "{said}");
    }
}

fn run(command: &str, config: &Path) -> (Exit, String) {
    let words = ["mqbridge", "store", command, "--config"].map(OsString::from).into_iter().chain([config.into()]);
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let mut route_context =
        CommandContext { out: &mut out, err: &mut err, environment: &|_| None, now: jiff::Timestamp::UNIX_EPOCH };
    let exit = Cli::from_arguments(words).unwrap().execute(&Ok(()), &mut route_context);
    (exit, String::from_utf8([out, err].concat()).unwrap())
}
