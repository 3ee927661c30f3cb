//! Runs a command line in the test process.

use std::ffi::OsString;

use mqbridge::internals::commands::{Cli, CommandContext, Exit};

/// Returns the exit code, standard output and standard error. The environment is empty.
pub fn run(arguments: &[&str]) -> (Exit, String, String) {
    let words = ["mqbridge"].iter().chain(arguments).map(OsString::from);
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let mut context =
        CommandContext { out: &mut out, err: &mut err, environment: &|_| None, now: jiff::Timestamp::now() };
    let exit = Cli::from_arguments(words).unwrap().execute(&Ok(()), &mut context);
    (exit, String::from_utf8(out).unwrap(), String::from_utf8(err).unwrap())
}
