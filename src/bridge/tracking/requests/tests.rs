//! A reply finds its own request, whatever ids the clients choose.

use msmq::wire::{Guid, QueueField};
use proptest::prelude::*;

use super::*;

/// Few ids, so that clients often choose the same one, as `message-id` or as `correlation-id`.
const IDS: u32 = 6;

#[derive(Clone, Debug)]
struct Request {
    client: u8,
    connector: u8,
    message_id: Option<u32>,
    correlation_id: Option<u32>,
    is_by_reply_to: bool,
    is_withdrawn: bool,
    is_answered_at_once: bool,
    lifetime: u64,
}

fn requests() -> impl Strategy<Value = Vec<Request>> {
    let id = || prop::option::of(1..=IDS);
    let flags = (any::<bool>(), prop::bool::weighted(0.1), any::<bool>());
    let request = (0..3_u8, 0..2_u8, id(), id(), flags, 1..30_u64).prop_map(
        |(
            client,
            connector,
            message_id,
            correlation_id,
            (is_by_reply_to, is_withdrawn, is_answered_at_once),
            lifetime,
        )| {
            Request {
                client,
                connector,
                message_id,
                correlation_id,
                is_by_reply_to,
                is_withdrawn,
                is_answered_at_once,
                lifetime,
            }
        },
    );
    prop::collection::vec(request, 1..30)
}

fn id(machine: u8, ordinal: u32) -> MessageId {
    MessageId { source: Guid::from_random([machine; 16]), ordinal }
}

fn message(id: MessageId, correlation: CorrelationKey) -> UserMessage {
    let mut message = UserMessage::new(id, 0, Guid::NULL, QueueField::default());
    message.properties.correlation_id = correlation;
    message
}

proptest! {
    #![proptest_config(test_support::seeds::properties(2000))]

    #[test]
    fn a_reply_gets_the_connector_address_and_correlation_id_of_its_own_request(all in requests()) {
        let requests = Requests(Arc::new(Mutex::new(RequestTable::recover(Vec::new(), LIMITS))));
        let mut sent = Vec::new();
        for (now, request) in (1..).zip(all) {
            let unique = id(1, now);
            let correlation = request.correlation_id.map_or(NO_CORRELATION, |ordinal| id(1 + ordinal as u8 % 2, ordinal).to_wire());
            let mut outgoing = message(request.message_id.map_or(unique, |ordinal| id(2, ordinal)), correlation);
            let text = request.correlation_id.or(request.message_id).map(|ordinal| ordinal.to_string());
            let requester = Requester {
                connector: Some(request.connector.to_string()),
                ..Requester::new(Some(&request.client.to_string()), text.as_deref()).unwrap()
            };
            let expires = u64::from(now) + request.lifetime;
            let mut pending = requests.add(&mut outgoing, requester.clone(), unique, (request.is_by_reply_to, false), expires);
            if !request.is_withdrawn {
                pending.commit();
                sent.push((request, requester, outgoing, expires));
            }
            drop(pending);
            requests.table().expire(now.into());
            sent.retain(|(.., expires)| *expires >= now.into());

            for (request, requester, outgoing, _) in &sent {
                for key in [outgoing.id().to_wire(), outgoing.properties.correlation_id] {
                    let mut reply = message(id(3, now), key);
                    if !request.is_answered_at_once {
                        reply.properties.class = MessageClass::ACK_RECEIVE;
                    }
                    let found = requests.requester_of(&reply, request.is_by_reply_to).unwrap();
                    prop_assert_eq!(&found.correlation_id, &requester.correlation_id);
                    if request.is_by_reply_to || found.reply_to.is_some() {
                        prop_assert_eq!(&found, requester);
                    }
                }
            }
        }
    }
}
