//! `cargo xtask audit`: checks the dependencies with cargo-deny, and how other packages resolve ours.

use std::process::Command;

use crate::command::{TaskError, cargo, succeeds};
use crate::report::Report;
use crate::{dependents, tool};

pub(crate) fn run(report: &mut Report) -> Result<(), TaskError> {
    tool::install_cargo_subcommand("deny")?;
    report.step("licences, sources, duplicate and banned crates", || {
        cargo(&["deny", "--log-level", "error", "check", "bans", "licenses", "sources"])
    })?;
    report.step("the benchmark shares the release build", dependents::benchmark_shares_the_release_build)?;
    report.step("every package resolves by git URL", dependents::resolve_by_git_url)?;
    let title = "security advisories (RustSec)";
    if !succeeds(Command::new("cargo").args(["deny", "--log-level", "off", "fetch", "db"])) {
        report.skip(title, "rustsec-database", &"`cargo deny fetch db` cannot download it");
        return Ok(());
    }
    report.step(title, || cargo(&["deny", "--log-level", "error", "check", "--disable-fetch", "advisories"]))
}
