//! The queues, exchanges and bindings that a route declares in the broker.

/// A durable queue that is created if it is missing. Exchanges named here are created as durable topic exchanges.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueDeclaration {
    /// The name of the queue.
    pub name: String,
    /// The exchange that feeds it, and the binding key.
    pub binding: Option<(String, String)>,
    /// The name of both the dead-letter exchange and the dead-letter queue. Applies only if the queue has to be
    /// created.
    pub dead_letters: Option<String>,
    /// Whether only one consumer at a time gets messages. Applies only if the queue has to be created.
    pub single_active_consumer: bool,
    /// Makes the queue a stream that keeps about this many bytes. Applies only if the queue has to be created.
    pub stream_bytes: Option<u32>,
}

impl QueueDeclaration {
    /// The binding key that matches every routing key.
    pub const ANY_KEY: &str = "#";

    /// Ends the remedy for a missing exchange or queue. A caller that knows the route may replace it.
    pub const ADVICE: &str = ", or set declare = true in the route unless another program declares it";

    /// Creates a declaration without a binding or dead-lettering.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), binding: None, dead_letters: None, single_active_consumer: false, stream_bytes: None }
    }

    /// Creates a declaration for a queue that receives all messages of the exchange with the same name.
    pub fn behind_exchange(name: &str) -> Self {
        Self::new(name).bound_to(name, Self::ANY_KEY)
    }

    /// Creates a declaration for a stream that keeps about `bytes` bytes.
    pub fn stream(name: impl Into<String>, bytes: u32) -> Self {
        Self { stream_bytes: Some(bytes), ..Self::new(name) }
    }

    /// Sets [`single_active_consumer`](Self::single_active_consumer).
    #[must_use]
    pub fn with_single_active_consumer(self) -> Self {
        Self { single_active_consumer: true, ..self }
    }

    /// Sets [`binding`](Self::binding).
    #[must_use]
    pub fn bound_to(self, exchange: impl Into<String>, key: impl Into<String>) -> Self {
        Self { binding: Some((exchange.into(), key.into())), ..self }
    }

    /// Sets [`dead_letters`](Self::dead_letters).
    #[must_use]
    pub fn with_dead_letters(self, name: impl Into<String>) -> Self {
        Self { dead_letters: Some(name.into()), ..self }
    }
}
