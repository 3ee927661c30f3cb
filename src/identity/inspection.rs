//! Read-only check that the bridge can start with the keys in its state directory.

use std::path::Path;

use jiff::Timestamp;
use msmq::wire::Guid;

use super::modes::{configured_keys, keys_open_to_group};
use super::private_keys::{former_file, numbers_in, read};
use super::{Identity, IdentityError, KEY_FILE, PrivateKeys, is_absent};
use crate::config::{Config, Problem, ReturnRoute, Severity};
use crate::security::{Provider, PublicKey};

/// Returns all errors and warnings for the state directory. Missing files are not reported, because they are created at
/// startup. Files that the configuration names have already been checked.
pub(crate) fn inspect_state(config: &Config) -> Vec<Problem> {
    let state_dir = &config.queue_manager.state_dir;
    let problem = |severity, key: &str, text: String| Problem {
        severity,
        file: config.source_files.first().cloned().unwrap_or_default(),
        line: None,
        key: Some(key.to_owned()),
        text,
    };
    let mut found = Vec::new();
    let mut fault = |error: IdentityError| {
        let key = match error {
            IdentityError::PublishedFormer(_) => "keys.former_key_files",
            _ => "queue_manager.state_dir",
        };
        found.push(problem(Severity::Error, key, error.to_string()));
    };
    match is_absent(state_dir) {
        Ok(true) => return found,
        Ok(false) => {}
        Err(error) => fault(error),
    }
    let identity = match open(config) {
        Ok(identity) => identity,
        Err(error) => {
            fault(error);
            None
        }
    };
    let numbers = numbers_in(state_dir).unwrap_or_else(|error| {
        fault(error);
        Vec::new()
    });
    // Read every former key, so that all errors are reported at once.
    let formers =
        numbers.iter().map(|number| read(state_dir, &state_dir.join(former_file(*number)), PublicKey::MIN_BITS));
    let faults: Vec<_> = formers.filter_map(Result::err).collect();
    let are_readable = faults.is_empty();
    faults.into_iter().for_each(&mut fault);
    let Some(identity) = identity.filter(|_| are_readable) else { return found };
    let keys = match PrivateKeys::open(&identity, state_dir, &config.keys) {
        Ok(keys) => keys,
        Err(error) => {
            fault(error);
            return found;
        }
    };
    let signs = config.return_routes.iter().any(ReturnRoute::signs);
    if signs && let Err(error) = identity.usable_certificate(&keys, state_dir) {
        fault(error);
    }
    if config.keys.private_key_file.is_some()
        && let Some(text) = idle_key(&keys, state_dir)
    {
        found.push(problem(Severity::Warning, "keys.private_key_file", text));
    }
    let warnings = match keys_open_to_group(state_dir, &configured_keys(&config.keys)) {
        Ok(keys) => keys
            .iter()
            .map(|key| format!("a key file is accessible to its group; the next start changes the mode of {key}"))
            .collect(),
        Err(error) => vec![format!("can't check the modes in {}: {error}", state_dir.display())],
    };
    found.extend(warnings.into_iter().map(|text| problem(Severity::Warning, "queue_manager.state_dir", text)));
    found
}

/// Opens the identity or, if there is none yet, returns a placeholder with the existing key. Returns `None` if there is
/// no key either.
fn open(config: &Config) -> Result<Option<Identity>, IdentityError> {
    let state_dir = &config.queue_manager.state_dir;
    let named = config.keys.private_key_file.as_deref();
    match Identity::open(state_dir, named) {
        Err(IdentityError::Absent(_)) => {}
        opened => return opened.map(Some),
    }
    let key_file = named.map_or_else(|| state_dir.join(KEY_FILE), Path::to_owned);
    if is_absent(&key_file)? {
        return Ok(None);
    }
    let key = read(state_dir, &key_file, Provider::Aes.min_key_bits())?;
    Ok(Some(Identity { guid: Guid::NULL, created: Timestamp::UNIX_EPOCH, key, key_file }))
}

/// Returns a warning if the key in the state directory was replaced by a configured one and is no longer used.
fn idle_key(keys: &PrivateKeys, state_dir: &Path) -> Option<String> {
    let file = state_dir.join(KEY_FILE);
    let key = read(state_dir, &file, PublicKey::MIN_BITS).ok()?;
    let is_held = keys.published.iter().any(|held| held.key.public() == key.public())
        || keys.former.iter().any(|held| held.key.public() == key.public());
    (!is_held).then(|| {
        format!(
            "replaces {file}, which is no longer used for decryption: while senders may still use that key, \
             write {file} into former_key_files; otherwise delete it",
            file = file.display()
        )
    })
}
