//! Combines the status of a pool's connections.

use std::collections::BTreeMap;

use connector_api::Status;
use parking_lot::Mutex;
use tokio::sync::watch;

/// The status of the first connection, or `Blocked` if that one is up and another is blocked. RabbitMQ blocks only the
/// connections that publish during an alarm, and the first one may be idle.
#[derive(Debug)]
pub(crate) struct PoolStatus {
    pub(crate) combined: watch::Sender<Status>,
    connections: Mutex<BTreeMap<usize, Status>>,
}

impl PoolStatus {
    pub(crate) fn new() -> Self {
        let combined = watch::Sender::new(Status::Connecting { attempt: 0, fault: None });
        Self { combined, connections: Mutex::default() }
    }

    /// Records the status of the connection with this zero-based index.
    pub(crate) fn set(&self, number: usize, status: Status) {
        let mut connections = self.connections.lock();
        if number > 0 && status == Status::Closed {
            connections.remove(&number);
        } else {
            connections.insert(number, status);
        }
        let Some(first) = connections.get(&0) else { return };
        let blocked = connections.values().find(|status| matches!(status, Status::Blocked { .. }));
        let next = blocked.filter(|_| first.is_connected()).unwrap_or(first);
        self.combined.send_if_modified(|combined| std::mem::replace(combined, next.clone()) != *next);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_blocked_connection_blocks_the_pool_while_the_first_is_up() {
        let up = Status::Up { peer: "broker".to_owned() };
        let blocked =
            Status::Blocked { peer: "broker".to_owned(), fault: connector_api::Fault::unclassified("low on memory") };
        let down = Status::Connecting { attempt: 1, fault: None };
        let pool = PoolStatus::new();
        let mut combined = pool.combined.subscribe();
        for (number, status, expected) in [
            (0, &up, Some(&up)),
            (1, &down, None),
            (1, &blocked, Some(&blocked)),
            (0, &down, Some(&down)),
            (0, &up, Some(&blocked)),
            (1, &down, Some(&up)),
            (0, &Status::Closed, Some(&Status::Closed)),
        ] {
            pool.set(number, status.clone());
            let seen = combined.borrow_and_update();
            assert_eq!(seen.has_changed().then_some(&*seen), expected, "{number} {status:?}");
        }
    }
}
