//! Connection strings and Entra ID in the configuration. Nothing here opens a connection.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::amqp10::{URIS, with_connector};
use super::{ConfigFiles, MAIN, wrong_in_main};

const PORTAL: &str = "Endpoint=sb://bus.example/;SharedAccessKeyName=bridge;SharedAccessKey=s3cret+/=";
const APPLICATION: &str = "tenant_id = 'contoso.example'\nclient_id = '{0a-1b}'";

impl ConfigFiles {
    fn with_secret(self, name: &str, bytes: &[u8]) -> Self {
        let path = self.dir.path().join(name);
        fs::write(&path, bytes).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
        self
    }

    #[track_caller]
    fn assert_says(&self, expected: &str) {
        let shown = self.checked();
        let debugged = format!("{:?}", self.settings());
        assert!(shown.contains(expected), "{expected}\n{shown}");
        assert!(!shown.contains("s3cret") && !debugged.contains("s3cret"), "{shown}\n{debugged}");
    }
}

fn with_entra(method: &str, keys: &str) -> ConfigFiles {
    with_connector(&format!("{URIS}\n[connectors.bus.entra]\nmethod = '{method}'\n{keys}"))
}

#[test]
fn a_connection_string_gives_the_same_login_however_it_is_stored() {
    let wide = |unit: fn(u16) -> [u8; 2]| format!("\u{FEFF}{PORTAL}\r\n").encode_utf16().flat_map(unit).collect();
    let texts = [
        PORTAL.to_owned(),
        format!("\u{FEFF}{PORTAL}\r\n"),
        format!("\"{PORTAL}\" \r\n\r\n"),
        format!("# primary\n{}\n", PORTAL.replace(';', ";\n  ")),
    ];
    let contents: Vec<Vec<u8>> =
        texts.map(String::into_bytes).into_iter().chain([wide(u16::to_le_bytes), wide(u16::to_be_bytes)]).collect();
    let mut all = vec![with_connector("connection_string = '${BUS}'").with_variable("BUS", PORTAL)];
    for key in ["connection_string_file", "uri_file"] {
        all.extend(contents.iter().map(|bytes| with_connector(&format!("{key} = 'bus'")).with_secret("bus", bytes)));
    }
    for files in all {
        files.assert_says("connector bus: AMQP 1.0 at");
        let config = files.load().unwrap();
        assert_eq!(config.inspect().iter().count(), 0);
        let uri = config.connectors["bus"].broker.uris.brokers().unwrap().remove(0);
        assert_eq!(uri.to_string(), "amqps://bus.example:5671/%2f");
        assert_eq!((uri.user(), uri.password().unwrap().expose()), (Some("bridge"), "s3cret+/="));
    }
}

#[test]
fn a_misplaced_or_faulty_connection_string_is_explained_and_never_shown() {
    let misplaced = "is a connection string of Azure Service Bus; write it as connection_string";
    let given = format!("connection_string = '{PORTAL}'");
    for (keys, expected) in [
        (format!("uris = ['{PORTAL}']"), misplaced),
        (format!("{URIS}\nuser = 'u'\npassword = '{PORTAL}'"), misplaced),
        (format!("connection_string_file = '{PORTAL}'"), "connection_string_file: is a secret, not a path"),
        (format!("uri_file = '{PORTAL}'"), "uri_file: is a secret, not a path"),
        (format!("{URIS}\n{given}"), "connection_string: conflicts with uris"),
        (format!("{given}\nconnection_string_file = 'key'"), "conflicts with connection_string"),
        (format!("{given}\nuser = 'u'"), "user: conflicts with connection_string"),
        (format!("connection_string = {PORTAL}"), "not TOML"),
        (given.clone(), "all users can read this password"),
        ("connection_string = 's3cret='".to_owned(), "connection_string: not a connection string"),
        ("connection_string_file = 'key'".to_owned(), "key: not a connection string"),
        ("connection_string_file = 'wide'".to_owned(), "as UTF-16 without a byte order mark"),
        ("connection_string = 'Endpoint=sb://bus.example/'".to_owned(), "has no SharedAccessKey"),
        (String::new(), "uri_file or connection_string"),
    ] {
        let files = with_connector(&keys).with_secret("key", b"s3cret=\n").with_secret("wide", b"E\0n\0");
        fs::set_permissions(files.dir.path().join("mqbridge.toml"), fs::Permissions::from_mode(0o644)).unwrap();
        files.assert_says(expected);
    }
    let problems = wrong_in_main(&format!("{}{given}", MAIN.split("uris").next().unwrap()));
    assert_eq!(
        problems,
        ["mqbridge.toml:6: connectors.rabbit.connection_string: is for connectors of the type \"amqp10\""]
    );
}

