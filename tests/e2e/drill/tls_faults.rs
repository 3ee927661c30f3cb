//! Faults of certificates and of the management API's login, on one RabbitMQ that asks for a client certificate.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use test_support::management::Administrator;
use testkit::{BrokerOptions, PrivateBroker, Tls};

use super::{Drill, HTTP, WAIT};
use crate::harness::process::{mqbridge, route};
use crate::harness::setup::Setup;

const CLIENT: &str = "tls.cert_file = 'client.pem'\ntls.key_file = 'client.key'\n";
const SLOWER: &str = "messages flow";

/// Runs a command line in a folder.
fn shell(folder: &Path, command: &str) {
    let output = Command::new("sh").args(["-c", command]).current_dir(folder).output().unwrap();
    assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
}

struct Site(PrivateBroker);

impl Site {
    fn start() -> Self {
        let options = BrokerOptions { tls: Tls::Mutual, plugins: vec!["rabbitmq_management"], release: None };
        let broker = PrivateBroker::new(options).unwrap();
        // The broker then reads its certificate for each connection.
        fs::write(broker.directory().join("advanced.config"), "[{ssl, [{bypass_pem_cache, true}]}].\n").unwrap();
        broker.start().unwrap();
        Self(broker)
    }

    /// The folder of the broker's certificate, and of its authority.
    fn folder(&self) -> std::path::PathBuf {
        self.0.certificates().unwrap().authority_file().parent().unwrap().to_owned()
    }

    /// Replaces the broker's certificate.
    fn issue(&self, days: i32, extension: &str) {
        let file = if extension.is_empty() { "" } else { "-extfile new.ext" };
        let sign =
            format!("openssl x509 -req -in server.csr -CA ca.pem -CAkey ca.key -days {days} {file} -out new.pem");
        shell(&self.folder(), &format!("echo '{extension}' > new.ext && {sign} && mv new.pem server.pem"));
    }

    /// Starts a bridge that works, except that `right` is `wrong` in its main file.
    fn drill(&self, name: &'static str, right: &str, wrong: &str) -> Drill {
        let uri = format!("amqps://guest:guest@localhost:{}/%2f", self.0.tls_port());
        let setup = Setup::with_broker(&uri, HTTP, &[("orders", &route("orders", "amq.topic", "new", "", ""))]);
        setup.edit("\n[admin]", &format!("tls.ca_file = 'ca.pem'\n{CLIENT}[admin]"));
        for file in ["ca.pem", "client.pem", "client.key"] {
            fs::copy(self.folder().join(file), setup.path().join(file)).unwrap();
        }
        testkit::Certificates::make(&setup.path().join("other"), "guest").unwrap();
        setup.edit(right, wrong);
        Drill::on(name, setup)
    }

    fn corrects(&self, name: &'static str, [right, wrong]: [&str; 2], cause: &str, remedy: &str) {
        let drill = self.drill(name, right, wrong);
        let problem = drill.expect(cause, WAIT, remedy);
        drill.correct("mqbridge.toml", wrong, right);
        drill.recovers(problem, "reloaded");
    }
}

#[test]
fn certificates_and_the_management_login() {
    let site = &Site::start();
    let [plain, secure] = [site.0.port(), site.0.tls_port()].map(|port| format!(":{port}/"));
    let foreign = CLIENT.replace("= '", "= 'other/");
    std::thread::scope(|threads| {
        for (name, change, cause, remedy) in [
            ("untrusted-certificate", ["'ca.pem'", "'other/ca.pem'"], "is not trusted", "set tls.ca_file to its CA"),
            ("tls-to-a-plain-port", [&secure, &plain], "does not speak TLS", "use the server's TLS port"),
            // The alert that gives these two causes is often lost when the broker closes the connection.
            ("no-client-certificate", [CLIENT, "# none\n"], "localhost", "set tls.cert_file"),
            ("foreign-client-certificate", [CLIENT, &foreign], "localhost", "use a tls.cert_file"),
        ] {
            threads.spawn(move || site.corrects(name, change, cause, remedy));
        }
        threads.spawn(|| a_renewed_key_in_another_format(site));
        threads.spawn(|| a_wrong_management_login(site));
    });
    defects_of_the_servers_certificate(site);
}

