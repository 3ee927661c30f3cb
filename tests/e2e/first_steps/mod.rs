//! From an empty folder to a working bridge: `new`, the default of `--config`, `declare`, `[addresses]`, and the manual's
//! walkthroughs.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::disallowed_methods,
    missing_docs,
    reason = "tests fail by panicking, and run in real time"
)]

mod addresses;
mod config_file;
mod declare;
mod new;
#[path = "../support/process.rs"]
mod process;
#[path = "../support/shell.rs"]
mod shell;
mod terminal;
mod walkthrough;

#[test]
fn getting_started_works_word_for_word() {
    walkthrough::run("getting-started.md");
}

#[test]
fn security_modes_work_word_for_word() {
    walkthrough::run("security-modes.md");
}
