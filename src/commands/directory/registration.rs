//! Code shared by `register` and `verify`: the expected Active Directory object, and the login.

use std::io::ErrorKind;
use std::path::PathBuf;

use clap::Args;
use msmq::wire::Guid;

use super::error::RegistrationError;
use crate::admin::client::{ControlError, ask_process};
use crate::bridge::PrivateKeyStatus;
use crate::commands::context::CommandContext;
use crate::commands::files;
use crate::commands::output::write_escaped;
use crate::commands::version::VERSION;
use crate::config::{Config, DirectoryConfig, PasswordSource, ReturnRoute};
use crate::directory::PublicKeys;
use crate::directory::ldap::Registrar;
use crate::directory::registration::{
    Registration, RegistrationOptions, UnloadedKey, child, computer_name, has_too_long_a_name,
};
use crate::identity::{Identity, PrivateKeys, PublishedKey};
use crate::security::{Provider, PublicKey};

/// Options that select a queue manager's directory object and its keys.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct ObjectArgs {
    /// The computer object. By default the one with the computer's account, or CN=NAME,CN=Computers below the base
    #[arg(long, value_name = "DN")]
    pub computer_dn: Option<String>,
    /// The base DN of the domain. By default the configured one
    #[arg(long, value_name = "DN")]
    pub base_dn: Option<String>,
    /// The queue manager is a foreign computer, as for transparent routes, which senders reach through a connector server.
    /// Needs --key-file
    #[arg(long)]
    pub foreign: bool,
    /// The public key of the program that decrypts messages from transparent routes, PEM or PUBLICKEYBLOB, instead of
    /// the bridge's key. Use base=FILE, enhanced=FILE and aes=FILE if there are several
    #[arg(long = "key-file", value_name = "FILE", value_parser = super::file::key_file)]
    pub key_files: Vec<(Option<Provider>, PathBuf)>,
}

/// Options for logging in to the directory with another account than the bridge's.
#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
pub struct LoginArgs {
    /// The login name, such as admin@corp.example. By default the login of the bridge
    #[arg(long, value_name = "NAME", requires = "password_file")]
    pub bind_dn: Option<String>,
    /// The file that holds the password
    #[arg(long, value_name = "FILE", requires = "bind_dn")]
    pub password_file: Option<PathBuf>,
}

/// Prints each note as a warning.
pub(super) fn warn(notes: &[String], context: &mut CommandContext<'_>) {
    for note in notes {
        let _ = write_escaped!(context.err, "warning: {note}");
    }
}

/// Checks that the queue manager can be registered with these options.
///
/// # Errors
/// The name is too long for a computer, or `--foreign` lacks `--key-file`.
pub(super) fn permit(config: &Config, object: &ObjectArgs) -> Result<(), RegistrationError> {
    let name = &config.queue_manager.name;
    if has_too_long_a_name(name) {
        return Err(RegistrationError::NameTooLong(name.clone()));
    }
    needs_reader(object)
}

/// Checks that a foreign computer has the consumer's keys; it would otherwise be registered with the bridge's.
///
/// # Errors
/// `--foreign` lacks `--key-file`.
pub(super) fn needs_reader(object: &ObjectArgs) -> Result<(), RegistrationError> {
    if object.foreign && object.key_files.is_empty() {
        return Err(RegistrationError::NoKeyFile);
    }
    Ok(())
}

/// Returns the comment lines at the top of the LDIF output.
pub(super) fn head(registration: &Registration, own: Guid) -> String {
    format!(
        "# The queue manager {} (GUID {own}) in Active Directory, by mqbridge {VERSION}.\n\
         # For an administrator: ldapmodify -H ldaps://DC -x -D ADMIN -W -f THIS_FILE\n\
         # Active Directory chooses the GUIDs itself; afterwards \"mqbridge directory verify\" says what to do about that.\n",
        registration.name
    )
}

/// Collects the registration options from the command line.
pub(super) fn choices(
    computer_dn: String,
    create_computer: bool,
    object: &ObjectArgs,
    sites: Vec<Guid>,
) -> RegistrationOptions {
    let has_others_keys = !object.key_files.is_empty();
    RegistrationOptions { computer_dn, create_computer, foreign: object.foreign, has_others_keys, sites }
}

/// The expected registration, with the keys and warnings that belong to it.
pub(super) struct PreparedRegistration {
    pub(crate) registration: Registration,
    /// The GUID of this queue manager.
    pub(crate) own: Guid,
    /// Current and former public keys of the bridge, or the keys from `--key-file`.
    pub(crate) own_keys: Vec<PublicKey>,
    /// The bridge's published keys. Empty with `--key-file`.
    pub(crate) published: Vec<PublishedKey>,
    /// Warnings for the operator.
    pub(crate) notes: Vec<String>,
}

