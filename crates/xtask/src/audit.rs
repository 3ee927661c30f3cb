//! `cargo xtask audit`: checks the dependencies with cargo-deny, and how other packages resolve ours.

use std::process::Command;

use testkit::PackagingTools;

use crate::command::{self, TaskError, succeeds};
use crate::dependents;
use crate::report::Report;

pub(crate) fn run(report: &mut Report) -> Result<(), TaskError> {
    report.step("the benchmark shares the release build", dependents::benchmark_shares_the_release_build)?;
    report.step("msmq resolves by git URL", dependents::resolve_by_git_url)?;
    let title = "licences, sources, duplicate and banned crates";
    let Some(program) = report.require(title, "cargo-deny", PackagingTools::cargo_deny()) else { return Ok(()) };
    let check = |arguments: &[&str]| {
        command::run(Command::new(&program).args(["--log-level", "error", "check"]).args(arguments))
    };
    report.step(title, || check(&["bans", "licenses", "sources"]))?;
    let title = "security advisories (RustSec)";
    if !succeeds(Command::new(&program).args(["--log-level", "off", "fetch", "db"])) {
        report.skip(title, "rustsec-database", &"`cargo deny fetch db` cannot download it");
        return Ok(());
    }
    report.step(title, || check(&["--disable-fetch", "advisories"]))
}
