//! The documented PowerShell commands parse.

use std::fs;
use std::process::{Command, Stdio};

use test_support::pages;

#[test]
fn every_block_of_powershell_parses_in_version_5() {
    let Some(powershell) = testkit::require("powershell", testkit::powershell()) else { return };
    let folder = tempfile::tempdir().unwrap();
    let mut files = Vec::new();
    for page in pages::all() {
        for block in page.blocks.iter().filter(|block| block.language == "powershell") {
            let file = folder.path().join(format!("{}-{}.ps1", page.name().replace('/', "-"), block.line));
            fs::write(&file, &block.text).unwrap();
            files.push(file);
        }
    }
    assert!(files.len() > 8, "only {} were found", files.len());
    let mut check = Command::new(powershell);
    check.args(["-NoProfile", "-NonInteractive", "-File", "tests/e2e/pilot/syntax.ps1"]).args(files);
    check.env("HOME", folder.path()).env("POWERSHELL_TELEMETRY_OPTOUT", "1");
    let output = check.env("DOTNET_SYSTEM_GLOBALIZATION_INVARIANT", "1").stdin(Stdio::null()).output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success() && said.is_empty(), "{said}");
}
