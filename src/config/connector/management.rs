//! `[connectors.NAME.management]`: RabbitMQ's management API.

use std::fmt;

use connector_api::{BrokerConfig, TlsFiles};
use connector_management::ApiUrl;

use super::broker::{read_password_login, read_tls};
use super::uri_source::{AmqpUri, UriSource};
use crate::config::main_file::directory::PasswordSource;
use crate::config::reading::raw::Section;

/// Where and how the bridge reads a broker's bindings and policies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ManagementConfig {
    pub(crate) url: ApiUrl,
    /// `None` for the login in the connector's URI.
    pub(crate) login: Option<(String, PasswordSource)>,
    pub(crate) tls: TlsFiles,
    /// The connector's URIs, which name the virtual host.
    pub(crate) uris: UriSource,
    /// The queues whose settings are intended, and are not reported.
    pub(crate) ignore_queues: Vec<String>,
}

impl ManagementConfig {
    /// `connector_login` is the connector's user, if it is set apart from the URIs.
    pub(super) fn read(
        section: &Section<'_>,
        broker: &BrokerConfig<UriSource>,
        connector_login: Option<&(String, PasswordSource)>,
        secret_line: &mut Option<u32>,
    ) -> Option<Self> {
        let url = section.text("url").and_then(|text| section.parsed("url", &text, str::parse::<ApiUrl>));
        if section.is_present() && !section.has("url") {
            section
                .missing("url", "write the address of RabbitMQ's management page, such as \"https://rabbit1:15671\"");
        }
        let login = read_password_login(section, secret_line).or_else(|| connector_login.cloned());
        let tls = read_tls(section, None);
        let ignore_queues = section.texts("ignore_queues").into_iter().flatten().map(|name| name.value).collect();
        section.finish();
        let (has_own_tls, url) = (tls != TlsFiles::default(), url?);
        if !url.value.is_tls() {
            let is_amqp_encrypted = matches!(&broker.uris, UriSource::Given(uris) if uris.iter().all(AmqpUri::is_tls));
            if has_own_tls {
                section.error(
                    "url",
                    url.line,
                    "is not encrypted; write https:// or remove the certificates".to_owned(),
                );
            } else if !url.value.is_loopback() && (is_amqp_encrypted || broker.tls != TlsFiles::default()) {
                let text = "sends its password without encryption, although the connector uses TLS; write https://";
                section.warning("url", url.line, text.to_owned());
            }
        }
        let tls = if has_own_tls { tls } else { broker.tls.clone() };
        Some(Self { url: url.value, login, tls, uris: broker.uris.clone(), ignore_queues })
    }
}

/// Describes the section for `mqbridge check`.
impl fmt::Display for ManagementConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "reads bindings and policies from {}", self.url)?;
        self.login.iter().try_for_each(|(user, _)| write!(f, " as {user:?}"))
    }
}
