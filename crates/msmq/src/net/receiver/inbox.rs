//! Passes messages from the sessions to the receiver.

use std::pin::Pin;

use tokio::sync::{mpsc, watch};

use crate::net::{MessageHandler, ReceivedMessage, SessionHandler, SettlementHandle};

/// No session is read while this much waits. Each session has a limit too, but its messages stay here when it ends.
const MAX_BYTES: usize = 64 << 20;

pub(super) type Arrival = (ReceivedMessage, SettlementHandle);

/// The messages that the program has not yet asked for.
#[derive(Debug)]
pub(super) struct Inbox {
    arrivals: mpsc::UnboundedReceiver<Arrival>,
    /// Keeps the channel open, so that [`Inbox::next`] cannot fail.
    handler: InboxHandler,
}

#[derive(Clone, Debug)]
pub(super) struct InboxHandler {
    arrivals: mpsc::UnboundedSender<Arrival>,
    bytes: watch::Sender<usize>,
}

impl Inbox {
    pub(super) fn new() -> Self {
        let (sender, arrivals) = mpsc::unbounded_channel();
        Self { arrivals, handler: InboxHandler { arrivals: sender, bytes: watch::Sender::new(0) } }
    }

    pub(super) fn handler(&self) -> InboxHandler {
        self.handler.clone()
    }

    /// Cancel safe.
    pub(super) async fn next(&mut self) -> Arrival {
        let Some(arrival) = self.arrivals.recv().await else { return std::future::pending().await };
        self.handler.bytes.send_modify(|bytes| *bytes -= size(&arrival.0));
        arrival
    }
}

fn size(arrival: &ReceivedMessage) -> usize {
    arrival.frame.bytes().len() + size_of_val(arrival.message.as_ref())
}

impl SessionHandler for InboxHandler {
    fn begin(&self) -> Box<dyn MessageHandler> {
        Box::new(self.clone())
    }

    fn ready(&self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let mut bytes = self.bytes.subscribe();
        // The wait fails only when no session is left to read.
        Box::pin(async move { drop(bytes.wait_for(|bytes| *bytes < MAX_BYTES).await) })
    }
}

impl MessageHandler for InboxHandler {
    fn receive(&mut self, arrival: ReceivedMessage, verdict: SettlementHandle) {
        self.bytes.send_modify(|bytes| *bytes += size(&arrival));
        // A dropped verdict leaves the message with its sender.
        let _ = self.arrivals.send((arrival, verdict));
    }
}
