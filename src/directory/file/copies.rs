//! Copies a certificate or a public key beside the directory file if the bridge's user might be unable to read it.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

use crate::config::{Problem, Severity, public_file};
use crate::security::Hex;

/// The service cannot see these folders (`ProtectHome` and `PrivateTmp` of systemd).
const HIDDEN: [&str; 5] = ["/home", "/root", "/run/user", "/tmp", "/var/tmp"];

/// The copies of one edit. Dropping it removes them, unless they are [kept](Self::keep).
#[derive(Default)]
pub(super) struct Copies(Vec<PathBuf>);

impl Copies {
    /// Returns a path under which whoever can open `folder` can read what `file` has. A copy has only `contents`,
    /// because the file may also hold a private key.
    pub(super) fn readable(
        &mut self,
        file: &Path,
        folder: &Path,
        contents: &[u8],
        extension: &str,
    ) -> io::Result<PathBuf> {
        if is_public(file, folder)? && is_public(&fs::canonicalize(file)?, &fs::canonicalize(folder)?)? {
            return Ok(file.to_owned());
        }
        let stem = file.file_stem().unwrap_or_default().to_string_lossy();
        let digest = Hex(&Sha256::digest(contents)).to_string();
        let copy = folder.join(format!("{stem:.48}-{digest:.8}.{extension}"));
        match public_file::create(&copy, contents) {
            Ok(()) => self.0.push(copy.clone()),
            Err(error)
                if error.kind() == ErrorKind::AlreadyExists
                    && fs::read(&copy)? == contents
                    && is_public(&copy, folder)? => {}
            Err(error) => return Err(error),
        }
        Ok(copy)
    }

    /// Returns a warning for each copy.
    pub(super) fn keep(&mut self) -> Vec<Problem> {
        const TEXT: &str = "the entry refers to this copy, because the bridge's user might be unable to read the \
                            original; a later change of the original has no effect";
        let warning =
            |file| Problem { severity: Severity::Warning, file, line: None, key: None, text: TEXT.to_owned() };
        self.0.drain(..).map(warning).collect()
    }
}

impl Drop for Copies {
    fn drop(&mut self) {
        for copy in &self.0 {
            // The edit's own error is the one to report.
            let _ = fs::remove_file(copy);
        }
    }
}

fn is_public(file: &Path, folder: &Path) -> io::Result<bool> {
    let mut is_public = file.starts_with(folder) || !HIDDEN.iter().any(|hidden| file.starts_with(hidden));
    for path in file.ancestors().take_while(|path| *path != folder) {
        let needed = if path == file { 0o044 } else { 0o011 };
        is_public &= fs::metadata(path)?.mode() & needed == needed;
    }
    Ok(is_public)
}
