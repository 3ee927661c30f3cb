//! Claims-based security on the Service Bus profile.

use std::future::ready;
use std::sync::{Arc, Mutex};

use connector_amqp10::{AccessToken, Amqp10Connector, TokenSource};
use connector_api::conformance::numbered;
use connector_api::{Connector, DeliveryError, Fault, FaultKind, Secret};
use futures_util::future::{BoxFuture, join_all};
use serde_json::{Value, json};
use testkit::{BrokerProfile, ProtonBroker};

use super::{number, start, state_when};
use crate::client::{TIMEOUT, assert_says, at, config, deliver, inlet, make_with, now, options, receive};

pub(crate) const TOKEN: &str = "first-header.first-payload.first-signature";

/// Issues the token that the test has set.
#[derive(Debug)]
pub(super) struct TestTokens {
    next: Mutex<Result<&'static str, &'static str>>,
    lifetime_ms: i64,
}

impl TestTokens {
    pub(super) fn new(lifetime_ms: i64) -> Arc<Self> {
        Arc::new(Self { next: Mutex::new(Ok(TOKEN)), lifetime_ms })
    }

    fn set(&self, next: Result<&'static str, &'static str>) {
        *self.next.lock().unwrap() = next;
    }

    fn connector(self: &Arc<Self>, broker: &ProtonBroker) -> Amqp10Connector {
        make_with(config(&format!("amqp://127.0.0.1:{}", broker.port())), |settings| {
            settings.tokens = Some(self.clone());
        })
    }
}

impl TokenSource for TestTokens {
    fn token(&self) -> BoxFuture<'_, Result<AccessToken, Fault>> {
        let token = |text| AccessToken::jwt(Secret::new(text), now() + self.lifetime_ms);
        Box::pin(ready(self.next.lock().unwrap().map(token).map_err(|why| Fault::plain(FaultKind::Login, why))))
    }
}

fn count_puts(state: &Value, token: &str, status: u16) -> usize {
    state["tokens"].as_array().unwrap().iter().filter(|put| put["token"] == token && put["status"] == status).count()
}

#[tokio::test]
async fn links_outlive_their_first_token_although_a_renewal_is_refused() {
    let broker = start(BrokerProfile::ServiceBus, &[json!({ "queue": "q", "lock": 300, "tokens": { TOKEN: 100 } })]);
    let (before, tokens) = (now(), TestTokens::new(2000));
    let connector = tokens.connector(&broker);
    let (mut outlet, mut inlet) = (connector.outlet(options()).await, inlet(&connector, "q").await);
    assert_eq!(join_all(outlet.deliver(vec![numbered(&at("q"), 0)]).await).await, [Ok(())]);
    let unsettled = receive(&mut *inlet).await;
    let first = &broker.state().unwrap()["tokens"][0];
    assert_eq!((&first["audience"], &first["type"]), (&json!("amqp://127.0.0.1/q"), &json!("jwt")));
    assert!((before + 2000..=now() + 2000).contains(&first["expiration"].as_i64().unwrap()), "{first}");

    tokens.set(Ok("second"));
    state_when(&broker, |state| count_puts(state, "second", 401) >= 2).await;
    broker.order(&json!({ "tokens": { "second": 1000 } })).unwrap();
    // For the sender, the receiver and its management links.
    state_when(&broker, |state| count_puts(state, "second", 202) == 3).await;
    broker.order(&json!({ "advance": 200 })).unwrap();

    unsettled.accept();
    assert_eq!(join_all(outlet.deliver(vec![numbered(&at("q"), 1)]).await).await, [Ok(())]);
    assert_eq!(number(&receive(&mut *inlet).await), 1);
}

#[tokio::test]
async fn a_missing_or_refused_token_is_retried_and_not_shown() {
    let broker = start(BrokerProfile::ServiceBus, &[json!({ "queue": "q" })]);
    let tokens = TestTokens::new(3_600_000);
    let connector = tokens.connector(&broker);
    let refused = deliver(&connector, vec![numbered(&at("q"), 0)]).await;
    assert!(matches!(refused[0], Err(DeliveryError::Retry(_))), "{refused:?}");
    let said = (
        refused,
        inlet(&connector, "q").await.receive().await.err(),
        connector.unwritable(&["q".to_owned()], TIMEOUT).await,
    );
    assert_eq!(format!("{said:?}").matches("401 (InvalidSignature").count(), 3, "{said:?}");
    assert!(!format!("{said:?} {connector:?}").contains("first-"), "{said:?}");

    tokens.set(Err("the token service is down"));
    assert_says(&connector.probe(TIMEOUT).await, &["the token service is down"]);
}

#[tokio::test]
async fn another_broker_says_that_it_takes_no_tokens() {
    let broker = start(BrokerProfile::Generic, &[]);
    assert_says(&TestTokens::new(1000).connector(&broker).probe(TIMEOUT).await, &["takes no tokens"]);
}
