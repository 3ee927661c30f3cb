//! The tree of commands, and the function that runs each.

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::Path;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use super::check::{self, CheckArgs};
use super::completions::{self, CompletionsArgs};
use super::config_file::{self, DefaultFile};
use super::configuration::JsonArgs;
use super::context::{CommandContext, Exit, report_failure};
use super::decode::{self, DecodeArgs};
use super::directory::{self, DirectoryArgs};
use super::init::{self, InitArgs};
use super::key::{self, KeyArgs};
use super::man::{self, ManualArgs};
use super::new::{self, NewArgs};
use super::output::TextOnly;
use super::queue::{self, QueueArgs};
use super::receive::{self, ReceiveArgs};
use super::reload::{self, ReloadArgs};
use super::route::{self, RouteArgs};
use super::run::{self, RunArgs};
use super::send::{self, SendArgs};
use super::status::{self, StatusArgs};
use super::store::{self, StoreArgs};
use super::tap::{self, TapArgs};
use super::version::{self, VERSION, VersionArgs};
use super::{help, id};

const ABOUT: &str = "An MSMQ queue manager for Linux that bridges to RabbitMQ";
const AFTER_HELP: &str = "\
Begin with:
  mqbridge new
  mqbridge run -c mqbridge.toml

Exit codes: 0 done, 1 failed, 2 usage, 78 configuration.";

/// A parsed command line.
#[derive(Debug, Parser)]
#[command(name = "mqbridge", version = VERSION, about = ABOUT, long_about = None, after_help = AFTER_HELP)]
#[command(arg_required_else_help = true)]
pub struct Cli {
    /// The command to run.
    #[command(subcommand)]
    pub command: Command,
}

