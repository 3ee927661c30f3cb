//! The answers of the management API, as far as they are needed.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// Everything that one reading has received.
pub(crate) struct Responses {
    pub(crate) overview: Overview,
    pub(crate) queues: Vec<QueueRow>,
    pub(crate) exchanges: Vec<ExchangeRow>,
    pub(crate) bindings: Vec<BindingRow>,
    pub(crate) policies: Vec<PolicyRow>,
    pub(crate) operator_policies: Vec<OperatorPolicyRow>,
    /// `None` if the broker's statistics are off.
    pub(crate) consumers: Option<Vec<ConsumerRow>>,
    pub(crate) statistics: Vec<QueueStatistics>,
}

impl Responses {
    /// Before 4.2.5, RabbitMQ names the operator policy of a queue only in its statistics.
    pub(crate) fn lacks_operator_policies(&self) -> bool {
        !self.operator_policies.is_empty()
            && self.queues.iter().any(|queue| queue.effective_policy_definition.is_none())
    }
}

/// An entry of a list of the API.
pub(crate) trait Listing: for<'a> Deserialize<'a> + Send + 'static {
    const RESOURCE: &str;
    const COLUMNS: &str;
}

macro_rules! listings {
    ($($row:ident $resource:literal $columns:literal;)*) => {$(
        impl Listing for $row {
            const RESOURCE: &str = $resource;
            const COLUMNS: &str = $columns;
        }
    )*};
}

listings! {
    QueueRow "queues" "name,type,state,durable,auto_delete,exclusive,arguments,policy,effective_policy_definition";
    QueueStatistics "queues" "name,operator_policy";
    ExchangeRow "exchanges" "name,type,arguments,policy";
    BindingRow "bindings" "source,destination,destination_type,routing_key";
    PolicyRow "policies" "name,definition";
    OperatorPolicyRow "operator-policies" "name,definition";
    ConsumerRow "consumers" "queue,consumer_tag,consumer_timeout";
}

/// Arguments, or the definition of a policy.
#[derive(Clone, Debug, Default)]
pub(crate) struct Table(pub(crate) BTreeMap<String, Value>);

/// Erlang does not tell an empty table from an empty list.
impl<'a> Deserialize<'a> for Table {
    fn deserialize<D: Deserializer<'a>>(from: D) -> Result<Self, D::Error> {
        match Value::deserialize(from)? {
            Value::Object(entries) => Ok(Self(entries.into_iter().collect())),
            Value::Array(items) if items.is_empty() => Ok(Self::default()),
            _ => Err(serde::de::Error::custom("not a table")),
        }
    }
}

/// An entry of a list, with the virtual host that it belongs to.
pub(crate) struct Row<T> {
    pub(crate) virtual_host: String,
    pub(crate) entry: T,
}

/// Goes through a [`Value`], because RabbitMQ sends some keys twice, which a derived reader refuses.
impl<'a, T: Listing> Deserialize<'a> for Row<T> {
    fn deserialize<D: Deserializer<'a>>(from: D) -> Result<Self, D::Error> {
        let row = Value::deserialize(from)?;
        let virtual_host = String::deserialize(row.get("vhost").unwrap_or_else(|| &row["queue"]["vhost"]));
        let read = || Ok::<_, serde_json::Error>(Self { virtual_host: virtual_host?, entry: T::deserialize(&row)? });
        read().map_err(serde::de::Error::custom)
    }
}

#[derive(Deserialize)]
pub(crate) struct Page<T> {
    pub(crate) items: Vec<T>,
    pub(crate) page_count: usize,
}

#[derive(Deserialize)]
pub(crate) struct Overview {
    pub(crate) rabbitmq_version: String,
}

/// A queue on a node that is down has only some of its fields.
#[derive(Deserialize)]
pub(crate) struct QueueRow {
    pub(crate) name: String,
    #[serde(rename = "type")]
    pub(crate) kind: Option<String>,
    pub(crate) state: Option<String>,
    pub(crate) durable: Option<bool>,
    pub(crate) auto_delete: Option<bool>,
    pub(crate) exclusive: Option<bool>,
    pub(crate) arguments: Option<Table>,
    pub(crate) policy: Option<String>,
    pub(crate) effective_policy_definition: Option<Table>,
}

#[derive(Deserialize)]
pub(crate) struct QueueStatistics {
    pub(crate) name: String,
    pub(crate) operator_policy: Option<String>,
}

#[derive(Deserialize)]
pub(crate) struct ExchangeRow {
    pub(crate) name: String,
    #[serde(rename = "type")]
    pub(crate) kind: String,
    pub(crate) arguments: Table,
    pub(crate) policy: Option<String>,
}

#[derive(Deserialize)]
pub(crate) struct BindingRow {
    pub(crate) source: String,
    pub(crate) destination: String,
    pub(crate) destination_type: String,
    pub(crate) routing_key: String,
}

#[derive(Deserialize)]
pub(crate) struct PolicyRow {
    pub(crate) name: String,
    pub(crate) definition: Table,
}

#[derive(Deserialize)]
pub(crate) struct OperatorPolicyRow(pub(crate) PolicyRow);

#[derive(Deserialize)]
pub(crate) struct ConsumerRow {
    pub(crate) queue: Named,
    /// Text, except for some consumers over AMQP 1.0.
    #[serde(default)]
    pub(crate) consumer_tag: Value,
    /// Milliseconds, or `"undefined"` if there is no timeout. RabbitMQ 3.10 does not report it.
    #[serde(default)]
    pub(crate) consumer_timeout: Value,
}

#[derive(Deserialize)]
pub(crate) struct Named {
    pub(crate) name: String,
}

#[derive(Deserialize)]
pub(crate) struct Refusal {
    reason: String,
}

impl Refusal {
    /// Returns the beginning of the reason in the body of a refusal.
    pub(crate) fn reason(body: &[u8]) -> String {
        let reason = serde_json::from_slice(body).map_or_else(|_| "no reason given".to_owned(), |it: Self| it.reason);
        reason.chars().take(100).collect()
    }
}
