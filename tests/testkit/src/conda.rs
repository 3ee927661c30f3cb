//! Programs from conda-forge.

use std::path::PathBuf;
use std::process::Command;

use crate::TestkitError;
use crate::install::{install_once, remove, run_installer};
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
