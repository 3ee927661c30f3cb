//! Opens and closes the sending links. RabbitMQ gets one link for all addresses. Other brokers get one link per address;
//! the least recently used one is closed when handles run out.

use std::time::Duration;

use connector_api::{DeliveryError, Fault};
use fe2o3_amqp::types::performatives::Detach;

use super::{Sender, log_idle};
use crate::dialect::Addresses;
use crate::error::{BrokerError, NOT_FOUND};
use crate::link;
use crate::target::{self, TargetLink};

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum LinkPhase {
    #[default]
    Attaching,
    Attached,
    Detaching,
}

#[derive(Default)]
pub(super) struct Link {
    pub(super) name: String,
    /// The target address; `None` for a link that serves all addresses.
    pub(super) node: Option<String>,
    pub(super) phase: LinkPhase,
    pub(super) their_handle: Option<u32>,
    pub(super) max_size: Option<u64>,
    pub(super) credit: u32,
    pub(super) delivery_count: u32,
    pub(super) last_delivery: Option<u32>,
}

impl Link {
    pub(super) fn serves(&self, to: &str) -> bool {
        self.node.as_deref().is_none_or(|node| node == to)
    }
}

impl Sender {
    /// Returns the address of the next message if it has no link, and a free handle for one.
    pub(crate) fn missing_link(&self) -> Option<(u32, String)> {
        let (next, _) = self.waiting.front().filter(|_| self.connection.session.window > 0)?;
        if self.links.values().any(|link| link.serves(&next.to)) {
            return None;
        }
        Some((self.free_handle()?, next.to.clone()))
    }

    /// The last two handles are kept for the links that test an address.
    fn free_handle(&self) -> Option<u32> {
        let mut handles = self.connection.session.handles.clone();
        if self.tests_addresses() {
            handles.nth_back(1);
        }
        handles.find(|handle| !self.links.contains_key(handle))
    }

    const fn tests_addresses(&self) -> bool {
        matches!(self.connection.dialect.addresses, Addresses::RoutingTypes | Addresses::Capabilities)
    }

    /// Starts to attach the [missing link](Self::missing_link).
    pub(crate) async fn attach(&mut self, handle: u32, to: String) -> Result<(), BrokerError> {
        let dialect = self.connection.dialect;
        let has_node = dialect.addresses != Addresses::Paths;
        let name = if self.tests_addresses() {
            let end = self.connection.session.handles.end;
            match target::attach(&mut self.connection, handle, [end - 2, end - 1], &to, &self.route).await? {
                TargetLink::Attaching(name) => name,
                TargetLink::Unroutable(reason) => {
                    self.return_waiting(Some(&to), Fault::unclassified(&reason));
                    return Ok(());
                }
            }
        } else {
            let attach = link::sender(handle, has_node.then(|| dialect.split(&to)));
            let name = attach.name.clone();
            self.connection.begin_attach(attach)?;
            name
        };
        self.links.insert(handle, Link { name, node: has_node.then_some(to), ..Link::default() });
        Ok(())
    }

    /// Starts detaching the least recently used link if no handle is free.
    pub(super) fn make_room(&mut self) -> Result<(), BrokerError> {
        if self.free_handle().is_some() {
            return Ok(());
        }
        if let Some((handle, oldest)) = self.links.iter_mut().min_by_key(|(_, link)| link.last_delivery)
            && oldest.phase == LinkPhase::Attached
            && !self.unsettled.values().any(|ticket| oldest.serves(&ticket.to))
        {
            oldest.phase = LinkPhase::Detaching;
            self.connection.session.detach(*handle, true)?;
        }
        Ok(())
    }

    pub(super) fn on_detach(&mut self, detach: &Detach) -> Result<(), BrokerError> {
        let found = self.links.extract_if(.., |_, link| link.their_handle == Some(detach.handle.0)).next();
        let Some((handle, link)) = found.filter(|(_, link)| link.phase != LinkPhase::Detaching) else { return Ok(()) };
        self.connection.session.detach(handle, detach.closed)?;
        let place = link.node.as_ref().map_or_default(|node| format!(" to {node:?}"));
        let fault = BrokerError::told(&format!("the broker closed the link{place}"), detach.error.as_ref());
        if self.unsettled.values().any(|ticket| link.serves(&ticket.to)) {
            self.refuse_largest(&link, &fault);
            return Err(fault);
        }
        self.partial.take_if(|partial| partial.0 == handle);
        if link.last_delivery.is_some() || !self.waiting.iter().any(|(ticket, _)| link.serves(&ticket.to)) {
            log_idle(&self.route, &fault);
            return Ok(());
        }
        self.on_refused(&link, fault)
    }

    /// Handles an error of the connection, which may concern only a link that was not attached yet.
    pub(crate) fn on_error(&mut self, error: BrokerError) -> Result<(), BrokerError> {
        if let Some(link) = error.refused_link.and_then(|handle| self.links.remove(&handle)) {
            return self.on_refused(&link, error);
        }
        // The end of the session or connection names no link.
        if self.links.len() == 1
            && let Some((_, link)) = self.links.pop_first()
        {
            self.refuse_largest(&link, &error);
        }
        Err(error)
    }

    fn on_refused(&mut self, link: &Link, error: BrokerError) -> Result<(), BrokerError> {
        let is_temporary = link.node.as_ref().is_some_and(|node| self.connection.dialect.is_temporary(node));
        if !is_temporary && ![NOT_FOUND, "amqp:invalid-field"].contains(&error.condition.as_str()) {
            return Err(error);
        }
        self.return_waiting(link.node.as_deref(), error.fault);
        Ok(())
    }

    /// Settles the waiting messages for an address, or all, as unroutable.
    fn return_waiting(&mut self, to: Option<&str>, fault: Fault) {
        let error = DeliveryError::Unroutable(self.reporter.explain(fault));
        self.unanswered = Duration::ZERO;
        for (ticket, payload) in std::mem::take(&mut self.waiting) {
            if to.is_none_or(|to| to == ticket.to) {
                ticket.settle(Err(error.clone()));
            } else {
                self.waiting.push_back((ticket, payload));
            }
        }
    }
}
