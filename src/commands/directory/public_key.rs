//! `mqbridge directory public-key`.

use clap::Args;
use msmq::net::Clock;
use serde_json::json;

use crate::commands::configuration::{JsonArgs, show};
use crate::commands::context::{CommandContext, Exit};
use crate::commands::output::{CommandOutput, conclude};
use crate::commands::route::directory_of;
use crate::config::Secret;
use crate::daemon::configuration::read_for;
use crate::directory::{Directory, NoKey, Unavailable, remedy_for_unknown_machine};
use crate::security::{Cipher, KeyError};
use crate::text::Quoted;

/// Arguments of `directory public-key`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct PublicKeyArgs {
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
    pub(super) async fn run(&self, context: &mut CommandContext<'_>) -> Exit {
        let (config, snapshot, problems) =
            read_for(&self.common.config.config, context.environment, &[Secret::Directory]);
        show(&problems, context.err);
        let Some(config) = config.filter(|_| problems.is_fine()) else { return Exit::Configuration };
        let directory = directory_of(&config, snapshot, Clock::start());
        conclude(look_up(directory.as_deref(), self.machine.clone()).await, self.common.json, context)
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
