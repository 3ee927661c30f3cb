//! `type = "amqp091"`: AMQP 0-9-1, which is RabbitMQ.

use super::{BrokerKind, ConnectorConfig, Protocol, TargetForm, broker};
use crate::config::reading::raw::Section;

pub(super) const KIND: BrokerKind = BrokerKind {
    name: "amqp091",
    protocol: "AMQP 0-9-1",
    brokers: "RabbitMQ",
    read,
    own_keys: &[],
    target: TargetForm::RoutingKey,
    why_no_declare: None,
    has_streams: true,
};

fn read(entry: &Section<'_>, machine: &str, secret_line: &mut Option<u32>) -> ConnectorConfig {
    let remedy = "write uris = [\"amqp://user:password@host:5672/%2f\"], or uri_file";
    let uris = broker::read_uri_source(entry, remedy, secret_line);
    ConnectorConfig {
        broker: broker::read(entry, machine, uris),
        login: broker::read_password_login(entry, secret_line),
        protocol: Protocol::Amqp091,
        management: None,
    }
}
