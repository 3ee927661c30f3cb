//! Builds and runs a C# project of the tests.

use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::bodies::stdout;

pub(crate) struct DotnetProgram {
    dotnet: PathBuf,
    name: &'static str,
    folder: TempDir,
}

impl DotnetProgram {
    /// Builds the project `name` in the folder `project`.
    pub(crate) fn build(dotnet: PathBuf, project: &str, name: &'static str) -> Self {
        let program = Self { dotnet, name, folder: TempDir::new().unwrap() };
        let mut build = program.dotnet();
        build.args(["build", project, "--disable-build-servers"]);
        // An empty package source keeps the build off the network.
        stdout(build.arg("--source").arg(program.folder()).arg("--artifacts-path").arg(program.folder()));
        program
    }

    /// Returns a temporary folder.
    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub(crate) fn command(&self) -> Command {
        let mut command = self.dotnet();
        command.arg(self.folder().join(format!("bin/{0}/debug/{0}.dll", self.name)));
        command
    }

    fn dotnet(&self) -> Command {
        let settings = [
            "DOTNET_CLI_TELEMETRY_OPTOUT",
            "DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE",
            "DOTNET_NOLOGO",
            "DOTNET_SYSTEM_GLOBALIZATION_INVARIANT",
        ];
        let mut command = Command::new(&self.dotnet);
        command.envs(settings.map(|name| (name, "true")));
        command
    }
}
