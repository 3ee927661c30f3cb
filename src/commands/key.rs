//! `mqbridge key`.

mod pair;
mod retire;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args, Subcommand};
use jiff::Timestamp;
use serde::Serialize;
use serde_json::json;

use super::configuration::{ConfigArgs, JsonArgs, load_for_keys as load};
use super::context::{CommandContext, Exit};
use super::output::{CommandOutput, conclude};
use crate::config::Config;
use crate::directory::digest;
use crate::identity::{
    FormerKeyCard, Identity, IdentityError, KeyLock, PrivateKeys, PublicKeyCard, PublishedKey, RotationError,
    new_key_file,
};

/// Arguments of `key`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct KeyArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub command: KeyCommand,
}

/// Subcommands of `key`.
#[derive(Clone, Debug, PartialEq, Eq, Subcommand)]
pub enum KeyCommand {
    /// Show the public keys, the former keys and the certificate
    #[command(after_help = "Example:\n  mqbridge key show --json | jq -r .key.pem")]
    Show(JsonArgs),
    /// Create a private key in a new file that only its owner can read
    ///
    /// For keys outside the state directory. Name the file in the section keys of the configuration. If a route signs, run "mqbridge key new-cert".
    /// Then run "mqbridge reload". For the key pair of a consumer, add --public.
    #[command(after_help = "Example:\n  mqbridge key new /etc/mqbridge/qm-2.pem")]
    New(NewKeyArgs),
    /// Create a new key and certificate, and keep the former key to decrypt bodies
    ///
    /// For the key in the state directory. A running bridge uses the new key after "mqbridge reload".
    #[command(after_help = "Example:\n  mqbridge key rotate --config /etc/mqbridge/mqbridge.toml")]
    Rotate(JsonArgs),
    /// Take a former key out of use, unless a sender or a stored message needs it
    ///
    /// A sender needs the key if it has used it within the last hour, and no newer key since. Only a running bridge knows that.
    /// The command leaves a copy in the state directory, which you can restore if a message arrives late. A running bridge
    /// uses the key until "mqbridge reload". For a key outside the state directory, the command only makes the checks.
    #[command(after_help = "Examples:\n  mqbridge key retire --former 1\n  mqbridge key retire qm-key.former-1.pem")]
    Retire(RetireArgs),
    /// Replace the certificate with a new one for the current key
    ///
    /// Register the new certificate at the receivers before you run "mqbridge reload": the running bridge then signs with it.
    #[command(after_help = "Example:\n  mqbridge key new-cert --config /etc/mqbridge/mqbridge.toml")]
    NewCert(JsonArgs),
}

/// Arguments of `key new`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct NewKeyArgs {
    /// The file to create. An existing file is never replaced
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Print one JSON object
    #[arg(long)]
    pub json: bool,
    /// Also write the public key to this new file, as PEM
    #[arg(long, value_name = "FILE")]
    public: Option<PathBuf>,
}

/// Arguments of `key retire`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
#[command(group(ArgGroup::new("which").args(["file", "former"]).required(true)))]
pub struct RetireArgs {
    /// The `--config` option.
    #[command(flatten)]
    pub config: ConfigArgs,
    /// The file of the former key, as "key show" lists it
    #[arg(value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// The number of the former key, as "key show" lists it
    #[arg(long, value_name = "N")]
    pub former: Option<u32>,
    /// Print one JSON object
    #[arg(long)]
    pub json: bool,
    /// Delete the key without a check or a copy. Nobody can then read the messages that are encrypted for it
    #[arg(long)]
    force: bool,
}

/// Runs `mqbridge key`, which manages the keys for decrypting and signing.
pub(super) async fn run(args: &KeyArgs, context: &mut CommandContext<'_>) -> Exit {
    let now = context.now;
    let (output, json) = match &args.command {
        KeyCommand::New(args) => (Ok(new(args).map_err(RotationError::from)), args.json),
        KeyCommand::Show(args) => {
            (load(&args.config.config, context).map(|config| Ok(KeysView::of(&config)?.output())), args.json)
        }
        KeyCommand::Rotate(args) => (load(&args.config.config, context).map(|config| rotate(&config, now)), args.json),
        KeyCommand::Retire(args) => return retire::run(args, context).await,
        KeyCommand::NewCert(args) => {
            (load(&args.config.config, context).map(|config| Ok(new_certificate(&config, now)?)), args.json)
        }
    };
    match output {
        Ok(output) => conclude(output, json, context),
        Err(exit) => exit,
    }
}

