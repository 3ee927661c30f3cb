//! `mqbridge queue peek --remote`: shows the first message of a pulling route's queue on Windows, and leaves it there.

use std::path::PathBuf;

use clap::{Arg, ArgAction, ArgMatches, Command, FromArgMatches, value_parser};
use msmq::net::RemoteTrace;
use serde_json::json;

use super::PeekArgs;
use crate::bridge::PeekedMessage;
use crate::commands::configuration::load_using;
use crate::commands::context::{CommandContext, Exit, report_failure};
use crate::commands::files::write_new_private;
use crate::commands::output::CommandOutput;
use crate::commands::pulling_route::{RemoteTarget, probe_of};
use crate::config::problem::Escaped;
use crate::config::{Secret, Settings};

const REMOTE: &str = "remote";
const SAVE: &str = "save";
const OTHER_QUEUE: &str = "on-machine";

/// Arguments of `queue peek --remote`.
#[derive(Debug)]
pub(in crate::commands) struct RemotePeekArgs {
    peek: PeekArgs,
    save: Option<PathBuf>,
    other_queue: Option<String>,
}

impl RemotePeekArgs {
    /// Adds the flags to the command `queue`, whose released arguments have no fields for them.
    pub(in crate::commands) fn augment(queue: Command) -> Command {
        let remote = Arg::new(REMOTE).long(REMOTE).action(ArgAction::SetTrue).requires("queue");
        let remote = remote.conflicts_with_all(["limit", "conditions", "save_body"]).help(
            "QUEUE is a pulling route: show the first message of its queue on Windows, and leave it there. Needs no \
             running bridge. With a suffix, as in 'orders;journal', it shows that queue's journal or sub-queue",
        );
        let save = Arg::new(SAVE).long(SAVE).value_name("FILE").value_parser(value_parser!(PathBuf)).requires(REMOTE);
        let other = Arg::new(OTHER_QUEUE).long("queue").value_name("OTHER").requires(REMOTE);
        let flags = [
            remote,
            save.help("With --remote: also write the message to this new file, for \"mqbridge decode\""),
            other.help(
                "With --remote: look into this queue of the route's machine instead, such as 'system$;deadletter'",
            ),
        ];
        queue
            .mut_subcommands(|command| if command.get_name() == "peek" { command.args(flags.clone()) } else { command })
    }

    /// Returns the arguments if the command is `queue peek --remote`.
    pub(in crate::commands) fn of(queue: &ArgMatches) -> Option<Self> {
        let peek = queue.subcommand_matches("peek").filter(|peek| peek.get_flag(REMOTE))?;
        Some(Self {
            peek: PeekArgs::from_arg_matches(peek).ok()?,
            save: peek.get_one(SAVE).cloned(),
            other_queue: peek.get_one(OTHER_QUEUE).cloned(),
        })
    }

    pub(in crate::commands) async fn run(&self, context: &mut CommandContext<'_>) -> Exit {
        let path = &self.peek.config.config;
        let machine = RemoteTarget::machine_in(path, &self.peek.queue, context);
        let login = machine.as_deref().map(Secret::Machine);
        let config = match load_using(login.as_slice(), path, context) {
            Ok(config) => config,
            Err(exit) => return exit,
        };
        match self.peek(&config, context).await {
            Ok(()) => Exit::Done,
            Err(why) => report_failure(context, &why),
        }
    }

    async fn peek(&self, config: &Settings, context: &mut CommandContext<'_>) -> Result<(), String> {
        let target = RemoteTarget::find(config, &self.peek.queue, self.other_queue.as_deref());
        let RemoteTarget { route, source } = target.map_err(|why| why.to_string())?;
        let first = probe_of(config).peek(&source, &RemoteTrace::default()).await;
        let first = first.map_err(|why| format!("route {route}: {why}"))?;
        let frame = first.map(|message| message.to_frame());
        let shown: Vec<_> = frame.iter().map(|frame| PeekedMessage::of_frame(frame, self.peek.body)).collect();
        let text: String = shown.iter().map(PeekedMessage::to_text).collect();
        CommandOutput::new(text, json!(shown)).print(self.peek.json, context.out);
        let remark = match (frame, &self.save) {
            (Some(_), None) => return Ok(()),
            (Some(frame), Some(file)) => {
                write_new_private(file, &frame)
                    .map_err(|error| format!("{} can't be written: {error}", file.display()))?;
                format!("saved the message as {}", file.display())
            }
            (None, file) => format!(
                "{} is empty, or a reader has locked all its messages{}",
                source.origin(),
                if file.is_some() { "; nothing was saved" } else { "" }
            ),
        };
        // On standard error, so that programs can parse standard output.
        let _ = writeln!(context.err, "mqbridge: {}", Escaped(&remark));
        Ok(())
    }
}
