//! `mqbridge completions`.

use clap::Args;
use clap_complete::{Shell, generate};

use super::Cli;
use super::context::{CommandContext, Exit};

/// Arguments of `completions`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct CompletionsArgs {
    /// The shell to generate completions for
    #[arg(value_name = "SHELL", value_enum)]
    pub shell: Shell,
}

/// Runs `mqbridge completions`, which prints a shell completion script.
pub(crate) fn run(args: &CompletionsArgs, context: &mut CommandContext<'_>) -> Exit {
    // Generate into memory first, because `generate` panics if the pipe is closed.
    let mut script = Vec::new();
    generate(args.shell, &mut Cli::definition(), "mqbridge", &mut script);
    let _ = context.out.write_all(&script);
    Exit::Done
}
