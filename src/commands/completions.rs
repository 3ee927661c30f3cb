//! `mqbridge completions`.

use clap::Args;
use clap_complete::{Shell, generate};

use super::Invocation;
use super::surroundings::{Exit, Surroundings};

/// Arguments of `completions`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct CompletionsArgs {
    /// The shell
    #[arg(value_name = "SHELL", value_enum)]
    pub shell: Shell,
}

/// `completions`: what a shell has to know to complete our command line.
pub fn run(args: &CompletionsArgs, surroundings: &mut Surroundings<'_>) -> Exit {
    // Into memory first: a reader that is gone must not end in a panic.
    let mut script = Vec::new();
    generate(args.shell, &mut Invocation::definition(), "mqbridge", &mut script);
    let _ = surroundings.out.write_all(&script);
    Exit::Done
}
