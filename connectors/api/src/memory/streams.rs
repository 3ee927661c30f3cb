//! The streams of the in-memory broker, and their readers.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use super::{MemoryBroker, PEER, SharedBroker};
use crate::{Fault, InletError, Message, StreamReader};

impl MemoryBroker {
    /// Creates a stream with these entries. One of the same name is deleted, and its readers fail.
    pub fn replace_stream(&self, name: impl Into<String>, entries: Vec<Bytes>) {
        let streams = &mut self.0.state().streams;
        streams.created += 1;
        streams.by_name.insert(name.into(), Stream { number: streams.created, entries });
        self.0.wake_inlets();
    }
}

#[derive(Debug, Default)]
pub(super) struct Streams {
    by_name: HashMap<String, Stream>,
    created: u64,
}

#[derive(Debug)]
struct Stream {
    /// Distinguishes the streams that have had one name.
    number: u64,
    entries: Vec<Bytes>,
}

impl Streams {
    pub(super) fn has(&self, name: &str) -> bool {
        self.by_name.contains_key(name)
    }

    /// Appends a message for the default exchange to the stream that its routing key names. Returns whether there is one.
    pub(super) fn append(&mut self, message: &Message) -> bool {
        let stream = self.by_name.get_mut(&message.address.routing_key).filter(|_| message.address.exchange.is_empty());
        stream.map(|stream| stream.entries.push(message.body.bytes().clone())).is_some()
    }
}

pub(super) struct MemoryStreamReader {
    system: Arc<SharedBroker>,
    name: String,
    stream: u64,
    offset: usize,
    link: watch::Receiver<Option<u64>>,
    /// The generation of the connection that the reader was opened on.
    generation: Option<u64>,
}

impl MemoryStreamReader {
    pub(super) fn open(
        system: Arc<SharedBroker>,
        name: &str,
        link: watch::Receiver<Option<u64>>,
        generation: Option<u64>,
    ) -> Result<Self, InletError> {
        let stream = system.state().streams.by_name.get(name).map(|stream| stream.number);
        let stream =
            stream.ok_or_else(|| InletError(Fault::unclassified(&format!("404 NOT_FOUND - no stream {name:?}"))))?;
        Ok(Self { system, name: name.to_owned(), stream, offset: 0, link, generation })
    }

    fn peek(&self) -> Result<Option<Bytes>, InletError> {
        if self.link.has_changed().is_err() || *self.link.borrow() != self.generation {
            return Err(InletError(Fault::unclassified(&format!("connection to {PEER} lost"))));
        }
        let state = self.system.state();
        let stream = state.streams.by_name.get(&self.name).filter(|stream| stream.number == self.stream);
        let stream =
            stream.ok_or_else(|| InletError(Fault::unclassified(&format!("stream {:?} was deleted", self.name))))?;
        Ok(stream.entries.get(self.offset).cloned())
    }
}

impl StreamReader for MemoryStreamReader {
    fn next(&mut self) -> BoxFuture<'_, Result<Bytes, InletError>> {
        async move {
            let mut changes = self.system.changes.subscribe();
            loop {
                if let Some(entry) = self.peek()? {
                    self.offset += 1;
                    return Ok(entry);
                }
                tokio::select! {
                    _ = changes.changed() => {}
                    // Fails if the connector was dropped, which the next `peek` detects.
                    _ = self.link.changed() => {}
                }
            }
        }
        .boxed()
    }
}
