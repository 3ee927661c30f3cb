//! `type = "amqp10"`: AMQP 1.0.

use std::fmt;

use super::entra::EntraConfig;
use super::uri_source::{AmqpUri, UriSource};
use super::{BrokerKind, ConnectorConfig, Protocol, TargetForm, broker, entra};
use crate::config::main_file::directory::PasswordSource;
use crate::config::reading::raw::Section;

/// The values of `dialect`. `daemon/connectors.rs` tests that the connector knows the same names.
pub(crate) const DIALECTS: [&str; 6] = ["standard", "rabbitmq", "service-bus", "artemis", "activemq", "ibm-mq"];

/// The keys that only an AMQP 1.0 connector has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Amqp10Config {
    /// One of [`DIALECTS`], or `None` to detect the broker.
    pub(crate) dialect: Option<&'static str>,
    pub(crate) jms_property_names: bool,
    pub(crate) jms_text_messages: bool,
    pub(crate) backout_queue: Option<String>,
    pub(crate) entra: Option<EntraConfig>,
    /// The file of URIs was named by `connection_string_file`.
    pub(crate) has_connection_string_file: bool,
}

impl Amqp10Config {
    fn read(entry: &Section<'_>, secret_line: &mut Option<u32>) -> Self {
        let dialects: Vec<_> = [("auto", None)].into_iter().chain(DIALECTS.map(|name| (name, Some(name)))).collect();
        let is_set = |key| entry.flag(key).is_some_and(|flag| flag.value);
        Self {
            dialect: entry.choice("dialect", &dialects).and_then(|dialect| dialect.value),
            jms_property_names: is_set("jms_property_names"),
            jms_text_messages: is_set("jms_text_messages"),
            backout_queue: entry
                .text("backout_queue")
                .and_then(|name| entry.parsed("backout_queue", &name, queue_name))
                .map(|name| name.value),
            entra: entra::read(&entry.section("entra"), secret_line),
            has_connection_string_file: entry.has("connection_string_file"),
        }
    }

    /// Writes the summary's lines for the options that are set.
    pub(in crate::config) fn describe(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(entra) = &self.entra {
            writeln!(f, "  logs in with Entra ID as {entra}")?;
        }
        if let Some(dialect) = self.dialect {
            writeln!(f, "  speaks the dialect \"{dialect}\"")?;
        }
        if self.jms_property_names {
            writeln!(f, "  gives properties names that JMS allows")?;
        }
        if self.jms_text_messages {
            writeln!(f, "  sends text as JMS TextMessage")?;
        }
        if let Some(queue) = &self.backout_queue {
            writeln!(f, "  moves failed messages of IBM MQ to {queue}")?;
        }
        Ok(())
    }
}

fn queue_name(text: &str) -> Result<String, &'static str> {
    let is_valid = (1..=48).contains(&text.len())
        && text.chars().all(|letter| letter.is_ascii_alphanumeric() || "./_%".contains(letter));
    is_valid.then(|| text.to_owned()).ok_or("a queue of IBM MQ has a name of 1 to 48 letters, digits and . / _ %")
}

/// The keys that take the place of `user` and `password`.
const OTHER_LOGINS: [&str; 3] = ["connection_string", "connection_string_file", "entra"];

pub(super) const KIND: BrokerKind = BrokerKind {
    name: "amqp10",
    protocol: "AMQP 1.0",
    brokers: "a broker that needs AMQP 1.0",
    read,
    own_keys: &OTHER_LOGINS,
    target: TargetForm::Address,
    why_no_declare: Some("AMQP 1.0 has no standard way to create queues"),
    has_streams: false,
};

fn read(entry: &Section<'_>, machine: &str, secret_line: &mut Option<u32>) -> ConnectorConfig {
    let remedy = "write uris = [\"amqps://host\"], uri_file or connection_string";
    let uris = broker::read_uri_source(entry, remedy, secret_line)
        .or(read_connection_string(entry, secret_line))
        .or(broker::read_uri_file(entry, "connection_string_file"));
    let broker = broker::read(entry, machine, uris);
    let protocol = Protocol::Amqp10(Box::new(Amqp10Config::read(entry, secret_line)));
    ConnectorConfig { broker, login: read_login(entry, secret_line), protocol, management: None }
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
