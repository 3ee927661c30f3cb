//! The sender, version and order of the messages that a route signs.

use connector_api::Value;
use mqbridge::internals::security::{Authenticity, BadSignature, ClearBody, SignatureVersion, VerifiedSignature};
use msmq::wire::{Guid, SecurityItem, SenderId, UserMessage};

use super::fixture::{KeyedBridge, QUEUE, route_out};
use super::reencryption::route;
use crate::harness::vectors::{ANY_HASH, message, sign, vector};

const HERE: &str = r"DIRECT=OS:win-a\private$\q";

fn verify(message: &UserMessage) -> Result<VerifiedSignature, BadSignature> {
    Ok(Authenticity::of(message, &mut ClearBody::of(message).unwrap(), &ANY_HASH)?.proof().unwrap().clone())
}

fn sender(message: &UserMessage) -> SenderId {
    message.security.as_ref().unwrap().sender().unwrap()
}

async fn signed(destination: &str, security: &str) -> UserMessage {
    let mut setup = KeyedBridge::start(&route_out(destination, &format!("sign = true\n{security}")), "").await;
    setup.machine.switch_on().await;
    setup.put("order");
    setup.machine.wait_for(1).await.remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_route_chooses_its_sender_and_version() {
    let own = SenderId::QueueManager(KeyedBridge::own());
    for (security, named, version) in [
        ("", &SenderId::None, SignatureVersion::V2),
        ("sign_as = 'queue-manager'", &own, SignatureVersion::V2),
        ("sign_as = 'anonymous'", &SenderId::None, SignatureVersion::V2),
        ("sign_as = 'anonymous'\nsignature_version = '1.0'", &SenderId::None, SignatureVersion::V1),
    ] {
        let message = signed(HERE, security).await;
        assert_eq!((&sender(&message), verify(&message).unwrap().version()), (named, version), "{security}");
        assert_eq!(message.properties.label.is_none(), *named == own, "{security}");
    }
}

/// Windows may hash the defaults of both fields without sending them.
#[tokio::test(flavor = "multi_thread")]
async fn a_guid_in_lower_case_is_verified_together_with_absent_fields() {
    let mut message = signed(&format!("PUBLIC={QUEUE}"), "sign_as = 'anonymous'").await;
    assert_eq!(verify(&message).unwrap().described(), "queues=property-lower-case");
    message.properties.label = None;
    assert_eq!(message.user.connector_type.take(), Some(Guid::NULL));
    assert_eq!(verify(&message).unwrap().described(), "queues=property-lower-case connector=zeros label=empty");
    message.base.set_priority(7);
    assert_eq!(verify(&message), Err(BadSignature::HashDiffers));
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_wait_until_an_account_has_the_certificate() {
    const ACCOUNT: &str = "S-1-5-21-1-2-3-2001";
    let mut setup = KeyedBridge::start(&route_out("{reply_to}", "sign = true\nsign_as = 'account'"), "").await;
    setup.machine.switch_on().await;
    setup.put_with("order", |message| message.reply_to = Some(HERE.to_owned()));
    setup.wait_for_failure("no account in the directory has the bridge's certificate").await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, setup.credentials.certificate.der()).unwrap();
    setup.give_keys(&format!(
        "[[user]]\nsid = '{ACCOUNT}'\nname = 'bridge'\ncertificates = ['{}']",
        file.path().display()
    ));
    let message = setup.machine.wait_for(1).await.remove(0);
    assert_eq!(sender(&message), SenderId::Sid(ACCOUNT.parse().unwrap()));
    assert_eq!(verify(&message).unwrap().certificate(), &setup.credentials.certificate);
}

/// A large body takes longer to sign than the messages behind it.
#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_keeps_its_order_also_past_a_full_queue_and_a_refused_message() {
    const COUNT: usize = 300;
    let route = route_out(HERE, "sign = true").replace("[to]", "[to]\nquota = '1 MiB'");
    let mut setup = KeyedBridge::start(&route, "").await;
    for number in 0..COUNT {
        setup.put_with("", |message| {
            message.durable = true;
            message.body = vec![b'x'; if number % 50 == 0 { 400_000 } else { 10 }].into();
            message.headers.set("msmq-app-specific", Value::Int(number.try_into().unwrap()));
        });
        if number == 20 {
            setup.put_with("", |message| message.headers.set("msmq-class", Value::Int(1 << 20)));
        }
    }
    setup.wait_for_failure("").await;
    setup.machine.switch_on().await;
    for (number, message) in setup.machine.wait_for(COUNT).await.iter().enumerate() {
        assert_eq!(message.properties.app_specific as usize, number);
        assert!(verify(message).is_ok(), "{number}");
    }
    assert_eq!(setup.system.refused("out").len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transparent_route_publishes_the_signature_of_the_lists_instead_of_four_zero_bytes() {
    let setup = KeyedBridge::start(&route("mode = 'transparent'"), "").await;
    let mut message = message(b"order");
    message.user.queue_manager_address = KeyedBridge::own();
    message.security = None;
    message.multi_queue = vector("sig-3-sha512-rsa-1024").message.multi_queue;
    sign(&mut message, SignatureVersion::V3);
    message.security.as_mut().unwrap().signature = SecurityItem::new(vec![0; 4].into());
    setup.send(std::slice::from_ref(&message)).await;
    let headers = setup.arrived(1).await.remove(0).headers;
    assert_eq!(headers.get("msmq-signature"), Some(&Value::Bytes(message.multi_queue.unwrap().signature.value)));
    assert_eq!(headers.get("msmq-signature-version"), Some(&Value::Text("3.0".to_owned())));
}
