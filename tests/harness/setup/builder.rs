//! Writes the configuration files of a bridge.

use std::fmt::Display;
use std::fs;
use std::path::Path;

use super::{DIRECTORY_FILE, MAIN_FILE, Setup};

const ANY_PORT: &str = "127.0.0.1:0";

/// The files of a bridge's folder. Settings are TOML text, as an operator writes them.
#[must_use]
pub struct Builder {
    name: String,
    listen: Option<String>,
    settings: Vec<String>,
    tables: Vec<String>,
    files: Vec<(String, String)>,
}

impl Builder {
    /// Starts with only the name `bridge01` and the state directory `state`.
    pub fn new() -> Self {
        Self { name: "bridge01".to_owned(), listen: None, settings: Vec::new(), tables: Vec::new(), files: Vec::new() }
    }

    /// Starts with what [`Setup::start`] needs: a free port and the connector `memory`, whose URI is never used.
    pub fn in_process() -> Self {
        Self::new().any_port().connector("memory", &["amqp://127.0.0.1"])
    }

    /// Starts with what [`Setup::spawn`] needs: a free port, the connector `rabbit`, a control socket, and a JSON log
    /// that leaves out no repeated line.
    pub fn with_broker(uri: &str) -> Self {
        Self::new()
            .any_port()
            .connector("rabbit", &[uri])
            .table("[admin]\nsocket = \"admin.sock\"")
            .table("[log]\nformat = \"json\"\nlevel = \"info\"\nrepeat_limit = 100000")
    }

    pub fn name(mut self, name: &str) -> Self {
        name.clone_into(&mut self.name);
        self
    }

    /// Listens at this address, and answers no pings, because tests would compete for that port.
    pub fn listen(mut self, address: impl Display) -> Self {
        self.listen = Some(address.to_string());
        self
    }

    /// Listens on a loopback port that the system chooses.
    pub fn any_port(self) -> Self {
        self.listen(ANY_PORT)
    }

    /// Retries soon and tolerates no clock skew, so that a test does not wait long for a retry or an expiry.
    pub fn impatient(self) -> Self {
        self.settings("retry_interval = \"100ms\"\nretry_interval_max = \"1s\"\nclock_skew = \"0s\"")
    }

    /// Adds keys to `[queue_manager]`. The text of the last call may go on to open other tables.
    pub fn settings(mut self, text: &str) -> Self {
        self.settings.push(text.to_owned());
        self
    }

    /// Adds an AMQP 0-9-1 connector at the end of the main file.
    pub fn connector(self, name: &str, uris: &[impl AsRef<str>]) -> Self {
        let uris: Vec<_> = uris.iter().map(|uri| format!("\"{}\"", uri.as_ref())).collect();
        self.table(&format!("[connectors.{name}]\ntype = \"amqp091\"\nuris = [{}]", uris.join(", ")))
    }

    /// Adds text at the end of the main file. Keys before its first header belong to the previous table.
    pub fn table(mut self, text: &str) -> Self {
        self.tables.push(text.to_owned());
        self
    }

    pub fn route(self, name: &str, text: &str) -> Self {
        self.file(&format!("routes/{name}.toml"), text)
    }

    pub fn routes(self, routes: &[(&str, impl AsRef<str>)]) -> Self {
        routes.iter().fold(self, |builder, (name, text)| builder.route(name, text.as_ref()))
    }

    /// Adds the directory file. A child process reads it only if the main file has a `[directory]`.
    pub fn directory(self, text: &str) -> Self {
        self.file(DIRECTORY_FILE, text)
    }

    pub fn file(mut self, name: &str, text: &str) -> Self {
        self.files.push((name.to_owned(), text.to_owned()));
        self
    }

    /// Returns the text of `mqbridge.toml`.
    pub fn main_file(&self) -> String {
        let mut keys = vec![format!("[queue_manager]\nname = \"{}\"\nstate_dir = \"state\"", self.name)];
        keys.extend(self.listen.iter().map(|address| format!("listen = [\"{address}\"]\nping = []")));
        keys.extend_from_slice(&self.settings);
        let mut tables = vec![keys.join("\n")];
        tables.extend_from_slice(&self.tables);
        tables.join("\n\n") + "\n"
    }

    /// Writes the files into an existing folder. Other files, such as earlier routes, stay.
    pub fn write_to(&self, folder: &Path) {
        fs::write(folder.join(MAIN_FILE), self.main_file()).unwrap();
        fs::create_dir_all(folder.join("routes")).unwrap();
        for (name, text) in &self.files {
            fs::write(folder.join(name), text).unwrap();
        }
    }

    /// Writes the files into a new temporary folder.
    pub fn build(&self) -> Setup {
        let setup = Setup::empty(&self.name);
        self.write_to(setup.path());
        setup
    }
}
