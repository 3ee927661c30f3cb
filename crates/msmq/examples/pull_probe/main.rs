//! Empties test queues on a Windows machine, and reports how the machine treats a remote reader:
//! `cargo run --features remote --example pull_probe -- --help`.
//!
//! A line that begins with a number answers that open point of `docs/development/windows-tests.md`.

mod arguments;
mod checks;
mod reader;
mod report;

use std::io::{self, Write};
use std::process::ExitCode;

use self::arguments::{Arguments, USAGE};
use self::reader::Reader;
use self::report::Report;

type Failure = Box<dyn std::error::Error>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> io::Result<ExitCode> {
    run(std::env::args().skip(1), |name| std::env::var(name).ok(), &mut io::stdout()).await.map(ExitCode::from)
}

/// Returns the exit code.
pub(crate) async fn run(
    words: impl Iterator<Item = String>,
    environment: impl Fn(&str) -> Option<String>,
    out: &mut dyn Write,
) -> io::Result<u8> {
    let arguments = match Arguments::parse(words, environment) {
        Ok(arguments) => arguments,
        Err(why) => return writeln!(out, "{why}\n\n{USAGE}").map(|()| 2),
    };
    let mut report = Report::new(out);
    if let Err(why) = probe(&arguments, &mut report).await {
        report.failure("stopped", why)?;
    }
    Ok(report.has_failures().into())
}

/// Stops at the first error that no check expects, so a refused password is never sent again.
async fn probe(arguments: &Arguments, report: &mut Report<'_>) -> Result<(), Failure> {
    for (index, queue) in arguments.queues.iter().enumerate() {
        let reader = Reader::new(arguments, queue);
        report.fact("queue", &queue.name)?;
        if index == 0 {
            checks::logins(&reader, report).await?;
        }
        let Some(folder) = &arguments.folder else { break };
        checks::receiving(&reader, folder, report).await?;
    }
    Ok(())
}
