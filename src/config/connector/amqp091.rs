//! `type = "amqp091"`: AMQP 0-9-1, which is RabbitMQ.

use connector_api::BrokerConfig;

use super::{AnyConnector, BrokerKind, ConnectorOptions, broker};
use crate::config::raw::Section;
use crate::config::target::TargetForm;
use crate::config::uri_source::UriSource;

/// Connection settings for a RabbitMQ broker or cluster.
pub type Amqp091Config = BrokerConfig<UriSource>;

pub(super) const KIND: BrokerKind = BrokerKind {
    name: "amqp091",
    protocol: "AMQP 0-9-1",
    brokers: "RabbitMQ",
    read,
    own_keys: &[],
    typical_keys: &[],
    target: TargetForm::RoutingKey,
    why_no_declare: None,
    has_streams: true,
};

fn read(entry: &Section<'_>, machine: &str, secret_line: &mut Option<u32>) -> (AnyConnector, Option<ConnectorOptions>) {
    let remedy = "write uris = [\"amqp://user:password@host:5672/%2f\"], or uri_file";
    let uris = broker::read_uri_source(entry, remedy, secret_line);
    (AnyConnector::Amqp091(broker::read(entry, machine, uris)), None)
}
