//! `mqbridge version`.

use clap::Args;
use serde_json::json;

use super::context::{CommandContext, Exit};
use super::output::CommandOutput;
pub use crate::version::{COMMIT, RELEASE, VERSION};

/// Arguments of `version`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct VersionArgs {
    /// Print one JSON object
    #[arg(long)]
    pub json: bool,
}

/// The connector types that are built in.
const FEATURES: [&str; 2] = ["amqp091", "amqp10"];

/// Runs `mqbridge version`, which prints the version, commit and features.
pub fn run(args: &VersionArgs, context: &mut CommandContext<'_>) -> Exit {
    let (version, commit) = (RELEASE, COMMIT);
    let json = json!({ "version": version, "commit": commit, "features": FEATURES });
    let text = format!("mqbridge {VERSION}\nfeatures: {}\n", FEATURES.join(", "));
    CommandOutput::new(text, json).print(args.json, context.out);
    Exit::Done
}
