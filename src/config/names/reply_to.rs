//! The ways in which clients write a `reply-to`.
//!
//! The syntax is the requester's, not the connector's: a client can publish over AMQP 1.0 what the bridge consumes over
//! AMQP 0-9-1. So every form applies to every kind of broker.

use std::borrow::Cow;

use super::address;

const JMS_QUEUE: &str = "queue://";
const JMS_TOPIC: &str = "topic://";

/// Returns the name of the queue, without the prefix of JMS or of RabbitMQ's AMQP 1.0 addresses.
pub(crate) fn queue_name(reply_to: &str) -> Cow<'_, str> {
    match reply_to.strip_prefix(JMS_QUEUE) {
        // IBM MQ writes `queue:///name`.
        Some(name) => name.strip_prefix('/').unwrap_or(name).into(),
        None => address::queue_of(reply_to).unwrap_or(reply_to.into()),
    }
}

pub(crate) fn names_exchange_or_topic(reply_to: &str) -> bool {
    reply_to.starts_with(JMS_TOPIC) || address::exchange_and_key(reply_to).is_some()
}

/// Calls `find` with each exchange and routing key that `reply_to` can mean, and returns its first result.
pub(crate) fn find_target<T>(reply_to: &str, mut find: impl FnMut(&str, &str) -> Option<T>) -> Option<T> {
    find("", reply_to)
        .or_else(|| find("", &queue_name(reply_to)))
        .or_else(|| find("", &format!("{JMS_QUEUE}{reply_to}")))
        // Spring AMQP writes `exchange/key`.
        .or_else(|| reply_to.split_once('/').and_then(|(exchange, key)| find(exchange, key)))
        .or_else(|| address::exchange_and_key(reply_to).and_then(|(exchange, key)| find(&exchange, &key)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_prefix_of_a_queue_is_removed() {
        for reply_to in ["a/b", "queue://a/b", "queue:///a/b", "/queues/a%2Fb"] {
            assert_eq!(queue_name(reply_to), "a/b");
            assert!(!names_exchange_or_topic(reply_to), "{reply_to}");
        }
    }

    #[test]
    fn exchanges_and_topics_are_recognised() {
        for reply_to in ["/exchanges/", "/exchanges/shop", "/exchanges/shop/eu", "topic://prices"] {
            assert!(names_exchange_or_topic(reply_to), "{reply_to}");
        }
    }

    #[test]
    fn each_spelling_finds_its_target() {
        for (reply_to, target) in [
            ("answers", ("", "answers")),
            ("answers", ("", "queue://answers")),
            ("/queues/answers", ("", "answers")),
            ("shop/eu", ("shop", "eu")),
            ("/exchanges/shop/a%2Fb", ("shop", "a/b")),
            ("/exchanges/shop", ("shop", "")),
        ] {
            let found = find_target(reply_to, |exchange, key| ((exchange, key) == target).then_some(()));
            assert!(found.is_some(), "{reply_to}");
        }
    }
}
