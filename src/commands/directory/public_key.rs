//! `mqbridge directory public-key`.

use clap::{ArgMatches, Args, Command, FromArgMatches};
use msmq::net::Clock;
use serde_json::json;

use crate::commands::configuration::{JsonArgs, show};
use crate::commands::context::{CommandContext, Exit, report_failure};
use crate::commands::output::CommandOutput;
use crate::commands::route::directory_of;
use crate::config::Secret;
use crate::config::problem::Quoted;
use crate::daemon::configuration::read_for;
use crate::directory::{Directory, NoKey, Unavailable, remedy_for_unknown_machine};
use crate::security::{Cipher, KeyError};

const PUBLIC_KEY: &str = "public-key";

/// Print the public key of a machine as PEM, for a publisher that encrypts for it
///
/// This is the machine's key for AES, from the directory file or from Active Directory.
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  mqbridge directory public-key win01 > win01.pub")]
pub(in crate::commands) struct PublicKeyArgs {
    /// The computer name
    #[arg(value_name = "MACHINE")]
    machine: String,
    #[command(flatten)]
    common: JsonArgs,
}

#[derive(Debug, thiserror::Error)]
enum LookupError {
    #[error(
        "the configuration has no [directory]; add one for Active Directory, or with kind = \"file\" for \"mqbridge directory add-machine\""
    )]
    NoDirectory,
    #[error("the directory has no machine {}; {remedy}", Quoted(name))]
    NoMachine { name: String, remedy: &'static str },
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    #[error(transparent)]
    NoKey(#[from] NoKey),
    #[error(transparent)]
    Key(#[from] KeyError),
}

impl PublicKeyArgs {
    /// Adds the subcommand to `directory`, whose released enum has no variant for it.
    pub(in crate::commands) fn augment(directory: Command) -> Command {
        directory.subcommand(Self::augment_args(Command::new(PUBLIC_KEY)))
    }

    /// Returns the arguments if the command is `directory public-key`.
    pub(in crate::commands) fn of(directory: &ArgMatches) -> Option<Self> {
        Self::from_arg_matches(directory.subcommand_matches(PUBLIC_KEY)?).ok()
    }

    pub(in crate::commands) async fn run(self, context: &mut CommandContext<'_>) -> Exit {
        let (config, snapshot, problems) =
            read_for(&self.common.config.config, context.environment, &[Secret::Directory]);
        show(&problems, context.err);
        let Some(config) = config.filter(|_| problems.is_fine()) else { return Exit::Configuration };
        match look_up(directory_of(&config, snapshot, Clock::start()).as_deref(), self.machine).await {
            Ok(output) => {
                output.print(self.common.json, context.out);
                Exit::Done
            }
            Err(error) => report_failure(context, &error),
        }
    }
}

async fn look_up(directory: Option<&dyn Directory>, name: String) -> Result<CommandOutput, LookupError> {
    let directory = directory.ok_or(LookupError::NoDirectory)?;
    let Some(machine) = directory.machine_by_name(&name).await? else {
        let remedy = remedy_for_unknown_machine(&name, directory.is_kept_elsewhere());
        return Err(LookupError::NoMachine { name, remedy });
    };
    let (_, key) = machine.key_for(Cipher::Aes256)?;
    let pem = key.to_pem()?;
    let json = json!({ "machine": machine.name, "bits": key.bits(), "fingerprint": key.fingerprint()?, "pem": pem });
    Ok(CommandOutput::new(pem, json))
}
