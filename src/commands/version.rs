//! `mqbridge version`.

use clap::Args;
use serde_json::json;

use super::context::{CommandContext, Exit};
use super::output::CommandOutput;
use crate::config::connector::KINDS;
pub use crate::version::{COMMIT, RELEASE, VERSION};

/// Arguments of `version`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct VersionArgs {
    /// Print one JSON object
    #[arg(long)]
    pub json: bool,
}

/// Runs `mqbridge version`, which prints the version, commit and features.
pub fn run(args: &VersionArgs, context: &mut CommandContext<'_>) -> Exit {
    let (version, commit) = (RELEASE, COMMIT);
    let features = KINDS.map(|kind| kind.name);
    let json = json!({ "version": version, "commit": commit, "features": features });
    let text = format!("mqbridge {VERSION}\nfeatures: {}\n", features.join(", "));
    CommandOutput::new(text, json).print(args.json, context.out);
    Exit::Done
}
