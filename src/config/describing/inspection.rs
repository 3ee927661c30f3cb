//! Checks that the files which a configuration names exist and suit their purpose.

use std::collections::BTreeMap;
use std::path::Path;

use mqbridge_tls::key_file::Content;
use mqbridge_tls::{TlsError, key_file};

use crate::config::connector::uri_source;
use crate::config::connector::uri_source::AmqpUri;
use crate::config::main_file::machines::login::inspect_password_file;
use crate::config::reading::file_error::FileError;
use crate::config::reading::files::{FileUse, MAX_FILE_SIZE, NamedFile, OpenedFile, read_bytes};
use crate::config::reading::key_files::{add_authorities, private_key, read_trust};
use crate::config::reading::problem::{Problem, Problems, Severity};
use crate::config::reading::secrets::{Secret, is_unused};
use crate::config::validated::Config;
use crate::security::Trust;

impl Config {
    /// Checks the files that the configuration refers to. A missing file, or a secret that other users can read, is an
    /// error. The result includes the warnings from loading.
    pub fn inspect(&self) -> Problems {
        self.inspect_for(Secret::ALL)
    }

    /// Like [`Config::inspect`], without the files of secrets that are not among `used`.
    pub(crate) fn inspect_for(&self, used: &[Secret<'_>]) -> Problems {
        let state_dir = Some(self.queue_manager.state_dir.as_path());
        let is_used = |key: &str| key.rsplit_once('.').is_none_or(|(table, key)| !is_unused(used, table, key));
        let named = self.named_files.iter().filter(|file| is_used(&file.key));
        let mut found: Vec<_> = named.filter_map(|file| file.inspect(state_dir)).collect();
        found.append(&mut without_root(self.named_files.iter()));
        found.extend_from_slice(&self.warnings);
        Problems::sorted(found, &self.source_files)
    }
}

impl NamedFile {
    /// Returns `None` if the file is fine. A private key in `state_dir` counts as the bridge's own.
    fn inspect(&self, state_dir: Option<&Path>) -> Option<Problem> {
        let fault = match self.used_as {
            FileUse::OurOwn => return None,
            FileUse::Public if self.key.ends_with(".public_key_file") => fault_of_public_key(&self.path),
            FileUse::Public => about(&self.path, OpenedFile::file(&self.path)),
            FileUse::Secret if self.key.starts_with("machines.") && self.key.ends_with(".password_file") => {
                let found = inspect_password_file(&self.path);
                return found.map(|(severity, text)| Problem { severity, ..self.problem(text) });
            }
            FileUse::Secret if self.key.ends_with(".keytab") => fault_of_keytab(&self.path),
            FileUse::Secret => about(&self.path, OpenedFile::secret(&self.path, None)),
            FileUse::Authorities => add_authorities(&mut Trust::default(), &self.path).err(),
            FileUse::PrivateKey { min_bits } => {
                private_key(&self.path, min_bits, state_dir).err().map(|error| error.to_string())
            }
            FileUse::Uris if self.key.ends_with(".connection_string_file") => {
                AmqpUri::read_connection_string(&self.path).err()
            }
            FileUse::Uris => {
                let found = uri_source::inspect_file(&self.path);
                return found.map(|(severity, text)| Problem { severity, ..self.problem(text) });
            }
        };
        fault.map(|text| self.problem(text))
    }

    fn problem(&self, text: String) -> Problem {
        Problem {
            severity: Severity::Error,
            file: self.config_file.clone(),
            line: Some(self.line),
            key: Some(self.key.clone()),
            text,
        }
    }
}

/// Reports each `from.trust` list whose files are all valid but hold no root certificate.
fn without_root<'a>(named: impl Iterator<Item = &'a NamedFile>) -> Vec<Problem> {
    let mut lists: BTreeMap<&Path, Vec<&NamedFile>> = BTreeMap::new();
    for file in named.filter(|file| file.used_as == FileUse::Authorities) {
        lists.entry(&file.config_file).or_default().push(file);
    }
    let fault = |list: Vec<&NamedFile>| {
        let paths: Vec<_> = list.iter().map(|file| file.path.clone()).collect();
        let are_fine = list.iter().all(|file| file.inspect(None).is_none());
        let text = read_trust(&paths).err().filter(|_| are_fine)?;
        list.first().map(|file| file.problem(text))
    };
    lists.into_values().filter_map(fault).collect()
}

/// Returns the error message for a file that could not be opened.
fn about(path: &Path, opened: Result<OpenedFile, FileError>) -> Option<String> {
    opened.err().map(|why| format!("{} {why}", path.display()))
}

/// Rejects a private key in place of a public one: a consumer's private key must not be on this machine or in its
/// backups.
fn fault_of_public_key(path: &Path) -> Option<String> {
    let why = match read_bytes(path, MAX_FILE_SIZE) {
        Ok(bytes)
            if let Err(TlsError::Format { content: Content::PrivateKey, .. }) = key_file::public_key(path, &bytes) =>
        {
            "holds a private key, which only the consumer may have; name the public key (openssl pkey -pubout)"
                .to_owned()
        }
        Ok(_) => return None,
        Err(why) => why.to_string(),
    };
    Some(format!("{} {why}", path.display()))
}

/// A keytab begins with 5 and its version, 1 or 2.
fn fault_of_keytab(path: &Path) -> Option<String> {
    let why = match OpenedFile::secret(path, None).and_then(|opened| opened.bytes(MAX_FILE_SIZE)) {
        Ok(bytes) if matches!(bytes.as_slice(), [5, 1 | 2, ..]) => return None,
        Ok(_) => "is not a keytab; create one with ktpass or ktutil, and copy it as a binary file".to_owned(),
        Err(why) => why.to_string(),
    };
    Some(format!("{} {why}", path.display()))
}
