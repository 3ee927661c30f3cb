//! `mqbridge route resend`: ends a takeover that waits.

use clap::Args;

use crate::admin::client::ask;
use crate::admin::request::Request;
use crate::commands::configuration::{ConfigArgs, control_socket};
use crate::commands::context::{CommandContext, Exit, report_failure};
use crate::commands::output::CommandOutput;

/// Arguments of `route resend`.
#[derive(Args, Debug)]
pub struct ResendArgs {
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
    pub(super) async fn run(self, context: &mut CommandContext<'_>) -> Exit {
        let socket = match control_socket(&self.config.config, context) {
            Ok(socket) => socket,
            Err(exit) => return exit,
        };
        match ask(&socket, Request::RouteResend { route: self.route }).await {
            Ok(answer) => {
                let text = "the messages in doubt are sent as new ones; possible_duplicate in the log names them\n";
                CommandOutput::new(text.to_owned(), answer).print(self.json, context.out);
                Exit::Done
            }
            Err(error) => report_failure(context, &error),
        }
    }
}