fn open(config: &Config) -> Result<Identity, IdentityError> {
    Identity::open(&config.queue_manager.state_dir, config.keys.private_key_file.as_deref())
}

fn new(args: &NewKeyArgs) -> Result<CommandOutput, IdentityError> {
    if let Some(public_file) = &args.public {
        return pair::create(&args.file, public_file);
    }
    let key = new_key_file(&args.file, &mut rand::rng())?;
    // Print an absolute path, because the configuration resolves relative paths from its own folder.
    let file = std::path::absolute(&args.file).unwrap_or_else(|_| args.file.clone());
    let fingerprint = key.fingerprint().unwrap_or_default();
    let json = json!({ "file": file, "bits": key.bits(), "fingerprint": fingerprint });
    let text = format!(
        "made key {file}, RSA with {} bits, fingerprint {}\n\nNext:\n\
         - Write into [keys]: private_key_file = \"{file}\", and add the current key to former_key_files.\n\
         - If a route signs: create a certificate with \"mqbridge key new-cert\", and register it at the receivers beside the \
         current one.\n\
         - Run \"mqbridge reload\", and publish the new key (\"mqbridge id\").\n",
        key.bits(),
        fingerprint,
        file = file.display(),
    );
    Ok(CommandOutput::new(text, json))
}

fn rotate(config: &Config, now: Timestamp) -> Result<CommandOutput, RotationError> {
    let manager = &config.queue_manager;
    let rotated = Identity::rotate(manager, &config.keys, &mut rand::rng(), now)?;
    let guid = rotated.identity.guid;
    let mut text = format!(
        "made key {}\nkept the former key as {} (number {})\n",
        rotated.identity.key_file.display(),
        rotated.former_file.display(),
        rotated.former
    );
    let certificate_file = Identity::certificate_file(&manager.state_dir);
    // Writing to a string does not fail.
    let _ = match &rotated.certificate {
        Some(Ok(certificate)) => writeln!(
            text,
            "made certificate {} (MD5 {})\n\nNext:\n\
             - Register the certificate for {guid} where receivers look up senders, beside the former one. The bridge signs with it \
             after a reload or restart. Remove the former one when no signed messages wait any more (\"mqbridge status\", \
             destinations).",
            certificate_file.display(),
            digest(certificate.der())
        ),
        Some(Err(error)) => writeln!(
            text,
            "made no certificate: {error}\n\nNext:\n\
             - The certificate in {} belongs to the former key. Create another with \"mqbridge key new-cert\", and register it where \
             receivers look up senders.",
            certificate_file.display()
        ),
        None => writeln!(text, "\nNext:"),
    };
    let _ = writeln!(
        text,
        "- Run \"mqbridge reload\", and publish the new key (\"mqbridge id\").\n\
         - When \"mqbridge status --keys\" shows that the former key is no longer used: mqbridge key retire --former {}",
        rotated.former
    );
    let json = json!({
        "key_file": rotated.identity.key_file,
        "former_file": rotated.former_file,
        "former": rotated.former,
        "certificate_file": rotated.certificate.as_ref().map(|_| certificate_file),
        "certificate_md5": match &rotated.certificate {
            Some(Ok(certificate)) => Some(digest(certificate.der()).to_string()),
            _ => None,
        },
    });
    Ok(CommandOutput::new(text, json))
}

fn new_certificate(config: &Config, now: Timestamp) -> Result<CommandOutput, IdentityError> {
    let manager = &config.queue_manager;
    let _alone = KeyLock::wait(&manager.state_dir, KeyLock::COMMAND)?;
    let identity = open(config)?;
    let made = identity.renew_certificate(&manager.state_dir, &manager.name, &mut rand::rng(), now)?;
    let file = Identity::certificate_file(&manager.state_dir);
    let json = json!({ "file": file, "md5": digest(made.der()).to_string(), "owner": identity.guid.to_string() });
    let text = format!(
        "made certificate {} (MD5 {})\n\nNext:\n\
         - Register it for {} where receivers look up senders, beside the former one (in a domain: \"mqbridge directory register\").\n\
         - Only then run \"mqbridge reload\": the bridge signs with the new certificate after it, or after a restart.\n\
         - Remove the former one when no signed messages wait any more (\"mqbridge status\", destinations).\n",
        file.display(),
        digest(made.der()),
        identity.guid
    );
    Ok(CommandOutput::new(text, json))
}

