use std::path::{Path, PathBuf};
use std::process::Command;

use crate::TestkitError;
use crate::conda::CondaPackage;
use crate::process::run;

/// The package needs 620 MB.
const PACKAGE: CondaPackage = CondaPackage("mono=6.12");

/// Compiles and runs C#, with the serializers and message formatters of .NET Framework.
#[derive(Debug)]
pub struct Mono {
    programs: PathBuf,
}

impl Mono {
    /// Returns Mono, after installing it from conda-forge if it is missing.
    pub fn installed() -> Result<Self, TestkitError> {
        PACKAGE.install_if_missing()?;
        Ok(Self { programs: PACKAGE.prefix()?.join("bin") })
    }

    /// Compiles one file, with references to these assemblies.
    pub fn compile(&self, source: &Path, assemblies: &[&str], program: &Path) -> Result<(), TestkitError> {
        let mut compiler = Command::new(self.programs.join("mcs"));
        compiler.args(assemblies.iter().map(|assembly| format!("-r:{assembly}")));
        run(compiler.arg(format!("-out:{}", program.display())).arg(source)).map(drop)
    }

    /// Returns the command that runs a compiled program.
    pub fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(self.programs.join("mono"));
        command.arg(program).env("LC_ALL", "C.UTF-8");
        command
    }
}
