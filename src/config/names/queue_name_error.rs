//! The errors of parsing a queue name. The `String` fields hold the name as it was written.

use msmq::wire::FormatNameError;

use crate::text::{Escaped, Quoted};

/// Why a text does not name a local queue that can be sent to.
#[derive(Debug, thiserror::Error)]
pub(crate) enum QueueNameError {
    #[error(transparent)]
    Misspelled(#[from] Misspelling),
    #[error(transparent)]
    FormatName(#[from] FormatNameError),
    #[error(
        "{} is a queue of {}, not of this machine; add that name to queue_manager.accept_as if it means this one",
        Quoted(.text),
        Quoted(.machine)
    )]
    OtherMachine { text: String, machine: String },
    #[error("{} is a system queue, which can't be sent to", Quoted(.0))]
    SystemQueue(String),
    #[error("{} is a journal or sub-queue, which can't be sent to", Quoted(.0))]
    SubQueue(String),
    #[error("{} is not the name of a queue: {why}", Quoted(.text))]
    Invalid { text: String, why: &'static str },
    #[error("{} is reserved for the queue manager's order acknowledgments", Quoted(.0))]
    OrderQueue(String),
    #[error("{} names a queue by a protocol that this bridge does not support; write DIRECT=OS:", Quoted(.0))]
    Protocol(String),
    #[error("{} is a number, not a name; write the queue's name here and its number as guid or private_id", Quoted(.0))]
    Number(String),
    #[error("{} does not name one queue", Quoted(.0))]
    NotOneQueue(String),
    #[error(
        "{} is a list, because a comma separates format names; a route has one queue, so write one route for each",
        Quoted(.0)
    )]
    List(String),
    #[error("{} begins with a backslash; write private$\\NAME or .\\private$\\NAME", Quoted(.0))]
    LeadingBackslash(String),
}

/// A likely mistake in a queue name, with the name that was probably meant.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Misspelling {
    /// TOML has read a backslash as an escape. Holds the complete hint, which other keys share.
    #[error("{0}")]
    Escape(String),
    #[error("{} is how {framework} writes the name of a queue; write '{}'", Quoted(.text), Escaped(.meant))]
    Framework { text: String, framework: &'static str, meant: String },
    #[error("{} is MassTransit's address in RabbitMQ; write a queue of MSMQ, such as 'private$\\orders'", Quoted(.0))]
    InBroker(String),
    #[error("{} is not a private queue; did you mean '{}'?", Quoted(.text), Escaped(.meant))]
    NotPrivate { text: String, meant: String },
    #[error("{} has {what}; did you mean '{}'?", Quoted(.text), Escaped(.meant))]
    StrayCharacters { text: String, what: &'static str, meant: String },
    #[error("{} is used as it is, because {why}", Quoted(.text))]
    Literal { text: String, why: &'static str },
    #[error(
        "{} has a port, which the name of a queue can't have; write '{}', and in the main file, under [addresses], {entry}",
        Quoted(.text),
        Escaped(.meant)
    )]
    Port { text: String, meant: String, entry: String },
    #[error("{} {what}; write '{}'", Quoted(.text), Escaped(.meant))]
    Machine { text: String, what: &'static str, meant: String },
}
