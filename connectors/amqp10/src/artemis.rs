//! Looks up Artemis addresses through the management API, because a link would create them. See "Management" in
//! Artemis's user manual.

use connector_api::amqp10::EncodedValue;
use fe2o3_amqp::frames::amqp::FrameBody;
use fe2o3_amqp::types::definitions::Role;
use fe2o3_amqp::types::messaging::DeliveryState;
use fe2o3_amqp::types::performatives::Disposition;
use serde::de::DeserializeOwned;

use crate::address::{Node, NodeKind};
use crate::connection::Connection;
use crate::error::BrokerError;
use crate::request::{Request, RequestEvent, RequestLinks, ResponseAddress};
use crate::target::wrong_kind;

const NODE: &str = "activemq.management";
const MISSING: &str = "there is no such queue or address; create it in the broker";

pub(crate) struct Management<'a> {
    connection: &'a mut Connection,
    links: RequestLinks,
}

impl<'a> Management<'a> {
    /// Attaches the links and makes one request. Returns `None` if the user may not manage the broker.
    pub(crate) async fn open(connection: &'a mut Connection, handles: [u32; 2]) -> Result<Option<Self>, BrokerError> {
        if connection.is_management_denied {
            return Ok(None);
        }
        let (links, frames) = RequestLinks::new(NODE, handles, ResponseAddress::TemporaryQueue);
        frames.into_iter().try_for_each(|attach| connection.begin_attach(attach))?;
        let mut management = Self { connection, links };
        match management.attribute::<String>("broker", "version").await {
            Ok(Some(_)) => return Ok(Some(management)),
            Err(error) if error.condition.is_empty() => return Err(error),
            _ => management.connection.is_management_denied = true,
        }
        management.close().map(|()| None)
    }

    pub(crate) fn close(mut self) -> Result<(), BrokerError> {
        self.links.detach(&mut self.connection.session)
    }

    /// Returns why a message must not be sent to this address, although Artemis would accept it.
    pub(crate) async fn hazard(&mut self, address: &str) -> Result<Option<String>, BrokerError> {
        match self.names(address, "bindingNames").await? {
            Some(bindings) if !bindings.is_empty() => Ok(None),
            // Artemis names temporary queues so. It would create a permanent one for each reply that comes too late.
            None if is_uuid(address) => {
                Ok(Some(format!("there is no queue {address:?}; a temporary queue ends with its client")))
            }
            _ => self.misplaced_queue(address).await,
        }
    }

    /// Returns why a route cannot use this node.
    pub(crate) async fn problem(&mut self, node: Node<'_>, is_source: bool) -> Result<Option<String>, BrokerError> {
        let (address, queue) =
            node.address.split_once("::").map_or((node.address, None), |(address, queue)| (address, Some(queue)));
        let types = self.names(address, "routingTypes").await?.unwrap_or_default();
        let bindings = self.names(address, "bindingNames").await?.unwrap_or_default();
        let has = |wanted: &str| types.iter().any(|name| name == wanted);
        Ok(match (queue, node.kind) {
            (Some(queue), _) => bindings.iter().all(|name| name != queue).then(|| MISSING.to_owned()),
            _ if types.is_empty() || (!has("MULTICAST") && bindings.is_empty()) => {
                self.misplaced_queue(address).await?.or_else(|| Some(MISSING.to_owned()))
            }
            (None, Some(NodeKind::Topic)) => (!has("MULTICAST")).then(|| wrong_kind(address, NodeKind::Topic)),
            (None, Some(NodeKind::Queue)) if !has("ANYCAST") && is_source => {
                Some(self.connection.dialect.topic_as_source().to_string())
            }
            (None, Some(NodeKind::Queue)) if !has("ANYCAST") => Some(wrong_kind(address, NodeKind::Queue)),
            _ if !bindings.is_empty() => None,
            _ => Some(
                "it is a topic (multicast) without a subscription, which discards messages; delete it and create a \
                 queue, or write topic:// before the address"
                    .to_owned(),
            ),
        })
    }

    /// For a queue of another address, Artemis would create an address without a queue, and discard its messages.
    async fn misplaced_queue(&mut self, name: &str) -> Result<Option<String>, BrokerError> {
        let address: Option<String> = self.attribute(&format!("queue.{name}"), "address").await?;
        let other = address.filter(|address| address != name);
        Ok(other.map(|address| {
            format!("the queue {name:?} belongs to the address {address:?}; write \"{address}::{name}\"")
        }))
    }

    /// Returns an attribute of an address that lists names, or `None` if there is no such address.
    async fn names(&mut self, address: &str, attribute: &str) -> Result<Option<Vec<String>>, BrokerError> {
        self.attribute(&format!("address.{address}"), attribute).await
    }

    /// Returns an attribute, or `None` if it cannot be read.
    async fn attribute<T: DeserializeOwned>(&mut self, resource: &str, name: &str) -> Result<Option<T>, BrokerError> {
        let properties = [("_AMQ_ResourceName", resource), ("_AMQ_Attribute", name)];
        self.links.push(Request::new(0, &properties, |body| body.text(Some("[]"))));
        let response = loop {
            self.links.flush(&mut self.connection.session)?;
            let links = &self.links;
            let is_own = |frame: &FrameBody| match frame {
                FrameBody::Disposition(Disposition { role: Role::Receiver, first, last, .. }) => {
                    links.last_delivery == Some(*first) && last.is_none_or(|last| last == *first)
                }
                _ => links.owns(frame),
            };
            match self.connection.wait_for(is_own).await? {
                FrameBody::Disposition(Disposition { state: Some(DeliveryState::Rejected(rejected)), .. }) => {
                    return Err(BrokerError::told(NODE, rejected.error.as_ref()));
                }
                frame => match self.links.on_frame(frame, &mut self.connection.session)? {
                    Some(RequestEvent::Response(response)) => break response,
                    Some(RequestEvent::Closed(error)) => return Err(error),
                    None => {}
                },
            }
        };
        let has_succeeded = response.property("_AMQ_OperationSucceeded").is_some_and(EncodedValue::is_true);
        let Some(json) = response.body().and_then(EncodedValue::text).filter(|_| has_succeeded) else {
            return Ok(None);
        };
        let (value,) = serde_json::from_str(json)
            .map_err(|error| BrokerError::new(format!("{NODE} sent an invalid {name}: {error}")))?;
        Ok(Some(value))
    }
}

fn is_uuid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && text.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit())
}
