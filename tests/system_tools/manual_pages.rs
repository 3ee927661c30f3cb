//! mandoc and groff accept the manual pages.

use std::fs;
use std::process::Command;

use crate::harness::process::mqbridge;

#[test]
fn every_command_has_a_manual_page_that_passes_the_linters() {
    let Some(()) = testkit::require("mandoc", testkit::install_manual_judges_if_missing()) else { return };
    let folder = tempfile::tempdir().unwrap();
    assert!(mqbridge(&["man"]).arg(folder.path()).output().unwrap().status.success());
    assert!(folder.path().join("mqbridge-queue-list.1").is_file());
    for entry in fs::read_dir(&folder).unwrap() {
        let file = entry.unwrap().path();
        let name = file.display();
        let checked = Command::new("mandoc").args(["-T", "lint", "-W", "warning"]).arg(&file).output().unwrap();
        let said = String::from_utf8_lossy(&checked.stdout).into_owned();
        // The date is omitted to keep the pages reproducible, and the `br` macros come from the library.
        let faults = said.lines().filter(|line| !line.contains("missing date") && !line.contains("macro: br"));
        assert_eq!(faults.collect::<Vec<_>>(), [""; 0], "{name}");
        let checked = Command::new("groff").args(["-man", "-Tutf8", "-ww", "-z"]).arg(&file).output().unwrap();
        let complaints = String::from_utf8_lossy(&checked.stderr);
        assert!(checked.status.success() && complaints.is_empty(), "{name}: {} {complaints}", checked.status);
    }
}
