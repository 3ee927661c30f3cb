//! What the bridge sends and registers, as Windows would judge it. The program in `judge` follows the specification
//! step by step, and shares no code with the bridge.

use std::fs;
use std::process::Command;

use base64ct::{Base64, Encoding as _};
use bytes::Bytes;
use msmq::wire::{Frame, Guid, SecurityHeader, SenderId, Sid, UserMessage};
use serde_json::{Value, json};
use test_support::hex;
use test_support::machine::FakeQueueManager;
use testkit::Domain;

use super::helpers::{domain, ensure_registered_certificate};
use super::machine::{BridgeInstallation, fixture, object_guid, value};
use crate::harness::process::{BridgeProcess, NO_BROKER, mqbridge};
use crate::harness::vectors::key;
use crate::harness::virtual_host::VirtualHost;

const BRIDGE_KEY: &str = "qm-local-2048";
const WINDOWS_KEY: &str = "qm-other-1024";

/// Without a domain, the judge is a machine in a workgroup.
fn judge(domain: Option<&Domain>, arguments: &[&str]) -> Value {
    let mut python = Command::new(std::env::var("MQBRIDGE_TEST_PYTHON").unwrap_or_else(|_| "python3".to_owned()));
    if let Some(domain) = domain {
        ensure_registered_certificate(domain);
        python.env("JUDGE_LDAP_URL", domain.uri()).env("JUDGE_LDAP_BASE", Domain::BASE_DN);
        python.env("JUDGE_LDAP_USER", "signer@test.lan").env("JUDGE_LDAP_PASSWORD", Domain::PASSWORD);
        python.env("LDAPTLS_CACERT", domain.authority_file());
    }
    let output = python.args(["-B", "tests/domain/judge"]).args(arguments).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

pub(crate) fn receive(domain: Option<&Domain>, message: &UserMessage) -> Value {
    let packet = tempfile::NamedTempFile::new().unwrap();
    fs::write(&packet, message.to_packet().unwrap()).unwrap();
    let key = fixture(&format!("{WINDOWS_KEY}.pem"));
    judge(domain, &["receive", packet.path().to_str().unwrap(), "--key", key.to_str().unwrap()])
}

#[track_caller]
fn assert_refused(verdict: &Value, reason: &str) {
    assert!(verdict["reason"].as_str().is_some_and(|text| text.contains(reason)), "{verdict}");
}

/// An installation as the guide leaves it before the registration: with an ordinary login, and without `accept_as`.
pub(crate) fn installation(domain: &Domain, name: &str, key: &str, more: &str) -> BridgeInstallation {
    ensure_registered_certificate(domain);
    let machine = BridgeInstallation::new(domain, name, "signer@test.lan");
    machine.write("qm.pem", &fs::read_to_string(fixture(&format!("{key}.pem"))).unwrap());
    machine.configure(domain, "signer@test.lan", &format!("[keys]\nprivate_key_file = 'qm.pem'\n{more}"));
    edit(&machine, "accept_as", "#accept_as");
    machine.route("orders", "orders", "");
    machine
}

fn edit(machine: &BridgeInstallation, from: &str, to: &str) {
    machine.write("mqbridge.toml", &fs::read_to_string(machine.path("mqbridge.toml")).unwrap().replace(from, to));
}

fn assert_found(domain: &Domain, machine: &BridgeInstallation, name: &str) {
    let found = judge(Some(domain), &["lookup", &format!(r"{name}\orders")]);
    let mut modulus = key(BRIDGE_KEY).public().to_blob().split_off(20);
    modulus.reverse();
    assert_eq!(found["host"], format!("{name}.test.lan"), "{found}");
    assert_eq!(found["queue_manager"], machine.guid());
    assert_eq!(hex::decode(found["modulus"].as_str().unwrap()), modulus);
    assert_eq!(found["cipher"], "AES-256");
    assert_eq!(judge(Some(domain), &["lookup", &format!("PUBLIC={}", found["queue"].as_str().unwrap())]), found);
}

#[test]
fn what_version_0_4_sent_and_registered_is_refused_and_registering_again_repairs_it() {
    let Some(domain) = domain() else { return };
    let sites = format!("CN=Sites,CN=Configuration,{}", Domain::BASE_DN);
    let site = domain.ldapsearch_below(&sites, "(objectClass=site)", &["objectGUID"]).unwrap();
    let site = site.lines().find_map(|line| line.strip_prefix("objectGUID:: ")).unwrap();
    let ldif = include_str!("../fixtures/directory/registered-by-0.4.0.ldif");
    domain.ldapmodify(&ldif.replace("AAAAAAAAAAAAAAAAAAAAAQ==", site)).unwrap();
    let packet = Bytes::from_static(include_bytes!("../fixtures/directory/signed-by-0.4.0.packet"));
    let message = UserMessage::decode(&Frame::new(packet).unwrap()).unwrap();
    assert_refused(&receive(Some(&domain), &message), "hash 0x800c is not accepted");

    let machine = installation(&domain, "released", BRIDGE_KEY, "");
    for missing in ["dNSHostName", "servicePrincipalName"] {
        assert_refused(&judge(Some(&domain), &["lookup", r"released\orders"]), missing);
        let verified = machine.verify();
        assert!(verified.code == Some(1) && verified.out.contains(&format!("has no {missing}")), "{}", verified.out);
        assert_eq!(machine.register(&[]).code, Some(0));
        assert_eq!(machine.verify().code, Some(0));
        assert_found(&domain, &machine, "released");
        let dn = machine.computer_dn();
        domain.ldapmodify(&format!("dn: {dn}\nchangetype: modify\ndelete: servicePrincipalName\n-\n")).unwrap();
    }
}

#[test]
fn a_sender_finds_the_host_and_the_key_of_a_new_registration() {
    let Some(domain) = domain() else { return };
    let machine = installation(&domain, "judged", BRIDGE_KEY, "");
    let long = format!("a#b#{}", "q".repeat(59));
    machine.route("long", &long, "");
    assert_eq!(machine.register(&["--create-computer"]).code, Some(0));
    assert_found(&domain, &machine, "judged");
    let found = judge(Some(&domain), &["lookup", &format!(r"judged\{long}")]);
    assert_eq!(found["host"], "judged.test.lan", "{found}");
}

fn site_guid(domain: &Domain) -> String {
    let sites = format!("CN=Sites,CN=Configuration,{}", Domain::BASE_DN);
    let site = domain.ldapsearch_below(&sites, "(objectClass=site)", &["objectGUID"]).unwrap();
    let site = Base64::decode_vec(site.lines().find_map(|line| line.strip_prefix("objectGUID:: ")).unwrap()).unwrap();
    Guid::from_wire(site.try_into().unwrap()).to_string()
}

#[test]
fn an_ldif_that_is_printed_without_a_login_is_accepted_and_keeps_the_names_of_a_joined_machine() {
    const HOST: &str = "joined.linux.test.lan";
    let Some(domain) = domain() else { return };
    let machine = installation(&domain, "joined", BRIDGE_KEY, "");
    let dn = machine.computer_dn();
    let names = format!("dNSHostName: {HOST}\nservicePrincipalName: HOST/{HOST}");
    domain.ldapmodify(&format!("dn: {dn}\nobjectClass: computer\nsAMAccountName: joined$\n{names}\n")).unwrap();
    edit(&machine, &domain.uri(), &format!("{}:1", domain.uri()));
    domain.ldapmodify(&machine.run(&["directory", "register", "--ldif", "--site", &site_guid(&domain)]).out).unwrap();
    assert_eq!(value(&domain, &machine.manager_dn(), "cn"), [b"msmq"]);
    assert_eq!(value(&domain, &dn, "dNSHostName"), [HOST.as_bytes()]);
}

#[test]
fn one_import_registers_a_computer_that_was_created_beforehand() {
    let Some(domain) = domain() else { return };
    let site = site_guid(&domain);
    for (name, has_names, is_online) in
        [("bare", false, true), ("named", true, true), ("bare-offline", false, false), ("named-offline", true, false)]
    {
        let machine = installation(&domain, name, BRIDGE_KEY, "");
        let names = format!("dNSHostName: {name}.test.lan\nservicePrincipalName: HOST/{name}.test.lan\n");
        let host = if has_names { &names } else { "" };
        let dn = machine.computer_dn();
        domain
            .ldapmodify(&format!(
                "dn: {dn}\nobjectClass: computer\nsAMAccountName: {name}$\nuserAccountControl: 4098\n{host}"
            ))
            .unwrap();
        let uri = if is_online { domain.uri() } else { format!("{}:1", domain.uri()) };
        edit(&machine, &domain.uri(), &uri);
        let printed = machine.run(&["directory", "register", "--ldif", "--site", &site]);
        let ldif = match printed.out.split_once("remove the first # of its lines.\n") {
            Some((changes, names)) if !has_names => format!("{changes}{}", names.replace("\n#", "\n")),
            _ => printed.out.clone(),
        };
        domain.ldapmodify(&ldif).unwrap();
        edit(&machine, &uri, &domain.uri());
        machine.run(&["init", "--id", &object_guid(&domain, &machine.manager_dn()).to_string()]);
        let verified = machine.verify();
        assert_eq!(verified.code, Some(0), "{name}: {}", verified.out);
        assert_found(&domain, &machine, name);
    }
}

/// A registered bridge, and the machine `judge-win` of the same domain.
struct Signing {
    bridge: BridgeInstallation,
    windows: FakeQueueManager,
    public_queue: String,
    vhost: VirtualHost,
}

impl Signing {
    async fn new(domain: &Domain, vhost: VirtualHost) -> Self {
        let registered = installation(domain, "judge-win", WINDOWS_KEY, "");
        assert_eq!(registered.register(&["--create-computer"]).code, Some(0));
        let public_queue = format!("PUBLIC={}", object_guid(domain, &format!("CN=orders,{}", registered.manager_dn())));
        let mut windows = FakeQueueManager::new("judge-win");
        windows.guid = registered.guid().parse().unwrap();
        windows.switch_on().await;
        let more = format!("[log]\nformat = 'json'\n[addresses]\njudge-win = '{}'", windows.address);
        let bridge = installation(domain, "judge-signs", BRIDGE_KEY, &more);
        edit(&bridge, NO_BROKER, &vhost.uri());
        assert_eq!(bridge.run(&["key", "new-cert"]).code, Some(0));
        assert_eq!(bridge.register(&["--create-computer"]).code, Some(0));
        Self { bridge, windows, public_queue, vhost }
    }

    /// Publishes a message without a label for a route that signs, and returns what arrives.
    async fn send(&self, queue: &str, security: &str) -> UserMessage {
        let from = "declare = true\n[from]\nconnector = 'rabbit'\nqueue = 'out'";
        self.bridge
            .write("routes/out.toml", &format!("{from}\n[to]\nqueue = '{queue}'\n[security]\nsign = true\n{security}"));
        let process = BridgeProcess::start(&self.bridge.path("mqbridge.toml"));
        process.wait_for(|line| line["event"] == "route_forwarding" && line["route"] == "out");
        let before = self.windows.inbox.messages().len();
        let connection =
            lapin::Connection::connect(&self.vhost.uri(), lapin::ConnectionProperties::default()).await.unwrap();
        let channel = connection.create_channel().await.unwrap();
        let properties = lapin::BasicProperties::default().with_message_id(format!("order {before}").into());
        let options = lapin::options::BasicPublishOptions::default();
        channel
            .basic_publish("".into(), "out".into(), options, b"order", properties.with_delivery_mode(2))
            .await
            .unwrap();
        let message = self.windows.wait_for(before + 1).await.pop().unwrap();
        assert!(process.stop().success());
        message
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receiver_accepts_what_the_guide_makes_the_bridge_sign() {
    const DIRECT: &str = r"DIRECT=OS:judge-win\orders";
    let Some(domain) = domain() else { return };
    let setup = Signing::new(&domain, VirtualHost::new()).await;
    let account = Sid::from_wire(value(&domain, &setup.bridge.computer_dn(), "objectSid").remove(0).into()).unwrap();

    assert_refused(&receive(Some(&domain), &setup.send(DIRECT, "sign_as = 'account'").await), "is disabled");
    assert_eq!(setup.bridge.verify().code, Some(1));
    assert!(setup.bridge.register(&[]).out.contains("Enable-ADAccount 'JUDGE-SIGNS$'"));
    assert!(setup.bridge.verify().out.contains("Set-ADAccountPassword"));
    domain.samba_tool(&["user", "setpassword", "JUDGE-SIGNS$", "--newpassword", Domain::PASSWORD]).unwrap();
    // An account with a password may be that of a machine, which a reset would take out of the domain.
    domain.samba_tool(&["user", "disable", "JUDGE-SIGNS$"]).unwrap();
    let advice = setup.bridge.verify().out;
    assert!(advice.contains("Enable-ADAccount") && !advice.contains("Set-ADAccountPassword"), "{advice}");
    assert!(!include_str!("../../docs/signatures.md").contains("Set-ADAccountPassword"));
    domain.samba_tool(&["user", "enable", "JUDGE-SIGNS$"]).unwrap();
    assert_eq!(setup.bridge.verify().code, Some(0));

    let private_queue = format!(r"PRIVATE={}\0000000a", setup.windows.guid);
    for (queue, security, version) in [
        (DIRECT, "", "2.0"),
        (DIRECT, "sign_as = 'anonymous'", "2.0"),
        (DIRECT, "sign_as = 'account'\nsignature_version = '1.0'", "1.0"),
        (&setup.public_queue, "sign_as = 'account'\nencrypt = 'aes256'", "2.0"),
        (&private_queue, "sign_as = 'account'", "2.0"),
    ] {
        let mut message = setup.send(queue, security).await;
        let domain = (!security.contains("anonymous")).then_some(&domain);
        let expected = json!({
            "signature": version,
            "hash": "SHA-512",
            "sender": domain.map(|_| account.to_string()),
            "cipher": security.contains("encrypt").then_some("AES-256"),
            "label": "",
            "body": "6f72646572",
        });
        assert_eq!(receive(domain, &message), expected, "{queue} {security}");
        message.properties.app_specific += 1;
        assert_refused(&receive(domain, &message), "not a valid");
    }

    let for_a_bridge = setup.send(DIRECT, "sign_as = 'queue-manager'").await;
    let sender = for_a_bridge.security.as_ref().unwrap().sender().unwrap();
    assert_eq!(sender, SenderId::QueueManager(setup.bridge.guid().parse().unwrap()));
    let verified = setup.bridge.verify();
    assert!(verified.out.contains("only other bridges do"), "{}", verified.out);
    // That sender alone makes Windows refuse a message.
    let mut message = setup.send(DIRECT, "sign_as = 'account'").await;
    let signature = message.security.unwrap().signature;
    message.security = Some(SecurityHeader { signature, ..for_a_bridge.security.unwrap() });
    assert_refused(&receive(Some(&domain), &message), "no user has a GUID");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receiver_accepts_what_the_send_command_signs() {
    let mut windows = FakeQueueManager::new("win01");
    windows.switch_on().await;
    let sign = format!("{},{}", fixture("user-a-2048.pem").display(), fixture("user-a-2048-internal.der").display());
    let queue = "PUBLIC=a0c5c6a0-3c1e-4b53-9f4e-2f3c0d6f1b7a";
    let output =
        mqbridge(&["send", "--to", queue, "--host", &windows.address.to_string(), "--sign", &sign]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let verdict = receive(None, &windows.wait_for(1).await[0]);
    assert_eq!(verdict["signature"], "2.0", "{verdict}");
}
