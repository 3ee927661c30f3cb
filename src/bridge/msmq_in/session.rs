use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};

use futures_util::FutureExt;
use tokio::sync::{mpsc, watch};

use super::examination::{Examined, Examiner, NotAdmitted, Session};
use super::ingress::{Desk, Judged};
use super::unreadable::Unread;
use crate::bridge::acks::ordered::DestinationKeys;
use crate::bridge::encryption::opener::{Asker, Repute};
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::rejection::Rejection;
use crate::mqqb::wire::{Unreadable, UserMessage};
use crate::net::{Arrival, Intake, Peer, Verdict};
use crate::store::Stream;
use crate::telemetry::SessionSkew;

/// The ingress for one session. Security checks run one message at a time and later messages wait, which preserves
/// order. After a message fails to be stored, no later one is stored: the sender sends them all again.
pub(crate) struct SessionDesk {
    desk: Desk,
    stream: Stream,
    /// Number of messages that are being checked or are queued behind one that is.
    waiting: Arc<AtomicUsize>,
    standing: Standing,
    /// Signals the end of the session to waiting checks. Created on first use, because most sessions need no checks.
    session: Option<(watch::Sender<()>, Session)>,
    /// Channel to the session's worker task, which is spawned for the first message that cannot be checked inline.
    examination: Option<mpsc::UnboundedSender<Work>>,
    /// The sender's clock skew, estimated from its messages.
    skew: SessionSkew,
    destinations: DestinationKeys,
}

/// A work item for the task that runs a session's security checks.
enum Work {
    /// A message whose checks have not started.
    Waiting(Box<Judged>),
    /// A message whose checks started inline, and either did not finish or did not admit it.
    Begun(Examining),
    /// An unparsable packet to be stored.
    Unread(Box<Unread>),
}

/// The running security checks of one message.
type Examining = Pin<Box<dyn Future<Output = (Judged, Arc<RouteEntry>, Result<Examined, NotAdmitted>)> + Send>>;

/// A session's failed decryptions minus its successful ones. The session is suspect while this is above zero.
#[derive(Clone, Default)]
struct Standing(Arc<AtomicU32>);

/// Cap on the failure count, so that this many successful decryptions always restore trust.
const MOST_UNOPENED: u32 = 64;

impl Standing {
    fn repute(&self) -> Repute {
        if self.0.load(Ordering::Acquire) == 0 { Repute::Good } else { Repute::Suspect }
    }

    /// Records a decryption result. Load and store cannot race, because a session checks one message at a time.
    fn note(&self, is_sealed: bool, failure: Option<&NotAdmitted>) {
        let unopened = self.0.load(Ordering::Acquire);
        let now = match failure {
            Some(NotAdmitted::Refused(Rejection::Unopened(_))) => (unopened + 1).min(MOST_UNOPENED),
            None if is_sealed => unopened.saturating_sub(1),
            _ => return,
        };
        self.0.store(now, Ordering::Release);
    }
}

/// The largest body that is decrypted inline. With the slowest cipher, RC2, that takes 0.15 ms.
const AT_ONCE: usize = 16 << 10;

/// Returns whether the checks are cheap enough to run inline. Signatures are not.
fn is_short(message: &UserMessage) -> bool {
    !message.is_signed() && message.properties.body.len() <= AT_ONCE
}

fn begin(
    examiner: &Examiner,
    standing: &Standing,
    judged: Judged,
    route: Arc<RouteEntry>,
    mut session: Session,
) -> Examining {
    let (examiner, repute) = (examiner.clone(), standing.repute());
    Box::pin(async move {
        let asker = Asker::Sender { address: judged.arrival.peer.address.ip(), repute };
        let outcome = examiner.examine(&judged.arrival.message, &route, asker, &mut session).await;
        (judged, route, outcome)
    })
}

impl SessionDesk {
    pub(crate) fn new(desk: Desk) -> Self {
        Self {
            desk,
            stream: Stream::new(),
            waiting: Arc::default(),
            standing: Standing::default(),
            session: None,
            examination: None,
            skew: SessionSkew::default(),
            destinations: DestinationKeys::default(),
        }
    }

    fn session(&mut self) -> Session {
        self.session.get_or_insert_with(Session::begin).1.clone()
    }

