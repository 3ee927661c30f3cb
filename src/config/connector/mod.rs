//! `[connectors.NAME]`. Each kind of broker has a module with its keys and its [`BrokerKind`].

mod amqp091;
pub(crate) mod amqp10;
mod broker;
pub(crate) mod entra;
mod exposure;
mod kind;
pub(crate) mod login;
mod management;
pub(super) mod uri_source;

use std::collections::BTreeMap;

use connector_api::BrokerConfig;

pub(crate) use self::amqp10::Amqp10Config;
pub(crate) use self::exposure::{ExposedBroker, is_exposed};
pub(crate) use self::kind::{BrokerKind, TargetForm};
pub(crate) use self::management::ManagementConfig;
use self::uri_source::UriSource;
use crate::config::main_file::directory::PasswordSource;
use crate::config::reading::raw::Section;

/// Every kind of broker. A section without a valid `type` is read as the first, unless its keys suggest another.
pub(crate) const KINDS: [&BrokerKind; 2] = [&amqp091::KIND, &amqp10::KIND];

/// The settings of a connector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectorConfig {
    /// URIs, TLS files and timeouts.
    pub broker: BrokerConfig<UriSource>,
    /// The user name and password, if they are set apart from the URIs.
    pub login: Option<(String, PasswordSource)>,
    pub(crate) protocol: Protocol,
    pub(crate) management: Option<ManagementConfig>,
}

/// `type`, with the keys that only this type has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Amqp091,
    Amqp10(Box<Amqp10Config>),
}

impl ConnectorConfig {
    pub(super) const fn kind(&self) -> &'static BrokerKind {
        match self.protocol {
            Protocol::Amqp091 => &amqp091::KIND,
            Protocol::Amqp10(_) => &amqp10::KIND,
        }
    }

    pub(crate) fn password(&self) -> Option<&PasswordSource> {
        self.login.as_ref().map(|(_, password)| password)
    }

    pub(crate) fn amqp10(&self) -> Option<&Amqp10Config> {
        match &self.protocol {
            Protocol::Amqp091 => None,
            Protocol::Amqp10(config) => Some(config),
        }
    }

    /// Returns whether a running connector with the `other` settings would do. The management API has its own client.
    pub(super) fn connects_like(&self, other: &Self) -> bool {
        let Self { broker, login, protocol, management: _ } = self;
        (broker, login, protocol) == (&other.broker, &other.login, &other.protocol)
    }
}

/// The parsed `[connectors]` section.
#[derive(Default)]
pub(super) struct Connectors {
    /// The connectors' settings, by name.
    pub(super) configs: BTreeMap<String, ConnectorConfig>,
    /// The connectors that may not carry a decrypted body, by name.
    pub(super) exposed: BTreeMap<String, ExposedBroker>,
    /// All names, including those of invalid connectors, so that a route to one does not get a second error.
    pub(super) names: Vec<String>,
    /// The line of the first password that is written in the file itself.
    pub(super) secret_line: Option<u32>,
}

impl Connectors {
    /// Returns the kind of a connector, if there is one of this name.
    pub(super) fn kind_of(&self, name: &str) -> Option<&'static BrokerKind> {
        self.configs.get(name).map(ConnectorConfig::kind)
    }
}

/// Reads `[connectors.*]`.
pub(super) fn read(section: &Section<'_>, machine: &str) -> Connectors {
    let mut connectors = Connectors::default();
    for (name, entry) in section.entries() {
        connectors.names.push(name.to_owned());
        if !is_name(name) {
            entry.section_error("a connector name may contain only ASCII letters, digits, \"-\" and \"_\"".to_owned());
        }
        let kind = BrokerKind::of_section(&entry);
        let mut config = (kind.read)(&entry, machine, &mut connectors.secret_line);
        kind.refuse_keys_of_others(&entry);
        check_given_uris(&entry, &config);
        let (management, login) = (entry.section("management"), config.login.as_ref());
        config.management = ManagementConfig::read(&management, &config.broker, login, &mut connectors.secret_line);
        connectors
            .exposed
            .extend(ExposedBroker::read(name, &entry, &config.broker.uris).map(|it| (name.to_owned(), it)));
        entry.finish();
        connectors.configs.insert(name.to_owned(), config);
    }
    connectors
}

/// Returns whether `name` is a valid connector or route name.
pub(super) fn is_name(name: &str) -> bool {
    !name.is_empty()
        && name.len() <= 64
        && name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '-' || letter == '_')
}

/// Those of a file are checked whenever it is read.
fn check_given_uris(entry: &Section<'_>, config: &ConnectorConfig) {
    let UriSource::Given(uris) = &config.broker.uris else { return };
    let has_entra = entry.has("entra") && config.kind().has_key("entra");
    if let Err(why) = uris.iter().try_for_each(|uri| config.check_login(uri, has_entra)) {
        entry.key_error(if entry.has("connection_string") { "connection_string" } else { "uris" }, why.to_string());
    }
}
