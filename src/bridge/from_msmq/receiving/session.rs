use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};

use futures_util::FutureExt;
use msmq::net::{MessageHandler, Peer, ReceivedMessage, SettlementHandle};
use msmq::wire::{UndecodableMessage, UserKind, UserMessage};
use tokio::sync::{mpsc, watch};

use super::SESSION_WINDOW;
use super::ingress::{CheckedMessage, Ingress};
use super::unreadable::UnreadablePacket;
use crate::bridge::encryption::decryptor::{DecryptionRequester, SenderTrustLevel};
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::admission::RouteCache;
use crate::bridge::routes::dependency::Dependency;
use crate::bridge::routes::rejection::Rejection;
use crate::bridge::security_checks::{NotAdmitted, SecurityCheckResult, SecurityChecker, SessionLiveness};
use crate::bridge::tracking::acks::order_acks::DestinationKeys;
use crate::bridge::tracking::acks::received::AckBatch;
use crate::bridge::tracking::queues::outgoing::inbox::Answer;
use crate::store::Stream;
use crate::telemetry::SessionSkew;

/// The ingress for one session. Security checks run one message at a time and later messages wait, which preserves
/// order. After a message fails to be stored, no later one is stored: the sender sends them all again.
pub(crate) struct SessionIngress {
    ingress: Ingress,
    stream: Stream,
    /// Number of messages that are being checked or are queued behind one that is.
    waiting: Arc<AtomicUsize>,
    standing: DecryptionFailures,
    /// Signals the end of the session to waiting checks. Created on first use, because most sessions need no checks.
    session: Option<(watch::Sender<()>, SessionLiveness)>,
    /// Channel to the session's worker task, which is spawned for the first message that cannot be checked inline.
    examination: Option<mpsc::UnboundedSender<SecurityCheckJob>>,
    /// The sender's clock skew, estimated from its messages.
    skew: SessionSkew,
    destinations: DestinationKeys,
    routes: RouteCache,
    /// Present during a burst.
    ack_batches: Option<Vec<AckBatch>>,
    /// What the first messages have needed. Later ones come only after the session has worked.
    dependencies: Vec<u32>,
}

/// A work item for the task that runs a session's security checks.
enum SecurityCheckJob {
    /// A message whose checks have not started.
    Waiting(Box<CheckedMessage>),
    /// A message whose checks started inline, and either did not finish or did not admit it.
    Begun(SecurityCheckFuture),
    /// An unparsable packet to be stored.
    Unread(Box<UnreadablePacket>),
}

/// The running security checks of one message.
type SecurityCheckFuture =
    Pin<Box<dyn Future<Output = (CheckedMessage, Arc<RouteEntry>, Result<SecurityCheckResult, NotAdmitted>)> + Send>>;

/// A session's failed decryptions minus its successful ones. The session is suspect while this is above zero.
#[derive(Clone, Default)]
struct DecryptionFailures(Arc<AtomicU32>);

/// Cap on the failure count, so that this many successful decryptions always restore trust.
const MAX_DECRYPTION_FAILURES: u32 = 64;

impl DecryptionFailures {
    fn trust_level(&self) -> SenderTrustLevel {
        if self.0.load(Ordering::Acquire) == 0 { SenderTrustLevel::Good } else { SenderTrustLevel::Suspect }
    }

    /// Records a decryption result. Load and store cannot race, because a session checks one message at a time.
    fn note(&self, is_sealed: bool, failure: Option<&NotAdmitted>) {
        let unopened = self.0.load(Ordering::Acquire);
        let now = match failure {
            Some(NotAdmitted::Refused(Rejection::Unopened(_))) => (unopened + 1).min(MAX_DECRYPTION_FAILURES),
            None if is_sealed => unopened.saturating_sub(1),
            _ => return,
        };
        self.0.store(now, Ordering::Release);
    }
}

/// The largest body that is decrypted inline. With the slowest cipher, RC2, that takes 0.15 ms.
const MAX_INLINE_BODY: usize = 16 << 10;

