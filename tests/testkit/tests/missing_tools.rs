//! What becomes of a test whose tool is missing.
#![cfg(test)]

use std::process::Command;
use std::{env, fs};

use testkit::{Mono, SKIP_FILE_VARIABLE, ScratchDir};

const TEST: &str = "a_test_without_its_tool_fails_unless_a_runner_counts_the_skip";
const IS_CHILD: &str = "MQBRIDGE_TEST_IS_CHILD";

#[test]
fn a_test_without_its_tool_fails_unless_a_runner_counts_the_skip() {
    if env::var_os(IS_CHILD).is_some() {
        assert!(testkit::require("mono", Mono::installed()).is_none());
        return;
    }
    let empty = ScratchDir::new("no-tools").unwrap();
    let mut child = Command::new(env::current_exe().unwrap());
    child.args(["--exact", TEST]).env(IS_CHILD, "1").env("TMPDIR", empty.path()).env("MQBRIDGE_TEST_NO_INSTALL", "1");

    let plain = child.env_remove(SKIP_FILE_VARIABLE).output().unwrap();
    let printed = String::from_utf8([plain.stdout, plain.stderr].concat()).unwrap();
    assert!(!plain.status.success() && printed.contains("this test needs mono: "), "{printed}");

    let skips = empty.path().join("skips");
    assert!(child.env(SKIP_FILE_VARIABLE, &skips).output().unwrap().status.success());
    let recorded = fs::read_to_string(skips).unwrap();
    assert!(recorded.contains("\tmono\t") && recorded.contains("cargo xtask tools"), "{recorded}");
}
