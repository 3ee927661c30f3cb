use std::process::Command;

use crate::TestkitError;
use crate::conda::CondaPackage;
use crate::install::{install_once, run_installer};
use crate::scratch::user_root;

const NODE: CondaPackage = CondaPackage("nodejs=26");
const CLIENT: &str = "amqplib@2.4.6";

/// Returns a `node` command that can load the RabbitMQ client `amqplib`. Installs both if they are missing.
pub fn node_with_amqplib() -> Result<Command, TestkitError> {
    NODE.install_if_missing()?;
    let programs = NODE.prefix()?.join("bin");
    let prefix = user_root()?.join(CLIENT);
    install_once(&prefix, |prefix| {
        // On its own, npm would look for Node in PATH.
        let mut npm = Command::new(programs.join("node"));
        npm.arg(programs.join("npm"));
        run_installer(npm.args(["install", "--ignore-scripts", "--no-audit", "--prefix"]).arg(prefix).arg(CLIENT))
    })?;
    let mut node = Command::new(programs.join("node"));
    node.env("NODE_PATH", prefix.join("node_modules"));
    Ok(node)
}
