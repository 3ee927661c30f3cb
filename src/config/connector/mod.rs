//! `[connectors.NAME]`. Each kind of broker has a module with its keys and its [`BrokerKind`].

mod amqp091;
pub(crate) mod amqp10;
mod broker;
mod exposure;
mod kind;
mod management;

use std::collections::BTreeMap;

use connector_api::BrokerConfig;
pub use connector_api::{ClientCertificate, TlsFiles};

pub use self::amqp10::Amqp10Config;
use self::amqp10::options::ConnectorOptions;
pub use self::amqp091::Amqp091Config;
pub(crate) use self::exposure::{ExposedBroker, is_exposed};
pub(crate) use self::kind::BrokerKind;
pub(crate) use self::management::ManagementConfig;
use super::directory::PasswordSource;
use super::raw::Section;
use super::uri_source::UriSource;

/// Every kind of broker. A section without a valid `type` is read as the first, unless its keys suggest another.
pub(crate) const KINDS: [&BrokerKind; 2] = [&amqp091::KIND, &amqp10::KIND];

/// The settings of an AMQP 0-9-1 connector. A new variant would break users of the library, so other types of connector
/// are in [`AnyConnector`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConnectorConfig {
    /// `type = "amqp091"`: AMQP 0-9-1, which is RabbitMQ.
    Amqp091(Amqp091Config),
}

/// The settings of a connector of any type.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AnyConnector {
    /// `type = "amqp091"`: AMQP 0-9-1, which is RabbitMQ.
    Amqp091(Amqp091Config),
    /// `type = "amqp10"`: AMQP 1.0.
    Amqp10(Amqp10Config),
}

impl AnyConnector {
    const fn parts(&self) -> (&'static BrokerKind, &BrokerConfig<UriSource>, Option<&(String, PasswordSource)>) {
        match self {
            Self::Amqp091(broker) => (&amqp091::KIND, broker, None),
            Self::Amqp10(config) => (&amqp10::KIND, &config.broker, config.login.as_ref()),
        }
    }

    pub(super) const fn kind(&self) -> &'static BrokerKind {
        self.parts().0
    }

    /// Returns the settings that are common to all types.
    pub const fn broker(&self) -> &BrokerConfig<UriSource> {
        self.parts().1
    }

    /// Returns the password, if it is set apart from the URIs.
    pub(crate) fn password(&self) -> Option<&PasswordSource> {
        self.parts().2.map(|(_, password)| password)
    }
}

impl super::Config {
    /// Returns the connectors of all types, by name.
    pub fn all_connectors(&self) -> BTreeMap<String, AnyConnector> {
        let mut all = self.other_connectors.clone();
        for (name, ConnectorConfig::Amqp091(config)) in &self.connectors {
            all.insert(name.clone(), AnyConnector::Amqp091(config.clone()));
        }
        all
    }
}

/// The parsed `[connectors]` section.
#[derive(Default)]
pub(super) struct Connectors {
    /// The connectors' settings, by name.
    pub(super) configs: BTreeMap<String, AnyConnector>,
    /// The options of the AMQP 1.0 connectors, by name.
    pub(super) options: BTreeMap<String, ConnectorOptions>,
    /// The management APIs, by the name of their connector.
    pub(super) management: BTreeMap<String, ManagementConfig>,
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
        self.configs.get(name).map(AnyConnector::kind)
    }

    /// Removes and returns the AMQP 0-9-1 connectors.
    pub(super) fn take_amqp091(&mut self) -> BTreeMap<String, ConnectorConfig> {
        let taken = self.configs.extract_if(.., |_, config| matches!(config, AnyConnector::Amqp091(_)));
        taken.map(|(name, config)| (name, ConnectorConfig::Amqp091(config.broker().clone()))).collect()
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
        let (config, options) = (kind.read)(&entry, machine, &mut connectors.secret_line);
        kind.refuse_keys_of_others(&entry);
        check_given_uris(&entry, &config);
        let (_, broker, login) = config.parts();
        let management =
            ManagementConfig::read(&entry.section("management"), broker, login, &mut connectors.secret_line);
        connectors.management.extend(management.map(|management| (name.to_owned(), management)));
        connectors.exposed.extend(ExposedBroker::read(name, &entry, &broker.uris).map(|it| (name.to_owned(), it)));
        entry.finish();
        connectors.configs.insert(name.to_owned(), config);
        connectors.options.extend(options.map(|options| (name.to_owned(), options)));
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
fn check_given_uris(entry: &Section<'_>, config: &AnyConnector) {
    let UriSource::Given(uris) = &config.broker().uris else { return };
    let has_entra = entry.has("entra") && config.kind().has_key("entra");
    if let Err(why) = uris.iter().try_for_each(|uri| config.check_login(uri, has_entra)) {
        entry.key_error(if entry.has("connection_string") { "connection_string" } else { "uris" }, why.to_string());
    }
}
