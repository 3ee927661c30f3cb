//! `mqbridge version`.

use clap::Args;
use serde_json::json;

use super::context::{CommandContext, Exit};
use super::output::CommandOutput;
use crate::config::connector::KINDS;
use crate::features;
pub(crate) use crate::version::{COMMIT, RELEASE, VERSION};

/// Arguments of `version`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct VersionArgs {
    /// Print one JSON object
    #[arg(long)]
    pub json: bool,
}

/// Runs `mqbridge version`, which prints the version, commit and features.
pub(crate) fn run(args: &VersionArgs, context: &mut CommandContext<'_>) -> Exit {
    let missing = features::missing();
    let features: Vec<_> = KINDS.iter().map(|kind| kind.name).filter(|name| !missing.contains(name)).collect();
    let json = json!({ "version": RELEASE, "commit": COMMIT, "features": features, "built_without": missing });
    let without = if missing.is_empty() { String::new() } else { format!("built without: {}\n", missing.join(", ")) };
    let text = format!("mqbridge {VERSION}\nfeatures: {}\n{without}", features.join(", "));
    CommandOutput::new(text, json).print(args.json, context.out);
    Exit::Done
}
