//! Loads the files that connectors read only when they connect, with the code that they use then.

use connector_api::TlsFiles;
use mqbridge_tls::{Advice, TlsError};

use crate::bridge::review;
use crate::config::entra::EntraConfig;
use crate::config::{Problem, Problems, Settings, Severity};

/// Omits the connectors that already have an error in `known`, because their files may be missing, or may be pipes.
pub(super) fn inspect(config: &Settings, known: &Problems) -> Problems {
    let mut found = Vec::new();
    for (name, connector) in config.all_connectors() {
        let section = format!("connectors.{name}");
        let own = format!("{section}.");
        if known.errors().any(|known| known.key.as_ref().is_some_and(|key| key.starts_with(&own))) {
            continue;
        }
        let (broker, management) = (connector.broker(), config.options.management.get(&name));
        let is_tls = broker.uris.brokers().is_ok_and(|uris| uris.iter().any(connector_api::BrokerUri::is_tls));
        let entra = match config.options.connector(&name).entra {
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
        let tls = users.into_iter().find_map(|(part, files)| {
            let error = mqbridge_tls::client_config(files?.ca_file.as_deref(), files?.identity()).err()?;
            Some(tls_problem(config, &own, part, &error))
        });
        found.extend(tls.or_else(|| {
            let fault = review::client(management?.clone()).err()?;
            Some(problem(config, format!("{own}management"), fault.reveal().cause.clone()))
        }));
    }
    Problems::sorted(found, &config.source_files)
}

/// Locates the error at the key below `section` that names its file.
fn tls_problem(config: &Settings, section: &str, part: &str, error: &TlsError) -> Problem {
    let Advice { cause, remedy, .. } = Advice::of_files(error, part);
    let problem = problem(config, format!("{section}{part}"), format!("{cause}; {remedy}"));
    match config.named_files.iter().find(|file| file.key.starts_with(section) && Some(&*file.path) == error.path()) {
        Some(file) => {
            Problem { file: file.config_file.clone(), line: Some(file.line), key: Some(file.key.clone()), ..problem }
        }
        None => problem,
    }
}

fn problem(config: &Settings, key: String, text: String) -> Problem {
    let file = config.source_files.first().cloned().unwrap_or_default();
    Problem { severity: Severity::Error, file, line: None, key: Some(key), text }
}
