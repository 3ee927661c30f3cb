//! `mqbridge reload`.

use std::path::Path;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use serde_json::json;

use super::configuration::{ConfigArgs, show};
use super::context::{CommandContext, Exit, report_failure};
use super::output::CommandOutput;
use crate::admin::client::{ControlError, ask};
use crate::admin::reload::ReloadReport;
use crate::admin::request::Request;
use crate::config::{self, LogLevel};

/// Arguments of `reload`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct ReloadArgs {
    /// The `--config` option. It only locates the control socket; the bridge reloads the file that it was started with.
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Print one JSON object
    #[arg(long)]
    pub json: bool,
    /// Only change the log level, until the next reload. No file is read
    #[arg(long, value_name = "LEVEL", value_parser = level())]
    pub log_level: Option<LogLevel>,
}

fn level() -> impl TypedValueParser<Value = LogLevel> {
    PossibleValuesParser::new(LogLevel::WORDS.map(|(word, _)| word)).try_map(|word| word.parse::<LogLevel>())
}

/// Runs `mqbridge reload`.
pub(crate) async fn run(args: &ReloadArgs, context: &mut CommandContext<'_>) -> Exit {
    let path = &args.config.config;
    // Only the socket path is needed here; the running bridge reports other errors.
    let Some(socket) = config::control_socket(path, context.environment) else {
        let problems = config::load(path, context.environment).err().unwrap_or_default();
        show(&problems, context.err);
        let _ = writeln!(
            context.err,
            "mqbridge: cannot determine the control socket from {}; nothing was applied",
            path.display()
        );
        return Exit::Configuration;
    };
    let done = match args.log_level {
        Some(level) => change_level(&socket, level, args.json, context).await,
        None => reload(&socket, args.json, context).await,
    };
    done.unwrap_or_else(|error| report_failure(context, &error))
}

async fn reload(socket: &Path, json: bool, context: &mut CommandContext<'_>) -> Result<Exit, ControlError> {
    let answer: ReloadReport = ask(socket, Request::Reload).await?;
    let out = if answer.taken || json { &mut *context.out } else { &mut *context.err };
    CommandOutput::new(answer.to_string(), json!(answer)).print(json, out);
    Ok(if answer.taken { Exit::Done } else { Exit::Configuration })
}

async fn change_level(
    socket: &Path,
    level: LogLevel,
    json: bool,
    context: &mut CommandContext<'_>,
) -> Result<Exit, ControlError> {
    let word = level.word();
    ask::<serde_json::Value>(socket, Request::LogLevel { level: word.to_owned() }).await?;
    let text = format!("the log level is {word} until the next reload\n");
    CommandOutput::new(text, json!({ "log_level": word })).print(json, context.out);
    Ok(Exit::Done)
}
