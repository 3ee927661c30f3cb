//! Cargo subcommands that tasks need.

use std::process::Command;

use testkit::TestkitError;

use crate::command::{headline, run, succeeds};

/// Installs `cargo-NAME` unless cargo lists that subcommand, and checks that it starts.
pub(crate) fn install_cargo_subcommand(name: &str) -> Result<(), TestkitError> {
    let program = format!("cargo-{name}");
    if !is_installed(name) {
        headline(&format!("installing {program}; this takes a few minutes, once"));
        // A debug build compiles in a quarter of the time and is fast enough.
        let mut install = Command::new("cargo");
        install.args(["install", "--quiet", "--locked", "--debug", &program]).env("CARGO_PROFILE_DEV_DEBUG", "false");
        if run(&mut install).is_err() {
            return Err(TestkitError::Missing { remedy: format!("`cargo install {program}`"), program });
        }
    }
    if succeeds(Command::new("cargo").args([name, "--version"])) {
        return Ok(());
    }
    let output = format!("{program} is installed but does not start");
    Err(TestkitError::Command { command: format!("cargo {name} --version"), output })
}

fn is_installed(name: &str) -> bool {
    Command::new("cargo").arg("--list").output().is_ok_and(|list| {
        String::from_utf8_lossy(&list.stdout).lines().any(|line| line.split_whitespace().next() == Some(name))
    })
}
