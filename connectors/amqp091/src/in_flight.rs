//! Tracks in-flight messages, from the socket write to the publisher confirm.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;

/// Drives the two futures of each message: the write, `W`, and the confirm that the write returns, `C`. The message's
/// handle `T` is returned with the outcome.
///
/// `FuturesUnordered` lacks two guarantees needed here: a message is handed over as soon as it is started, which
/// preserves order, and outcomes are seen in defined rounds, which [`ReturnMatcher`](crate::attribution::ReturnMatcher)
/// relies on. Write futures are large and short-lived, so a few allocations are reused; confirm futures are small and
/// numerous.
pub(crate) struct InFlight<R, W, C, T> {
    /// The resource that a write needs: the channel.
    resource: R,
    /// Pending writes in start order, which is also the order on the socket.
    writing: VecDeque<(WriteSlot<R, W>, T)>,
    spare: Vec<WriteSlot<R, W>>,
    waiting: Vec<ConfirmSlot<C, T>>,
    free: Vec<usize>,
    woken: Arc<Wakeups>,
    /// The slot indexes of the last round; kept to reuse the allocation.
    batch: Vec<usize>,
}

/// A reusable slot for one pending write. Each has its own `Arc` of the resource, so that threads do not contend for
/// one reference count.
struct WriteSlot<R, W> {
    resource: Arc<R>,
    write: Pin<Box<Option<W>>>,
    waker: Waker,
}

/// A slot for one message that awaits its confirm.
struct ConfirmSlot<C, T> {
    message: Option<(C, T)>,
    signal: Arc<ConfirmWaker>,
    waker: Waker,
}

