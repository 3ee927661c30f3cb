//! Programs from conda-forge.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::TestkitError;
use crate::install::run_installer;
use crate::process::is_in_path;
use crate::scratch::user_root;

/// What conda-forge is asked for, such as `mono=6.12`. Each has a directory of its own, which stays for later runs.
pub(crate) struct CondaPackage(pub(crate) &'static str);

impl CondaPackage {
    /// Where it is when it is installed. Its programs are in `bin`.
    pub(crate) fn prefix(&self) -> Result<PathBuf, TestkitError> {
        Ok(user_root()?.join(self.0))
    }

    pub(crate) fn install_if_missing(&self) -> Result<(), TestkitError> {
        install_once(&self.prefix()?, |prefix| {
            if !is_in_path("micromamba") {
                let remedy = "the instructions at https://mamba.readthedocs.io".to_owned();
                return Err(TestkitError::Missing { program: "micromamba".to_owned(), remedy });
            }
            let downloads = user_root()?.join("downloads");
            let mut create = Command::new("micromamba");
            create.args(["create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge", "--prefix"]);
            let outcome = run_installer(create.arg(prefix).arg(self.0).env("MAMBA_ROOT_PREFIX", &downloads));
            remove(&downloads)?;
            outcome
        })
    }
}

/// Has `install` make a directory, unless an earlier run has completed it. One process at a time installs.
pub(crate) fn install_once(
    prefix: &Path,
    install: impl FnOnce(&Path) -> Result<(), TestkitError>,
) -> Result<(), TestkitError> {
    let path = user_root()?.join("install");
    let lock = File::create(&path).map_err(TestkitError::file("creating", &path))?;
    lock.lock().map_err(TestkitError::file("locking", &path))?;
    let complete = prefix.join("complete");
    if complete.is_file() {
        return Ok(());
    }
    // What an interrupted installation left.
    remove(prefix)?;
    install(prefix)?;
    File::create(&complete).map(drop).map_err(TestkitError::file("creating", &complete))
}

fn remove(directory: &Path) -> Result<(), TestkitError> {
    if !directory.exists() {
        return Ok(());
    }
    fs::remove_dir_all(directory).map_err(TestkitError::file("removing", directory))
}
