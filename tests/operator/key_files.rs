//! Every setting that takes a key or a certificate reads it as people save it, or prints the command that converts it.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use crate::harness::process::{mqbridge, route};
use crate::harness::setup::Setup;

/// The file of each setting, and the original that it is a copy of.
const FILES: [(&str, &str); 9] = [
    ("broker-ca", "ca.pem"),
    ("cert", "client.pem"),
    ("key", "client.key"),
    ("api-ca", "ca.pem"),
    ("trust", "ca.pem"),
    ("bodies", "client.key"),
    ("user", "client.pem"),
    ("machine", "client.pub"),
    ("foreign", "client.pub"),
];

struct Site(Setup);

impl Site {
    fn new() -> Self {
        let settings = "[keys]\nprivate_key_file = 'bodies'\n[directory]\nkind = 'file'\npath = 'directory.toml'\n\
             [connectors.rabbit.management]\nurl = 'https://localhost:1'\ntls.ca_file = 'api-ca'\n\
             [foreign_computers.billing]\npublic_key_file = 'foreign'";
        let orders = route("orders", "x", "k", "trust = ['trust']", "");
        let setup = Setup::with_broker("amqps://localhost:1", settings, &[("orders", &orders)]);
        setup.edit("\n[admin]", "tls.ca_file = 'broker-ca'\ntls.cert_file = 'cert'\ntls.key_file = 'key'\n[admin]");
        let user = "[[user]]\nsid = 'S-1-5-21-1-2-3-1104'\nname = 'alice'\ncertificates = ['user']";
        let machine =
            "[[machine]]\nname = 'win01'\nguid = '0f8fad5b-d9cb-469f-a165-70867728950e'\nkey_files = ['machine']";
        setup.write("directory.toml", format!("{user}\n{machine}\n"));
        let site = Self(setup);
        site.shell(
            "openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -subj /CN=ca -out ca.pem &&
             openssl req -x509 -newkey rsa:2048 -nodes -keyout client.key -subj /CN=client -CA ca.pem -CAkey ca.key -out client.pem &&
             openssl pkey -in client.key -pubout -out client.pub",
        );
        site.save_all(|text| text.into());
        site
    }

    fn shell(&self, command: &str) {
        let output = Command::new("sh").args(["-c", command]).current_dir(self.0.path()).output().unwrap();
        assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.0.path().join(file)).unwrap()
    }

    fn save(&self, file: &str, contents: impl AsRef<[u8]>) {
        self.0.write(file, contents);
        fs::set_permissions(self.0.path().join(file), fs::Permissions::from_mode(0o600)).unwrap();
    }

    fn save_all(&self, form: fn(&str) -> Vec<u8>) {
        for (file, original) in FILES {
            self.save(file, form(&self.read(original)));
        }
    }

    /// Returns what `check` says if it fails.
    fn errors(&self) -> Option<String> {
        let output = mqbridge(&["check", "--config"]).arg(self.0.config()).output().unwrap();
        (!output.status.success()).then(|| String::from_utf8(output.stderr).unwrap())
    }
}

fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
    format!("\u{FEFF}{}", text.replace('\n', "\r\n")).encode_utf16().flat_map(unit).collect()
}

#[test]
fn pem_is_read_as_people_save_it() {
    let site = Site::new();
    let forms: [fn(&str) -> Vec<u8>; 7] = [
        |text| format!("\u{FEFF}{text}").into(),
        |text| text.replace('\n', " \t\r\n").into(),
        |text| format!("  {}", text.replace('\n', "\n  ")).into(),
        |text| text.trim_end().replace('\n', "\r").into(),
        |text| format!("Bag Attributes\n    friendlyName: Müller\n--------\n{text}\nthe end").into(),
        |text| utf16(text, u16::to_le_bytes),
        |text| utf16(text, u16::to_be_bytes),
    ];
    for (number, form) in forms.into_iter().enumerate() {
        site.save_all(form);
        assert_eq!(site.errors(), None, "form {number}");
    }
    let [ca, certificate, key] = ["ca.pem", "client.pem", "client.key"].map(|file| site.read(file));
    for both in [format!("{certificate}{key}"), format!("{}{certificate}", key.trim_end())] {
        for file in ["cert", "key", "bodies", "user"] {
            site.save(file, &both);
        }
        assert_eq!(site.errors(), None);
    }
    site.shell("openssl rsa -in client.key -traditional -out key && cp key bodies");
    site.save("cert", ca + &certificate);
    site.shell("openssl x509 -in ca.pem -outform DER -out broker-ca && cp broker-ca trust");
    assert_eq!(site.errors(), None, "PKCS#1, a chain in the wrong order, and authorities in DER");
}

