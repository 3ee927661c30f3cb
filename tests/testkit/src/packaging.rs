use crate::TestkitError;
use crate::install::Programs;

const PROGRAMS: Programs = Programs {
    programs: &["dpkg-deb", "lintian", "shellcheck", "adduser", "unshare", "setpriv", "strip", "/lib/systemd/systemd"],
    packages: &["dpkg", "lintian", "shellcheck", "adduser", "util-linux", "binutils", "systemd"],
    instead: "",
};

/// The Debian programs that build, lint and test packages.
#[derive(Clone, Copy, Debug)]
pub struct PackagingTools;

impl PackagingTools {
    /// Installs them from the system's packages when they are missing and this process may do so.
    pub fn install_if_missing() -> Result<(), TestkitError> {
        PROGRAMS.install_if_missing()
    }
}
