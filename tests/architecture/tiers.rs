//! Plain `cargo test` installs no system package, and needs no tool but RabbitMQ.

use std::fs;
use std::path::Path;

use crate::source;

/// What a test writes to install a tool, or to use one that a fresh machine lacks.
#[rustfmt::skip]
const TOOLS: [&str; 13] = [
    "_if_missing(", "::installed(", "testkit::require", "Browser::running", "NetworkNamespace", "PrivateDomain",
    "SharedDomain", "PrivatePrometheus", "ProtonBroker", "ScapyServer", "newest_uri", "MQBRIDGE_TEST_PYTHON", "\"jq ",
];

fn tool_in(file: &Path) -> Option<&'static str> {
    let text = fs::read_to_string(file).unwrap();
    TOOLS.into_iter().find(|tool| text.contains(tool))
}

/// Returns whether the file belongs to a test target that plain `cargo test` runs.
fn runs_by_default(file: &Path) -> bool {
    let package = file.ancestors().find(|folder| folder.join("Cargo.toml").is_file()).unwrap();
    let Ok(below) = file.strip_prefix(package.join("tests")) else { return false };
    let name = below.iter().next().unwrap().to_str().unwrap().trim_end_matches(".rs");
    let manifest = fs::read_to_string(package.join("Cargo.toml")).unwrap();
    !manifest.contains(&format!("name = \"{name}\"\ntest = false"))
}

#[test]
fn a_test_that_needs_a_tool_is_in_a_target_with_test_false() {
    // These name tools without using them.
    let exempt = [file!(), "tests/testkit/tests/missing_tools.rs"];
    for file in ["tests", "crates", "connectors"].into_iter().flat_map(source::files) {
        if runs_by_default(&file) && !exempt.iter().any(|name| file.ends_with(name)) {
            assert_eq!(tool_in(&file), None, "{}", file.display());
        }
    }
}

#[test]
fn the_rule_sees_tools_and_targets() {
    let with_mono = Path::new("crates/bodies/tests/mono/formatters.rs");
    assert!(tool_in(with_mono).is_some() && !runs_by_default(with_mono));
    assert!(runs_by_default("crates/bodies/tests/bodies/wcf.rs".as_ref()));
    assert!(runs_by_default("tests/bridge/main.rs".as_ref()));
}
