//! `mqbridge key new --public`: a key pair for a consumer.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use serde_json::json;

use crate::commands::output::CommandOutput;
use crate::config::reading::public_file;
use crate::identity::{IdentityError, new_key_file};
use crate::security::PublicKey;

pub(super) fn create(private_file: &Path, public_file: &Path) -> Result<CommandOutput, IdentityError> {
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
