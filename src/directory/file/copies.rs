//! Copies a certificate or a public key beside the directory file if the bridge's user cannot read it.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

use super::BridgeUser;
use crate::config::reading::public_file;
use crate::config::{Problem, Severity};
use crate::text::Hex;

/// The copies of one edit. Dropping it removes them, unless they are [kept](Self::keep).
#[derive(Default)]
pub(super) struct Copies(Vec<PathBuf>);

impl Copies {
    /// Returns a path under which the bridge can read what `file` has. A copy has only `contents`,
    /// because the file may also hold a private key.
    pub(super) fn readable(
        &mut self,
        user: &BridgeUser,
        file: &Path,
        folder: &Path,
        contents: &[u8],
        extension: &str,
    ) -> io::Result<PathBuf> {
        if user.can_read(file, folder)? {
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
                    && user.can_read(&copy, folder)? => {}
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