/// Returns whether the checks are cheap enough to run inline. Signatures are not.
fn is_short(message: &UserMessage) -> bool {
    !message.is_signed() && message.properties.body.len() <= MAX_INLINE_BODY
}

fn begin(
    checker: &SecurityChecker,
    standing: &DecryptionFailures,
    checked: CheckedMessage,
    route: Arc<RouteEntry>,
    mut session: SessionLiveness,
) -> SecurityCheckFuture {
    let (checker, trust_level) = (checker.clone(), standing.trust_level());
    Box::pin(async move {
        let requester = DecryptionRequester::Sender { address: checked.arrival.peer.address.ip(), trust_level };
        let outcome = checker.examine(&checked.arrival.message, &route, requester, &mut session).await;
        (checked, route, outcome)
    })
}

impl SessionIngress {
    pub(crate) fn new(ingress: Ingress) -> Self {
        Self {
            ingress,
            stream: Stream::new(),
            waiting: Arc::default(),
            standing: DecryptionFailures::default(),
            session: None,
            examination: None,
            skew: SessionSkew::default(),
            destinations: DestinationKeys::default(),
            routes: RouteCache::default(),
            ack_batches: None,
            dependencies: Vec::new(),
        }
    }

    fn session(&mut self) -> SessionLiveness {
        self.session.get_or_insert_with(SessionLiveness::begin).1.clone()
    }

    /// Checks a message that has none queued ahead of it. Tries inline first: with a cached session key, decryption
    /// costs less than the round trip to a task.
    fn examine(&mut self, checked: CheckedMessage, route: Arc<RouteEntry>) {
        if !is_short(&checked.arrival.message) {
            return self.leave(SecurityCheckJob::Waiting(Box::new(checked)));
        }
        let is_sealed = checked.arrival.message.is_encrypted();
        let session = self.session();
        let mut examining = begin(&self.ingress.checker, &self.standing, checked, route, session);
        match examining.as_mut().now_or_never() {
            Some((checked, route, Ok(examined))) => {
                self.standing.note(is_sealed, None);
                self.ingress.store(checked, route, examined, &self.stream);
            }
            Some(examined) => self.leave(SecurityCheckJob::Begun(Box::pin(std::future::ready(examined)))),
            None => self.leave(SecurityCheckJob::Begun(examining)),
        }
    }

    /// Queues a message for the worker task. The queue is bounded because the link stops reading at two windows of
    /// messages without a verdict.
    fn leave(&mut self, work: SecurityCheckJob) {
        let session = self.session();
        let examination = self.examination.get_or_insert_with(|| {
            let (sender, work) = mpsc::unbounded_channel();
            let examination = SecurityCheckWorker {
                ingress: self.ingress.clone(),
                stream: self.stream.clone(),
                waiting: Arc::clone(&self.waiting),
                standing: self.standing.clone(),
                session,
            };
            tokio::spawn(examination.run(work));
            sender
        });
        self.waiting.fetch_add(1, Ordering::AcqRel);
        // A worker that is gone drops the message's verdict, which closes the session.
        if examination.send(work).is_err() {
            self.waiting.fetch_sub(1, Ordering::AcqRel);
        }
    }

    fn note_dependencies(&mut self, checked: &CheckedMessage) {
        if self.dependencies.len() >= usize::from(SESSION_WINDOW) {
            return;
        }
        let route = checked.outcome.as_ref().ok();
        let may_ask_directory = checked.undecided.is_some()
            || route.is_some_and(|route| SecurityChecker::is_needed(&checked.arrival.message, route));
        self.dependencies.extend(route.map(|route| Dependency::Route(route.queue).number()));
        self.dependencies.extend(may_ask_directory.then(|| Dependency::Directory.number()));
    }
}

