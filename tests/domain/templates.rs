//! The templates for encrypted messages, set up as "Setting up senders on Windows" in `docs/encryption.md` says. The sender
//! takes the queue's GUID and the public key from the domain, as Windows does.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use mqbridge::internals::directory::published::read_public_keys;
use mqbridge::internals::security::Certificate;
use msmq::wire::Sid;
use test_support::shell;
use testkit::{Domain, PortBlock};

use super::helpers::{domain, ensure_registered_certificate};
use super::machine::{fixture, object_guid, value};
use super::senders::KEY;
use crate::harness::process::{BridgeProcess, eventually, mqbridge, until};
use crate::harness::vectors::key;
use crate::harness::virtual_host::VirtualHost;

const SECRET: &str = "the invoice";

fn run(folder: &Path, arguments: &[&str]) -> String {
    let output = mqbridge(arguments).current_dir(folder).env("MQBRIDGE_CONFIG", "mqbridge.toml").output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "{arguments:?}: {text}");
    text
}

/// Follows the comments in the template's main file.
fn adapt(text: &str, domain: &Domain, name: &str, port: u16) -> String {
    let lines = text.lines().filter(|line| !line.starts_with("kind = \"file\"") && !line.starts_with("listen = "));
    let uncommented = lines.map(|line| line.strip_prefix('#').filter(|rest| !rest.starts_with(' ')).unwrap_or(line));
    let text = uncommented.collect::<Vec<_>>().join("\n");
    let text = text
        .replace(
            "ldaps://dc1.corp.example\"]",
            &format!("{}\"]\nconnect_timeout = '30s'\ntimeout = '30s'", domain.uri()),
        )
        .replace("DC=corp,DC=example", Domain::BASE_DN)
        .replace("mqbridge@corp.example", &format!("{name}-reader@test.lan"))
        .replace("name = \"bridge01\"", &format!("name = \"{name}\"\nlisten = ['127.0.0.1:{port}']"));
    text + "\n[log]\nformat = 'json'\n"
}

/// Registers a bridge from the template, sends it an encrypted message, and returns the body that RabbitMQ has got and
/// what `mqbridge receive` prints of that message.
fn carry(template: &str, name: &str) -> Option<(Vec<u8>, String)> {
    let domain = domain()?;
    ensure_registered_certificate(&domain);
    domain.add_user(&format!("{name}-reader")).unwrap();
    let vhost = VirtualHost::new();
    let ports = PortBlock::claim().unwrap();
    let home = tempfile::tempdir().unwrap();
    let folder = home.path();
    let steps = run(folder, &["new", "--template", template, "--broker", &vhost.uri()]);
    run(folder, &["key", "new", "consumer.pem", "--public", "consumer.pub"]);
    let main = folder.join("mqbridge.toml");
    let receiver = format!("127.0.0.1:{}", ports.port(1));
    let adapted = adapt(&fs::read_to_string(&main).unwrap(), &domain, name, ports.port(0));
    fs::write(&main, adapted.replace("127.0.0.1:1802", &receiver)).unwrap();
    fs::copy(domain.authority_file(), folder.join("ca.pem")).unwrap();
    for file in ["ldap.password", "admin.password"].map(|file| folder.join(file)) {
        fs::write(&file, Domain::PASSWORD).unwrap();
        fs::set_permissions(file, fs::Permissions::from_mode(0o600)).unwrap();
    }
    let for_windows = steps.split_once("For senders on Windows").unwrap().1;
    for line in for_windows.lines().filter_map(|line| line.strip_prefix("  mqbridge ")) {
        let words = shell::commands(&line.replace("admin@corp.example", Domain::ADMINISTRATOR)).concat();
        run(folder, &words.iter().map(String::as_str).collect::<Vec<_>>());
    }

    let manager = format!("CN=msmq,CN={name},CN=Computers,{}", Domain::BASE_DN);
    let keys = read_public_keys(&value(&domain, &manager, "mSMQEncryptKey")[0]).unwrap().keys;
    fs::write(folder.join("published.pub"), keys.aes.unwrap().to_pem().unwrap()).unwrap();
    let queue = format!("PUBLIC={}", object_guid(&domain, &format!("CN=invoices,{manager}")));
    let bridge = BridgeProcess::start(&main);
    let guid = queue.to_uppercase();
    until("the bridge has adopted the queue's GUID", || run(folder, &["status", "--json"]).contains(&guid));
    let host = bridge.address.to_string();
    let key = "aes256,published.pub";
    let send = ["send", "--to", &queue, "--host", &host, "--body", SECRET, "--encrypt", key, "--wait-final"];
    if template == "non-transparent" {
        // An altered copy of a captured message cannot have a valid signature.
        let unsigned = mqbridge(&send).current_dir(folder).output().unwrap();
        assert!(!unsigned.status.success(), "{unsigned:?}");
        assert_eq!(bridge.wait_for_event("message_refused")["outcome"], "unproven");
    }
    let sid = add_signer(&domain, folder, &format!("{name}-signer"));
    run(folder, &[&send[..], &["--sign", "signer.pem,signer.der", "--sender", &sid]].concat());
    let body = eventually("the message is in RabbitMQ", || peek(&vhost, "invoices"));

    // Let the route of the trial pass the message to a consumer with the private key.
    let route = folder.join("routes/to-win01.toml");
    let text = fs::read_to_string(&route).unwrap();
    fs::write(route, text.replace("echo-decrypted", "invoices").replace("echo-encrypted", "invoices")).unwrap();
    run(folder, &["reload"]);
    let received = run(folder, &["receive", "--listen", &receiver, "--key", "consumer.pem", "--count", "1"]);
    assert!(bridge.stop().success());
    Some((body, received))
}