#[test]
fn another_format_is_named_and_the_printed_command_converts_it() {
    let site = Site::new();
    let pfx = "pkcs12 -export -in client.pem -inkey client.key -passout pass:secret";
    let p7b = "crl2pkcs7 -nocrl -certfile ca.pem";
    for (files, make, words) in [
        (&["key", "bodies", "cert", "user"][..], pfx, "is a PFX file"),
        (&["key"], &format!("{pfx} -legacy"), "is a PFX file"),
        (&["broker-ca", "api-ca", "trust"], p7b, "is a P7B file"),
        (&["broker-ca"], &format!("{p7b} -outform DER"), "is a P7B file"),
        (&["key", "bodies"], "pkey -in client.key -aes256 -passout pass:secret", "protected by a password"),
        (&["key"], "rsa -in client.key -traditional -aes256 -passout pass:secret", "protected by a password"),
        (&["key"], "pkcs8 -topk8 -in client.key -outform DER -passout pass:secret", "protected by a password"),
        (&["key", "bodies"], "pkey -in client.key -outform DER", "in DER format"),
        (&["machine"], "pkey -in client.key", "holds a private key"),
    ] {
        for file in files {
            site.shell(&format!("openssl {make} -out {file}"));
            let said = site.errors().unwrap_or_else(|| panic!("{file}: {make}"));
            assert!(said.contains(words) && said.contains(&format!("/{file} ")), "{file}: {said}");
            let command = said.split_once("writes: ").unwrap().1.lines().next().unwrap();
            let password = if make.contains("secret") { "-passin pass:secret" } else { "" };
            site.shell(&format!("{command} {password} && mv {file}.*.pem {file}"));
            assert_eq!(site.errors(), None, "{command}");
        }
    }
}

#[test]
fn check_loads_what_a_connection_would() {
    let site = Site::new();
    for (file, contents, words) in [
        ("key", site.read("ca.key"), "tls.key_file: the key in"),
        ("cert", site.read("client.key"), "name the certificate instead"),
        ("api-ca", String::new(), "management.tls.ca_file: "),
        ("broker-ca", site.read("ca.pem")[..200].to_owned(), "an END line is missing"),
    ] {
        site.save(file, contents);
        assert!(site.errors().is_some_and(|said| said.contains(words)), "{file}: {:?}", site.errors());
        site.save_all(|text| text.into());
    }
    site.0.edit("key_file = 'key'", "key_file = 'broker-ca'");
    assert!(site.errors().is_some_and(|said| said.contains("tls.key_file: ")), "{:?}", site.errors());
    site.0.edit("key_file = 'broker-ca'", "key_file = 'key'");
    site.shell("openssl x509 -in client.pem -key client.key -days -1 -out cert");
    let output = mqbridge(&["check", "--config"]).arg(site.0.config()).output().unwrap();
    assert!(
        output.status.success() && String::from_utf8_lossy(&output.stderr).contains("has expired at"),
        "{output:?}"
    );
    site.0.edit("tls.ca_file = 'api-ca'", "user = 'watcher'\npassword_file = 'api-ca'");
    site.save("api-ca", "");
    assert!(site.errors().is_some_and(|said| said.contains("api-ca is empty")), "{:?}", site.errors());
}

#[test]
fn check_finds_the_account_in_a_keytab() {
    let machine = "[machines.win01]\nlogin = 'kerberos'\nuser = 'bridge'\nkeytab = 'keytab'";
    let orders = route("orders", "x", "k", "machine = 'win01'", "");
    let site = Site(Setup::with_broker("amqp://localhost:1", machine, &[("orders", &orders)]));
    for (name, errors) in [(b"bridge", false), (b"former", true)] {
        // Realm and name, then their type, a time and the key's version, and an AES key of 32 bytes.
        let entry =
            [&b"\0\x01\0\x04CORP\0\x06"[..], name, &[0, 0, 0, 1, 0, 0, 0, 0, 1, 0, 18, 0, 32], &[7; 32]].concat();
        site.save("keytab", [&[5, 2, 0, 0, 0, entry.len() as u8], &entry[..]].concat());
        assert_eq!(site.errors().map(|said| said.contains("has no key for bridge")), errors.then_some(true));
    }
}
