//! Loads the files that connectors and pulling routes read only when they connect, with the code that they use then.

use std::collections::BTreeMap;

use connector_api::{BrokerUri, TlsFiles};
use jiff::Timestamp;
use mqbridge_tls::{Advice, key_file};

use crate::bridge::operator::review;
use crate::config::connector::entra::EntraConfig;
use crate::config::main_file::machines::MachineLogin;
use crate::config::reading::files::{MAX_FILE_SIZE, read_bytes};
use crate::config::{Config, Problem, Problems, Secret, Severity};
use crate::features::kerberos;

/// Omits the sections that already have an error in `known`, because their files may be missing, or may be pipes.
pub(super) fn inspect(config: &Config, secrets: &[Secret<'_>], known: &Problems) -> Problems {
    let has_error =
        |section: &str| known.errors().any(|it| it.key.as_ref().is_some_and(|key| key.starts_with(section)));
    let mut found = Vec::new();
    let machines = config.pulling_routes().map(|(_, source)| (&source.machine.name, &source.machine.login));
    for (name, login) in machines.filter(|_| secrets.contains(&Secret::Machines)).collect::<BTreeMap<_, _>>() {
        let key = format!("machines.{name}.keytab");
        if let MachineLogin::Kerberos { account, keytab } = login
            && !has_error(&key)
            && let Err(error) = kerberos::check_keytab(&account.0, keytab)
        {
            found.push(problem(config, key, error.to_string()));
        }
    }
    for (name, connector) in &config.connectors {
        let own = format!("connectors.{name}.");
        if !secrets.contains(&Secret::Brokers) || has_error(&own) {
            continue;
        }
        let (broker, management) = (&connector.broker, connector.management.as_ref());
        let is_tls = broker.uris.brokers().is_ok_and(|uris| uris.iter().any(BrokerUri::is_tls));
        let entra = match connector.amqp10().and_then(|it| it.entra.clone()) {
            Some(EntraConfig::ClientSecret { application, .. } | EntraConfig::WorkloadIdentity { application, .. }) => {
                Some(TlsFiles { ca_file: application.ca_file, client: None })
            }
            _ => None,
        };
        let users = [
            ("tls", is_tls.then_some(&broker.tls)),
            ("management.tls", management.filter(|it| it.url.is_tls()).map(|it| &it.tls)),
            ("entra", entra.as_ref()),
        ];
        let tls = users.into_iter().find_map(|(part, files)| tls_problem(config, &own, part, files?));
        found.extend(tls.or_else(|| {
            let fault = review::client(management?.clone()).err()?;
            Some(problem(config, format!("{own}management"), fault.reveal().cause.clone()))
        }));
        found.extend(users.into_iter().find_map(|(part, files)| expired_certificate(config, &own, part, files?)));
    }
    Problems::sorted(found, &config.source_files)
}

/// Locates the error at the key below `section` that names its file.
fn tls_problem(config: &Config, section: &str, part: &str, files: &TlsFiles) -> Option<Problem> {
    let error = mqbridge_tls::client_config(files.ca_file.as_deref(), files.identity()).err()?;
    let Advice { cause, remedy, .. } = Advice::of_files(&error, part);
    let problem = problem(config, format!("{section}{part}"), format!("{cause}; {remedy}"));
    // Two keys may name one file.
    let is_about_authorities = mqbridge_tls::client_config(files.ca_file.as_deref(), None).is_err();
    let is_its_key = |key: &str| key.starts_with(section) && key.ends_with("ca_file") == is_about_authorities;
    Some(match config.named_files.iter().find(|file| is_its_key(&file.key) && Some(&*file.path) == error.path()) {
        Some(file) => {
            Problem { file: file.config_file.clone(), line: Some(file.line), key: Some(file.key.clone()), ..problem }
        }
        None => problem,
    })
}

/// Only a warning, because a broker may not ask for the certificate, and the other connectors must still start.
fn expired_certificate(config: &Config, section: &str, part: &str, files: &TlsFiles) -> Option<Problem> {
    let (path, _) = files.identity()?;
    let chain = key_file::certificates(path, &read_bytes(path, MAX_FILE_SIZE).ok()?).ok()?;
    let end = chain.iter().filter_map(|der| key_file::expiry(der)).min()?;
    let end = Timestamp::from_second(end.as_secs().try_into().ok()?).ok().filter(|end| *end < Timestamp::now())?;
    let text =
        format!("a certificate in {} has expired at {end}, so the broker may refuse it; renew it", path.display());
    Some(Problem { severity: Severity::Warning, ..problem(config, format!("{section}{part}.cert_file"), text) })
}

fn problem(config: &Config, key: String, text: String) -> Problem {
    let file = config.source_files.first().cloned().unwrap_or_default();
    Problem { severity: Severity::Error, file, line: None, key: Some(key), text }
}
