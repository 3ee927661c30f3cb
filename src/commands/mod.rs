//! The command line. Each command has a file or folder with its arguments, logic and output.

pub(crate) mod check;
mod cli;
pub(crate) mod completions;
mod config_file;
pub(crate) mod configuration;
pub(crate) mod context;
pub(crate) mod decode;
pub(crate) mod directory;
mod files;
mod format_name;
mod help;
mod highlight;
pub(crate) mod id;
pub(crate) mod init;
pub(crate) mod key;
mod layout;
pub(crate) mod man;
mod new;
pub(crate) mod output;
mod printed_body;
mod problem_report;
mod progress;
mod pulling_route;
pub(crate) mod queue;
mod receive;
pub(crate) mod reload;
pub(crate) mod route;
pub(crate) mod run;
pub(crate) mod send;
pub(crate) mod status;
mod store;
mod tap;
pub(crate) mod version;

use std::io;
use std::process::ExitCode;

pub use self::cli::{Cli, Command};
pub use self::context::{CommandContext, Exit};
use self::highlight::Highlighted;
use crate::daemon;

/// Runs the command that the arguments of the process name.
pub fn main() -> ExitCode {
    let shielded = daemon::shield_memory();
    let mut context = CommandContext {
        out: &mut Highlighted::new(io::stdout()),
        err: &mut Highlighted::new(io::stderr()),
        environment: &|name| std::env::var(name).ok(),
        now: jiff::Timestamp::now(),
    };
    Cli::from_arguments(std::env::args_os()).map_or_else(|exit| exit, |cli| cli.execute(&shielded, &mut context)).into()
}
