//! The conformance kit on every profile.

use connector_amqp10::Settings;
use serde_json::json;
use testkit::{BrokerProfile, ProtonBroker};

use super::start;
use super::tokens::{TOKEN, TestTokens};
use crate::client::fresh_name;
use crate::proxied_broker::{Broker, ProxiedBroker};

macro_rules! on_profile {
    ($($name:ident: $profile:ident, $uses_tokens:literal;)*) => {$(
        mod $name {
            use super::*;

            connector_api::conformance_tests!(rig);

            fn rig(check: &str) -> impl Future<Output = ProxiedBroker<Profiled>> {
                std::future::ready(ProxiedBroker::new(Profiled::start(BrokerProfile::$profile, $uses_tokens), check))
            }
        }
    )*};
}

on_profile! {
    generic: Generic, false;
    service_bus: ServiceBus, false;
    service_bus_with_tokens: ServiceBus, true;
    artemis: Artemis, false;
    activemq: ActiveMq, false;
    ibm_mq: IbmMq, false;
}

struct Profiled {
    broker: ProtonBroker,
    profile: BrokerProfile,
    uses_tokens: bool,
}

impl Profiled {
    fn start(profile: BrokerProfile, uses_tokens: bool) -> Self {
        // The profile's locks expire only on command, and the kit cannot give one.
        let order = json!({ "auto_create": false, "unlock_on_close": true, "tokens": { TOKEN: 3600 } });
        Self { broker: start(profile, &[order]), profile, uses_tokens }
    }
}

impl Broker for Profiled {
    fn uri(&self) -> String {
        self.broker.uri()
    }

    async fn declare(&self, name: &str, is_full: bool) {
        self.broker
            .order(&json!({ "queue": name, "answer": is_full.then_some("amqp:resource-limit-exceeded") }))
            .unwrap();
    }

    async fn declare_source(&self, name: &str) -> String {
        self.declare(name, false).await;
        if self.profile != BrokerProfile::IbmMq {
            return format!("{name}/$DeadLetterQueue");
        }
        let backout = format!("{name}.BACKOUT");
        self.declare(&backout, false).await;
        backout
    }

    async fn delete(&self, name: &str) {
        self.broker.order(&json!({ "delete": name })).unwrap();
    }

    fn set_blocked(&self, is_blocked: bool) {
        self.broker.order(&json!({ "credit": !is_blocked })).unwrap();
    }

    /// ActiveMQ creates any other queue, or denies access.
    fn unroutable(&self) -> String {
        if self.profile == BrokerProfile::ActiveMq { "temp-queue://deleted".to_owned() } else { fresh_name() }
    }

    fn marks_redeliveries(&self) -> bool {
        !matches!(self.profile, BrokerProfile::Artemis | BrokerProfile::IbmMq)
    }

    fn largest_body(&self) -> usize {
        if self.profile == BrokerProfile::ServiceBus { 250_000 } else { 700_000 }
    }

    fn configure(&self, settings: &mut Settings) {
        if self.uses_tokens {
            settings.tokens = Some(TestTokens::new(3_600_000));
        }
    }
}