fn a_renewed_key_in_another_format(site: &Site) {
    let drill = site.drill("renewed-key", CLIENT, CLIENT);
    drill.wait_for(&["event=route_forwarding"]);
    let folder = drill.setup.path();
    for (renew, cause) in [
        ("openssl pkey -in client.key -aes256 -passout pass:secret -out renewed", "is protected by a password"),
        ("openssl pkcs12 -export -in client.pem -inkey client.key -passout pass:secret -out renewed", "is a PFX file"),
        ("openssl pkey -in client.key -outform DER -out renewed", "in DER format"),
    ] {
        shell(folder, &format!("{renew} && mv renewed client.key"));
        fs::set_permissions(folder.join("client.key"), fs::Permissions::from_mode(0o600)).unwrap();
        let connections = drill.count("event=connector_up");
        let [said, _] = ["check", "reload"].map(|command| {
            let output = mqbridge(&[command, "--config"]).arg(drill.setup.config()).output().unwrap();
            let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            assert!(!output.status.success() && said.contains(cause) && said.contains("tls.key_file"), "{said}");
            said
        });
        let states = [drill.count("event=connector_closed") + 1, drill.count("event=connector_up")];
        assert_eq!(states, [connections; 2], "the connector was left alone");
        let command = said.split_once("writes: ").unwrap().1.lines().next().unwrap();
        shell(folder, &format!("{command} -passin pass:secret && mv client.key.key.pem client.key"));
        // It is the same key, and only a changed file makes the connector connect again.
        shell(folder, &format!("echo {connections} >> client.key"));
        drill.command(&["reload", "--config", "mqbridge.toml"]);
        drill.bridge.wait_for_count(connections + 1, |line| line.to_string().contains("event=connector_up"));
        // The former connection closes in the background.
        drill.bridge.wait_for_count(connections, |line| line.to_string().contains("event=connector_closed"));
    }
}

fn a_wrong_management_login(site: &Site) {
    let admin = Administrator::new(site.0.management_port());
    admin.user("watcher", "", "^$");
    let section = format!(
        "[connectors.rabbit.management]\nurl = '{}'\nuser = 'watcher'\npassword = 'watcher'\n[admin]",
        admin.url()
    );
    let drill = site.drill("management-without-tag", "[admin]", &section);
    let problem = drill.expect("can't be read: access refused", SLOWER, "check the");
    assert!(drill.count("needs the tag monitoring") > 0);
    admin.user("watcher", "monitoring", "^$");
    drill.command(&["reload", "--config", "mqbridge.toml"]);
    drill.recovers(problem, "resolved or reloaded");

    let drill = site.drill("management-without-tls", "[admin]", &section.replace("http:", "https:"));
    let problem = drill.expect("does not speak TLS", SLOWER, "use the server's TLS port");
    drill.correct("mqbridge.toml", "https:", "http:");
    drill.recovers(problem, "resolved or reloaded");
}

fn defects_of_the_servers_certificate(site: &Site) {
    let named = "subjectAltName=DNS:localhost";
    for (name, days, extension, cause, remedy) in [
        ("name-only-in-common-name", 9, "extendedKeyUsage=serverAuth", "has no subjectAltName", "reissue it with"),
        // OpenSSL 3.2 and later need `-x509v1` for that, and otherwise give the first defect again.
        ("certificate-version-1", 9, "", "the certificate of localhost", "reissue it with"),
        ("expired-certificate", -1, named, "has expired", "renew it"),
        (
            "certificate-for-another-host",
            9,
            "subjectAltName=DNS:other",
            "is for another host",
            "connect by a host name",
        ),
    ] {
        site.issue(days, extension);
        let drill = site.drill(name, CLIENT, CLIENT);
        let problem = drill.expect(cause, WAIT, remedy);
        let line = drill.wait_for(&["event=problem_opened"]);
        site.issue(9, line.split_once("reissue it with ").map_or(named, |(_, rest)| rest.split(' ').next().unwrap()));
        drill.recovers(problem, "resolved");
    }
    shell(&site.folder(), "openssl req -x509 -key server.key -subj /CN=localhost -out server.pem");
    let drill = site.drill("self-signed-certificate", CLIENT, CLIENT);
    let problem = drill.expect("is self-signed", WAIT, "set tls.ca_file to a copy of it");
    drill.correct("mqbridge.toml", "'ca.pem'", &format!("'{}'", site.folder().join("server.pem").display()));
    drill.recovers(problem, "reloaded");
}
