//! The settings of a route from MSMQ that are not simply a field of [`RouteEntry::config`].

use connector_api::QueueDeclaration;

use super::RouteEntry;
use crate::config::connector::ExposedBroker;
use crate::config::machines::PullSource;
use crate::config::{AmqpProperties, BodyReading, PriorityRule, UnroutablePolicy};
use crate::security::KnownKeyForms;

impl RouteEntry {
    /// `on_failure.unroutable`.
    pub(crate) const fn unroutable(&self) -> UnroutablePolicy<'_> {
        self.config.unroutable_policy(&self.options)
    }

    /// `from.machine`: the queue on Windows that the route pulls from.
    pub(crate) const fn pull(&self) -> Option<&PullSource> {
        self.options.pull.as_ref()
    }

    /// Returns whether the route pulls from a queue on Windows, so that no sender can address it.
    pub(crate) const fn is_pulling(&self) -> bool {
        self.pull().is_some()
    }

    /// `from.key_salt` and `from.rc2_effective_bits`.
    pub(crate) const fn key_forms(&self) -> KnownKeyForms {
        self.options.key_forms
    }

    /// `to.transactional_order`.
    pub(crate) const fn keeps_transactional_order(&self) -> bool {
        self.options.transactional_order
    }

    /// `to.translate_addresses`.
    pub(crate) const fn translates_addresses(&self) -> bool {
        self.options.translate_addresses
    }

    /// `to.schema`, `to.shape`, `to.lists` and `to.code_page`.
    pub(crate) const fn body_reading(&self) -> &BodyReading {
        &self.options.body
    }

    /// `to.headers`, `to.type`, `to.message_id` and `to.correlation_id`.
    pub(crate) const fn amqp_properties(&self) -> &AmqpProperties {
        &self.options.properties
    }

    /// `to.priority`.
    pub(crate) const fn priority(&self) -> Option<&PriorityRule> {
        self.options.priority.as_ref()
    }

    /// Returns the broker that a decrypted body must not be published to.
    pub(crate) const fn exposed_broker(&self) -> Option<&ExposedBroker> {
        self.options.exposed_broker.as_ref()
    }

    /// `declare`: what the route creates in its broker.
    pub(crate) fn declarations(&self) -> Option<Vec<QueueDeclaration>> {
        self.config.declarations(&self.options)
    }
}
