//! Recognises a RabbitMQ stream through the management node.

use bytes::Bytes;
use connector_api::FaultKind;
use connector_api::amqp10::{Section, code};
use fe2o3_amqp::frames::amqp::FrameBody;
use fe2o3_amqp::types::definitions::{Fields, SenderSettleMode};
use fe2o3_amqp::types::messaging::{Source, Target};
use fe2o3_amqp::types::performatives::Attach;
use fe2o3_amqp::types::primitives::Value;

use crate::address::Node;
use crate::connection::Connection;
use crate::error::BrokerError;
use crate::link;
use crate::request::{entry, section};
use crate::writer::Writer;

const MANAGEMENT: &str = "/management";

/// Fails if the address is a RabbitMQ stream. A link to a stream looks like any other, but skips the messages published
/// while it was detached.
pub(crate) async fn refuse_stream(mut connection: Connection, address: &str) -> Result<(), BrokerError> {
    let is_stream = match is_stream(&mut connection, address).await {
        // A user without permission to query may still be allowed to consume.
        Err(error) if !error.condition.is_empty() => return Ok(()),
        answer => answer?,
    };
    connection.close().await;
    if is_stream {
        return Err(BrokerError::with_remedy(
            FaultKind::Other,
            "it is a stream, which does not track consumed messages",
            "use a quorum or classic queue",
        ));
    }
    Ok(())
}

async fn is_stream(connection: &mut Connection, address: &str) -> Result<bool, BrokerError> {
    // During a resource alarm no request gets through, but consuming must continue.
    if !connection.dialect.has_streams || connection.session.window == 0 {
        return Ok(false);
    }
    let mut paired = Fields::new();
    paired.insert("paired".into(), Value::Bool(true));
    let half = |link| Attach {
        name: MANAGEMENT.to_owned(),
        snd_settle_mode: SenderSettleMode::Settled,
        source: Some(Box::new(Source::from(MANAGEMENT))),
        target: Some(Box::new(Target::from(MANAGEMENT).into())),
        properties: Some(paired.clone()),
        ..link
    };
    connection.attach(half(link::sender(0, None))).await?;
    let answers = connection.attach(half(link::receiver(1, Node::at(MANAGEMENT)))).await?;
    let credit = connection.session.link_flow(1, answers.initial_delivery_count.unwrap_or(0), 1);
    connection.session.send(FrameBody::Flow(credit))?;
    let id = connection.session.next_delivery_id();
    connection.session.transfer(0, id, true, &mut get(&connection.dialect.node(address)))?;
    loop {
        match connection.next().await? {
            FrameBody::Transfer { payload, .. } => return Ok(queue_type(&payload) == Some("stream")),
            FrameBody::Detach(detach) => return Err(BrokerError::told(MANAGEMENT, detach.error.as_ref())),
            _ => {}
        }
    }
}

fn queue_type(response: &[u8]) -> Option<&str> {
    entry(section(response, Section::Value)?, "type")?.text()
}

/// Encodes a `GET` request for RabbitMQ's management node.
fn get(path: &str) -> Bytes {
    let mut out = Writer(Vec::new());
    let fields = [Some("request"), None, Some(path), Some("GET"), Some("$me")];
    out.section(Section::Properties).compound(code::LIST32, fields.len(), |out| {
        for field in fields {
            out.text(field);
        }
    });
    out.section(Section::Value).null();
    out.0.into()
}
