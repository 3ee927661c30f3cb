//! From an empty folder to a working bridge: the default of `--config`, `declare`, `[addresses]`, and the manual's
//! walkthroughs.

mod addresses;
mod config_file;
mod declare;
mod online;
mod walkthrough;

#[test]
fn getting_started_works_word_for_word() {
    testkit::install_jq_if_missing().unwrap();
    walkthrough::run("getting-started.md");
}

#[test]
fn both_security_modes_and_signatures_work_word_for_word() {
    walkthrough::run("security-modes.md");
}

#[test]
fn a_migration_and_its_way_back_work_word_for_word() {
    walkthrough::run("migrating.md");
}

#[test]
fn the_replay_of_misaddressed_messages_works_word_for_word() {
    walkthrough::run("troubleshooting.md");
}

#[test]
fn two_bridges_work_word_for_word() {
    walkthrough::run("cluster.md");
}
