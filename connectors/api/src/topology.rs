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
}

impl QueueDeclaration {
    /// The binding key that matches every routing key.
    pub const ANY_KEY: &str = "#";

    /// Creates a declaration without a binding or dead-lettering.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), binding: None, dead_letters: None }
    }

    /// Creates a declaration for a queue that receives all messages of the exchange with the same name.
    pub fn behind_exchange(name: &str) -> Self {
        Self::new(name).bound_to(name, Self::ANY_KEY)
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
