use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::TestkitError;
use crate::process::{is_in_path, run};
use crate::scratch::user_root;

/// Debian packages do not start their daemons while this script forbids it.
const POLICY: &str = "/usr/sbin/policy-rc.d";

static LISTS_ARE_UPDATED: AtomicBool = AtomicBool::new(false);

/// Programs that tests need, and the Debian packages that contain them.
pub(crate) struct Programs {
    /// Program names, or absolute paths for those that are not in `PATH`.
    pub(crate) programs: &'static [&'static str],
    /// Debian's packages.
    pub(crate) packages: &'static [&'static str],
}

impl Programs {
    /// Installs the packages if a program is missing, this process runs as root, and `apt-get` exists.
    pub(crate) fn install_if_missing(&self) -> Result<(), TestkitError> {
        if !may_install() {
            return self.are_installed();
        }
        // Several test processes can get here at once. Lock before checking, because the programs of a package that
        // another process is installing exist before they are configured.
        let _lock = lock("install")?;
        self.are_installable()?;
        if self.first_missing().is_none() {
            return Ok(());
        }
        let _policy = NoDaemonsPolicy::declare()?;
        if !LISTS_ARE_UPDATED.load(Ordering::Relaxed) {
            apt(&["update"])?;
            LISTS_ARE_UPDATED.store(true, Ordering::Relaxed);
        }
        apt(&[&["install", "--yes", "--no-install-recommends"], self.packages].concat())?;
        self.are_installed()
    }

    pub(crate) fn are_installed(&self) -> Result<(), TestkitError> {
        self.first_missing().map_or(Ok(()), |program| Err(self.missing(program)))
    }

    /// Checks that the programs are installed or can be installed. The error names the first missing one.
    pub(crate) fn are_installable(&self) -> Result<(), TestkitError> {
        match self.first_missing() {
            Some(program) if !is_root() || !is_in_path("apt-get") => Err(self.missing(program)),
            _ => Ok(()),
        }
    }

    fn first_missing(&self) -> Option<&'static str> {
        let is_there =
            |program: &str| if program.contains('/') { Path::new(program).is_file() } else { is_in_path(program) };
        self.programs.iter().copied().find(|program| !is_there(program))
    }

    fn missing(&self, program: &str) -> TestkitError {
        let remedy = format!("`apt-get install {}`", self.packages.join(" "));
        TestkitError::Missing { program: program.to_owned(), remedy }
    }
}

/// Installs `jq`, which checks the JSON log and the queries in the manual, if it is missing and this process may do so.
pub fn install_jq_if_missing() -> Result<(), TestkitError> {
    Programs { programs: &["jq"], packages: &["jq"] }.install_if_missing()
}

/// Installs `valgrind`, which counts instructions, if it is missing and this process may do so.
pub fn install_valgrind_if_missing() -> Result<(), TestkitError> {
    Programs { programs: &["valgrind", "vgdb"], packages: &["valgrind"] }.install_if_missing()
}

/// Installs `cppcheck`, which lints C, if it is missing and this process may do so.
pub fn install_cppcheck_if_missing() -> Result<(), TestkitError> {
    Programs { programs: &["cppcheck"], packages: &["cppcheck"] }.install_if_missing()
}

/// Installs `mandoc` and `groff`, which lint the man pages, if one is missing and this process may do so.
pub fn install_manual_judges_if_missing() -> Result<(), TestkitError> {
    let programs = Programs { programs: &["mandoc", "groff"], packages: &["mandoc", "groff-base"] };
    programs.install_if_missing()
}

/// Installs systemd's journal, `unshare` and `nsenter` if they are missing and this process may do so.
pub fn install_journald_if_missing() -> Result<(), TestkitError> {
    let programs = &["/lib/systemd/systemd-journald", "journalctl", "unshare", "nsenter"];
    Programs { programs, packages: &["systemd", "util-linux"] }.install_if_missing()
}

