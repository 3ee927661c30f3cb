//! What a route wants created in the foreign system.

/// A durable queue that is created if it is missing. Exchanges named here are created as durable topic exchanges.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueDeclaration {
    /// The name of the queue.
    pub name: String,
    /// The exchange that feeds it, and the binding key.
    pub binding: Option<(String, String)>,
    /// The name of the exchange and of the queue for its dead letters. Only a queue that is created gets them.
    pub dead_letters: Option<String>,
}

impl QueueDeclaration {
    /// The binding key that matches every routing key.
    pub const ANY_KEY: &str = "#";

    /// A queue without a binding and without a place for dead letters.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), binding: None, dead_letters: None }
    }

    /// A queue that takes all messages of the exchange of the same name.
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
