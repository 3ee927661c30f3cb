//! `mqbridge queue peek --remote`: shows the first message of a pulling route's queue on Windows, and leaves it there.

use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::{Arg, ArgAction, ArgMatches, Command, FromArgMatches, value_parser};
use serde_json::json;

use super::PeekArgs;
use crate::bridge::{PeekedMessage, QueueProbe};
use crate::commands::configuration::load_using;
use crate::commands::context::{CommandContext, Exit, report_failure};
use crate::commands::output::CommandOutput;
use crate::config::machines::PullSource;
use crate::config::problem::{Escaped, Quoted, suggestion};
use crate::config::{self, Secret, Settings};
use crate::identity::Identity;
use crate::mqqb::wire::Guid;
use crate::net::Clock;

const REMOTE: &str = "remote";
const SAVE: &str = "save";

/// Arguments of `queue peek --remote`.
#[derive(Debug)]
pub(in crate::commands) struct RemotePeekArgs {
    peek: PeekArgs,
    save: Option<PathBuf>,
}

impl RemotePeekArgs {
    /// Adds the flags to the command `queue`, whose released arguments have no fields for them.
    pub(in crate::commands) fn augment(queue: Command) -> Command {
        let remote = Arg::new(REMOTE).long(REMOTE).action(ArgAction::SetTrue).conflicts_with("limit").help(
            "QUEUE is a pulling route: show the first message of its queue on Windows, and leave it there. Needs no \
             running bridge",
        );
        let save = Arg::new(SAVE).long(SAVE).value_name("FILE").value_parser(value_parser!(PathBuf)).requires(REMOTE);
        let flags =
            [remote, save.help("With --remote: also write the message to this new file, for \"mqbridge decode\"")];
        queue
            .mut_subcommands(|command| if command.get_name() == "peek" { command.args(flags.clone()) } else { command })
    }

    /// Returns the arguments if the command is `queue peek --remote`.
    pub(in crate::commands) fn of(queue: &ArgMatches) -> Option<Self> {
        let peek = queue.subcommand_matches("peek").filter(|peek| peek.get_flag(REMOTE))?;
        Some(Self { peek: PeekArgs::from_arg_matches(peek).ok()?, save: peek.get_one(SAVE).cloned() })
    }

    pub(in crate::commands) async fn run(&self, context: &mut CommandContext<'_>) -> Exit {
        // Only the configuration tells whose login is needed. The second reading reports its errors.
        let path = &self.peek.config.config;
        let first = config::load_for(path, context.environment, &[]).ok();
        let route = first.as_ref().and_then(|config| find_route(config, self.peek.queue.trim()).ok());
        let login = route.map(|(_, source)| Secret::Machine(&source.machine.name));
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
        let (route, source) = find_route(config, self.peek.queue.trim())?;
        let first = probe_of(config).peek(source).await.map_err(|why| format!("route {route}: {why}"))?;
        let frame = first.map(|message| message.to_frame());
        let shown: Vec<_> = frame.iter().map(|frame| PeekedMessage::of_frame(frame, self.peek.body)).collect();
        let text: String = shown.iter().map(PeekedMessage::to_text).collect();
        CommandOutput::new(text, json!(shown)).print(self.peek.json, context.out);
        let remark = match (frame, &self.save) {
            (Some(_), None) => return Ok(()),
            (Some(frame), Some(file)) => {
                save(file, &frame).map_err(|error| format!("{} can't be written: {error}", file.display()))?;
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

/// Finds a pulling route by its name, or by its queue with or without `pull:`.
fn find_route<'a>(config: &'a Settings, name: &str) -> Result<(&'a str, &'a PullSource), String> {
    let wanted = name.to_lowercase();
    let is_it = |(route, source): &(&str, &PullSource)| {
        [(*route).to_owned(), source.queue_name(), source.origin()].iter().any(|it| it.to_lowercase() == wanted)
    };
    config.options.pulling_routes().find(is_it).ok_or_else(|| {
        let hint = suggestion(name, config.options.pulling_routes().map(|(route, _)| route), "there are");
        format!("{} is not a route with from.machine{hint}", Quoted(name))
    })
}

/// Returns a probe that presents itself to Windows as the bridge does.
pub(in crate::commands) fn probe_of(config: &Settings) -> QueueProbe {
    let manager = &config.queue_manager;
    // Before the first start there is no identity. Windows uses the GUID only to count its clients.
    let identity = Identity::open(&manager.state_dir, config.keys.private_key_file.as_deref());
    let client = identity.map_or_else(|_| Guid::derived(Guid::NULL, &manager.name), |identity| identity.guid);
    QueueProbe::new(client, manager.connect_timeout, Clock::start())
}

/// Writes a new file that only its owner can read, because it holds a body.
fn save(path: &Path, frame: &[u8]) -> io::Result<()> {
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let mut file = file.map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => io::Error::new(error.kind(), "the file already exists and is not replaced"),
        _ => error,
    })?;
    // A partial file would block the next attempt.
    file.write_all(frame).or_else(|error| fs::remove_file(path).and(Err(error)))
}
