use std::path::{Path, PathBuf};

use crate::conda::CondaPackage;
use crate::install::Programs;
use crate::process::is_in_path;
use crate::{TestkitError, unpacked};

/// The RabbitMQ version of a private broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// Debian's package: the oldest version that is supported.
    Packaged,
    /// A recent version from conda-forge, with its own Erlang.
    Newest,
}

/// The Debian package's own scripts. The wrappers in `/usr/sbin` would switch the user and clear the environment.
const PACKAGED_SCRIPTS: &str = "/usr/lib/rabbitmq/bin";

/// Generates the certificates of nodes and tests.
const OPENSSL: Programs = Programs { programs: &["openssl"], packages: &["openssl"] };

/// The package needs 330 MB and installs in half a minute.
const NEWEST: CondaPackage = CondaPackage("rabbitmq-server=4.2");

/// The versions in between, each with the release that it replaces.
const OTHER_VERSIONS: [(&str, Release, CondaPackage); 2] = [
    ("3.13", Release::Packaged, CondaPackage("rabbitmq-server=3.13")),
    ("4.1", Release::Newest, CondaPackage("rabbitmq-server=4.1")),
];

impl Release {
    /// The environment variable that selects the default release by its [name](Self::word). Without it, the default is
    /// [`Packaged`](Self::Packaged). The values `3.13` and `4.1` select the release with that major version, and replace
    /// it with that version from conda-forge.
    pub const VARIABLE: &str = "MQBRIDGE_TEST_RABBITMQ";

    /// Returns the release's name in [`VARIABLE`](Self::VARIABLE).
    pub const fn word(self) -> &'static str {
        match self {
            Self::Packaged => "packaged",
            Self::Newest => "newest",
        }
    }

    /// Returns the release that [`VARIABLE`](Self::VARIABLE) selects.
    pub fn of_this_run() -> Self {
        match std::env::var(Self::VARIABLE) {
            Ok(word) if word == Self::Newest.word() => Self::Newest,
            _ => other_version().map_or(Self::Packaged, |(release, _)| release),
        }
    }

    /// Downloads this release into a folder if it is missing. That needs no root, and installs no system package.
    pub fn install_if_missing(self) -> Result<(), TestkitError> {
        OPENSSL.are_installed()?;
        match self.conda_package() {
            Some(package) => package.install_if_missing(),
            None if system_has_rabbitmq() => Ok(()),
            None => unpacked::unpack_if_missing(),
        }
    }

    /// Returns the directories of the release's scripts and of the programs that they need.
    pub(crate) fn directories(self) -> Result<Vec<PathBuf>, TestkitError> {
        let Some(package) = self.conda_package() else {
            return if system_has_rabbitmq() { Ok(vec![PACKAGED_SCRIPTS.into()]) } else { unpacked::directories() };
        };
        let prefix = package.prefix()?;
        Ok(vec![prefix.join("lib/rabbitmq/sbin"), prefix.join("bin")])
    }

    fn conda_package(self) -> Option<CondaPackage> {
        let other = other_version().filter(|(release, _)| *release == self);
        other.map(|(_, package)| package).or_else(|| (self == Self::Newest).then_some(NEWEST))
    }
}

fn system_has_rabbitmq() -> bool {
    Path::new(PACKAGED_SCRIPTS).join("rabbitmq-server").is_file() && is_in_path("epmd")
}

fn other_version() -> Option<(Release, CondaPackage)> {
    let word = std::env::var(Release::VARIABLE).ok()?;
    OTHER_VERSIONS.into_iter().find_map(|(version, release, package)| (version == word).then_some((release, package)))
}
