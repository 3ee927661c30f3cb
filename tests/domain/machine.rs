//! A bridge installation for tests: its configuration, its state and the commands run against it.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use msmq::wire::Guid;
use testkit::Domain;

use crate::harness::process::{BridgeProcess, NO_BROKER, mqbridge, until};
use crate::harness::setup::Builder;

/// A bridge installation in a temporary folder.
pub(crate) struct BridgeInstallation {
    home: tempfile::TempDir,
    name: String,
}

/// The exit code and output of a command.
pub(crate) struct CommandOutput {
    pub(crate) code: Option<i32>,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl BridgeInstallation {
    /// Creates an installation with an identity, a key and the public queue `orders`. It binds to `domain` as `login`.
    pub(crate) fn new(domain: &Domain, name: &str, login: &str) -> Self {
        let machine = Self { home: tempfile::tempdir().unwrap(), name: name.to_owned() };
        machine.write("login.password", Domain::PASSWORD);
        machine.configure(domain, login, "");
        machine.route("orders", "orders", "transactional = true\nauthenticate = \"required\"\nquota = \"64 MiB\"");
        assert_eq!(machine.run(&["init"]).code, Some(0));
        machine
    }

    pub(crate) fn configure(&self, domain: &Domain, login: &str, more: &str) {
        let directory = format!(
            "[directory]\nkind = \"ldap\"\nuris = [\"{uri}\"]\nbase_dn = \"{base}\"\nbind_dn = \"{login}\"\n\
             connect_timeout = \"30s\"\ntimeout = \"30s\"\nbind_password_file = \"login.password\"\ntls.ca_file = \"{ca}\"",
            uri = domain.uri(),
            base = Domain::BASE_DN,
            ca = domain.authority_file().display(),
        );
        let builder = Builder::new()
            .name(&self.name)
            .any_port()
            .settings(&format!("accept_as = [\"{}.test.lan\"]", self.name))
            .table("[admin]\nsocket = \"admin.sock\"")
            .table(&directory)
            .connector("rabbit", &[NO_BROKER])
            .table(more);
        self.write("mqbridge.toml", &builder.main_file());
    }

    /// Writes the route `name`, which reads from `queue`.
    pub(crate) fn route(&self, name: &str, queue: &str, from: &str) {
        let text = format!(
            "[from]\nqueue = '{queue}'\n{from}\n[to]\nconnector = \"rabbit\"\nexchange = \"\"\nrouting_key = \"q\"\n"
        );
        self.write(&format!("routes/{name}.toml"), &text);
    }

    /// Writes a file that only its owner can read.
    pub(crate) fn write(&self, name: &str, text: &str) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    pub(crate) fn computer_dn(&self) -> String {
        format!("CN={},CN=Computers,{}", self.name, Domain::BASE_DN)
    }

    pub(crate) fn manager_dn(&self) -> String {
        format!("CN=msmq,{}", self.computer_dn())
    }

    /// Runs a command of the bridge.
    pub(crate) fn run(&self, arguments: &[&str]) -> CommandOutput {
        let output = mqbridge(arguments).arg("--config").arg(self.path("mqbridge.toml")).output().unwrap();
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
        CommandOutput { code: output.status.code(), out: text(output.stdout), err: text(output.stderr) }
    }

    /// Runs `directory register --apply` as the domain administrator.
    pub(crate) fn register(&self, more: &[&str]) -> CommandOutput {
        let password = self.path("login.password");
        let login = ["--bind-dn", Domain::ADMINISTRATOR, "--password-file", password.to_str().unwrap()];
        self.run(&[&["directory", "register", "--apply"], &login[..], more].concat())
    }

    pub(crate) fn verify(&self) -> CommandOutput {
        self.run(&["directory", "verify"])
    }

    /// Starts the bridge and waits until `status` succeeds.
    pub(crate) fn start(&self) -> BridgeProcess {
        let running =
            BridgeProcess::spawn(mqbridge(&["run", "--config", self.path("mqbridge.toml").to_str().unwrap()]));
        until("it answers", || self.run(&["status"]).code == Some(0));
        running
    }

    /// Returns the bridge's queue manager GUID.
    pub(crate) fn guid(&self) -> String {
        let shown = self.run(&["id", "--json"]).out;
        let shown: serde_json::Value = serde_json::from_str(&shown).unwrap();
        shown["guid"].as_str().unwrap().to_owned()
    }

    pub(crate) fn state(&self) -> PathBuf {
        self.path("state")
    }
}

/// Returns the raw values of an attribute of the object `dn`.
pub(crate) fn value(domain: &Domain, dn: &str, attribute: &str) -> Vec<Vec<u8>> {
    use base64ct::{Base64, Encoding as _};
    let found = domain.ldapsearch(&format!("(distinguishedName={dn})"), &[attribute]).unwrap();
    let values = found.lines().filter_map(|line| line.strip_prefix(attribute)?.strip_prefix(':'));
    values
        .map(|value| match value.strip_prefix(": ") {
            Some(encoded) => Base64::decode_vec(encoded).unwrap(),
            None => value.trim_start().as_bytes().to_vec(),
        })
        .collect()
}

/// Returns the `objectGUID` of the object `dn`.
pub(crate) fn object_guid(domain: &Domain, dn: &str) -> Guid {
    Guid::from_wire(value(domain, dn, "objectGUID")[0][..].try_into().unwrap())
}

/// Returns the path of a key file of the independent test vectors.
pub(crate) fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/vectors/keys").join(name)
}
