//! Every command of the program, and the function that runs it.
//!
//! [`Command`] and its arguments are released API and cannot grow. A new command is a variant of [`Action`]. A new flag
//! or subcommand of a released command is a skipped variant, and a row of [`EXTENSIONS`].

use std::io;

use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser};

use super::check::DetailedCheckArgs;
use super::context::{CommandContext, Exit, report_failure};
use super::directory::public_key::PublicKeyArgs;
use super::init::FirstStartArgs;
use super::key::{RetireArgs, retire};
use super::key_pair::{self, KeyPairArgs};
use super::new::{self, NewArgs};
use super::queue::job::QueueJob;
use super::queue::remote::RemotePeekArgs;
use super::receive::{self, ReceiveArgs};
use super::route::{ExplainRequest, PullImportArgs, RehearseArgs, ResendArgs};
use super::store::{self, StoreArgs};
use super::tap::{self, TapArgs};
use super::version::VERSION;
use super::{
    ABOUT, AFTER_HELP, BuiltInConnectors, Command, check, completions, decode, directory, help, id, init, key, man,
    queue, reload, route, run, send, status, version,
};

/// What a command line asks for. The help text of a variant is the documentation of its arguments' type.
#[derive(Debug, Parser)]
#[command(name = "mqbridge", version = VERSION, about = ABOUT, long_about = None, after_help = AFTER_HELP)]
pub(super) enum Action {
    #[command(flatten)]
    Released(Command),
    New(NewArgs),
    Receive(ReceiveArgs),
    Tap(TapArgs),
    Store(StoreArgs),

    #[command(skip)]
    FirstStart(FirstStartArgs),
    #[command(skip)]
    KeyPair(KeyPairArgs),
    #[command(skip)]
    ForcedRetire(RetireArgs),
    #[command(skip)]
    PublicKey(PublicKeyArgs),
    #[command(skip)]
    Explain(ExplainRequest),
    #[command(skip)]
    PullImport(PullImportArgs),
    #[command(skip)]
    RemotePeek(RemotePeekArgs),
    #[command(skip)]
    QueueJob(QueueJob),
    #[command(skip)]
    Rehearse(RehearseArgs),
    #[command(skip)]
    Resend(ResendArgs),
    #[command(skip)]
    DetailedCheck(DetailedCheckArgs),
}

/// Flags or a subcommand that are added to a released command.
struct Extension {
    command: &'static str,
    augment: fn(clap::Command) -> clap::Command,
    /// Returns the action if the command's arguments use the extension.
    parse: fn(&ArgMatches) -> Option<Action>,
}

const EXTENSIONS: &[Extension] = &[
    Extension {
        command: "check",
        augment: DetailedCheckArgs::augment,
        parse: |check| DetailedCheckArgs::of(check).map(Action::DetailedCheck),
    },
    Extension {
        command: "init",
        augment: FirstStartArgs::augment,
        parse: |init| FirstStartArgs::of(init).map(Action::FirstStart),
    },
    Extension { command: "key", augment: KeyPairArgs::augment, parse: |key| KeyPairArgs::of(key).map(Action::KeyPair) },
    Extension { command: "key", augment: retire::augment, parse: |key| retire::forced(key).map(Action::ForcedRetire) },
    Extension {
        command: "directory",
        augment: PublicKeyArgs::augment,
        parse: |directory| PublicKeyArgs::of(directory).map(Action::PublicKey),
    },
    Extension {
        command: "route",
        augment: ExplainRequest::augment,
        parse: |route| ExplainRequest::of(route).map(Action::Explain),
    },
    Extension {
        command: "queue",
        augment: RemotePeekArgs::augment,
        parse: |queue| RemotePeekArgs::of(queue).map(Action::RemotePeek),
    },
    Extension {
        command: "queue",
        augment: QueueJob::augment,
        parse: |queue| QueueJob::of(queue).map(Action::QueueJob),
    },
    Extension {
        command: "route",
        augment: PullImportArgs::augment,
        parse: |route| PullImportArgs::of(route).map(Action::PullImport),
    },
    Extension {
        command: "route",
        augment: RehearseArgs::augment,
        parse: |route| RehearseArgs::of(route).map(Action::Rehearse),
    },
    Extension {
        command: "route",
        augment: ResendArgs::augment,
        parse: |route| ResendArgs::of(route).map(Action::Resend),
    },
];

fn extensions_of(command: &str) -> impl Iterator<Item = &'static Extension> {
    EXTENSIONS.iter().filter(move |extension| extension.command == command)
}

impl Action {
    /// Returns all commands, with their extensions.
    pub(super) fn definition() -> clap::Command {
        help::in_groups(Self::command().mut_subcommands(|command| {
            let name = command.get_name().to_owned();
            extensions_of(&name).fold(command, |command, extension| (extension.augment)(command))
        }))
    }

