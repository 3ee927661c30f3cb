//! From an empty folder to a working bridge: `new`, the default of `--config`, `declare`, `[addresses]`, and the manual's
//! walkthroughs.

mod addresses;
mod config_file;
mod declare;
mod new;
mod online;
pub(crate) mod terminal;
mod walkthrough;

#[test]
fn getting_started_works_word_for_word() {
    testkit::install_jq_if_missing().unwrap();
    walkthrough::run("getting-started.md");
}

#[test]
fn security_modes_work_word_for_word() {
    walkthrough::run("security-modes.md");
}

#[test]
fn signed_messages_work_word_for_word() {
    walkthrough::run("signatures.md");
}

#[test]
fn the_replay_of_misaddressed_messages_works_word_for_word() {
    walkthrough::run("queues.md");
}

#[test]
fn two_bridges_work_word_for_word() {
    walkthrough::run("cluster.md");
}
