//! Checks that the requester behind a direct reply-to address is still connected.
//!
//! Publishing does not show that: RabbitMQ 3 returns every mandatory message for such an address, although it delivers
//! it, and RabbitMQ 4.2 confirms a message whose requester has gone. A passive declaration does. It needs a connection of
//! its own, because RabbitMQ closes the connection over an address that is malformed or from a node that has left the
//! cluster. RabbitMQ 3 does the same over a message for such an address, which would fail all routes again and again.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use connector_api::{Address, DeliveryError, Fault, FaultKind, Message};
use lapin::protocol::{AMQPErrorKind, AMQPHardError, AMQPSoftError};
use lapin::types::{ShortString, is_sendable_short_string};
use lapin::{Channel, ErrorKind};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::connection::BrokerConnection;
use crate::entity_checks::refuses_access;
use crate::error::describe;
use crate::passive::inspect;
use crate::settings::{PROBE_CLOSE_LIMIT, Settings};

const PREFIX: &str = "amq.rabbitmq.reply-to.";
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a route waits for the check of another, before it makes its own on a further connection.
const MAX_WAIT: Duration = Duration::from_millis(500);

/// Returns whether an address is a requester's channel instead of a queue.
pub(crate) fn is_direct_reply(address: &Address) -> bool {
    address.exchange.is_empty() && address.routing_key.starts_with(PREFIX)
}

/// The checks of one connector. Connects when the first address is checked.
pub(crate) struct DirectReplies {
    settings: Arc<Settings>,
    turn: Semaphore,
    idle: Mutex<Option<Probe>>,
}

struct Probe {
    link: BrokerConnection,
    /// `None` after the broker has closed it.
    channel: Option<Channel>,
}

enum Requester {
    Connected,
    Gone,
    Unknown(String),
}

impl DirectReplies {
    pub(crate) fn new(settings: Arc<Settings>) -> Self {
        Self { settings, turn: Semaphore::new(1), idle: Mutex::default() }
    }

    /// Returns the error for each direct reply-to address in `burst` whose requester has gone. `peer` is the broker to ask.
    pub(crate) async fn unreachable(&self, burst: &[Message], peer: &str) -> HashMap<String, DeliveryError> {
        let addresses = burst.iter().map(|message| &message.address);
        let addresses = addresses.filter(|address| is_direct_reply(address));
        let mut addresses: Vec<_> = addresses.map(|address| address.routing_key.as_str()).collect();
        addresses.sort_unstable();
        addresses.dedup();
        if addresses.is_empty() {
            return HashMap::new();
        }
        let _turn = timeout(MAX_WAIT, self.turn.acquire()).await;
        let (mut probe, mut errors) = (self.idle.lock().take(), HashMap::new());
        for address in addresses {
            // An address that AMQP cannot carry is refused when it is encoded.
            if !is_sendable_short_string(address) {
                continue;
            }
            let name = ShortString::from(address);
            let found = timeout(CHECK_TIMEOUT, self.check(&mut probe, &name, peer)).await;
            match found.unwrap_or_else(|_| Requester::Unknown("the broker does not answer".to_owned())) {
                Requester::Connected => {}
                Requester::Gone => {
                    let fault = Fault::quoting(address, |address| {
                        let cause = format!("the requester has disconnected, routing key {address:?}");
                        let remedy = "raise the requester's timeout, or give it a reply queue";
                        Fault::new(FaultKind::Other, &cause, remedy).because(cause)
                    });
                    errors.insert(address.to_owned(), DeliveryError::Unroutable(fault));
                }
                Requester::Unknown(reason) => {
                    tracing::warn!(
                        event = "requester_unchecked",
                        connector = self.settings.name,
                        reason,
                        "cannot check direct reply-to addresses; the broker drops replies whose requester has gone"
                    );
                    break;
                }
            }
        }
        let spare = probe.and_then(|probe| self.idle.lock().replace(probe));
        if let Some(spare) = spare {
            spare.link.close(PROBE_CLOSE_LIMIT).await;
        }
        errors
    }

    pub(crate) async fn close(&self, limit: Duration) {
        // The socket of a running check is closed when the connector is dropped.
        let probe = self.idle.lock().take();
        if let Some(probe) = probe {
            probe.link.close(limit).await;
        }
    }

    /// The probe is out of its slot meanwhile, so a timeout discards it.
    async fn check(&self, slot: &mut Option<Probe>, name: &ShortString, peer: &str) -> Requester {
        // An idle connection may have been lost, so only the failure of a new one counts.
        if let Some(probe) = slot.take()
            && let Ok(found) = probe.check(name, slot).await
        {
            return found;
        }
        match BrokerConnection::open_beside(peer, &self.settings, CHECK_TIMEOUT).await {
            Ok(link) => {
                let found = Probe { link, channel: None }.check(name, slot).await;
                found.unwrap_or_else(|error| Requester::Unknown(describe(&error)))
            }
            Err(fault) => Requester::Unknown(fault.reveal().reason.clone()),
        }
    }
}

impl Probe {
    /// Puts the probe into `slot` if its connection is still usable.
    async fn check(mut self, name: &ShortString, slot: &mut Option<Self>) -> lapin::Result<Requester> {
        let channel = match self.channel.take() {
            Some(channel) => channel,
            None => self.link.connection.create_channel().await?,
        };
        let found = match inspect(&channel, name).await {
            Ok(_) => {
                self.channel = Some(channel);
                Requester::Connected
            }
            Err(error) if is_kind(&error, &AMQPErrorKind::Soft(AMQPSoftError::NOTFOUND)) => Requester::Gone,
            Err(error) if is_kind(&error, &AMQPErrorKind::Hard(AMQPHardError::INTERNALERROR)) => {
                return Ok(Requester::Gone);
            }
            Err(error) if refuses_access(&error) => Requester::Unknown(describe(&error)),
            Err(error) => return Err(error),
        };
        *slot = Some(self);
        Ok(found)
    }
}

fn is_kind(error: &lapin::Error, kind: &AMQPErrorKind) -> bool {
    matches!(error.kind(), ErrorKind::ProtocolError(error) if error.kind() == kind)
}