    /// Reads the action from a command line that matched [`Self::definition`].
    pub(super) fn of(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let extended = matches
            .subcommand()
            .and_then(|(name, matches)| extensions_of(name).find_map(|extension| (extension.parse)(matches)));
        extended.map_or_else(|| Self::from_arg_matches(matches), Ok)
    }

    pub(super) fn run(
        self,
        built_in: &BuiltInConnectors,
        shielded: &io::Result<()>,
        context: &mut CommandContext<'_>,
    ) -> Exit {
        match self {
            Self::Released(command) => run_released(command, built_in, shielded, context),
            Self::New(args) => new::run(&args, context),
            Self::Receive(args) => wait_for(async |world| receive::run(&args, world).await, context),
            Self::Tap(args) => wait_for(async |world| tap::run(&args, world).await, context),
            Self::Store(args) => wait_for(async |world| store::run(args, world).await, context),
            Self::FirstStart(args) => args.run(context),
            Self::KeyPair(args) => key_pair::run(&args, context),
            Self::ForcedRetire(args) => retire::run(&args, true, context),
            Self::PublicKey(args) => wait_for(async |world| args.run(world).await, context),
            Self::Explain(request) => wait_for(async |world| route::run_explain(&request, world).await, context),
            Self::PullImport(args) => args.run(context),
            Self::RemotePeek(args) => wait_for(async |world| args.run(world).await, context),
            Self::QueueJob(args) => wait_for(async |world| args.run(world).await, context),
            Self::Rehearse(args) => wait_for(async |world| args.run(world).await, context),
            Self::Resend(args) => wait_for(async |world| args.run(world).await, context),
            Self::DetailedCheck(args) => {
                wait_for(async |world| args.run(built_in.make_connector, world).await, context)
            }
        }
    }
}

fn run_released(
    command: Command,
    built_in: &BuiltInConnectors,
    shielded: &io::Result<()>,
    context: &mut CommandContext<'_>,
) -> Exit {
    match command {
        Command::Run(args) => run::run(&args, built_in, shielded, context),
        Command::Check(args) => {
            wait_for(async |world| check::run(&args, built_in.make_connector, world).await, context)
        }
        Command::Init(args) => init::run(&args, context),
        Command::Id(args) => id::run(&args, context),
        Command::Send(args) => wait_for(async |world| send::run(*args, world).await, context),
        Command::Status(args) => wait_for(async |world| status::run(&args, world).await, context),
        Command::Reload(args) => wait_for(async |world| reload::run(&args, world).await, context),
        Command::Queue(args) => wait_for(async |world| queue::run(args, world).await, context),
        Command::Route(args) => wait_for(async |world| route::run(args, world).await, context),
        Command::Directory(args) => wait_for(async |world| directory::run(&args, world).await, context),
        Command::Key(args) => key::run(&args, context),
        Command::Decode(args) => decode::run(&args, context),
        Command::Completions(args) => completions::run(&args, context),
        Command::Man(args) => man::run(&args, context),
        Command::Version(args) => version::run(&args, context),
    }
}

/// Runs an async command on a single-threaded runtime.
fn wait_for<'a, 'w>(
    command: impl AsyncFnOnce(&'a mut CommandContext<'w>) -> Exit,
    context: &'a mut CommandContext<'w>,
) -> Exit {
    match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime.block_on(command(context)),
        Err(error) => report_failure(context, &format!("the runtime can't be started: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::Cli;

    fn parse(line: &str) -> Action {
        Action::of(&Action::definition().try_get_matches_from(line.split(' ')).unwrap()).unwrap()
    }

    #[test]
    fn the_definition_is_consistent() {
        Action::definition().debug_assert();
    }

    #[test]
    fn the_program_is_described_as_by_the_released_parser() {
        let describe = |mut command: clap::Command| {
            let texts = [command.get_about(), command.get_long_about(), command.get_after_help()];
            let texts = texts.map(|text| text.map(ToString::to_string));
            let needs = (command.is_subcommand_required_set(), command.is_arg_required_else_help_set());
            (texts, needs, command.render_version(), command.render_usage().to_string())
        };
        assert_eq!(describe(Action::definition()), describe(Cli::command()));
    }

    #[test]
    fn every_extension_names_a_released_command() {
        for Extension { command, .. } in EXTENSIONS {
            assert!(Cli::command().find_subcommand(command).is_some(), "{command}");
        }
    }

    #[test]
    fn an_extension_applies_only_when_it_is_used() {
        assert!(matches!(parse("mqbridge tap"), Action::Tap(_)));
        assert!(matches!(parse("mqbridge queue list"), Action::Released(Command::Queue(_))));
        assert!(matches!(parse("mqbridge queue peek q --remote"), Action::RemotePeek(_)));
        assert!(matches!(parse("mqbridge queue replay q"), Action::QueueJob(_)));
        assert!(Action::definition().try_get_matches_from(["mqbridge", "replay", "q"]).is_err());
    }
}
