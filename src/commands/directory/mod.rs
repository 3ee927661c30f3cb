//! `mqbridge directory`.

pub(crate) mod domain;
mod error;
pub(crate) mod file;
mod foreign;
mod initial;
mod public_key;
pub(crate) mod register;
pub(crate) mod registration;
pub(crate) mod verify;
mod view;

use clap::{Args, Subcommand};
use serde_json::{Map, Value};

use self::domain::{check_domain_rights, run_show};
use self::file::{DirectoryFileCommand, directory};
use self::public_key::PublicKeyArgs;
use self::register::RegisterArgs;
use self::verify::VerifyArgs;
use super::context::{CommandContext, Exit};
use super::output::output_as_json;
use crate::config::{self, DirectoryConfig};

/// Arguments of `directory`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct DirectoryArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub command: DirectoryCommand,
}

/// Subcommands of `directory`.
#[derive(Clone, Debug, PartialEq, Eq, Subcommand)]
pub enum DirectoryCommand {
    /// Subcommands that work on the directory file.
    #[command(flatten)]
    File(DirectoryFileCommand),
    /// Register this queue manager, its keys and its public queues in Active Directory
    ///
    /// --ldif prints the changes for an administrator. --apply makes the changes, and adopts the GUID that Active Directory has
    /// chosen for the queue manager. The command never deletes anything.
    #[command(after_help = "Examples:\n  \
        mqbridge directory register --ldif > mqbridge.ldif && ldapmodify -H ldaps://dc1.corp.example -x -D admin@corp.example -W -f mqbridge.ldif\n  \
        mqbridge directory register --apply --bind-dn admin@corp.example --password-file admin.password")]
    Register(RegisterArgs),
    /// Check the registration in Active Directory, and show what Windows senders can do with it
    ///
    /// Exits with 0 if they can do everything, and with 1 if something is missing, wrong or unreadable.
    #[command(after_help = "Example:\n  mqbridge directory verify --config /etc/mqbridge/mqbridge.toml")]
    Verify(VerifyArgs),
    /// Print the public key of a machine as PEM, for a publisher that encrypts for it
    ///
    /// This is the machine's key for AES, from the directory file or from Active Directory.
    #[command(after_help = "Example:\n  mqbridge directory public-key win01 > win01.pub")]
    PublicKey(PublicKeyArgs),
}

/// Runs `mqbridge directory`.
pub(super) async fn run(args: &DirectoryArgs, context: &mut CommandContext<'_>) -> Exit {
    match &args.command {
        DirectoryCommand::File(command) => run_directory(command, context).await,
        DirectoryCommand::Register(args) => register::run(args, context).await,
        DirectoryCommand::Verify(args) => verify::run(args, context).await,
        DirectoryCommand::PublicKey(args) => args.run(context).await,
    }
}

/// Runs `check` and `show` against Active Directory if that is configured, and everything else on the directory file.
async fn run_directory(command: &DirectoryFileCommand, context: &mut CommandContext<'_>) -> Exit {
    let (args, shows) = match command {
        DirectoryFileCommand::Check(args) => (args, false),
        DirectoryFileCommand::Show(args) => (args, true),
        _ => return directory(command, context),
    };
    // `directory` loads the configuration again and reports its errors.
    let Ok(config) = config::load_for(&args.config.config, context.environment, &[config::Secret::Directory]) else {
        return directory(command, context);
    };
    match (&config.directory, shows, args.json) {
        (Some(DirectoryConfig::Ldap(ldap)), false, false) => check_domain_rights(&config, ldap, context).await,
        (Some(DirectoryConfig::Ldap(ldap)), false, true) => {
            let check = async |context: &mut CommandContext<'_>, _: &mut Map<String, Value>| {
                check_domain_rights(&config, ldap, context).await
            };
            output_as_json(Map::new(), context, check).await
        }
        (Some(DirectoryConfig::Ldap(ldap)), true, json) => run_show(&config.own_machine(), ldap, json, context).await,
        _ => directory(command, context),
    }
}
