//! Matches the outcomes of published bursts to their messages, and releases them in publishing order.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use connector_api::{BurstSettlement, DeliveryError};
use futures_util::stream::SelectAll;
use futures_util::{Stream, StreamExt};

type Outcome = Result<(), DeliveryError>;

/// `T` identifies a message to the caller.
pub(super) struct Bursts<T> {
    messages: VecDeque<(T, Option<Outcome>)>,
    /// The number of messages released so far, which is the running number of the first in `messages`.
    released: u64,
    /// All are polled, because a connector may start a timer only then.
    bursts: SelectAll<Burst>,
}

/// Yields outcomes together with the running number of the first. Yields exactly one outcome per message, even if the
/// connector does not.
struct Burst {
    next: u64,
    left: usize,
    settlement: BurstSettlement,
}

impl Stream for Burst {
    type Item = (u64, Vec<Outcome>);

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.left == 0 {
            return Poll::Ready(None);
        }
        let mut outcomes = ready!(self.settlement.poll_next_unpin(context)).unwrap_or_else(|| {
            vec![Err(DeliveryError::interrupted("the connector did not accept a message")); self.left]
        });
        outcomes.truncate(self.left);
        let first = self.next;
        self.next += outcomes.len() as u64;
        self.left -= outcomes.len();
        Poll::Ready(Some((first, outcomes)))
    }
}

impl<T> Bursts<T> {
    pub(super) fn new() -> Self {
        Self { messages: VecDeque::new(), released: 0, bursts: SelectAll::new() }
    }

    /// Returns the number of messages that have not been released.
    pub(super) fn len(&self) -> usize {
        self.messages.len()
    }

    pub(super) fn push(&mut self, messages: Vec<T>, settlement: BurstSettlement) {
        self.bursts.push(Burst { next: self.released + self.len() as u64, left: messages.len(), settlement });
        self.messages.extend(messages.into_iter().map(|message| (message, None)));
    }

    /// Releases the messages up to the first unsettled one, and registers for further outcomes.
    pub(super) fn poll_settled(&mut self, context: &mut Context<'_>) -> Vec<(T, Outcome)> {
        while let Poll::Ready(Some((first, outcomes))) = self.bursts.poll_next_unpin(context) {
            let slots = self.messages.range_mut((first - self.released) as usize..);
            slots.zip(outcomes).for_each(|((_, slot), outcome)| *slot = Some(outcome));
        }
        let count = self.messages.iter().take_while(|(_, outcome)| outcome.is_some()).count();
        self.released += count as u64;
        let mut settled = Vec::with_capacity(count);
        settled.extend(self.messages.drain(..count).filter_map(|(message, outcome)| Some((message, outcome?))));
        settled
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::task::Waker;

    use futures_util::stream;
    use tokio::sync::mpsc;

    use super::*;

    fn push(bursts: &mut Bursts<char>, messages: &str) -> mpsc::UnboundedSender<Vec<Outcome>> {
        let (sender, mut receiver) = mpsc::unbounded_channel();
        bursts.push(messages.chars().collect(), stream::poll_fn(move |context| receiver.poll_recv(context)).boxed());
        sender
    }

    /// Failed messages are in upper case.
    fn settled(bursts: &mut Bursts<char>) -> String {
        let settled = bursts.poll_settled(&mut Context::from_waker(Waker::noop())).into_iter();
        settled.map(|(name, outcome)| if outcome.is_ok() { name } else { name.to_ascii_uppercase() }).collect()
    }

    #[test]
    fn a_failure_in_the_middle_stays_with_its_message_and_later_bursts_wait() {
        let mut bursts = Bursts::new();
        let (first, second) = (push(&mut bursts, "abcd"), push(&mut bursts, "ef"));
        second.send(vec![Ok(())]).unwrap();
        assert_eq!(settled(&mut bursts), "");
        first.send(vec![Ok(()), Err(DeliveryError::interrupted("nack")), Ok(())]).unwrap();
        assert_eq!((settled(&mut bursts).as_str(), bursts.len()), ("aBc", 3));
        push(&mut bursts, "g").send(vec![Ok(())]).unwrap();
        first.send(vec![Ok(())]).unwrap();
        assert_eq!(settled(&mut bursts), "de");
        second.send(vec![Ok(())]).unwrap();
        assert_eq!((settled(&mut bursts).as_str(), bursts.len()), ("fg", 0));
    }

    #[test]
    fn missing_outcomes_are_failures_and_surplus_ones_confirm_nothing() {
        let mut bursts = Bursts::new();
        push(&mut bursts, "abc").send(vec![Ok(())]).unwrap();
        push(&mut bursts, "").send(vec![Ok(())]).unwrap();
        push(&mut bursts, "d").send(vec![Ok(()), Ok(())]).unwrap();
        let _unsettled = push(&mut bursts, "e");
        assert_eq!((settled(&mut bursts).as_str(), bursts.len()), ("aBCd", 1));
    }
}