impl MessageHandler for SessionIngress {
    fn receive(&mut self, arrival: ReceivedMessage, verdict: SettlementHandle) {
        let sent = u64::from(arrival.message.user.sent_time);
        let now = self.ingress.services.clock.unix_now();
        self.skew.note(&self.ingress.services.counters.skew, sent, now);
        let mut at_once = Vec::new();
        let batches = self.ack_batches.as_mut().unwrap_or(&mut at_once);
        if arrival.message.kind() != UserKind::Message {
            return self.ingress.ack_receiver.receive(&arrival.message, arrival.peer, verdict, batches);
        }
        if let Some(answer) = Answer::read(&arrival.message) {
            return self.ingress.ack_receiver.receive_answer(
                (&arrival.message, answer),
                arrival.peer,
                verdict,
                batches,
            );
        }
        let Some(checked) = self.ingress.judge(arrival, verdict, now, &mut self.destinations, &mut self.routes) else {
            return;
        };
        self.note_dependencies(&checked);
        if self.waiting.load(Ordering::Acquire) > 0 {
            return self.leave(SecurityCheckJob::Waiting(Box::new(checked)));
        }
        match checked.outcome.clone() {
            Err(rejection) => self.ingress.refuse_message(checked, rejection, &self.stream),
            Ok(route) if SecurityChecker::is_needed(&checked.arrival.message, &route) => self.examine(checked, route),
            Ok(route) => self.ingress.store(checked, route, SecurityCheckResult::default(), &self.stream),
        }
    }

    fn receive_unreadable(&mut self, packet: UndecodableMessage, peer: Peer, verdict: SettlementHandle) -> bool {
        let unread = UnreadablePacket::new(&self.ingress, packet, peer, verdict, &mut self.destinations);
        unread.map(|unread| self.leave(SecurityCheckJob::Unread(Box::new(unread)))).is_some()
    }

    fn begin_burst(&mut self) {
        self.ack_batches = Some(Vec::new());
    }

    fn end_burst(&mut self) {
        self.ack_batches = None;
    }

    fn dependencies(&self) -> Vec<u32> {
        self.dependencies.clone()
    }
}

impl Drop for SessionIngress {
    fn drop(&mut self) {
        self.skew.settle(&self.ingress.services.counters.skew);
        self.ingress.services.store.end_stream(&self.stream);
    }
}

/// The worker task of a session: checks queued messages in order, and stores or refuses them.
struct SecurityCheckWorker {
    ingress: Ingress,
    stream: Stream,
    waiting: Arc<AtomicUsize>,
    standing: DecryptionFailures,
    session: SessionLiveness,
}

impl SecurityCheckWorker {
    async fn run(self, mut work: mpsc::UnboundedReceiver<SecurityCheckJob>) {
        let Self { ingress, stream, waiting, standing, session } = self;
        while let Some(work) = work.recv().await {
            let examining = match work {
                SecurityCheckJob::Begun(examining) => examining,
                SecurityCheckJob::Unread(unread) => {
                    if !unread.keep(&ingress, &stream).await {
                        return;
                    }
                    waiting.fetch_sub(1, Ordering::AcqRel);
                    continue;
                }
                SecurityCheckJob::Waiting(checked) => match checked.outcome.clone() {
                    Ok(route) if SecurityChecker::is_needed(&checked.arrival.message, &route) => {
                        begin(&ingress.checker, &standing, *checked, route, session.clone())
                    }
                    Ok(route) => Box::pin(std::future::ready((*checked, route, Ok(SecurityCheckResult::default())))),
                    Err(rejection) => {
                        ingress.refuse_message(*checked, rejection, &stream);
                        waiting.fetch_sub(1, Ordering::AcqRel);
                        continue;
                    }
                },
            };
            let (checked, route, outcome) = examining.await;
            standing.note(checked.arrival.message.is_encrypted(), outcome.as_ref().err());
            match outcome {
                Ok(examined) => ingress.store(checked, route, examined, &stream),
                Err(NotAdmitted::Refused(rejection)) => ingress.refuse_message(checked, rejection, &stream),
                Err(NotAdmitted::Later(reason)) => {
                    Ingress::hold(checked, &reason);
                    // Later messages must not overtake this one. Dropping their verdicts leaves them with the sender
                    // too.
                    return;
                }
            }
            waiting.fetch_sub(1, Ordering::AcqRel);
            // Yield between messages, so that a long queue does not starve other tasks.
            tokio::task::yield_now().await;
        }
    }
}
