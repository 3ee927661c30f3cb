//! The keys of an AMQP 1.0 connector that the released [`Amqp10Config`](super::Amqp10Config) has no field for.

use std::fmt;

use crate::config::entra::{self, EntraConfig};
use crate::config::raw::Section;
use crate::config::settings::selected;

/// The values of `dialect`. `daemon/connectors.rs` tests that the connector knows the same names.
pub(crate) const DIALECTS: [&str; 6] = ["standard", "rabbitmq", "service-bus", "artemis", "activemq", "ibm-mq"];

/// Options of a connector.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConnectorOptions {
    /// One of [`DIALECTS`], or `None` to detect the broker.
    pub(crate) dialect: Option<&'static str>,
    pub(crate) jms_property_names: bool,
    pub(crate) jms_text_messages: bool,
    pub(crate) backout_queue: Option<String>,
    pub(crate) entra: Option<EntraConfig>,
    /// The file of URIs was named by `connection_string_file`.
    pub(crate) has_connection_string_file: bool,
}

impl ConnectorOptions {
    pub(super) fn read(entry: &Section<'_>, secret_line: &mut Option<u32>) -> Self {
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

    /// Returns the keys that differ from the default.
    pub(in crate::config) fn changed_keys(&self) -> Vec<&'static str> {
        // `UriSource::File` recognises a connection string by itself.
        let Self {
            dialect,
            jms_property_names,
            jms_text_messages,
            ref backout_queue,
            ref entra,
            has_connection_string_file: _,
        } = *self;
        selected(&[
            ("dialect", dialect.is_some()),
            ("jms_property_names", jms_property_names),
            ("jms_text_messages", jms_text_messages),
            ("backout_queue", backout_queue.is_some()),
            ("entra", entra.is_some()),
        ])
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
