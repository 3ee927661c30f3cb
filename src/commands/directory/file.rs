//! `directory check`, `show`, `add-cert` and `add-machine` for a directory file.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use msmq::wire::Guid;
use serde_json::{Value, json};

use super::view::{DirectoryView, render};
use crate::commands::configuration::{ConfigArgs, JsonArgs, show};
use crate::commands::context::{CommandContext, Exit, report_failure};
use crate::commands::files;
use crate::commands::output::CommandOutput;
use crate::config::{self, DirectoryConfig};
use crate::directory::file::{self, BridgeUser, EditError, NewCertificate, NewMachine, NewUser, Snapshot};
use crate::directory::registration::{first_certificate, render as render_ldif};
use crate::identity::IDENTITY_FILE;
use crate::security::Provider;
use crate::text::counted;

/// Subcommands of `directory` that work on a directory file.
#[derive(Clone, Debug, PartialEq, Eq, Subcommand)]
pub enum DirectoryFileCommand {
    /// Show all problems of the directory, or the number of its entries
    #[command(after_help = "Example:\n  mqbridge directory check --config /etc/mqbridge/mqbridge.toml")]
    Check(JsonArgs),
    /// Show the users, machines and queues in the directory
    #[command(after_help = "Example:\n  mqbridge directory show --json | jq '.machines[].name'")]
    Show(JsonArgs),
    /// Add the certificate of a user or a machine to the directory file
    ///
    /// The command creates the directory file if there is none. The entry refers to the certificate's file, so keep
    /// that file. If the bridge's user cannot read it, as in root's home folder, the entry refers to a copy
    /// beside the directory file. If the directory file has errors before or after the change, nothing is written.
    #[command(after_help = "Examples:\n  \
        mqbridge directory add-cert 'CORP\\alice' certs/alice.der\n  \
        mqbridge directory add-cert win01 certs/win01-2.der\n  \
        mqbridge directory add-cert S-1-5-21-1-2-3-1104 certs/alice.der --name 'CORP\\alice' --groups orders-senders")]
    AddCert(AddCertArgs),
    /// Add a machine with its addresses, public key and certificates to the directory file
    ///
    /// The command creates the directory file if there is none. The entry refers to the other files, so keep them. Those
    /// that the bridge's user cannot read, as in root's home folder, are copied beside the directory file.
    /// If the directory file has errors before or after the change, nothing is written.
    #[command(
        after_help = "Example:\n  mqbridge directory add-machine c778ca24-7c5a-4060-80c0-aeee428d53ae --name win01 \
                            --address 10.1.2.3 --key-file keys/win01.pem"
    )]
    AddMachine(AddMachineArgs),
}

/// Arguments of `directory add-cert`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct AddCertArgs {
    /// The `--config` option.
    #[command(flatten)]
    pub config: ConfigArgs,
    /// The user's SID, the machine's GUID, or a name in the directory. With --ldif the user's distinguished name
    #[arg(value_name = "SID|GUID|NAME")]
    pub owner: String,
    /// The certificate, DER or PEM
    #[arg(value_name = "CERTFILE")]
    pub certificate: PathBuf,
    /// Print LDIF that adds the certificate in Active Directory, for a user who has none yet. Nothing is changed
    #[arg(long, conflicts_with_all = ["name", "groups"])]
    pub ldif: bool,
    /// Also add the user, with this name
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// The groups of the new user, separated by commas
    #[arg(long, value_name = "GROUP", value_delimiter = ',', requires = "name")]
    pub groups: Vec<String>,
    /// Print one JSON object
    #[arg(long, conflicts_with = "ldif")]
    pub json: bool,
}

