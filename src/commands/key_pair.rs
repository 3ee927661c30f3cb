//! `mqbridge key new --public`: a key pair for a consumer.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use clap::{Arg, ArgMatches, Command, FromArgMatches, value_parser};
use serde_json::json;

use super::context::{CommandContext, Exit, report_failure};
use super::key::NewKeyArgs;
use super::output::CommandOutput;
use crate::config::public_file;
use crate::identity::{IdentityError, new_key_file};
use crate::security::PublicKey;

const FLAG: &str = "public";

#[derive(Debug)]
pub(super) struct KeyPairArgs {
    private: NewKeyArgs,
    public_file: PathBuf,
}

impl KeyPairArgs {
    /// Adds the flag to the command `key`, whose released arguments have no field for it.
    pub(super) fn augment(key: Command) -> Command {
        let flag = Arg::new(FLAG).long(FLAG).value_name("FILE").value_parser(value_parser!(PathBuf));
        let flag = flag.help("Also write the public key to this new file, as PEM");
        // `mut_subcommand` would move `new` to the end of the list.
        key.mut_subcommands(|command| if command.get_name() == "new" { command.arg(flag.clone()) } else { command })
    }

    /// Returns the arguments if the command is `key new --public`.
    pub(super) fn of(key: &ArgMatches) -> Option<Self> {
        let new = key.subcommand_matches("new")?;
        Some(Self {
            public_file: new.get_one::<PathBuf>(FLAG)?.clone(),
            private: NewKeyArgs::from_arg_matches(new).ok()?,
        })
    }
}

pub(super) fn run(args: &KeyPairArgs, context: &mut CommandContext<'_>) -> Exit {
    match create(&args.private.file, &args.public_file) {
        Ok(said) => {
            said.print(args.private.json, context.out);
            Exit::Done
        }
        Err(error) => report_failure(context, &error),
    }
}

fn create(private_file: &Path, public_file: &Path) -> Result<CommandOutput, IdentityError> {
    let key = new_key_file(private_file, &mut rand::rng())?;
    // Both files or none, so that the command can be repeated.
    write_public(public_file, &key).inspect_err(|_| drop(fs::remove_file(private_file)))?;
    let [file, public_file] =
        [private_file, public_file].map(|path| std::path::absolute(path).unwrap_or_else(|_| path.into()));
    let (bits, fingerprint) = (key.bits(), key.fingerprint().unwrap_or_default());
    let text = format!(
        "made key {}, RSA with {bits} bits, fingerprint {fingerprint}\nmade public key {}\n",
        file.display(),
        public_file.display()
    );
    Ok(CommandOutput::new(text, json!({ "file": file, "bits": bits, "fingerprint": fingerprint })))
}

fn write_public(path: &Path, key: &PublicKey) -> Result<(), IdentityError> {
    let pem = key.to_pem().map_err(|why| IdentityError::Key { path: path.into(), why })?;
    public_file::create(path, pem.as_bytes()).map_err(|why| match why.kind() {
        ErrorKind::AlreadyExists => IdentityError::Exists(path.into()),
        _ => IdentityError::Write { path: path.into(), why },
    })
}
