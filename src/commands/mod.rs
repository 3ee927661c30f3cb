//! The command line. Each command has a file or folder with its arguments, logic and output.

mod action;
pub(crate) mod check;
pub(crate) mod completions;
mod config_file;
pub mod configuration;
pub(crate) mod context;
pub mod decode;
pub(crate) mod directory;
mod files;
mod format_name;
mod help;
pub(crate) mod id;
pub(crate) mod init;
mod invocation;
pub(crate) mod key;
mod key_pair;
mod layout;
pub(crate) mod man;
mod new;
pub(crate) mod output;
mod printed_body;
mod problem_report;
mod progress;
mod pulling_route;
pub mod queue;
mod receive;
pub(crate) mod reload;
pub(crate) mod route;
pub(crate) mod run;
pub mod send;
pub mod status;
mod store;
mod tap;
pub(crate) mod version;

use std::ffi::OsString;
use std::io;

use clap::{Parser, Subcommand};

use self::check::CheckArgs;
use self::completions::CompletionsArgs;
use self::configuration::JsonArgs;
pub use self::context::{CommandContext, Exit};
use self::decode::DecodeArgs;
use self::directory::DirectoryArgs;
use self::init::InitArgs;
pub use self::invocation::Invocation;
use self::key::KeyArgs;
use self::man::ManualArgs;
use self::output::TextOnly;
use self::queue::QueueArgs;
use self::reload::ReloadArgs;
use self::route::RouteArgs;
use self::run::RunArgs;
use self::send::SendArgs;
use self::status::StatusArgs;
use self::version::{VERSION, VersionArgs};
use crate::daemon::MakeConnector;

const ABOUT: &str = "An MSMQ queue manager for Linux that bridges to RabbitMQ";
const AFTER_HELP: &str = "\
Begin with:
  mqbridge new
  mqbridge run -c mqbridge.toml

Exit codes: 0 done, 1 failed, 2 usage, 78 configuration.";

/// A command line with one of the commands in [`Command`]. [`Invocation`] parses all commands.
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
}

/// [`Invocation::parse`] for the commands and flags that [`Cli`] can carry. Any other is a usage error.
pub fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<Cli, Exit> {
    Cli::try_parse_from(arguments).map_err(|error| invocation::report(&error))
}

/// The broker connectors that are compiled into the program.
#[derive(Clone, Copy, Debug)]
pub struct BuiltInConnectors {
    /// Creates a connector from its configuration.
    pub make_connector: MakeConnector,
    /// Log targets of connector libraries that are too verbose.
    pub chatty_log_targets: &'static [&'static str],
}

/// [`Invocation::execute`] for a bare command.
pub fn execute(
    command: Command,
    built_in: &BuiltInConnectors,
    shielded: &io::Result<()>,
    context: &mut CommandContext<'_>,
) -> Exit {
    Invocation::from(command).execute(built_in, shielded, context)
}

impl Invocation {
    /// Runs the command. `shielded` is the result of [`crate::daemon::shield_memory`].
    pub fn execute(
        self,
        built_in: &BuiltInConnectors,
        shielded: &io::Result<()>,
        context: &mut CommandContext<'_>,
    ) -> Exit {
        let (out, err) = (&mut TextOnly(context.out), &mut TextOnly(context.err));
        let context = &mut CommandContext { out, err, environment: context.environment, now: context.now };
        self.action.run(built_in, shielded, context)
    }
}
