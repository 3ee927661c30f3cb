//! Programs from conda-forge.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::TestkitError;
use crate::install::run_installer;
use crate::process::is_in_path;
use crate::scratch::user_root;

/// A conda-forge package specification, such as `mono=6.12`. Each package is installed into its own directory, which is
/// kept for later runs.
pub(crate) struct CondaPackage(pub(crate) &'static str);

impl CondaPackage {
    /// Returns the installation directory. The programs are in its `bin`.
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

/// Calls `install` to create the directory `prefix`, unless an earlier run has completed it. A lock file lets only one
/// process install at a time.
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
    // Remove the remains of an interrupted installation.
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
