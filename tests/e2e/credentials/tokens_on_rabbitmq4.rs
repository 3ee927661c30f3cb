//! OAuth 2 tokens in `uri_file`.

use std::sync::LazyLock;
use std::time::Duration;

use base64ct::{Base64UrlUnpadded, Encoding};
use hmac::{Hmac, KeyInit, Mac};
use serde_json::json;
use sha2::Sha256;
use testkit::{BrokerOptions, PrivateBroker, Release};

use super::{URI_FILE, assert_rotated_once, start};
use crate::harness::broker::QueueConsumer;
use crate::harness::process::{route, until};
use crate::harness::sender::{deliver, message, now, runtime};

const KEY: &[u8] = b"the key that signs the tokens of this test";
/// Long enough to start the bridge on a busy machine.
pub(crate) const LIFETIME: u32 = 25;

pub(crate) static BROKER: LazyLock<PrivateBroker> = LazyLock::new(broker);

pub(crate) fn uri_with_token(expires: u32) -> String {
    format!("amqp://bridge:{}@127.0.0.1:{}/%2f", token(expires), BROKER.port())
}

fn token(expires: u32) -> String {
    let scopes = ["rabbitmq.configure:*/*", "rabbitmq.write:*/*/*", "rabbitmq.read:*/*"];
    let claims = json!({ "sub": "bridge", "aud": ["rabbitmq"], "scope": scopes, "exp": expires });
    let parts = [json!({ "alg": "HS256", "kid": "test" }), claims];
    let signed = parts.map(|part| Base64UrlUnpadded::encode_string(part.to_string().as_bytes())).join(".");
    let signature = Hmac::<Sha256>::new_from_slice(KEY).unwrap().chain_update(&signed).finalize().into_bytes();
    format!("{signed}.{}", Base64UrlUnpadded::encode_string(&signature))
}

fn broker() -> PrivateBroker {
    let options = BrokerOptions {
        plugins: vec!["rabbitmq_auth_backend_oauth2"],
        release: Some(Release::Newest),
        ..Default::default()
    };
    let broker = PrivateBroker::new(options).unwrap();
    let key = Base64UrlUnpadded::encode_string(KEY);
    let settings = format!(
        r#"[{{rabbit, [{{auth_backends, [rabbit_auth_backend_oauth2, rabbit_auth_backend_internal]}}]}},
            {{rabbitmq_auth_backend_oauth2, [{{resource_server_id, <<"rabbitmq">>}}, {{key_config, [{{signing_keys,
              #{{<<"test">> => {{map, #{{<<"alg">> => <<"HS256">>, <<"kty">> => <<"oct">>, <<"k">> => <<"{key}">>}}}}}}}}]}}]}}]."#
    );
    std::fs::write(broker.directory().join("advanced.config"), settings + "\n").unwrap();
    broker.start().unwrap();
    broker
}

#[test]
fn a_connection_outlives_its_first_token() {
    let (runtime, uri) = (runtime(), uri_with_token);
    let application = runtime.block_on(QueueConsumer::declare(&BROKER.uri(), "orders"));
    let expires = now() + LIFETIME;
    let (_setup, mut secret, bridge) =
        start("amqp091", URI_FILE, &route("orders", "orders", "k", "", ""), &uri(expires));
    bridge.wait_for_event("connector_up");
    secret.publish(&[("login", &uri(expires + 3600))]);
    until("the first token has expired", || now() > expires);
    std::thread::sleep(Duration::from_secs(1));
    deliver(bridge.address, &[message("orders", 1)]);
    assert_eq!(runtime.block_on(application.receive(1))[0].ordinal(), 1);
    assert_eq!(bridge.count("connector_down"), 0);
    assert_rotated_once(bridge);
}
