//! A bridge whose only source of tokens is a server on loopback, and whose output is searched for secrets.
//!
//! The bridge inherits no environment. Each address of a token service is set both by its key and by its variable, and
//! the token server is also the proxy, so that one fault in the bridge can't send a request anywhere else.

use std::collections::BTreeMap;
use std::process::Command;

use test_support::projected_volume::ProjectedVolume;
use testkit::TokenServer;

use crate::amqp10::{WINDOWS_QUEUE, route_to, setup};
use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::process::{BridgeProcess, mqbridge, return_route};
use crate::harness::setup::Setup;

/// Every secret of these tests contains "s3cret".
pub(super) const SECRET: &str = "old-s3cret+/=";

pub(super) fn connection_string(port: u16, key: &str) -> String {
    format!(
        "Endpoint=sb://127.0.0.1:{port};SharedAccessKeyName=guest;SharedAccessKey={key};UseDevelopmentEmulator=true;"
    )
}

/// Returns the section `entra`. Its secret is the file `secret/login`.
pub(super) fn entra(method: &str) -> String {
    let application = "authority_host = '{https}'\nca_file = '{ca}'";
    let keys = match method {
        "client-secret" => format!("{application}\nclient_secret_file = 'secret/login'"),
        "workload-identity" => application.to_owned(),
        _ => "metadata_host = '{http}'".to_owned(),
    };
    format!("[connectors.rabbit.entra]\nmethod = '{method}'\n{keys}")
}

/// Routes from `orders` to the broker's queue `q`, and from there to `machine`.
pub(super) struct Fixture {
    pub(super) tokens: TokenServer,
    pub(super) machine: BlockingMachine,
    setup: Setup,
    secret: ProjectedVolume,
    environment: BTreeMap<&'static str, String>,
}

impl Fixture {
    /// `keys` replace the connector's `uris`, and `login` is the content of the file `secret/login`.
    pub(super) fn new(keys: &str, login: &str) -> Self {
        let (there, back) = (route_to("orders", "q", "", ""), return_route("q", WINDOWS_QUEUE, "", ""));
        let setup = setup("URI", "", &[("there", &there), ("back", &back)]);
        let mut fixture = Self {
            tokens: TokenServer::start(SECRET).unwrap(),
            machine: BlockingMachine::known_to(&setup, "win01"),
            secret: ProjectedVolume::at(&setup.path().join("secret")),
            setup,
            environment: BTreeMap::new(),
        };
        fixture.setup.edit("\"info\"", "\"trace\"");
        fixture.setup.edit("uris = [\"URI\"]", &fixture.expand(keys));
        fixture.rotate(login);
        fixture.set_variable("AZURE_AUTHORITY_HOST", "{https}");
        fixture.set_variable("AZURE_POD_IDENTITY_AUTHORITY_HOST", "{http}");
        for name in ["HTTPS_PROXY", "HTTP_PROXY"] {
            fixture.set_variable(name, &fixture.tokens.http_url().replace("//", "//user:proxy-s3cret@"));
        }
        if keys.contains("authority_host") {
            fixture.set_variable("AZURE_TENANT_ID", TokenServer::TENANT_ID);
            fixture.set_variable("AZURE_CLIENT_ID", TokenServer::CLIENT_ID);
        }
        fixture
    }

    pub(super) fn set_variable(&mut self, name: &'static str, value: &str) {
        self.environment.insert(name, self.expand(value));
    }

    pub(super) fn rotate(&mut self, login: &str) {
        self.secret.publish(&[("login", login)]);
    }

    pub(super) fn start(&self) -> BridgeProcess {
        BridgeProcess::follow(self.command(&["run"]))
    }

    /// Returns whether a command succeeds, and what it prints.
    pub(super) fn output(&self, arguments: &[&str]) -> (bool, String) {
        let output = self.command(arguments).output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_no_secret(&said);
        (output.status.success(), said)
    }

    #[track_caller]
    pub(super) fn assert_command(&self, arguments: &[&str], succeeds: bool, words: &str) {
        let (has_succeeded, said) = self.output(arguments);
        assert!(has_succeeded == succeeds && said.contains(words), "{words}: {said}");
    }

    /// Stops the bridge, and checks its status and its log for secrets.
    pub(super) fn finish(&self, mut bridge: BridgeProcess) {
        assert!(self.output(&["status", "--json"]).1.contains("rabbit"));
        bridge.signal("TERM");
        assert!(bridge.wait().success());
        bridge.log().iter().for_each(|line| assert_no_secret(&line.to_string()));
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = mqbridge(arguments);
        command.arg("--config").arg(self.setup.config()).env_clear().envs(&self.environment);
        command
    }

    /// Fills in the token server's addresses and CA file.
    fn expand(&self, text: &str) -> String {
        text.replace("{https}", &self.tokens.authority_host())
            .replace("{http}", &self.tokens.http_url())
            .replace("{ca}", self.tokens.ca_file().to_str().unwrap())
    }
}

fn assert_no_secret(text: &str) {
    assert!(!text.contains("s3cret") && !text.contains(TokenServer::TOKEN_PREFIX), "{text}");
}