/// Arguments of `directory add-machine`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct AddMachineArgs {
    /// The `--config` option.
    #[command(flatten)]
    pub config: ConfigArgs,
    /// The GUID of the machine's queue manager. For a bridge, "mqbridge id" shows it
    #[arg(value_name = "GUID")]
    pub guid: Guid,
    /// The computer name
    #[arg(long, value_name = "NAME")]
    pub name: String,
    /// An address of the machine. Repeat the option for more, in order of preference
    #[arg(long = "address", value_name = "ADDRESS")]
    pub addresses: Vec<String>,
    /// The machine's public key, PEM or PUBLICKEYBLOB. Use base=FILE, enhanced=FILE and aes=FILE if it has several
    #[arg(long = "key-file", value_name = "FILE", value_parser = key_file)]
    pub key_files: Vec<(Option<Provider>, PathBuf)>,
    /// A certificate that the machine signs with. Repeat the option for more
    #[arg(long = "certificate", value_name = "FILE")]
    pub certificates: Vec<PathBuf>,
    /// Print one JSON object
    #[arg(long)]
    pub json: bool,
}

/// Runs a `directory` subcommand on the directory file.
pub(crate) fn directory(command: &DirectoryFileCommand, context: &mut CommandContext<'_>) -> Exit {
    let (said, json) = match command {
        DirectoryFileCommand::Check(args) => {
            (read(&args.config.config, context).map(|(snapshot, path)| counts(&snapshot, &path)), args.json)
        }
        DirectoryFileCommand::Show(args) => {
            let shown = read(&args.config.config, context).map(|(snapshot, _)| {
                let shown = DirectoryView::of(&snapshot);
                CommandOutput::new(render(&shown), serde_json::to_value(&shown).unwrap_or_default())
            });
            (shown, args.json)
        }
        DirectoryFileCommand::AddCert(args) if args.ldif => {
            let ldif = certificate_as_ldif(&args.owner, &args.certificate).map_err(|why| report_failure(context, &why));
            (ldif.map(|text| CommandOutput::new(text, Value::Null)), false)
        }
        DirectoryFileCommand::AddCert(args) => (add_certificate(args, context), args.json),
        DirectoryFileCommand::AddMachine(args) => (add_machine(args, context), args.json),
    };
    match said {
        Ok(said) => {
            said.print(json, context.out);
            Exit::Done
        }
        Err(exit) => exit,
    }
}

fn counts(snapshot: &Snapshot, path: &Path) -> CommandOutput {
    let (users, machines, queues) = (snapshot.users().len(), snapshot.machines().len(), snapshot.queues().len());
    let json = json!({ "file": path, "users": users, "machines": machines, "queues": queues });
    let (users, machines) = (counted(users, "user"), counted(machines, "machine"));
    CommandOutput::new(format!("{}: {users}, {machines}, {}\n", path.display(), counted(queues, "queue")), json)
}

fn add_certificate(args: &AddCertArgs, context: &mut CommandContext<'_>) -> Result<CommandOutput, Exit> {
    let (path, user) = file_of(&args.config.config, context)?;
    let new_user = args.name.clone().map(|name| NewUser { name, groups: args.groups.clone() });
    let new = NewCertificate { owner: args.owner.clone(), file: args.certificate.clone(), new_user };
    let added = file::add_certificate(user, &path, &new, context.environment);
    let (owner, warnings) = added.map_err(|error| refuse(&error, &path, context))?;
    show(&warnings, context.err);
    let what = if args.name.is_some() { "user and certificate" } else { "certificate" };
    let json = json!({ "file": path, "added": what, "owner": owner });
    Ok(CommandOutput::new(format!("added {what} of {owner} to {}\n{RELOAD}", path.display()), json))
}

/// Returns LDIF that registers a certificate for a user who has no Windows machine to do so.
fn certificate_as_ldif(user_dn: &str, file: &Path) -> Result<String, String> {
    if !user_dn.contains('=') {
        return Err(format!(
            "--ldif needs the user's distinguished name, such as CN=alice,CN=Users,DC=corp,DC=example, not \
             {user_dn}"
        ));
    }
    let certificate = files::certificate(file).map_err(|error| error.to_string())?;
    let change = first_certificate(user_dn, certificate.der()).map_err(|error| error.to_string())?;
    let head = "# For an administrator: ldapmodify -H ldaps://DC -x -D ADMIN -W -f THIS_FILE\n\
                # If the user already has certificates, the server refuses the change (attributeOrValueExists) and keeps them.\n";
    Ok(head.to_owned() + &render_ldif(&[change]))
}

