//! The outcomes of the messages that were handed over together. A burst allocates once for all of them.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use connector_api::{BurstSettlement, DeliveryError, Settlement};
use futures_util::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;

type BurstOutcome = Result<(), DeliveryError>;

#[derive(Debug)]
pub(crate) struct Burst {
    /// The message ids, concatenated.
    ids: String,
    /// The offset of each id in `ids`, and the length of `ids`.
    offsets: Vec<usize>,
    slots: Mutex<Vec<OutcomeSlot>>,
}

#[derive(Clone, Debug)]
enum OutcomeSlot {
    Pending(Option<Waker>),
    Settled(BurstOutcome),
}

impl OutcomeSlot {
    fn poll(&mut self, context: &Context<'_>) -> Poll<BurstOutcome> {
        match self {
            Self::Settled(outcome) => Poll::Ready(outcome.clone()),
            Self::Pending(waker) => {
                *waker = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }
}

impl Burst {
    pub(crate) fn new<'a>(message_ids: impl ExactSizeIterator<Item = &'a str> + Clone) -> Arc<Self> {
        let slots = Mutex::new(vec![OutcomeSlot::Pending(None); message_ids.len()]);
        let mut ids = String::with_capacity(message_ids.clone().map(str::len).sum());
        let ends = message_ids.map(|id| {
            ids.push_str(id);
            ids.len()
        });
        let offsets = std::iter::once(0).chain(ends).collect();
        Arc::new(Self { ids, offsets, slots })
    }

    /// Returns the settler of each message. Call it once.
    pub(crate) fn settlers(self: &Arc<Self>) -> impl Iterator<Item = OutcomeSetter> {
        (0..self.len()).map(|index| OutcomeSetter { burst: Arc::clone(self), index, is_settled: false })
    }

    /// Returns a future for each message.
    pub(crate) fn settlements(self: &Arc<Self>) -> Vec<Settlement> {
        let settlement = |index: usize| {
            let burst = Arc::clone(self);
            poll_fn(move |context| burst.slots.lock()[index].poll(context)).boxed()
        };
        (0..self.len()).map(settlement).collect()
    }

    /// Returns one stream for all messages. Only the oldest unsettled message wakes it.
    pub(crate) fn into_stream(self: Arc<Self>) -> BurstSettlement {
        let mut next = 0;
        let poll = move |context: &mut Context<'_>| {
            let mut slots = self.slots.lock();
            let rest = &mut slots[next..];
            if rest.is_empty() {
                return Poll::Ready(None);
            }
            let settled = rest.iter_mut().map_while(|slot| match slot.poll(context) {
                Poll::Ready(outcome) => Some(outcome),
                Poll::Pending => None,
            });
            let outcomes: Vec<_> = settled.collect();
            next += outcomes.len();
            if outcomes.is_empty() { Poll::Pending } else { Poll::Ready(Some(outcomes)) }
        };
        stream::poll_fn(poll).boxed()
    }

    const fn len(&self) -> usize {
        self.offsets.len() - 1
    }
}

/// Settles one message of a burst. If it is dropped instead, the message is to be retried.
#[derive(Debug)]
pub(crate) struct OutcomeSetter {
    burst: Arc<Burst>,
    index: usize,
    is_settled: bool,
}

impl OutcomeSetter {
    pub(crate) fn message_id(&self) -> &str {
        let Burst { ids, offsets, .. } = &*self.burst;
        &ids[offsets[self.index]..offsets[self.index + 1]]
    }

    pub(crate) fn settle(mut self, outcome: BurstOutcome) {
        self.set(outcome);
    }

    fn set(&mut self, outcome: BurstOutcome) {
        self.is_settled = true;
        let before = std::mem::replace(&mut self.burst.slots.lock()[self.index], OutcomeSlot::Settled(outcome));
        if let OutcomeSlot::Pending(Some(waker)) = before {
            waker.wake();
        }
    }
}

impl Drop for OutcomeSetter {
    fn drop(&mut self) {
        if !self.is_settled {
            self.set(Err(DeliveryError::interrupted("the async runtime has shut down")));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct Wakeups(AtomicUsize);

    impl Wake for Wakeups {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    fn burst<const N: usize>(ids: [&str; N]) -> (Arc<Burst>, [OutcomeSetter; N]) {
        let burst = Burst::new(ids.into_iter());
        let settlers = burst.settlers().collect::<Vec<_>>().try_into().unwrap();
        (burst, settlers)
    }

    #[test]
    fn outcomes_come_in_order_and_a_failure_in_the_middle_stays_with_its_message() {
        let (burst, [first, second, third, fourth]) = burst(["a", "", "größer", "d"]);
        assert_eq!([&first, &second, &third, &fourth].map(OutcomeSetter::message_id), ["a", "", "größer", "d"]);
        let (mut stream, wakeups) = (burst.into_stream(), Arc::new(Wakeups::default()));
        let waker = Waker::from(Arc::clone(&wakeups));
        let mut poll = || (stream.poll_next_unpin(&mut Context::from_waker(&waker)), wakeups.0.load(Ordering::SeqCst));
        assert_eq!(poll(), (Poll::Pending, 0));
        third.settle(Ok(()));
        second.settle(Err(DeliveryError::interrupted("nack")));
        assert_eq!(poll(), (Poll::Pending, 0));
        first.settle(Ok(()));
        assert_eq!(poll(), (Poll::Ready(Some(vec![Ok(()), Err(DeliveryError::interrupted("nack")), Ok(())])), 1));
        drop(fourth);
        let (Poll::Ready(Some(last)), 2) = poll() else { unreachable!("a dropped settler settles its message") };
        assert!(matches!(last[..], [Err(DeliveryError::Retry(_))]));
        assert_eq!(poll(), (Poll::Ready(None), 2));
    }

    #[test]
    fn single_settlements_resolve_in_any_order() {
        let (burst, [_first, second]) = burst(["a", "b"]);
        second.settle(Ok(()));
        let outcomes: Vec<_> = burst.settlements().into_iter().map(FutureExt::now_or_never).collect();
        assert_eq!(outcomes, [None, Some(Ok(()))]);
    }

    #[test]
    fn an_empty_burst_ends_at_once() {
        assert_eq!(burst([]).0.into_stream().next().now_or_never(), Some(None));
    }
}
