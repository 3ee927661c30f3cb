//! The keys that every kind of broker has: URIs, logins, TLS files and timeouts.

use std::time::Duration;

use connector_api::{BrokerConfig, ClientCertificate, TlsFiles};

use super::login::MISPLACED_CONNECTION_STRING;
use super::uri_source::{AmqpUri, UriSource};
use crate::config::main_file::directory::{Password, PasswordSource};
use crate::config::reading::connection_string::is_connection_string;
use crate::config::reading::files::FileUse;
use crate::config::reading::raw::{Located, Section};

/// The keys that say where the broker is. A connector has one of them.
const URI_KEYS: [&str; 4] = ["uris", "uri_file", "connection_string", "connection_string_file"];

/// `uris` is `None` after an error.
pub(super) fn read(entry: &Section<'_>, machine: &str, uris: Option<UriSource>) -> BrokerConfig<UriSource> {
    let uris = uris.unwrap_or(UriSource::Given(Vec::new()));
    let tls = read_tls(entry, if let UriSource::Given(uris) = &uris { Some(uris) } else { None });
    BrokerConfig {
        uris,
        tls,
        heartbeat: entry
            .time("heartbeat", Duration::from_secs(1)..=Duration::from_mins(10))
            .map_or(Duration::from_secs(20), |time| time.value),
        confirm_timeout: entry
            .time("confirm_timeout", Duration::from_secs(1)..=Duration::from_hours(1))
            .map_or(Duration::from_secs(30), |time| time.value),
        connection_name: entry.text("connection_name").map_or_else(|| format!("mqbridge {machine}"), |name| name.value),
    }
}

/// Reads `uris` or `uri_file`. `remedy` is for a section that names no broker at all.
pub(super) fn read_uri_source(entry: &Section<'_>, remedy: &str, secret_line: &mut Option<u32>) -> Option<UriSource> {
    let written: Vec<_> = URI_KEYS.into_iter().filter(|key| entry.has(key)).collect();
    match written.split_first() {
        Some((first, others)) => {
            for key in others {
                entry.key_error(key, format!("conflicts with {first}; write only one of them"));
            }
        }
        None => entry.missing("uris", remedy),
    }
    let uris = entry.texts("uris").map(|texts| UriSource::Given(read_uris(entry, &texts, secret_line)));
    uris.or(read_uri_file(entry, "uri_file"))
}

pub(super) fn read_uri_file(entry: &Section<'_>, key: &'static str) -> Option<UriSource> {
    entry.path(key, FileUse::Uris).map(|file| UriSource::File(file.value))
}

fn read_uris(entry: &Section<'_>, texts: &[Located<String>], secret_line: &mut Option<u32>) -> Vec<AmqpUri> {
    let mut uris = Vec::new();
    for text in texts {
        if is_connection_string(&text.value) {
            entry.error("uris", text.line, MISPLACED_CONNECTION_STRING.to_owned());
            continue;
        }
        let Some(uri) = entry.parsed("uris", text, AmqpUri::parse) else { continue };
        for warning in uri.value.broker().warnings() {
            entry.warning("uris", text.line, warning);
        }
        if uri.value.broker().holds_secret() && !text.from_environment {
            secret_line.get_or_insert(text.line);
        }
        uris.push(uri.value);
    }
    if entry.is_empty_list("uris") {
        entry.key_error("uris", "the list is empty; write at least one URI".to_owned());
    }
    uris
}

pub(super) fn read_tls(entry: &Section<'_>, uris: Option<&[AmqpUri]>) -> TlsFiles {
    let tls = entry.section("tls");
    let ca_file = tls.path("ca_file", FileUse::Public);
    let cert_file = tls.path("cert_file", FileUse::Public);
    let key_file = tls.path("key_file", FileUse::Secret);
    tls.finish();
    // An operator who configures certificates expects an encrypted connection.
    let first = [&ca_file, &cert_file, &key_file].into_iter().flatten().next();
    if let (Some(first), Some(uris)) = (first, uris) {
        for uri in uris.iter().filter(|uri| !uri.is_tls()) {
            entry.error(
                "tls",
                first.line,
                format!("{uri} is not encrypted; write amqps:// or remove the certificates"),
            );
        }
    }
    let client = match (cert_file, key_file) {
        (Some(cert), Some(key)) => Some(ClientCertificate { cert_file: cert.value, key_file: key.value }),
        (None, None) => None,
        (Some(_), None) => {
            if !tls.has("key_file") {
                tls.missing("key_file", "a client certificate needs its key");
            }
            None
        }
        (None, Some(_)) => {
            if !tls.has("cert_file") {
                tls.missing("cert_file", "a client key needs its certificate");
            }
            None
        }
    };
    TlsFiles { ca_file: ca_file.map(|file| file.value), client }
}

/// Reads `user`, with `password` or `password_file`.
pub(super) fn read_password_login(
    entry: &Section<'_>,
    secret_line: &mut Option<u32>,
) -> Option<(String, PasswordSource)> {
    let (user, text) = (entry.text("user"), entry.text("password"));
    let file = entry.path("password_file", FileUse::Secret).map(|file| PasswordSource::File(file.value));
    match (entry.has("user"), entry.has("password"), entry.has("password_file")) {
        (_, true, true) => {
            entry.key_error("password_file", "conflicts with password; write only one of them".to_owned());
        }
        (true, false, false) => {
            entry.missing("password_file", "write the file that holds the user's password, or password");
        }
        (false, true, _) | (false, _, true) => entry.missing("user", "write the user that the password belongs to"),
        _ => {}
    }
    if let Some(text) = text.as_ref().filter(|text| !text.from_environment) {
        secret_line.get_or_insert(text.line);
    }
    let parse = |text: &str| {
        if is_connection_string(text) { Err(MISPLACED_CONNECTION_STRING.to_owned()) } else { Password::new(text) }
    };
    let given = text.and_then(|text| entry.parsed("password", &text, parse));
    Some((user?.value, file.or(given.map(|given| PasswordSource::Given(given.value)))?))
}
