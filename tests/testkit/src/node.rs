use std::process::Command;

use crate::TestkitError;
use crate::install::{Programs, install_once, run_installer};
use crate::scratch::user_root;

const NODE: Programs = Programs { programs: &["node", "npm"], packages: &["nodejs", "npm"] };
const CLIENT: &str = "amqplib@2.4.4";

/// Returns a `node` command that can load the RabbitMQ client `amqplib`. Installs both if they are missing.
pub fn node_with_amqplib() -> Result<Command, TestkitError> {
    NODE.install_if_missing()?;
    let prefix = user_root()?.join(CLIENT);
    install_once(&prefix, |prefix| {
        let mut npm = Command::new("npm");
        run_installer(npm.args(["install", "--ignore-scripts", "--no-audit", "--prefix"]).arg(prefix).arg(CLIENT))
    })?;
    let mut node = Command::new("node");
    node.env("NODE_PATH", prefix.join("node_modules"));
    Ok(node)
}