/// The top-level commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run the bridge in the foreground
    ///
    /// SIGTERM finishes the messages in progress and stops the bridge. A second SIGTERM stops it at once. SIGHUP does the same as
    /// "mqbridge reload".
    #[command(after_help = "Example:\n  mqbridge run --config /etc/mqbridge/mqbridge.toml")]
    Run(RunArgs),

    /// Show all problems of a configuration, and list its routes
    ///
    /// The command reads the configuration, the files that it names and the state directory. It changes nothing. Ports
    /// and disks are not checked. Exits with 0 if there are no errors, and with 78 if there are.
    #[command(
        after_help = "Examples:\n  mqbridge check\n  mqbridge check --verbose\n  mqbridge check --config /etc/mqbridge/mqbridge.toml --online"
    )]
    Check(CheckArgs),

    /// Create the state directory, the identity and the key
    ///
    /// Existing files stay as they are. "mqbridge run" also creates what is missing.
    #[command(after_help = "Examples:\n  mqbridge init --config /etc/mqbridge/mqbridge.toml\n  \
                            mqbridge init --if-new --record /srv/mqbridge/identity.record\n  \
                            mqbridge init --id c778ca24-7c5a-4060-80c0-aeee428d53ae")]
    Init(InitArgs),

    /// Show the GUID, the names and the public keys of this queue manager
    #[command(after_help = "Examples:\n  mqbridge id --config /etc/mqbridge/mqbridge.toml\n  \
                            mqbridge id --json | jq -r '.public_keys[0].pem'")]
    Id(JsonArgs),

    /// Send a message to an MSMQ queue, and wait for the acknowledgment
    ///
    /// The command needs no configuration and no running bridge. Receivers also acknowledge messages that they refuse. Add
    /// --wait-final to find out whether the message is in its queue. Without it, exit code 0 means that the receiver has stored
    /// or refused the message.
    #[command(after_help = "Examples:\n  \
        mqbridge send --to 'DIRECT=OS:bridge01\\private$\\orders' --label order --body '<order id=\"17\"/>' --wait-final\n  \
        mqbridge send --to 'DIRECT=TCP:10.1.2.3\\private$\\orders' --body-file order.xml --delivery express --count 1000\n  \
        mqbridge send --to 'DIRECT=OS:bridge01\\private$\\orders' --body secret --sign alice.pem,alice.der --sender S-1-5-21-1-2-3-1104 --encrypt aes256,bridge01.pem")]
    Send(Box<SendArgs>),

    /// Show routes, queues, sessions and connectors of the running bridge
    #[command(
        after_help = "Examples:\n  mqbridge status --config /etc/mqbridge/mqbridge.toml\n  mqbridge status --json\n  \
                            mqbridge status --keys"
    )]
    Status(StatusArgs),

    /// Apply a changed configuration to the running bridge
    ///
    /// The bridge reads the main file, routes, directory, keys and certificates again. It applies all changes, or none if there
    /// is an error. Routes that have not changed keep running. Exits with 0 if the new configuration is in force, with 78 if it
    /// has errors, and with 1 if the bridge does not answer. SIGHUP does the same.
    #[command(after_help = "Examples:\n  mqbridge reload --config /etc/mqbridge/mqbridge.toml\n  \
                            mqbridge reload --json | jq -r '.problems[].shown'\n  mqbridge reload --log-level debug")]
    Reload(ReloadArgs),

    /// Find, replay and delete failed messages, and manage the queues of the running bridge
    ///
    /// A failed message is one that the bridge holds because it could not accept, forward or deliver it. Each has a
    /// route and a reason. Begin with "mqbridge queue failed".
    #[command(
        arg_required_else_help = true,
        after_help = "Examples:\n  mqbridge queue failed\n  mqbridge queue peek orders --body\n  \
                      mqbridge queue purge failed --where id=order-17\n  mqbridge queue replay orders"
    )]
    Queue(QueueArgs),

    /// Explain or rehearse a route, import a machine's queues, or resend after a takeover
    #[command(
        arg_required_else_help = true,
        after_help = "Example:\n  mqbridge route explain 'DIRECT=OS:bridge01\\private$\\orders' --label invoice"
    )]
    Route(RouteArgs),

    /// Manage users, machines and queues, and register the bridge in Active Directory
    ///
    /// These commands need no running bridge.
    #[command(
        arg_required_else_help = true,
        after_help = "Examples:\n  mqbridge directory check --config /etc/mqbridge/mqbridge.toml\n  \
                      mqbridge directory show --json"
    )]
    Directory(DirectoryArgs),

    /// Show, create, rotate and retire the keys and the certificate of this queue manager
    ///
    /// These commands need no running bridge. A running bridge uses the changes after "mqbridge reload".
    #[command(
        arg_required_else_help = true,
        after_help = "Examples:\n  mqbridge key show --config /etc/mqbridge/mqbridge.toml\n  mqbridge key rotate\n  \
                      mqbridge key retire --former 1"
    )]
    Key(KeyArgs),

    /// Show the MSMQ packets in a capture, in raw bytes or in hex text
    ///
    /// Captures are pcap or pcapng files. The command reassembles their connections and marks missing bytes. Hex text is plain
    /// digits, or a dump from xxd, hexdump or Wireshark. The command checks each signature against the certificate in the message.
    /// Exits with 1 if a packet is incomplete or can't be decoded.
    #[command(after_help = "Examples:\n  mqbridge decode packet.bin\n  mqbridge decode msmq.pcapng | less\n  \
                            mqbridge decode --report pilot-report.pcapng\n  \
                            tcpdump -U -w - tcp port 1801 | mqbridge decode -\n  \
                            mqbridge decode msmq.pcap --json | jq '.[] | select(.kind == \"UserMessage\") | .properties.label'")]
    Decode(DecodeArgs),

    /// Print the completion script for a shell
    #[command(after_help = "Examples:\n  \
        mqbridge completions bash > /usr/share/bash-completion/completions/mqbridge\n  \
        mqbridge completions zsh > /usr/share/zsh/vendor-completions/_mqbridge\n  \
        mqbridge completions fish > $HOME/.config/fish/completions/mqbridge.fish")]
    Completions(CompletionsArgs),

    /// Write the manual pages, one for each command
    #[command(after_help = "Example:\n  mqbridge man /usr/local/share/man/man1")]
    Man(ManualArgs),

    /// Show version, commit and features
    #[command(after_help = "Examples:\n  mqbridge version\n  mqbridge version --json | jq -r .commit")]
    Version(VersionArgs),

    /// Write a working configuration, and show the next commands
    ///
    /// The default has routes in both directions, listens on 127.0.0.1 only, and expects RabbitMQ on this machine. Other templates may
    /// listen on all addresses. If one of the files exists already, the command writes none.
    #[command(after_help = "Examples:\n  mqbridge new\n  \
                            mqbridge new first --broker 'amqp://mqbridge:${RABBIT_PASSWORD}@rabbit1:5672/%2f' --listen 0.0.0.0:1801\n  \
                            mqbridge new pilot --template pilot")]
    New(NewArgs),

    /// Act as an MSMQ machine: print the messages that arrive, and discard them
    ///
    /// For trying routes without Windows. The command needs no configuration. It accepts every message for every queue name, and
    /// acknowledges it after printing it. The sender then deletes the message, so do not point production traffic here. Signatures
    /// are checked against the certificate in the message, not against a directory.
    #[command(after_help = "Examples:\n  mqbridge receive\n  mqbridge receive --count 1 --key billing.pem\n  \
                            mqbridge receive --listen 0.0.0.0:1801 --json | jq -r .body")]
    Receive(ReceiveArgs),

    /// Show the messages that pass through the running bridge
    ///
    /// The command shows both directions, and failed messages. It consumes nothing, and no route waits for it: if it reads
    /// too slowly, it misses messages and reports how many on standard error. It keeps running through reloads, and ends
    /// when the bridge stops.
    #[command(after_help = "Examples:\n  mqbridge tap\n  mqbridge tap orders --body --count 1\n  \
                            mqbridge tap --json | jq 'select(.outcome == \"refused\")'")]
    Tap(TapArgs),

    /// Back up, restore, verify and salvage the state of this queue manager
    #[command(
        arg_required_else_help = true,
        after_help = "Examples:\n  mqbridge store backup /var/backups/mqbridge.tar\n  mqbridge store verify"
    )]
    Store(StoreArgs),
}

