use std::fs::File;
use std::io::{BufRead, BufReader};
use std::os::fd::AsFd;
use std::process::{Child, Command, Stdio};

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::TestkitError;
use crate::install::Programs;
use crate::process::run;

const PROGRAMS: Programs = Programs {
    programs: &["unshare", "nsenter", "/sbin/ip", "/usr/sbin/nft"],
    packages: &["util-linux", "iproute2", "nftables"],
};

/// A network namespace without a way to any other network. It ends with the last thread in it, once this is dropped.
#[derive(Debug)]
pub struct NetworkNamespace {
    /// A shell that ends when its input closes, also if this process is killed.
    holder: Child,
    handle: File,
}

impl NetworkNamespace {
    /// Creates a namespace with only a loopback interface. That needs the rights of root.
    pub fn new() -> Result<Self, TestkitError> {
        PROGRAMS.install_if_missing()?;
        let mut unshare = Command::new("unshare");
        unshare.args(["--net", "sh", "-c", "echo private; read -r _"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut holder = unshare.stderr(Stdio::null()).spawn().map_err(TestkitError::running("unshare"))?;
        // Until this line arrives, the process may still be in the machine's own namespace.
        if holder.stdout.take().and_then(|output| BufReader::new(output).lines().next()).is_none() {
            holder.wait().map_err(TestkitError::running("unshare"))?;
            let (program, remedy) = ("a network namespace".to_owned(), "the rights of root".to_owned());
            return Err(TestkitError::Missing { program, remedy });
        }
        let path = format!("/proc/{}/ns/net", holder.id());
        let namespace = Self { handle: File::open(&path).map_err(TestkitError::file("opening", &path))?, holder };
        namespace.run("ip link set lo up")?;
        Ok(namespace)
    }

    /// Returns the number by which `ip link … netns` names this namespace.
    pub fn id(&self) -> u32 {
        self.holder.id()
    }

    /// Runs a shell script in the namespace, up to its first failure.
    pub fn run(&self, script: &str) -> Result<(), TestkitError> {
        let script = format!("PATH=$PATH:/usr/sbin:/sbin\n{script}");
        run(Command::new("nsenter").args(["--net", "--target", &self.id().to_string(), "sh", "-ec", &script])).map(drop)
    }

    /// Moves the current thread into the namespace, and with it the threads and sockets that it creates from now on.
    pub fn enter(&self) -> Result<(), TestkitError> {
        let entered = move_into_link_name_space(self.handle.as_fd(), Some(LinkNameSpaceType::Network));
        entered.map_err(|error| TestkitError::running("setns")(error.into()))
    }
}

impl Drop for NetworkNamespace {
    fn drop(&mut self) {
        drop(self.holder.stdin.take());
        let _ = self.holder.wait();
    }
}
