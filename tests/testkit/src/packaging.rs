use std::path::PathBuf;

use crate::TestkitError;
use crate::conda::CondaPackage;
use crate::install::Programs;

const PROGRAMS: Programs = Programs {
    programs: &[
        "dpkg-deb",
        "lintian",
        "shellcheck",
        "adduser",
        "unshare",
        "readelf",
        "/lib/systemd/systemd",
        "buildah",
        "jq",
        // The test machine starts the broker of the system.
        "/usr/lib/rabbitmq/bin/rabbitmq-server",
        // The guide's consumers run there with the Python of the system.
        "/usr/lib/python3/dist-packages/pika/__init__.py",
        "/usr/lib/python3/dist-packages/cryptography/__init__.py",
    ],
    packages: &[
        "dpkg",
        "lintian",
        "shellcheck",
        "adduser",
        "util-linux",
        "binutils",
        "systemd",
        "buildah",
        "jq",
        "rabbitmq-server",
        "python3-pika",
        "python3-cryptography",
    ],
};
const CONTAINER_ENGINE: Programs = Programs {
    programs: &["podman", "crun", "/usr/lib/podman/netavark", "/usr/lib/podman/aardvark-dns", "iptables", "ip", "curl"],
    packages: &["podman", "crun", "netavark", "aardvark-dns", "iptables", "iproute2", "curl"],
};
const EMULATOR: Programs = Programs { programs: &["qemu-aarch64-static"], packages: &["qemu-user-static"] };
const COMPOSE: CondaPackage = CondaPackage("docker-compose=5.5");
const CARGO_DENY: CondaPackage = CondaPackage("cargo-deny=0.19");

/// The programs that build, lint and test packages.
#[derive(Clone, Copy, Debug)]
pub struct PackagingTools;

impl PackagingTools {
    /// Installs them from the system's packages when they are missing and this process may do so.
    pub fn install_if_missing() -> Result<(), TestkitError> {
        PROGRAMS.install_if_missing()
    }

    /// Installs Podman and Docker's Compose if they are missing. Returns the path of `docker-compose`.
    pub fn container_engine() -> Result<PathBuf, TestkitError> {
        CONTAINER_ENGINE.install_if_missing()?;
        COMPOSE.install_if_missing()?;
        Ok(COMPOSE.prefix()?.join("bin/docker-compose"))
    }

    /// Installs cargo-deny if it is missing, and returns its path.
    pub fn cargo_deny() -> Result<PathBuf, TestkitError> {
        CARGO_DENY.install_if_missing()?;
        Ok(CARGO_DENY.prefix()?.join("bin/cargo-deny"))
    }

    /// Installs QEMU for programs of other architectures if it is missing.
    pub fn install_emulator_if_missing() -> Result<(), TestkitError> {
        EMULATOR.install_if_missing()
    }
}
