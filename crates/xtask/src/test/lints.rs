//! The checks that run before the tests: rustfmt, Clippy, rustdoc, Ruff, mypy, cppcheck, dotnet format, the
//! GitHub workflows and the build for Windows.

use std::process::Command;

use super::scope::Scope;
use crate::command::cargo_command;
use crate::report::Report;
use crate::{python, step};

const FOREST_SERVERS: &str = "tests/domain/forest_servers";
const JUDGE: &str = "tests/domain/judge";
const PROTON_BROKER: &str = "tests/testkit/src/proton_broker";
const SCAPY_SERVER: &str = "tests/testkit/src/scapy_server";
const TRANSPARENT_EXAMPLES: &str = "examples/transparent";
const TRANSPARENT_DRIVERS: &str = "tests/e2e/transparent_examples";

/// The Python scripts that Ruff checks.
const PYTHON_SCRIPTS: [&str; 8] = [
    "tests/e2e/converted_messages",
    "tests/e2e/replies",
    FOREST_SERVERS,
    JUDGE,
    PROTON_BROKER,
    SCAPY_SERVER,
    TRANSPARENT_EXAMPLES,
    TRANSPARENT_DRIVERS,
];

/// The name and folder of each project that `dotnet format` checks.
const CSHARP_PROJECTS: [(&str, &str); 6] = [
    ("orders", "examples/dotnet"),
    ("recipes", "tests/e2e/recipes"),
    ("schemas", "tests/e2e/schemas"),
    ("readers", "tests/e2e/text_readers"),
    ("transparent", TRANSPARENT_EXAMPLES),
    ("driver", TRANSPARENT_DRIVERS),
];

pub(super) fn run(scope: Scope) -> Report {
    let mut report = Report::default();
    check(&mut report, "formatting", &mut cargo_command(&["fmt", "--all", "--check"]));
    if scope < Scope::Ci {
        return report;
    }
    // `--all-targets` leaves out the targets with `test = false`, and overrides a pattern.
    for (name, targets) in [("clippy", "--all-targets"), ("clippy for the other tests", "--test=*")] {
        let mut clippy = cargo_command(&["clippy", "--workspace", targets, "--keep-going", "--", "-Dwarnings"]);
        check(&mut report, name, &mut clippy);
    }
    let lean = ["clippy", "--package", "mqbridge", "--no-default-features", "--", "-Dwarnings"];
    check(&mut report, "clippy for the lean build", &mut cargo_command(&lean));
    let mut rustdoc = cargo_command(&["doc", "--workspace", "--all-features", "--no-deps", "--lib"]);
    // With an example, Cargo selects the features of the tests, and reuses the libraries that Clippy has checked.
    rustdoc.args(["--bin", "xtask", "--example", "responder"]).env("RUSTDOCFLAGS", "-Dwarnings");
    check(&mut report, "rustdoc", &mut rustdoc);
    match python::linters() {
        Ok(folder) => {
            let mut ruff = Command::new(folder.join("ruff"));
            check(&mut report, "ruff", ruff.args(["check", "--no-cache"]).args(PYTHON_SCRIPTS));
            let mut mypy = Command::new(folder.join("mypy"));
            // This virtual environment has none of the packages that the scripts import.
            mypy.args(["--strict", "--ignore-missing-imports", "--cache-dir=/dev/null"]);
            check(&mut report, "mypy", mypy.args([PROTON_BROKER, SCAPY_SERVER, TRANSPARENT_EXAMPLES]));
        }
        Err(error) => {
            report.skip("ruff", "ruff", &error);
            report.skip("mypy", "mypy", &error);
        }
    }
    if report.require("cppcheck", "cppcheck", testkit::install_cppcheck_if_missing()).is_some() {
        let options = ["--quiet", "--enable=warning,style,portability", "--platform=win64", "--error-exitcode=1"];
        check(&mut report, "cppcheck", Command::new("cppcheck").args(options).arg("tests/e2e/on_wine"));
        let options = options.map(|option| option.replace("win64", "unix64"));
        check(&mut report, "cppcheck for Linux", Command::new("cppcheck").args(options).arg("tests/e2e/swarm"));
    }
    if let Some(program) = report.require("dotnet format", "dotnet", testkit::dotnet()) {
        // The other analyzers and the compiler would need RabbitMQ's client from NuGet.
        for (name, folder) in CSHARP_PROJECTS {
            let mut format = Command::new(&program);
            format.args(["format", "whitespace", folder, "--folder", "--verify-no-changes"]);
            let settings = ["DOTNET_CLI_TELEMETRY_OPTOUT", "DOTNET_NOLOGO", "DOTNET_SYSTEM_GLOBALIZATION_INVARIANT"];
            check(&mut report, &format!("dotnet format {name}"), format.envs(settings.map(|name| (name, "1"))));
        }
    }
    if let Some(program) = report.require("workflows", "actionlint", testkit::actionlint()) {
        let workflows = ["release", "test", "windows"].map(|name| format!(".github/workflows/{name}.yml"));
        check(&mut report, "workflows", Command::new(program).args(workflows));
    }
    if let Some(target) = report.require("msmq for Windows", "rust-std-windows", testkit::windows_target()) {
        let mut build = cargo_command(&["check", "--package", "msmq", "--lib", "--examples"]);
        check(&mut report, "msmq for Windows", build.args(["--features", "remote", "--target", target]));
    }
    report
}

fn check(report: &mut Report, name: &str, command: &mut Command) {
    report.check(name, step::run(name, command).map(drop));
}