/// Adds a user whose key and certificate are `signer.pem` and `signer.der`, and returns its SID.
fn add_signer(domain: &Domain, folder: &Path, name: &str) -> String {
    let certificate = Certificate::internal(&key(KEY), name, name, 1_700_000_000, 3650, &mut rand::rng()).unwrap();
    fs::write(folder.join("signer.der"), certificate.der()).unwrap();
    fs::copy(fixture(&format!("{KEY}.pem")), folder.join("signer.pem")).unwrap();
    domain.add_user(name).unwrap();
    let dn = format!("CN={name},CN=Users,{}", Domain::BASE_DN);
    domain.ldapmodify(&run(folder, &["directory", "add-cert", "--ldif", &dn, "signer.der"])).unwrap();
    Sid::from_wire(value(domain, &dn, "objectSid").remove(0).into()).unwrap().to_string()
}

/// Returns the body of the queue's first message, and leaves it there.
fn peek(vhost: &VirtualHost, queue: &str) -> Option<Vec<u8>> {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let connection = lapin::Connection::connect(&vhost.uri(), lapin::ConnectionProperties::default()).await.ok()?;
        let channel = connection.create_channel().await.ok()?;
        let message = channel.basic_get(queue.into(), lapin::options::BasicGetOptions::default()).await.ok()??;
        // Closing requeues the message. If that fails, dropping the connection does.
        connection.close(200, "OK".into()).await.ok();
        Some(message.delivery.data)
    })
}

#[test]
fn the_non_transparent_template_decrypts_the_cipher_that_windows_chooses() {
    let Some((body, received)) = carry("non-transparent", "decrypting") else { return };
    assert_eq!(body, SECRET.as_bytes());
    assert!(received.contains("encryption  none"), "{received}");
}

#[test]
fn the_transparent_template_passes_a_body_that_only_the_consumer_can_decrypt() {
    let Some((body, received)) = carry("transparent", "passing") else { return };
    assert!(body.len() == 16 && !body.starts_with(SECRET.as_bytes()), "{body:?}");
    assert!(received.contains("aes256, decrypted") && received.contains(SECRET), "{received}");
}
