//! The program's argument parser. [`Cli`] and its parts are public and therefore fixed; new flags and commands go here.

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::Path;

use clap::{Args, CommandFactory, FromArgMatches};

use super::config_file::{self, DefaultFile};
use super::key_pair::KeyPairArgs;
use super::new::NewArgs;
use super::queue::remote::RemotePeekArgs;
use super::queue::replay::ReplayArgs;
use super::receive::ReceiveArgs;
use super::route::PullImportArgs;
use super::store::StoreArgs;
use super::tap::TapArgs;
use super::{Cli, Command, Exit};

const KEY: &str = "key";
const NEW: &str = "new";
const QUEUE: &str = "queue";
const RECEIVE: &str = "receive";
const ROUTE: &str = "route";
const STORE: &str = "store";
const TAP: &str = "tap";

/// A parsed command line.
#[derive(Debug)]
pub struct Invocation {
    pub(super) action: Action,
}

#[derive(Debug)]
pub(super) enum Action {
    Released(Command),
    KeyPair(KeyPairArgs),
    New(NewArgs),
    PullImport(PullImportArgs),
    Receive(ReceiveArgs),
    RemotePeek(RemotePeekArgs),
    Replay(ReplayArgs),
    Store(StoreArgs),
    Tap(TapArgs),
}

impl Invocation {
    /// All commands and flags. The parser, the manual pages and the completions are built from it.
    pub fn definition() -> clap::Command {
        let released = Cli::command().mut_subcommands(|command| match command.get_name() {
            KEY => KeyPairArgs::augment(command),
            QUEUE => ReplayArgs::augment(RemotePeekArgs::augment(command)),
            ROUTE => PullImportArgs::augment(command),
            _ => command,
        });
        let beside = |name| released.find_subcommand(name).map_or(0, clap::Command::get_display_order);
        let added = [
            NewArgs::augment_args(clap::Command::new(NEW)).display_order(beside("run")),
            ReceiveArgs::augment_args(clap::Command::new(RECEIVE)).display_order(beside("send")),
            TapArgs::augment_args(clap::Command::new(TAP)).display_order(beside("status")),
            StoreArgs::augment_args(clap::Command::new(STORE)).display_order(beside("queue")),
        ];
        config_file::document(released.subcommands(added))
    }

    /// Parses a command line. Prints help, version or a usage error, and then returns the exit code.
    ///
    /// The default of `--config` depends on `MQBRIDGE_CONFIG` and on which files exist.
    pub fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<Self, Exit> {
        let default_file = DefaultFile::find(std::env::var_os(config_file::VARIABLE), Path::new("."));
        let mut definition = default_file.apply(Self::definition());
        let matches = definition.try_get_matches_from_mut(arguments).map_err(|error| report(&error))?;
        if let Some(hint) = default_file.hint(&matches) {
            let _ = writeln!(io::stderr(), "mqbridge: {hint}");
        }
        let action = match matches.subcommand() {
            Some((KEY, matches)) if let Some(args) = KeyPairArgs::of(matches) => Ok(Action::KeyPair(args)),
            Some((QUEUE, matches)) if let Some(args) = RemotePeekArgs::of(matches) => Ok(Action::RemotePeek(args)),
            Some((QUEUE, matches)) if let Some(args) = ReplayArgs::of(matches) => Ok(Action::Replay(args)),
            Some((ROUTE, matches)) if let Some(args) = PullImportArgs::of(matches) => Ok(Action::PullImport(args)),
            Some((NEW, matches)) => NewArgs::from_arg_matches(matches).map(Action::New),
            Some((RECEIVE, matches)) => ReceiveArgs::from_arg_matches(matches).map(Action::Receive),
            Some((TAP, matches)) => TapArgs::from_arg_matches(matches).map(Action::Tap),
            Some((STORE, matches)) => StoreArgs::from_arg_matches(matches)
                .map(|args| Action::Store(args.with_assumed_config(default_file.is_assumed(matches)))),
            _ => Command::from_arg_matches(&matches).map(Action::Released),
        };
        Ok(Self { action: action.map_err(|error| report(&error.format(&mut definition)))? })
    }
}

impl From<Command> for Invocation {
    fn from(command: Command) -> Self {
        Self { action: Action::Released(command) }
    }
}

pub(super) fn report(error: &clap::Error) -> Exit {
    // A closed pipe does not change the exit code.
    let _ = error.print();
    if error.use_stderr() { Exit::Usage } else { Exit::Done }
}
