//! Tools that check the PowerShell scripts, the C# examples, the build for Windows and the GitHub workflows. Each function installs its
//! package if it is missing.

use std::path::PathBuf;
use std::process::Command;

use crate::TestkitError;
use crate::conda::CondaPackage;
use crate::install::run_installer;

/// Returns the path of `pwsh`.
pub fn powershell() -> Result<PathBuf, TestkitError> {
    Ok(installed(&CondaPackage("powershell=7.6"))?.join("bin/pwsh"))
}

/// Returns the path of `dotnet`, with the SDK.
pub fn dotnet() -> Result<PathBuf, TestkitError> {
    Ok(installed(&CondaPackage("dotnet-sdk=10"))?.join("lib/dotnet/dotnet"))
}

/// Returns the path of `actionlint`.
pub fn actionlint() -> Result<PathBuf, TestkitError> {
    Ok(installed(&CondaPackage("actionlint=1.7"))?.join("bin/actionlint"))
}

/// Adds the standard library for Windows to the Rust toolchain, and returns the name of the target.
pub fn windows_target() -> Result<&'static str, TestkitError> {
    let target = "x86_64-pc-windows-msvc";
    run_installer(Command::new("rustup").args(["target", "add", target]))?;
    Ok(target)
}

fn installed(package: &CondaPackage) -> Result<PathBuf, TestkitError> {
    package.install_if_missing()?;
    package.prefix()
}