impl<R, W, C, T, O, E> InFlight<R, W, C, T>
where
    R: Clone,
    W: Future<Output = Result<C, E>>,
    C: Future<Output = Result<O, E>> + Unpin,
{
    pub(crate) fn new(resource: R) -> Self {
        Self {
            resource,
            writing: VecDeque::new(),
            spare: Vec::new(),
            waiting: Vec::new(),
            free: Vec::new(),
            woken: Arc::default(),
            batch: Vec::new(),
        }
    }

    /// Returns the number of messages without an outcome.
    pub(crate) fn len(&self) -> usize {
        self.writing.len() + self.waiting.len() - self.free.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Hands a message over by polling its write future once. Returns an outcome only if the message fails immediately.
    pub(crate) fn start(&mut self, write: impl FnOnce(Arc<R>) -> W, subject: T) -> Option<(T, Result<O, E>)> {
        let mut write_slot = self.spare.pop().unwrap_or_else(|| WriteSlot::new(&self.resource, &self.woken));
        write_slot.write.set(Some(write(Arc::clone(&write_slot.resource))));
        match write_slot.poll() {
            Poll::Pending => {
                self.writing.push_back((write_slot, subject));
                None
            }
            Poll::Ready(outcome) => {
                self.spare.push(write_slot);
                self.await_confirm(outcome, subject)
            }
        }
    }

    /// Polls the futures woken since the last round began and passes their outcomes to `ended`. Returns how many made
    /// progress.
    ///
    /// If a message's confirm is seen in one round, every message that another thread confirmed *and woke* before it is
    /// seen in the same round or the next. This requires that thread to report a message as written before confirming
    /// it, and to report writes in start order.
    pub(crate) fn round(&mut self, mut ended: impl FnMut(T, Result<O, E>)) -> usize {
        let mut moved = 0;
        if self.woken.written.swap(false, Ordering::SeqCst) {
            while let Some((mut write_slot, subject)) = self.writing.pop_front() {
                let Poll::Ready(outcome) = write_slot.poll() else {
                    self.writing.push_front((write_slot, subject));
                    break;
                };
                moved += 1;
                self.spare.push(write_slot);
                if let Some((subject, outcome)) = self.await_confirm(outcome, subject) {
                    ended(subject, outcome);
                }
            }
        }
        let mut batch = std::mem::take(&mut self.batch);
        std::mem::swap(&mut batch, &mut *self.woken.list.lock());
        for index in &batch {
            if let Some((subject, outcome)) = self.poll_confirm(*index) {
                ended(subject, outcome);
            }
        }
        moved += batch.len();
        batch.clear();
        self.batch = batch;
        moved
    }

    /// Ready when the next round has something to poll.
    pub(crate) fn poll_moved(&self, context: &Context<'_>) -> Poll<()> {
        self.woken.task.register(context.waker());
        let moved = self.woken.written.load(Ordering::SeqCst) || !self.woken.list.lock().is_empty();
        if moved { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Wakes the task waiting in [`poll_moved`](Self::poll_moved), to force a round even though no future was woken.
    pub(crate) fn wake(&self) {
        self.woken.note_written();
    }

    /// Removes and returns all in-flight messages.
    pub(crate) fn abandon(&mut self) -> impl Iterator<Item = T> {
        self.free.clear();
        let written = std::mem::take(&mut self.waiting).into_iter().filter_map(|slot| slot.message);
        let unwritten = std::mem::take(&mut self.writing).into_iter();
        written.map(|(_, subject)| subject).chain(unwritten.map(|(_, subject)| subject))
    }

    fn await_confirm(&mut self, written: Result<C, E>, subject: T) -> Option<(T, Result<O, E>)> {
        let confirm = match written {
            Ok(confirm) => confirm,
            Err(error) => return Some((subject, Err(error))),
        };
        let index = self.free.pop().unwrap_or_else(|| self.add_slot());
        self.waiting.get_mut(index)?.message = Some((confirm, subject));
        self.poll_confirm(index)
    }

    fn add_slot(&mut self) -> usize {
        let index = self.waiting.len();
        let signal = Arc::new(ConfirmWaker { index, queued: AtomicBool::new(false), woken: Arc::clone(&self.woken) });
        let waker = Waker::from(Arc::clone(&signal));
        self.waiting.push(ConfirmSlot { message: None, signal, waker });
        index
    }

    fn poll_confirm(&mut self, index: usize) -> Option<(T, Result<O, E>)> {
        let slot = self.waiting.get_mut(index)?;
        // Clear the flag before polling, so that any later wake causes another poll.
        slot.signal.queued.store(false, Ordering::SeqCst);
        // A slot may be woken once more after its message has completed.
        let (confirm, _) = slot.message.as_mut()?;
        let Poll::Ready(outcome) = Pin::new(confirm).poll(&mut Context::from_waker(&slot.waker)) else { return None };
        self.free.push(index);
        slot.message.take().map(|(_, subject)| (subject, outcome))
    }
}

impl<R: Clone, W: Future> WriteSlot<R, W> {
    fn new(resource: &R, woken: &Arc<Wakeups>) -> Self {
        let waker = Waker::from(Arc::new(WriteWaker { woken: Arc::clone(woken) }));
        Self { resource: Arc::new(resource.clone()), write: Box::pin(None), waker }
    }

    fn poll(&mut self) -> Poll<W::Output> {
        let Some(write) = self.write.as_mut().as_pin_mut() else { return Poll::Pending };
        let outcome = write.poll(&mut Context::from_waker(&self.waker));
        if outcome.is_ready() {
            self.write.set(None);
        }
        outcome
    }
}

/// The wake-ups since the last round, and the waker of the task that handles them.
#[derive(Default)]
struct Wakeups {
    /// Set when a write has completed.
    written: AtomicBool,
    /// Indexes of the slots whose confirm has arrived, in order.
    list: Mutex<Vec<usize>>,
    task: AtomicWaker,
}

impl Wakeups {
    fn note_written(&self) {
        // Load before swapping, to avoid contention on the cache line.
        if !self.written.load(Ordering::SeqCst) && !self.written.swap(true, Ordering::SeqCst) {
            self.task.wake();
        }
    }
}

/// The waker of a write future.
struct WriteWaker {
    woken: Arc<Wakeups>,
}

impl Wake for WriteWaker {
    fn wake(self: Arc<Self>) {
        self.woken.note_written();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.woken.note_written();
    }
}

/// The waker of a confirm future; adds its slot to the woken list.
struct ConfirmWaker {
    index: usize,
    /// Whether the slot is already on the list.
    queued: AtomicBool,
    woken: Arc<Wakeups>,
}

impl Wake for ConfirmWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.queued.swap(true, Ordering::SeqCst) {
            let mut list = self.woken.list.lock();
            let first = list.is_empty();
            list.push(self.index);
            drop(list);
            // One wake is enough: the task takes the whole list.
            if first {
                self.woken.task.wake();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    type Outcome = Result<&'static str, &'static str>;

    /// A stand-in for lapin, whose futures the test resolves.
    #[derive(Clone, Default)]
    struct FakeLapin(Arc<Mutex<Vec<Promise>>>);

    #[derive(Default)]
    struct Promise {
        outcome: Option<Outcome>,
        waker: Option<Waker>,
    }

    impl FakeLapin {
        fn future(&self) -> (usize, Pin<Box<dyn Future<Output = Outcome>>>) {
            let mut all = self.0.lock();
            let index = all.len();
            all.push(Promise::default());
            let this = self.clone();
            let future = poll_fn(move |context| {
                let promise = &mut this.0.lock()[index];
                promise.waker = Some(context.waker().clone());
                promise.outcome.map_or(Poll::Pending, Poll::Ready)
            });
            (index, Box::pin(future))
        }

        fn resolve(&self, index: usize, outcome: Outcome) {
            let waker = {
                let promise = &mut self.0.lock()[index];
                promise.outcome = Some(outcome);
                promise.waker.take()
            };
            waker.into_iter().for_each(Waker::wake);
        }
    }

    type Confirm = Pin<Box<dyn Future<Output = Outcome>>>;
    type Write = Pin<Box<dyn Future<Output = Result<Confirm, &'static str>>>>;
    type TestFlight = InFlight<(), Write, Confirm, usize>;

    /// Starts a message and returns the indexes of its two futures.
    fn start(flight: &mut TestFlight, other: &FakeLapin, subject: usize) -> (usize, usize) {
        let (written, write) = other.future();
        let (confirmed, confirm) = other.future();
        let started = flight.start(
            |_| {
                Box::pin(async move {
                    write.await?;
                    Ok(confirm)
                })
            },
            subject,
        );
        assert!(started.is_none());
        (written, confirmed)
    }

    fn round(flight: &mut TestFlight) -> Vec<(usize, Outcome)> {
        let mut ended = Vec::new();
        flight.round(|subject, outcome| ended.push((subject, outcome)));
        ended
    }

    #[test]
    fn a_message_is_written_then_confirmed_and_its_slots_are_reused() {
        let (mut flight, other) = (TestFlight::new(()), FakeLapin::default());
        for subject in 0..10 {
            let (written, confirmed) = start(&mut flight, &other, subject);
            assert_eq!((flight.len(), round(&mut flight)), (1, vec![]));
            other.resolve(written, Ok(""));
            assert_eq!((round(&mut flight), flight.len()), (vec![], 1));
            other.resolve(confirmed, Ok("ack"));
            assert_eq!((round(&mut flight), flight.len()), (vec![(subject, Ok("ack"))], 0));
        }
        assert_eq!((flight.waiting.len(), flight.spare.len()), (1, 1));
    }

    #[test]
    fn a_confirm_that_precedes_write_completion_is_still_reported() {
        let (mut flight, other) = (TestFlight::new(()), FakeLapin::default());
        let early = start(&mut flight, &other, 0);
        let late = start(&mut flight, &other, 1);
        for index in [early.0, late.0, late.1, early.1] {
            other.resolve(index, Ok("ack"));
        }
        assert_eq!(round(&mut flight), [(0, Ok("ack")), (1, Ok("ack"))]);
    }

    #[test]
    fn confirms_are_reported_in_arrival_order() {
        let (mut flight, other) = (TestFlight::new(()), FakeLapin::default());
        let messages: Vec<_> = (0..4).map(|subject| start(&mut flight, &other, subject)).collect();
        for (written, _) in &messages {
            other.resolve(*written, Ok(""));
        }
        round(&mut flight);
        for subject in [2, 0, 3] {
            other.resolve(messages[subject].1, Ok("ack"));
        }
        assert_eq!(round(&mut flight).iter().map(|(subject, _)| *subject).collect::<Vec<_>>(), [2, 0, 3]);
    }

    #[test]
    fn failures_identify_their_message_and_abandon_returns_the_rest() {
        let (mut flight, other) = (TestFlight::new(()), FakeLapin::default());
        let messages: Vec<_> = (0..4).map(|subject| start(&mut flight, &other, subject)).collect();
        other.resolve(messages[0].0, Err("not written"));
        other.resolve(messages[1].0, Ok(""));
        assert_eq!(round(&mut flight), [(0, Err("not written"))]);
        let mut rest: Vec<_> = flight.abandon().collect();
        rest.sort_unstable();
        assert_eq!((rest, flight.len()), (vec![1, 2, 3], 0));
    }
}