impl Cli {
    /// All commands and flags. The parser, the manual pages and the completions are built from it.
    pub fn definition() -> clap::Command {
        config_file::document(help::in_groups(Self::command()))
    }

    /// Parses a command line. Prints help, version or a usage error, and then returns the exit code.
    ///
    /// The default of `--config` depends on `MQBRIDGE_CONFIG` and on which files exist.
    pub fn from_arguments(arguments: impl IntoIterator<Item = OsString>) -> Result<Self, Exit> {
        let default_file = DefaultFile::find(std::env::var_os(config_file::VARIABLE), Path::new("."));
        let mut definition = default_file.apply(Self::definition());
        let arguments: Vec<_> = arguments.into_iter().collect();
        let matches = definition.try_get_matches_from_mut(&arguments).map_err(|mut error| {
            if let Some(word) = arguments.get(1) {
                help::suggest(&mut error, &definition, &word.to_string_lossy());
            }
            report(&error)
        })?;
        if let Some(hint) = default_file.hint(&matches) {
            let _ = writeln!(io::stderr(), "mqbridge: {hint}");
        }
        let mut cli = Self::from_arg_matches(&matches).map_err(|error| report(&error.format(&mut definition)))?;
        if let Command::Store(args) = &mut cli.command {
            args.is_config_assumed = default_file.is_assumed(&matches);
        }
        Ok(cli)
    }

    /// Runs the command. `shielded` is the result of [`crate::daemon::shield_memory`].
    pub fn execute(self, shielded: &io::Result<()>, context: &mut CommandContext<'_>) -> Exit {
        let (out, err) = (&mut TextOnly(context.out), &mut TextOnly(context.err));
        let context = &mut CommandContext { out, err, environment: context.environment, now: context.now };
        match self.command {
            Command::Run(args) => run::run(&args, shielded, context),
            Command::Check(args) => wait_for(async |context| check::run(&args, context).await, context),
            Command::Init(args) => init::run(&args, context),
            Command::Id(args) => id::run(&args, context),
            Command::Send(args) => wait_for(async |context| send::run(*args, context).await, context),
            Command::Status(args) => wait_for(async |context| status::run(&args, context).await, context),
            Command::Reload(args) => wait_for(async |context| reload::run(&args, context).await, context),
            Command::Queue(args) => wait_for(async |context| queue::run(args, context).await, context),
            Command::Route(args) => wait_for(async |context| route::run(args, context).await, context),
            Command::Directory(args) => wait_for(async |context| directory::run(&args, context).await, context),
            Command::Key(args) => wait_for(async |context| key::run(&args, context).await, context),
            Command::Decode(args) => decode::run(&args, context),
            Command::Completions(args) => completions::run(&args, context),
            Command::Man(args) => man::run(&args, context),
            Command::Version(args) => version::run(&args, context),
            Command::New(args) => new::run(&args, context),
            Command::Receive(args) => wait_for(async |context| receive::run(&args, context).await, context),
            Command::Tap(args) => wait_for(async |context| tap::run(&args, context).await, context),
            Command::Store(args) => wait_for(async |context| store::run(args, context).await, context),
        }
    }
}

fn report(error: &clap::Error) -> Exit {
    // A closed pipe does not change the exit code.
    let _ = error.print();
    if error.use_stderr() { Exit::Usage } else { Exit::Done }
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
