use std::io;
use std::path::PathBuf;

/// Why a server or tool for the tests could not be installed, started or used.
#[derive(Debug, thiserror::Error)]
pub enum TestkitError {
    /// A program that the tests need is not on this machine.
    #[error("{program} is not installed; install it with {remedy}")]
    Missing {
        /// Path or name of the program.
        program: String,
        /// The command that installs it, and any alternative.
        remedy: String,
    },
    /// The package manager could not install what is missing.
    #[error("`{command}` failed: {output}")]
    Install {
        /// The command line.
        command: String,
        /// The last lines of its output.
        output: String,
    },
    /// A command ended with a failure.
    #[error("`{command}` failed: {output}")]
    Command {
        /// The command line.
        command: String,
        /// Its output.
        output: String,
    },
    /// No free range of ports was found.
    #[error("no free block of {wanted} loopback ports between {from} and {to}: other test runs hold them all")]
    NoPorts {
        /// Ports wanted in one block.
        wanted: u16,
        /// First port tried.
        from: u16,
        /// Last port tried.
        to: u16,
    },
    /// The server exited during startup, or did not become ready in time.
    #[error("{server} did not start within {seconds} s: {reason}; the end of its log:\n{log}")]
    NotStarted {
        /// The server's name.
        server: &'static str,
        /// How long its start was awaited.
        seconds: u64,
        /// Whether it exited or is still starting.
        reason: String,
        /// The last lines it logged.
        log: String,
    },
    /// The server is not running now.
    #[error("{0} is not running")]
    NotRunning(&'static str),
    /// This machine can't run a domain controller.
    #[error("a private domain needs {0}")]
    NoDomain(&'static str),
    /// No free address was found.
    #[error(
        "no loopback address between 127.0.53.1 and 127.0.53.254 has its LDAP ports free: other test runs hold them all"
    )]
    NoAddress,
    /// A server that the tests of this process share did not start. Every test that needs it gets this error.
    #[error("{0}")]
    Shared(String),
    /// A file or process operation failed.
    #[error("{what}: {source}")]
    Io {
        /// What was attempted.
        what: String,
        /// The cause.
        source: io::Error,
    },
}

impl TestkitError {
    /// Returns whether a tool is missing and could not be installed, which is a reason to skip a test. Every other error
    /// is a failure.
    pub const fn is_unavailable(&self) -> bool {
        matches!(self, Self::Missing { .. } | Self::Install { .. } | Self::NoDomain(_))
    }

    pub(crate) fn file(verb: &str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let what = format!("{verb} {}", path.into().display());
        move |source| Self::Io { what, source }
    }

    pub(crate) fn running(program: &str) -> impl FnOnce(io::Error) -> Self {
        let what = format!("running {program}");
        move |source| Self::Io { what, source }
    }
}
