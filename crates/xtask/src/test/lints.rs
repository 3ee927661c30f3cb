//! The checks that run after the tests: Clippy, rustdoc, the public API, Ruff, mypy, cppcheck, dotnet format, the
//! GitHub workflows and the build for Windows.

use std::process::{Command, Stdio};

use super::output;
use crate::command::{TaskError, cargo_command, clock, command_line, root, spawn_error};
use crate::report::Report;
use crate::{api, python};

const WINDOWS: &str = "x86_64-pc-windows-msvc";

const PROTON_BROKER: &str = "tests/testkit/src/proton_broker";
const SCAPY_SERVER: &str = "tests/testkit/src/scapy_server";

/// The Python scripts that Ruff checks.
const PYTHON_SCRIPTS: [&str; 3] = ["tests/e2e/replies", PROTON_BROKER, SCAPY_SERVER];

pub(super) fn run() -> Report {
    let mut report = Report::default();
    let mut clippy =
        cargo_command(&["clippy", "--workspace", "--all-targets", "--keep-going", "--quiet", "--", "-Dwarnings"]);
    check(&mut report, "clippy", &mut clippy);
    let mut rustdoc = cargo_command(&["doc", "--workspace", "--all-features", "--no-deps", "--quiet"]);
    check(&mut report, "rustdoc", rustdoc.env("RUSTDOCFLAGS", "-D warnings"));
    report.check("public API", api::check());
    let name = "documentation tests";
    match run_quietly(name, &mut cargo_command(&["test", "--workspace", "--doc", "--quiet"])) {
        Ok(text) => report.merge(output::parse_documentation_tests(&text)),
        Err(error) => report.check(name, Err(error)),
    }
    match python::with_programs(&["ruff"], &["ruff==0.17.*"]) {
        Ok(folder) => {
            check(
                &mut report,
                "ruff",
                Command::new(folder.join("ruff")).args(["check", "--no-cache"]).args(PYTHON_SCRIPTS),
            );
        }
        Err(error) => report.skip("ruff", "ruff", &error),
    }
    match python::with_programs(&["mypy"], &["mypy==2.5.*"]) {
        Ok(folder) => {
            // This virtual environment sees neither Proton, which is a Debian package, nor Scapy.
            let options = ["--strict", "--ignore-missing-imports", "--cache-dir=/dev/null"];
            check(
                &mut report,
                "mypy",
                Command::new(folder.join("mypy")).args(options).args([PROTON_BROKER, SCAPY_SERVER]),
            );
        }
        Err(error) => report.skip("mypy", "mypy", &error),
    }
    if report.require("cppcheck", "cppcheck", testkit::install_cppcheck_if_missing()).is_some() {
        let options = ["--quiet", "--enable=warning,style,portability", "--platform=win64", "--error-exitcode=1"];
        check(&mut report, "cppcheck", Command::new("cppcheck").args(options).arg("tests/e2e/on_wine"));
        let options = options.map(|option| option.replace("win64", "unix64"));
        check(&mut report, "cppcheck for Linux", Command::new("cppcheck").args(options).arg("tests/e2e/swarm"));
    }
    if let Some(program) = report.require("dotnet format", "dotnet", testkit::dotnet()) {
        // The other analyzers and the compiler would need RabbitMQ's client from NuGet.
        let mut format = Command::new(program);
        format.args(["format", "whitespace", "examples/dotnet", "--folder", "--verify-no-changes"]);
        let settings = ["DOTNET_CLI_TELEMETRY_OPTOUT", "DOTNET_NOLOGO", "DOTNET_SYSTEM_GLOBALIZATION_INVARIANT"];
        check(&mut report, "dotnet format", format.envs(settings.map(|name| (name, "1"))));
    }
    if let Some(program) = report.require("workflows", "actionlint", testkit::actionlint()) {
        let workflows = ["release", "test", "windows"].map(|name| format!(".github/workflows/{name}.yml"));
        check(&mut report, "workflows", Command::new(program).args(workflows));
    }
    if let Some(sysroot) = report.require("msmq for Windows", "rust-std-windows", testkit::windows_sysroot()) {
        let mut build = cargo_command(&["check", "--quiet", "--package", "msmq", "--lib", "--examples"]);
        // With --target, cargo does not apply these flags to build scripts and macros.
        build
            .args(["--features", "remote", "--target", WINDOWS])
            .env("CARGO_ENCODED_RUSTFLAGS", format!("--sysroot={}", sysroot.display()));
        check(&mut report, "msmq for Windows", &mut build);
    }
    report
}

fn check(report: &mut Report, name: &str, command: &mut Command) {
    report.check(name, run_quietly(name, command).map(drop));
}

/// Runs a command and returns its output, which it prints only on failure.
fn run_quietly(name: &str, command: &mut Command) -> Result<String, TaskError> {
    let started = clock();
    let output = command.current_dir(root()).stdin(Stdio::null()).output();
    let output = output.map_err(|source| spawn_error(command, source))?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let seconds = started.elapsed().as_secs_f64();
    if output.status.success() {
        println!("{name:<24} passed ({seconds:.0} s)");
        return Ok(text);
    }
    println!("\n{text}\n{name:<24} failed ({seconds:.0} s)");
    Err(TaskError::Command { line: command_line(command), code: output.status.code() })
}
