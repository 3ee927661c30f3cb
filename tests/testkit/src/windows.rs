//! Tools that check the PowerShell scripts, the C# examples, the build for Windows and the GitHub workflows. Each function installs its
//! package if it is missing.

use std::path::PathBuf;

use crate::TestkitError;
use crate::conda::CondaPackage;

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

/// A sysroot with Rust's standard library for Windows. Its version must be that of `rust-toolchain.toml`.
pub fn windows_sysroot() -> Result<PathBuf, TestkitError> {
    installed(&CondaPackage("rust-std-x86_64-pc-windows-msvc=1.95.0"))
}

fn installed(package: &CondaPackage) -> Result<PathBuf, TestkitError> {
    package.install_if_missing()?;
    package.prefix()
}