#[test]
fn the_variables_of_azure_fill_in_absent_keys() {
    let in_aks = |files: ConfigFiles| {
        files
            .with_variable("AZURE_TENANT_ID", "t")
            .with_variable("AZURE_CLIENT_ID", "c")
            .with_variable("AZURE_CLIENT_SECRET", "s3cret")
            .with_variable("AZURE_AUTHORITY_HOST", "https://login.example/")
            .with_variable("AZURE_FEDERATED_TOKEN_FILE", "token")
            .with_variable("HTTPS_PROXY", "http://user:s3cret@proxy.example")
            .with("token", "s3cret")
    };
    for (method, keys, expected) in [
        ("workload-identity", "", "as application c of tenant t at https://login.example, with the token in"),
        ("client-secret", "", "as application c of tenant t at https://login.example, with a client secret"),
        ("client-secret", APPLICATION, "application 0a-1b of tenant contoso.example"),
        ("client-secret", "authority_host = 'other.example'", "at https://other.example,"),
        ("managed-identity", "metadata_host = 'http://[::1]:1/'", "the managed identity c from http://[::1]:1\n"),
    ] {
        let files = in_aks(with_entra(method, keys));
        files.assert_says(expected);
        assert!(files.settings().unwrap().inspect().is_fine());
    }
}

#[test]
fn mistakes_in_the_section_entra_are_explained() {
    let secret = "abc8Q~s3cret-s3cret-s3cret-s3cret-s3cret";
    let with = |more: &str| format!("{APPLICATION}\n{more}");
    for (method, keys, expected) in [
        ("managed_identity", String::new(), "did you mean \"managed-identity\"?"),
        (
            "client-secret",
            String::new(),
            "tenant_id: is missing; write it, or set the environment variable AZURE_TENANT_ID",
        ),
        ("client-secret", with(""), "client_secret: is missing"),
        ("client-secret", with("client_secret = ' '"), "client_secret: is empty"),
        (
            "client-secret",
            with("client_secret = 's3cret'\nclient_secret_file = 'f'"),
            "conflicts with client_secret_file",
        ),
        ("client-secret", with("client_secret_file = 'f'"), "f does not exist"),
        ("client-secret", with(&format!("client_secret_file = '{secret}'")), "is a secret, not a path"),
        ("client-secret", with("authority_host = 'http://login.example'"), "is not of the form https://HOST"),
        ("client-secret", with("authority_host = 'https://login.example/tenant'"), "is not of the form https://HOST"),
        ("workload-identity", with(""), "AZURE_FEDERATED_TOKEN_FILE"),
        ("workload-identity", with("token_file = 'f'"), "f does not exist"),
        ("workload-identity", with("client_secret = 's3cret'"), "client_secret: has no effect with this method"),
        ("managed-identity", format!("client_id = '{secret}'"), "client_id: is not an id"),
        ("managed-identity", "clientid = 'c'".to_owned(), "did you mean"),
    ] {
        with_entra(method, &keys).assert_says(expected);
    }
    with_connector(&format!("{URIS}\n[connectors.bus.entra]")).assert_says("entra.method: is missing");
}

#[test]
fn entra_excludes_other_logins_and_unencrypted_networks() {
    let (accepted, unencrypted) = ("logs in with Entra ID", "only over TLS or to loopback");
    for (keys, expected) in [
        ("connection_string = 'Endpoint=sb://bus.example/;Authentication=Managed Identity'", accepted),
        ("uris = ['amqp://localhost', 'amqp://127.0.0.2', 'amqp://[::1]']", accepted),
        ("uris = ['amqps://bus.example', 'amqp://bus.example']", unencrypted),
        ("connection_string = 'Endpoint=sb://127.0.0.1.example;UseDevelopmentEmulator=true'", unencrypted),
        ("uris = ['amqps://u:s3cret@bus.example']", "use only one of them"),
        (&format!("connection_string = '{PORTAL}'"), "use only one of them"),
        (&format!("{URIS}\nuser = 'u'\npassword = 's3cret'"), "user: conflicts with entra"),
    ] {
        with_connector(&format!("{keys}\nentra.method = 'managed-identity'")).assert_says(expected);
    }
}
