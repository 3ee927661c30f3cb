//! One measurement: machines send through a bridge until the broker's queue has every message.

use bytes::Bytes;
use msmq::wire::UserMessage;
use tokio::task::JoinSet;

use super::daemon::{Bridge, route};
use super::flow::Flow;
use super::program::Program;
use super::queues::Queue;
use super::senders::{Sender, send_as};
use super::stats::{Stats, measure};
use super::{BODY, SOURCES, signed};

#[derive(Clone, Copy)]
pub(super) struct Trial {
    pub(super) acknowledge: &'static str,
    pub(super) senders: usize,
    /// The pacing of each sender.
    pub(super) flow: Flow,
    /// The number of messages of all senders together.
    pub(super) messages: usize,
    pub(super) body: usize,
    pub(super) is_sealed: bool,
    pub(super) is_signed: bool,
}

impl Trial {
    pub(super) fn of(messages: usize) -> Self {
        Self {
            acknowledge: "safe",
            senders: SOURCES,
            flow: Flow::MSMQ,
            messages,
            body: BODY.len(),
            is_sealed: false,
            is_signed: false,
        }
    }

    /// Runs the trial on a new bridge.
    pub(super) async fn run(self, queue: &Queue<'_>) -> Stats {
        self.run_with(&Program::under_test(), queue).await.0
    }

    /// Also returns the peak memory in MiB.
    pub(super) async fn run_with(self, program: &Program, queue: &Queue<'_>) -> (Stats, f64) {
        let route = route("bench", &queue.name, self.acknowledge);
        let directory = tempfile::tempdir().unwrap();
        let process = if self.is_signed { signed::register_user(directory.path()) } else { "" };
        Bridge::configure(directory.path(), &queue.uri(), &[("bench", route)], process);
        let bridge = Bridge::start(program, directory.path());
        (self.on(&bridge, queue).await, bridge.peak_resident())
    }

    /// Runs the trial on a bridge that has received no messages yet.
    pub(super) async fn on(self, bridge: &Bridge, queue: &Queue<'_>) -> Stats {
        bridge.wait_until_forwarding().await;
        let receiver = bridge.public_key();
        let sender = |number| if self.is_sealed { Sender::sealed(number, &receiver) } else { Sender::clear(number) };
        let body = Bytes::from(vec![b'x'; self.body]);
        let mut signature = None;
        let mut shape = |message: &mut UserMessage| {
            message.properties.set_body(body.clone(), 0);
            if self.is_signed {
                // The messages differ only in fields that are not signed. The bridge still verifies each.
                message.security = Some(signature.get_or_insert_with(|| signed::header(message.clone())).clone());
            }
        };
        let (each, mut shares) = (self.messages / self.senders, Vec::new());
        for mut sender in (0..self.senders).map(sender) {
            // The first message of a machine costs a commit, and RSA if it is encrypted.
            send_as(bridge.address, sender.packets(1), Flow::window(1)).await;
            shares.push(sender.packets_with(each, &mut shape));
        }
        queue.wait_for(self.senders).await;
        let (messages, mut sending) = (each * self.senders, JoinSet::new());
        let stats = measure(queue.broker, messages, || bridge.cpu(), async {
            for share in shares {
                sending.spawn(send_as(bridge.address, share, self.flow));
            }
            // Do not wait for the senders: their last acknowledgment is delayed by a protocol timer.
            queue.wait_for(self.senders + messages).await;
        })
        .await;
        queue.purge().await;
        stats
    }
}
