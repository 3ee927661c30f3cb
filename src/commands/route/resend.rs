//! `mqbridge route resend`: ends a takeover that waits.

use clap::{ArgMatches, Args, Command, FromArgMatches};

use crate::admin::resend::ResendRequest;
use crate::admin::socket::ask;
use crate::commands::configuration::{ConfigArgs, control_socket};
use crate::commands::context::{CommandContext, Exit, report_failure};
use crate::commands::output::CommandOutput;

const RESEND: &str = "resend";

/// Give up a takeover that waits, and send its messages as new ones
///
/// A bridge that takes over a shared route waits until Windows has acknowledged the messages that the former bridge left in
/// doubt. Use this command if that will never happen. Windows may already have those messages, and then gets them twice.
/// Run it on the bridge that reports the problem. Exits with 1 if no takeover waits there.
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  mqbridge route resend receipts")]
pub(in crate::commands) struct ResendArgs {
    #[command(flatten)]
    config: ConfigArgs,
    /// A route with a shared ledger
    #[arg(value_name = "ROUTE")]
    route: String,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

impl ResendArgs {
    /// Adds the subcommand to `route`, whose released enum has no variant for it.
    pub(in crate::commands) fn augment(route: Command) -> Command {
        route.subcommand(Self::augment_args(Command::new(RESEND)))
    }

    /// Returns the arguments if the command is `route resend`.
    pub(in crate::commands) fn of(route: &ArgMatches) -> Option<Self> {
        Self::from_arg_matches(route.subcommand_matches(RESEND)?).ok()
    }

    pub(in crate::commands) async fn run(self, context: &mut CommandContext<'_>) -> Exit {
        let socket = match control_socket(&self.config.config, context) {
            Ok(socket) => socket,
            Err(exit) => return exit,
        };
        match ask(&socket, ResendRequest::RouteResend { route: self.route }).await {
            Ok(answer) => {
                let text = "the messages in doubt are sent as new ones; possible_duplicate in the log names them\n";
                CommandOutput::new(text.to_owned(), answer).print(self.json, context.out);
                Exit::Done
            }
            Err(error) => report_failure(context, &error),
        }
    }
}
