//! Validation of the `[directory]` section with `kind = "ldap"`.

use std::fs;
use std::time::Duration;

use mqbridge::internals::config::{self, Config, DirectoryConfig, LdapConfig, LdapSecurity, PasswordSource, Problems};

fn load(directory: &str) -> Result<Config, Problems> {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("routes")).unwrap();
    let file = folder.path().join("mqbridge.toml");
    fs::write(&file, format!("[queue_manager]\nname = \"bridge01\"\n[directory]\n{directory}\n")).unwrap();
    config::load(&file, |name| match name {
        "SECRET" => Some("s3cret".to_owned()),
        "EMPTY" => Some(String::new()),
        _ => None,
    })
}

fn read(directory: &str) -> LdapConfig {
    match load(directory).unwrap_or_else(|problems| panic!("{problems}")).directory {
        Some(DirectoryConfig::Ldap(ldap)) => ldap,
        other => panic!("{other:?}"),
    }
}

/// Returns the configuration errors without the file name.
fn wrong(directory: &str) -> Vec<String> {
    let problems = load(directory).unwrap_err();
    let text = |problem: &config::Problem| {
        assert!(!problem.to_string().contains("s3cret"), "{problem}");
        format!("{}: {}", problem.key.clone().unwrap(), problem.text)
    };
    problems.errors().map(text).collect()
}

const GOOD: &str = "kind = \"ldap\"\nuris = [\"ldaps://dc1.corp.example\", \"ldaps://dc2.corp.example:3269\"]\n\
                    base_dn = \"DC=corp,DC=example\"\nbind_dn = \"mqbridge@corp.example\"\nbind_password = \"${SECRET}\"";

#[test]
fn ldap_settings_are_parsed_as_written() {
    let ldap = read(GOOD);
    assert_eq!(
        ldap.uris.iter().map(ToString::to_string).collect::<Vec<_>>(),
        ["ldaps://dc1.corp.example", "ldaps://dc2.corp.example:3269"]
    );
    assert_eq!((ldap.base_dn.as_str(), ldap.bind_dn.as_str()), ("DC=corp,DC=example", "mqbridge@corp.example"));
    let PasswordSource::Given(password) = &ldap.password else { panic!("{ldap:?}") };
    assert_eq!(password.expose(), "s3cret");
    assert!(!format!("{ldap:?}").contains("s3cret"));
    let five = Duration::from_secs(5);
    assert_eq!((ldap.connect_timeout, ldap.timeout, ldap.cache_lifetime), (five, five, Duration::from_mins(20)));
    let more = "timeout = \"2s\"\nconnect_timeout = \"3s\"\ncache_lifetime = \"1m\"\ntls.starttls = true";
    let ldap = read(&format!("{}\n{more}", GOOD.replace("ldaps://dc1", "ldap://dc1")));
    assert_eq!((ldap.timeout, ldap.connect_timeout), (Duration::from_secs(2), Duration::from_secs(3)));
    assert_eq!(ldap.cache_lifetime, Duration::from_mins(1));
    let security: Vec<_> = ldap.uris.iter().map(|uri| uri.security).collect();
    assert_eq!(security, [LdapSecurity::StartTls, LdapSecurity::Ldaps]);
}

#[test]
fn cleartext_logins_and_empty_passwords_are_rejected() {
    for (from, to, expected) in [
        (
            "ldaps://dc1",
            "ldap://dc1",
            "directory.uris: ldap://dc1.corp.example would send the password unencrypted; write ldaps:// or tls.starttls = true",
        ),
        (
            "ldaps://dc1.corp.example",
            "ldapi://%2frun%2fldapi",
            "directory.uris: \"ldapi://%2frun%2fldapi\" has no TLS; ldaps://dc1.corp.example is expected",
        ),
        ("${SECRET}", "${EMPTY}", "directory.bind_password: is empty; a password is required"),
        ("${SECRET}", "${NOBODY}", "directory.bind_password: the environment variable NOBODY is not set"),
        (
            "bind_password =",
            "bind_pasword =",
            "directory.bind_password_file: is missing; write the file that holds the password of bind_dn",
        ),
        (
            "bind_password =",
            "bind_password_file = \"p\"\nbind_password =",
            "directory.bind_password_file: conflicts with bind_password; write only one of them",
        ),
    ] {
        let found = wrong(&GOOD.replacen(from, to, 1));
        assert!(found.contains(&expected.to_owned()), "{from}: {found:?}");
    }
    // A misspelled key gets a suggestion.
    let found = wrong(&GOOD.replace("bind_password", "bind_pasword"));
    assert!(found.iter().any(|problem| problem.contains("did you mean \"bind_password\"?")), "{found:?}");
}

#[test]
fn missing_and_invalid_settings_are_reported_together() {
    let missing = wrong("kind = \"ldap\"");
    for key in ["uris", "base_dn", "bind_dn", "bind_password_file"] {
        assert!(
            missing.iter().any(|problem| problem.starts_with(&format!("directory.{key}: is missing"))),
            "{missing:?}"
        );
    }
    for (from, to, start) in [
        ("DC=corp,DC=example", "corp.example", "directory.base_dn: \"corp.example\" is not a distinguished name"),
        ("mqbridge@corp.example", " ", "directory.bind_dn: is empty"),
        (
            "[\"ldaps://dc1.corp.example\", \"ldaps://dc2.corp.example:3269\"]",
            "[]",
            "directory.uris: the list is empty",
        ),
        ("dc2.corp.example:3269", "DC1.corp.example", "directory.uris: \"ldaps://DC1.corp.example\" is listed twice"),
        ("kind = \"ldap\"", "kind = \"ldap\"\npath = \"x\"", "directory.path: belongs to kind = \"file\""),
        ("kind = \"ldap\"", "kind = \"ldap\"\ntimeout = \"5\"", "directory.timeout: \"5\" is not a time"),
        ("kind = \"ldap\"", "kind = \"file\"", "directory.uris: belongs to kind = \"ldap\""),
    ] {
        let found = wrong(&GOOD.replacen(from, to, 1));
        assert!(found.iter().any(|problem| problem.starts_with(start)), "{to}: {found:?}");
    }
}

/// Only a directory can resolve a name of the form `DOMAIN\name`.
#[test]
fn sender_names_may_have_a_domain_prefix_if_there_is_a_directory() {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("routes")).unwrap();
    let route = "[from]\nqueue = 'private$\\orders'\nsenders = ['CORP\\clerks']\n[to]\nconnector = \"rabbit\"\nexchange = \"\"\nrouting_key = \"q\"\n";
    fs::write(folder.path().join("routes/orders.toml"), route).unwrap();
    let file = folder.path().join("mqbridge.toml");
    let rabbit = "[connectors.rabbit]\ntype = \"amqp091\"\nuris = [\"amqp://127.0.0.1\"]\n";
    let in_file = "[directory]\nkind = \"file\"\npath = \"directory.toml\"".to_owned();
    for (directory, is_right) in [(format!("[directory]\n{GOOD}"), true), (in_file, true), (String::new(), false)] {
        fs::write(&file, format!("[queue_manager]\nname = \"bridge01\"\n{rabbit}{directory}\n")).unwrap();
        let loaded = config::load(&file, |_| Some("secret".to_owned()));
        assert_eq!(loaded.is_ok(), is_right, "{:?}", loaded.err());
    }
}