fn add_machine(args: &AddMachineArgs, context: &mut CommandContext<'_>) -> Result<CommandOutput, Exit> {
    let (path, user) = file_of(&args.config.config, context)?;
    let AddMachineArgs { guid, name, addresses, key_files, certificates, .. } = args.clone();
    let new = NewMachine { guid, name, addresses, key_files, certificates };
    let added = file::add_machine(user, &path, &new, context.environment);
    let warnings = added.map_err(|error| refuse(&error, &path, context))?;
    show(&warnings, context.err);
    let json = json!({ "file": path, "added": "machine", "name": new.name, "guid": guid.to_string() });
    Ok(CommandOutput::new(format!("added machine {} ({guid}) to {}\n{RELOAD}", new.name, path.display()), json))
}

const RELOAD: &str = "Run \"mqbridge reload\" to apply the change to a running bridge.\n";

fn refuse(error: &EditError, path: &Path, context: &mut CommandContext<'_>) -> Exit {
    let path = path.display();
    let (problems, what) = match error {
        EditError::Faulty(problems) => (problems, format!("{path} has errors, and was not changed")),
        EditError::WouldBeFaulty(problems) => {
            (problems, format!("{path} was not changed, because the change would cause errors"))
        }
        EditError::Refused(_) | EditError::Write { .. } => {
            return report_failure(context, error);
        }
    };
    show(problems, context.err);
    let _ = writeln!(context.err, "mqbridge: {what}");
    if matches!(error, EditError::Faulty(_)) { Exit::Configuration } else { Exit::Failed }
}

/// The value of `--key-file` names no file.
#[derive(Debug, thiserror::Error)]
#[error("expected a file name")]
pub(super) struct NoFileName;

/// Parses `FILE` or `PROVIDER=FILE`.
pub(super) fn key_file(text: &str) -> Result<(Option<Provider>, PathBuf), NoFileName> {
    let named = text.split_once('=').and_then(|(name, file)| {
        Some((Provider::ALL.into_iter().find(|provider| provider.to_string() == name)?, file))
    });
    let (provider, file) = named.map_or((None, text), |(provider, file)| (Some(provider), file));
    if file.is_empty() { Err(NoFileName) } else { Ok((provider, file.into())) }
}

/// Reads the directory file and prints its problems, or those of the configuration. Does not check other files that the
/// configuration refers to.
fn read(config: &Path, context: &mut CommandContext<'_>) -> Result<(Snapshot, PathBuf), Exit> {
    let (path, _) = file_of(config, context)?;
    match file::read(&path, context.environment) {
        Ok((snapshot, warnings)) => {
            show(&warnings, context.err);
            Ok((snapshot, path))
        }
        Err(problems) => {
            show(&problems, context.err);
            Err(Exit::Configuration)
        }
    }
}

/// Returns the path of the directory file, and the user who must be able to read what it refers to.
fn file_of(config_file: &Path, context: &mut CommandContext<'_>) -> Result<(PathBuf, BridgeUser), Exit> {
    let config =
        config::load_for(config_file, context.environment, &[config::Secret::Directory]).map_err(|problems| {
            show(&problems, context.err);
            Exit::Configuration
        })?;
    let why = match &config.directory {
        Some(DirectoryConfig::File(path)) => return Ok((path.clone(), bridge_user(&config.queue_manager.state_dir))),
        Some(DirectoryConfig::Ldap(_)) => {
            "has [directory] kind = \"ldap\", but this command needs kind = \"file\"; make the change in Active \
             Directory"
        }
        None => "has no [directory]; add one with kind = \"file\" and path = \"directory.toml\"",
    };
    let _ = writeln!(context.err, "mqbridge: {} {why}", config_file.display());
    Err(Exit::Configuration)
}

/// A state directory of root says nothing, because it may be a volume that a group can write to.
fn bridge_user(state_dir: &Path) -> BridgeUser {
    let identity = fs::metadata(state_dir.join(IDENTITY_FILE)).ok();
    BridgeUser::of(identity.or_else(|| fs::metadata(state_dir).ok().filter(|folder| folder.uid() != 0)).as_ref())
}