/// Installs rsyslog if it is missing and this process may do so. The package's own service is not started.
pub fn install_rsyslog_if_missing() -> Result<(), TestkitError> {
    // Without `--no-remove`, the package would replace another syslog daemon of this machine.
    let packages = &["--no-remove", "rsyslog"];
    Programs { programs: &["/usr/sbin/rsyslogd"], packages }.install_if_missing()
}

/// Calls `install` to create the directory `prefix`, unless an earlier run has completed it.
pub(crate) fn install_once(
    prefix: &Path,
    install: impl FnOnce(&Path) -> Result<(), TestkitError>,
) -> Result<(), TestkitError> {
    let complete = prefix.join("complete");
    if complete.is_file() {
        return Ok(());
    }
    if !may_install() {
        let program = prefix.display().to_string();
        return Err(TestkitError::Missing { program, remedy: "`cargo xtask tools`".to_owned() });
    }
    let _lock = lock("install-once")?;
    // Another process may have completed it meanwhile.
    if complete.is_file() {
        return Ok(());
    }
    // Remove the remains of an interrupted installation.
    remove(prefix)?;
    install(prefix)?;
    File::create(&complete).map(drop).map_err(TestkitError::file("creating", &complete))
}

/// `cargo xtask test` installs the tools first, and forbids that to its tests, which would wait for each other.
fn may_install() -> bool {
    std::env::var_os("MQBRIDGE_TEST_NO_INSTALL").is_none()
}

/// Waits for a lock that all processes of this user share. It is held until the file is dropped.
fn lock(name: &str) -> Result<File, TestkitError> {
    let path = user_root()?.join(name);
    let file = File::create(&path).map_err(TestkitError::file("creating", &path))?;
    file.lock().map_err(TestkitError::file("locking", &path))?;
    Ok(file)
}

pub(crate) fn remove(directory: &Path) -> Result<(), TestkitError> {
    if !directory.exists() {
        return Ok(());
    }
    fs::remove_dir_all(directory).map_err(TestkitError::file("removing", directory))
}

pub(crate) fn is_root() -> bool {
    fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0)
}

fn apt(arguments: &[&str]) -> Result<(), TestkitError> {
    let mut apt = Command::new("apt-get");
    run_installer(
        apt.args(["-q", "-o", "DPkg::Lock::Timeout=300"]).args(arguments).env("DEBIAN_FRONTEND", "noninteractive"),
    )
}

/// Runs a package manager. If it fails, the error is [`TestkitError::Install`] with the end of its output.
pub(crate) fn run_installer(command: &mut Command) -> Result<(), TestkitError> {
    match run(command) {
        Ok(_) => Ok(()),
        Err(TestkitError::Command { command, output }) => {
            let lines: Vec<_> = output.lines().collect();
            let output = lines[lines.len().saturating_sub(5)..].join("\n");
            Err(TestkitError::Install { command, output })
        }
        Err(other) => Err(other),
    }
}

/// A temporary `policy-rc.d` that keeps packages from starting their daemons on public ports during the installation.
/// An existing policy is left unchanged.
struct NoDaemonsPolicy {
    ours: bool,
}

impl NoDaemonsPolicy {
    fn declare() -> Result<Self, TestkitError> {
        use std::io::{ErrorKind, Write};
        match File::options().write(true).create_new(true).mode(0o755).open(POLICY) {
            // 101: the action is forbidden by policy.
            Ok(mut file) => file
                .write_all(b"#!/bin/sh\nexit 101\n")
                .map(|()| Self { ours: true })
                .map_err(TestkitError::file("writing", POLICY)),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(Self { ours: false }),
            Err(error) => Err(TestkitError::file("creating", POLICY)(error)),
        }
    }
}

impl Drop for NoDaemonsPolicy {
    fn drop(&mut self) {
        if self.ours {
            let _ = fs::remove_file(POLICY);
        }
    }
}