    /// Checks a message that has none queued ahead of it. Tries inline first: with a cached session key, decryption
    /// costs less than the round trip to a task.
    fn examine(&mut self, judged: Judged, route: Arc<RouteEntry>) {
        if !is_short(&judged.arrival.message) {
            return self.leave(Work::Waiting(Box::new(judged)));
        }
        let is_sealed = judged.arrival.message.is_encrypted();
        let session = self.session();
        let mut examining = begin(&self.desk.examiner, &self.standing, judged, route, session);
        match examining.as_mut().now_or_never() {
            Some((judged, route, Ok(examined))) => {
                self.standing.note(is_sealed, None);
                self.desk.store(judged, route, examined, &self.stream);
            }
            Some(examined) => self.leave(Work::Begun(Box::pin(std::future::ready(examined)))),
            None => self.leave(Work::Begun(examining)),
        }
    }

    /// Queues a message for the worker task. The queue is bounded because the link stops reading at two windows of
    /// messages without a verdict.
    fn leave(&mut self, work: Work) {
        let session = self.session();
        let examination = self.examination.get_or_insert_with(|| {
            let (sender, work) = mpsc::unbounded_channel();
            let examination = Examination {
                desk: self.desk.clone(),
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
}

impl Intake for SessionDesk {
    fn receive(&mut self, arrival: Arrival, verdict: Verdict) {
        let sent = u64::from(arrival.message.user.sent_time);
        self.skew.note(&self.desk.ground.counters.skew, sent, self.desk.ground.clock.unix_now());
        let Some(judged) = self.desk.judge(arrival, verdict, &mut self.destinations) else { return };
        if self.waiting.load(Ordering::Acquire) > 0 {
            return self.leave(Work::Waiting(Box::new(judged)));
        }
        match judged.outcome.clone() {
            Err(rejection) => self.desk.turn_away(judged, rejection, &self.stream),
            Ok(route) if Examiner::is_needed(&judged.arrival.message, &route) => self.examine(judged, route),
            Ok(route) => self.desk.store(judged, route, Examined::default(), &self.stream),
        }
    }

    fn receive_unreadable(&mut self, packet: Unreadable, peer: Peer, verdict: Verdict) -> bool {
        let unread = Unread::new(&self.desk, packet, peer, verdict, &mut self.destinations);
        unread.map(|unread| self.leave(Work::Unread(Box::new(unread)))).is_some()
    }
}

impl Drop for SessionDesk {
    fn drop(&mut self) {
        self.skew.settle(&self.desk.ground.counters.skew);
        self.desk.ground.store.end_stream(&self.stream);
    }
}

/// The worker task of a session: checks queued messages in order, and stores or refuses them.
struct Examination {
    desk: Desk,
    stream: Stream,
    waiting: Arc<AtomicUsize>,
    standing: Standing,
    session: Session,
}

impl Examination {
    async fn run(self, mut work: mpsc::UnboundedReceiver<Work>) {
        let Self { desk, stream, waiting, standing, session } = self;
        while let Some(work) = work.recv().await {
            let examining = match work {
                Work::Begun(examining) => examining,
                Work::Unread(unread) => {
                    if !unread.keep(&desk, &stream).await {
                        return;
                    }
                    waiting.fetch_sub(1, Ordering::AcqRel);
                    continue;
                }
                Work::Waiting(judged) => match judged.outcome.clone() {
                    Ok(route) if Examiner::is_needed(&judged.arrival.message, &route) => {
                        begin(&desk.examiner, &standing, *judged, route, session.clone())
                    }
                    Ok(route) => Box::pin(std::future::ready((*judged, route, Ok(Examined::default())))),
                    Err(rejection) => {
                        desk.turn_away(*judged, rejection, &stream);
                        waiting.fetch_sub(1, Ordering::AcqRel);
                        continue;
                    }
                },
            };
            let (judged, route, outcome) = examining.await;
            standing.note(judged.arrival.message.is_encrypted(), outcome.as_ref().err());
            match outcome {
                Ok(examined) => desk.store(judged, route, examined, &stream),
                Err(NotAdmitted::Refused(rejection)) => desk.turn_away(judged, rejection, &stream),
                Err(NotAdmitted::Later(reason)) => {
                    Desk::hold(judged, &reason);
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
