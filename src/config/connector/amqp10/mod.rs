//! `type = "amqp10"`: AMQP 1.0.

pub(crate) mod options;

use connector_api::BrokerConfig;

use self::options::ConnectorOptions;
use super::{AnyConnector, BrokerKind, broker};
use crate::config::directory::PasswordSource;
use crate::config::raw::Section;
use crate::config::target::TargetForm;
use crate::config::uri_source::{AmqpUri, UriSource};

/// Connection settings for an AMQP 1.0 broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Amqp10Config {
    /// URIs, TLS files and timeouts.
    pub broker: BrokerConfig<UriSource>,
    /// The user name and password.
    pub login: Option<(String, PasswordSource)>,
}

/// The keys that take the place of `user` and `password`.
const OTHER_LOGINS: [&str; 3] = ["connection_string", "connection_string_file", "entra"];

pub(super) const KIND: BrokerKind = BrokerKind {
    name: "amqp10",
    protocol: "AMQP 1.0",
    brokers: "a broker that needs AMQP 1.0",
    read,
    own_keys: &OTHER_LOGINS,
    typical_keys: &["user"],
    target: TargetForm::Address,
    why_no_declare: Some("AMQP 1.0 has no standard way to create queues"),
    has_streams: false,
};

fn read(entry: &Section<'_>, machine: &str, secret_line: &mut Option<u32>) -> (AnyConnector, Option<ConnectorOptions>) {
    let remedy = "write uris = [\"amqps://host\"], uri_file or connection_string";
    let uris = broker::read_uri_source(entry, remedy, secret_line)
        .or(read_connection_string(entry, secret_line))
        .or(broker::read_uri_file(entry, "connection_string_file"));
    let broker = broker::read(entry, machine, uris);
    let options = ConnectorOptions::read(entry, secret_line);
    (AnyConnector::Amqp10(Amqp10Config { broker, login: read_login(entry, secret_line) }), Some(options))
}

fn read_connection_string(entry: &Section<'_>, secret_line: &mut Option<u32>) -> Option<UriSource> {
    let text = entry.text("connection_string")?;
    let uri = entry.parsed("connection_string", &text, AmqpUri::from_connection_string)?.value;
    if uri.broker().holds_secret() && !text.from_environment {
        secret_line.get_or_insert(text.line);
    }
    Some(UriSource::Given(vec![uri]))
}

fn read_login(entry: &Section<'_>, secret_line: &mut Option<u32>) -> Option<(String, PasswordSource)> {
    if let Some(other) = OTHER_LOGINS.into_iter().find(|key| entry.has(key)) {
        for key in ["user", "password", "password_file"] {
            entry.refuse(key, &format!("conflicts with {other}; write only one of them"));
        }
        return None;
    }
    broker::read_password_login(entry, secret_line)
}
