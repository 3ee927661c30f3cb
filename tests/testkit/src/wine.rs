use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::install::Programs;
use crate::process::run;
use crate::{ScratchDir, TestkitError};

const COMPILER: &str = "x86_64-w64-mingw32-gcc";

const PROGRAMS: Programs = Programs {
    programs: &["wine", "/usr/lib/wine/wine64", "wineserver", COMPILER],
    packages: &["wine", "wine64", "gcc-mingw-w64-x86-64-win32"],
};

/// Compiles C for Windows, and runs it in a Wine prefix of its own, which takes 700 MB until this is dropped.
#[derive(Debug)]
pub struct Wine(ScratchDir);

impl Wine {
    /// Installs Debian's Wine and MinGW if they are missing and this process may do so.
    pub fn installed() -> Result<Self, TestkitError> {
        PROGRAMS.install_if_missing()?;
        Ok(Self(ScratchDir::new("wine")?))
    }

    /// Compiles one file with these libraries of Windows, and returns the program.
    pub fn compile(&self, source: &Path, libraries: &[&str]) -> Result<PathBuf, TestkitError> {
        let program = self.0.path().join("program.exe");
        let mut compiler = Command::new(COMPILER);
        compiler.args(["-Wall", "-Wextra", "-Werror", "-o"]).arg(&program).arg(source);
        run(compiler.args(libraries.iter().map(|library| format!("-l{library}"))))?;
        Ok(program)
    }

    /// Returns the command that runs a compiled program.
    pub fn command(&self, program: &Path) -> Command {
        let mut command = self.in_prefix("wine");
        command.arg(program);
        command
    }

    fn in_prefix(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.env("WINEPREFIX", self.0.path().join("prefix")).env_remove("DISPLAY");
        command.env("WINEDEBUG", "-all,err+virtual");
        // Debian's Wine has no preloader, so the kernel may place its heap at an address that Windows programs need, and
        // the process then ends at once. With this threshold, glibc maps all memory elsewhere and creates no heap.
        command.env("MALLOC_MMAP_THRESHOLD_", "0");
        // Otherwise a new prefix tries to download Mono and Gecko, and writes menu entries into the home directory.
        command.env("WINEDLLOVERRIDES", "mscoree,mshtml,winemenubuilder.exe=");
        command
    }
}

impl Drop for Wine {
    fn drop(&mut self) {
        // The server of this prefix would otherwise write into it while it is removed. It ends by itself in any case.
        for option in ["--kill", "--wait"] {
            let _ = self.in_prefix("wineserver").arg(option).stderr(Stdio::null()).status();
        }
    }
}