/// Output of `key show`. The field names are those of `--json`.
#[derive(Serialize)]
struct KeysView {
    /// The signing key. It is also published for each provider that has no key of its own.
    key: PublicKeyView,
    published: Vec<PublicKeyView>,
    former: Vec<FormerKeyCard>,
    /// `None` until the first message is signed.
    certificate: Option<CertificateView>,
}

#[derive(Serialize)]
struct PublicKeyView {
    file: String,
    #[serde(flatten)]
    public: PublicKeyCard,
}

#[derive(Serialize)]
struct CertificateView {
    file: String,
    /// The hash by which MSMQ's own directory lists the certificate.
    md5: Option<String>,
    /// Why the certificate is unusable.
    fault: Option<String>,
}

impl KeysView {
    fn of(config: &Config) -> Result<Self, IdentityError> {
        let state_dir: &Path = &config.queue_manager.state_dir;
        let identity = open(config)?;
        let keys = PrivateKeys::open(&identity, state_dir, &config.keys)?;
        let (md5, fault) = match identity.certificate(state_dir) {
            Ok(certificate) => (certificate.map(|certificate| digest(certificate.der()).to_string()), None),
            Err(error) => (None, Some(error.to_string())),
        };
        let file = Identity::certificate_file(state_dir).display().to_string();
        let certificate = (md5.is_some() || fault.is_some()).then_some(CertificateView { file, md5, fault });
        let is_own = |key: &&PublishedKey| key.key.public() == identity.key.public();
        let own = PublishedKey {
            key: identity.key.clone(),
            file: identity.key_file.clone(),
            providers: keys.published.iter().find(is_own).map_or_default(|key| key.providers.clone()),
        };
        Ok(Self {
            key: PublicKeyView::of(&own)?,
            published: keys.published.iter().map(PublicKeyView::of).collect::<Result<_, _>>()?,
            former: keys.former.iter().map(FormerKeyCard::of).collect(),
            certificate,
        })
    }

    fn output(&self) -> CommandOutput {
        let json = serde_json::to_value(self).unwrap_or_default();
        let mut text = String::new();
        // Writing to a string does not fail.
        for PublicKeyView { file, public } in &self.published {
            let _ = writeln!(
                text,
                "key          {file}, RSA with {} bits{}, fingerprint {}",
                public.bits,
                public.purpose(),
                public.fingerprint
            );
        }
        if self.key.public.providers.is_empty() {
            let _ = writeln!(text, "signs with   {}, which is not published", self.key.file);
        }
        for former in &self.former {
            let _ = writeln!(text, "former key   {former}");
        }
        let _ = match &self.certificate {
            Some(CertificateView { fault: Some(fault), .. }) => writeln!(text, "certificate  unusable: {fault}"),
            Some(CertificateView { file, md5, .. }) => {
                writeln!(text, "certificate  {file}, MD5 {}", md5.as_deref().unwrap_or_default())
            }
            None => {
                writeln!(
                    text,
                    "certificate  none yet; created by the first route that signs, or by \"mqbridge key new-cert\""
                )
            }
        };
        for PublicKeyView { public, .. } in &self.published {
            let _ = writeln!(text, "\npublic key{}\n{}", public.purpose(), public.pem);
            let _ = writeln!(text, "the same as PUBLICKEYBLOB, hexadecimal\n{}", public.publickeyblob);
        }
        CommandOutput::new(text, json)
    }
}

impl PublicKeyView {
    fn of(key: &PublishedKey) -> Result<Self, IdentityError> {
        let public =
            PublicKeyCard::of_published(key).map_err(|why| IdentityError::Key { path: key.file.clone(), why })?;
        Ok(Self { file: key.file.display().to_string(), public })
    }
}