/// Builds the registration that this queue manager should have in the directory.
///
/// # Errors
/// The state directory or a key file can't be read.
pub(super) fn prepare(
    config: &Config,
    object: &ObjectArgs,
    choices: &RegistrationOptions,
) -> Result<PreparedRegistration, RegistrationError> {
    let state_dir = &config.queue_manager.state_dir;
    let identity = Identity::open(state_dir, config.keys.private_key_file.as_deref())?;
    let (keys, opened) = if object.key_files.is_empty() {
        let opened = PrivateKeys::open(&identity, state_dir, &config.keys)?;
        (published(&opened), opened)
    } else {
        (keys_of_files(&object.key_files)?, PrivateKeys { published: Vec::new(), former: Vec::new() })
    };
    let PrivateKeys { published, former } = opened;
    let own_keys =
        keys.named().map(|(_, key)| key.clone()).chain(former.iter().map(|former| former.key.public().clone()));
    let own_keys = own_keys.collect();
    let certificate = identity.certificate(state_dir)?;
    let mut notes = Vec::new();
    let signs = config.return_routes.iter().any(ReturnRoute::signs);
    if certificate.is_none() && signs {
        notes.push(
            "a route signs, but there is no certificate yet: run mqbridge key new-cert, then repeat this command"
                .to_owned(),
        );
    }
    let certificate = certificate.map(|certificate| certificate.der().clone());
    let registration = Registration::new(config, identity.guid, keys, certificate, choices);
    for queue in registration.queues.iter().filter(|queue| queue.takes_both) {
        notes.push(format!(
            "route {} accepts transactional and other messages, which the directory can't express: {} is registered as not \
             transactional",
            queue.route, queue.name
        ));
    }
    Ok(PreparedRegistration { registration, own: identity.guid, own_keys, published, notes })
}

/// Returns the default DN of the computer object, `CN=NAME,CN=Computers,BASE`.
pub(super) fn default_computer_dn(config: &Config, base_dn: Option<&str>) -> Result<String, RegistrationError> {
    let base = match (base_dn, &config.directory) {
        (Some(base), _) => base,
        (None, Some(DirectoryConfig::Ldap(ldap))) => &ldap.base_dn,
        (None, _) => {
            return Err(RegistrationError::UnknownComputerDn);
        }
    };
    Ok(child(computer_name(&config.queue_manager.name), &format!("CN=Computers,{base}")))
}

fn published(keys: &PrivateKeys) -> PublicKeys {
    let of = |provider| {
        let held = keys.published.iter().find(|held| held.providers.contains(&provider));
        held.map(|held| held.key.public().clone())
    };
    PublicKeys { base: of(Provider::Base), enhanced: of(Provider::Enhanced), aes: of(Provider::Aes) }
}

fn keys_of_files(files: &[(Option<Provider>, PathBuf)]) -> Result<PublicKeys, RegistrationError> {
    let mut keys = PublicKeys::default();
    for (provider, file) in files {
        let key = files::public_key(file)?;
        for one in provider.map_or(Provider::ALL.to_vec(), |provider| vec![provider]) {
            let place = match one {
                Provider::Base => &mut keys.base,
                Provider::Enhanced => &mut keys.enhanced,
                Provider::Aes => &mut keys.aes,
            };
            *place = Some(key.clone());
        }
    }
    Ok(keys)
}

/// Returns the published keys that the running bridge has not loaded (none if no bridge runs), and a warning if the
/// bridge could not be queried.
pub(super) async fn unread(config: &Config, published: &[PublishedKey]) -> (Vec<UnloadedKey>, Vec<String>) {
    let (report, process) = match ask_process(&config.admin.socket).await {
        Ok(answer) => answer,
        Err(ControlError::NotRunning { source, .. })
            if matches!(source.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) =>
        {
            return (Vec::new(), Vec::new());
        }
        Err(why) => {
            let note = format!("can't find out whether the running bridge has read its keys: {why}");
            return (Vec::new(), vec![note]);
        }
    };
    let held = report.key_cache.private_keys;
    let mut unread = Vec::new();
    for PublishedKey { key, file, providers } in published {
        let fingerprint = key.public().fingerprint().unwrap_or_default();
        for &provider in providers {
            let word = provider.to_string();
            let opens = |held: &PrivateKeyStatus| {
                held.fingerprint == fingerprint && held.published.iter().chain(&held.former).any(|of| *of == word)
            };
            if !held.iter().any(opens) {
                unread.push(UnloadedKey { provider, file: file.clone(), process });
            }
        }
    }
    (unread, Vec::new())
}

/// Logs in with the account from the command line, or else with the bridge's.
pub(super) async fn open(
    config: &Config,
    object: &ObjectArgs,
    login: &LoginArgs,
) -> Result<Registrar, RegistrationError> {
    let Some(DirectoryConfig::Ldap(ldap)) = &config.directory else {
        return Err(RegistrationError::NoDirectory);
    };
    let mut ldap = ldap.clone();
    if let (Some(name), Some(file)) = (&login.bind_dn, &login.password_file) {
        ldap.bind_dn.clone_from(name);
        ldap.password = PasswordSource::File(file.clone());
    }
    if let Some(base) = &object.base_dn {
        ldap.base_dn.clone_from(base);
    }
    Registrar::open(ldap).await.map_err(RegistrationError::Ldap)
}

pub(super) async fn computer_dn(
    registrar: &Registrar,
    config: &Config,
    object: &ObjectArgs,
) -> Result<String, RegistrationError> {
    if let Some(dn) = &object.computer_dn {
        return Ok(dn.clone());
    }
    match registrar.computer_named(&config.queue_manager.name).await.map_err(RegistrationError::Ldap)? {
        Some(dn) => Ok(dn),
        None => default_computer_dn(config, object.base_dn.as_deref()),
    }
}
