//! Matches returned messages to their publisher confirms.
//!
//! The broker returns a message before it confirms it, but `basic.return` carries no delivery tag, and confirms of
//! other messages may arrive in between. lapin attaches a returned message to whichever confirm it handles next.
//! Trusting that would dead-letter a routable message and lose the unroutable one. So returns are matched by
//! message-id, and a confirm counts as success only when no return can still belong to it.
//!
//! This relies on lapin's internals: its thread handles frames in order, and each confirm of a mandatory message takes
//! the oldest pending return, whether or not it is its own. `Cargo.toml` pins lapin to the version checked for this.
//! Therefore:
//!
//! * The confirm of a message that is not mandatory says nothing about returns.
//! * Any other confirm without a return found none pending. If its message was returned, an earlier confirm took that
//!   return, so it is enough to have seen all earlier confirms.
//! * A confirm with another message's return says nothing about returns queued behind that one. Those have all been
//!   taken once a later confirm finds none pending, or when no message is outstanding.
//!
//! Confirms are polled in *rounds* (see [`PendingLookup::round`](crate::in_flight::InFlight::round)). If a confirm is seen in one
//! round, every confirm that lapin resolved before it is seen by the end of the next round.

use std::collections::{HashMap, VecDeque};

/// Determines the outcome of each published message. `T` is the handle that settles a message and provides its
/// message-id.
#[derive(Debug)]
pub(crate) struct ReturnMatcher<T> {
    round: u64,
    /// Positive confirms that are still undecided, in the order they were seen.
    held: VecDeque<HeldConfirm<T>>,
    /// Return reasons by message-id, for messages whose own confirm is still undecided. An id has several reasons only
    /// if the sender reuses ids.
    returned: HashMap<String, Vec<String>>,
    /// The last two rounds in which a confirm without a return was seen. The newer one may be too recent to count.
    found_none: [Option<u64>; 2],
}

#[derive(Debug)]
struct HeldConfirm<T> {
    round: u64,
    /// Whether the confirm carried another message's return.
    took_another: bool,
    subject: T,
}

/// The publisher confirm of one message, as lapin reports it.
#[derive(Debug)]
pub(crate) struct Confirm {
    pub(crate) positive: bool,
    /// Whether the message was mandatory. If not, lapin has not looked for a return.
    pub(crate) mandatory: bool,
    /// The return that lapin attached to this confirm. It may belong to another message.
    pub(crate) returned: Option<ReturnedMessage>,
}

/// A message that the broker returned with `basic.return`.
#[derive(Debug)]
pub(crate) struct ReturnedMessage {
    pub(crate) message_id: String,
    /// Reply code and text.
    pub(crate) reason: String,
}

/// The outcome of publishing one message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PublishOutcome {
    /// The broker confirmed the message and is now responsible for it.
    Confirmed,
    /// The broker returned the message because no queue matched.
    Unroutable(String),
    /// The broker sent a negative confirm; a retry may succeed.
    Nacked,
}

impl<T: AsRef<str>> ReturnMatcher<T> {
    pub(crate) fn new() -> Self {
        Self { round: 0, held: VecDeque::new(), returned: HashMap::new(), found_none: [None; 2] }
    }

    /// Records a confirm seen in the current round. A negative confirm is decided immediately.
    pub(crate) fn observe(&mut self, subject: T, confirm: Confirm, decide: &mut impl FnMut(T, PublishOutcome)) {
        let mut took_another = false;
        match confirm.returned {
            None if confirm.mandatory => self.note_none(),
            None => {}
            Some(returned) if returned.message_id == subject.as_ref() => {
                decide(subject, PublishOutcome::Unroutable(returned.reason));
                return;
            }
            Some(ReturnedMessage { message_id, reason }) => {
                took_another = true;
                self.returned.entry(message_id).or_default().push(reason);
            }
        }
        if confirm.positive {
            self.held.push_back(HeldConfirm { round: self.round, took_another, subject });
        } else {
            decide(subject, PublishOutcome::Nacked);
        }
    }

    /// Ends the current round and decides every confirm that it can. `outstanding` is the number of unconfirmed
    /// messages.
    pub(crate) fn close_round(&mut self, outstanding: usize, decide: &mut impl FnMut(T, PublishOutcome)) {
        let closed = self.round;
        self.round += 1;
        let all_answered = outstanding == 0;
        let mut undecided = VecDeque::new();
        while let Some(held) = self.held.pop_front_if(|held| held.round < closed || all_answered) {
            if let Some(reason) = self.take_return(held.subject.as_ref()) {
                decide(held.subject, PublishOutcome::Unroutable(reason));
            } else if !held.took_another || all_answered || self.found_none_since(held.round, closed) {
                decide(held.subject, PublishOutcome::Confirmed);
            } else {
                undecided.push_back(held);
            }
        }
        if !undecided.is_empty() {
            undecided.append(&mut self.held);
            self.held = undecided;
        }
        if all_answered {
            self.returned.clear();
        }
    }

    /// Removes and returns all undecided messages.
    pub(crate) fn abandon(&mut self) -> impl Iterator<Item = T> {
        self.returned.clear();
        self.held.drain(..).map(|held| held.subject)
    }

    fn note_none(&mut self) {
        if self.found_none[1] != Some(self.round) {
            self.found_none = [self.found_none[1], Some(self.round)];
        }
    }

    /// Returns whether a confirm resolved after those of round `since` found no pending return, and all confirms before
    /// it have been seen.
    ///
    /// A confirm is known to be later if it was seen at least two rounds later. All confirms before it have been seen
    /// once its round and the next one are over.
    fn found_none_since(&self, since: u64, closed: u64) -> bool {
        self.found_none.into_iter().flatten().any(|round| round >= since + 2 && round < closed)
    }

    fn take_return(&mut self, message_id: &str) -> Option<String> {
        if self.returned.is_empty() {
            return None;
        }
        let reasons = self.returned.get_mut(message_id)?;
        let reason = reasons.pop();
        if reasons.is_empty() {
            self.returned.remove(message_id);
        }
        reason
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn positive(returned: Option<&str>) -> Confirm {
        Confirm { positive: true, mandatory: true, returned: returned.map(message) }
    }

    fn message(id: &str) -> ReturnedMessage {
        ReturnedMessage { message_id: id.to_owned(), reason: "312 NO_ROUTE".to_owned() }
    }

    /// Runs rounds of observations; the subject is the message's id.
    struct RoundRunner {
        attribution: ReturnMatcher<String>,
        decided: Vec<(String, PublishOutcome)>,
    }

    impl RoundRunner {
        fn new() -> Self {
            Self { attribution: ReturnMatcher::new(), decided: Vec::new() }
        }

        fn round(&mut self, seen: &[(&str, Confirm)], outstanding: usize) -> Vec<(String, PublishOutcome)> {
            let mut decide = |subject, verdict| self.decided.push((subject, verdict));
            for (id, confirm) in seen {
                let returned = confirm.returned.as_ref().map(|one| message(&one.message_id));
                let confirm = Confirm { returned, ..*confirm };
                self.attribution.observe((*id).to_owned(), confirm, &mut decide);
            }
            self.attribution.close_round(outstanding, &mut decide);
            std::mem::take(&mut self.decided)
        }
    }

    fn taken(id: &str) -> (String, PublishOutcome) {
        (id.to_owned(), PublishOutcome::Confirmed)
    }

    fn unroutable(id: &str) -> (String, PublishOutcome) {
        (id.to_owned(), PublishOutcome::Unroutable("312 NO_ROUTE".to_owned()))
    }

    #[test]
    fn a_confirm_without_a_return_is_decided_once_earlier_returns_are_ruled_out() {
        let mut rounds = RoundRunner::new();
        assert_eq!(rounds.round(&[("a", positive(None))], 1), []);
        assert_eq!(rounds.round(&[], 1), [taken("a")]);
        assert_eq!(rounds.round(&[("b", positive(None))], 0), [taken("b")], "nothing can show any more");
    }

    #[test]
    fn a_return_attached_to_another_confirm_is_matched_to_its_message() {
        // The broker sent: return of b, confirm of a, confirm of b.
        let mut rounds = RoundRunner::new();
        assert_eq!(rounds.round(&[("b", positive(None)), ("a", positive(Some("b")))], 1), []);
        assert_eq!(rounds.round(&[], 1), [unroutable("b")], "a may still have been returned, b has been");
        assert_eq!(rounds.round(&[("c", positive(None))], 1), [], "c has just been seen");
        assert_eq!(rounds.round(&[], 1), [taken("c"), taken("a")].map(|one| one).into_iter().rev().collect::<Vec<_>>());
    }

    #[test]
    fn a_nack_is_reported_and_keeps_the_return_of_another_message() {
        let mut rounds = RoundRunner::new();
        let nack = Confirm { positive: false, mandatory: true, returned: Some(message("b")) };
        assert_eq!(rounds.round(&[("a", nack)], 1), [("a".to_owned(), PublishOutcome::Nacked)]);
        assert_eq!(rounds.round(&[("b", positive(None))], 0), [unroutable("b")]);
    }

    #[test]
    fn the_confirm_of_a_message_that_is_not_mandatory_rules_out_no_return() {
        // The broker sent: returns of b and a, confirms of a, of a direct reply and of b.
        let mut rounds = RoundRunner::new();
        assert_eq!(rounds.round(&[("a", positive(Some("b")))], 2), []);
        assert_eq!(rounds.round(&[], 2), []);
        assert_eq!(rounds.round(&[("reply", Confirm { mandatory: false, ..positive(None) })], 1), []);
        assert_eq!(rounds.round(&[], 1), [taken("reply")]);
        assert_eq!(rounds.round(&[("b", positive(Some("a")))], 0), [unroutable("a"), unroutable("b")]);
    }

    #[test]
    fn outcomes_are_correct_and_complete_in_every_interleaving() {
        for seed in 0..3000 {
            Model::new(seed).run();
        }
    }

    /// The return that lapin attached to a confirm, if any.
    #[derive(Clone, Copy)]
    struct AttachedReturn(Option<usize>);

    /// Models the broker, lapin's thread and the polling task, which step in random order.
    struct Model {
        random: u64,
        unroutable: Vec<bool>,
        mandatory: Vec<bool>,
        // The broker: frames not sent yet.
        to_return: Vec<usize>,
        to_confirm: Vec<usize>,
        // lapin: pending returns, resolved confirms with their returns, and the confirm whose waker has not been called
        // yet.
        waiting: VecDeque<usize>,
        confirmed: Vec<Option<AttachedReturn>>,
        to_wake: Option<usize>,
        // The list of woken slots.
        queued: Vec<bool>,
        woken: Vec<usize>,
        // The polling task.
        batch: VecDeque<usize>,
        seen: Vec<bool>,
        attribution: ReturnMatcher<String>,
        verdicts: Vec<Option<PublishOutcome>>,
    }

    impl Model {
        fn new(seed: u64) -> Self {
            let mut model = Self {
                random: seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1,
                unroutable: Vec::new(),
                mandatory: Vec::new(),
                to_return: Vec::new(),
                to_confirm: Vec::new(),
                waiting: VecDeque::new(),
                confirmed: Vec::new(),
                to_wake: None,
                queued: Vec::new(),
                woken: Vec::new(),
                batch: VecDeque::new(),
                seen: Vec::new(),
                attribution: ReturnMatcher::new(),
                verdicts: Vec::new(),
            };
            let total = 1 + model.below(12);
            model.unroutable = (0..total).map(|_| model.below(2) == 0).collect();
            model.mandatory = (0..total).map(|number| model.unroutable[number] || model.below(2) == 0).collect();
            for (number, unroutable) in model.unroutable.iter().enumerate() {
                if *unroutable { model.to_return.push(number) } else { model.to_confirm.push(number) }
            }
            model.confirmed = vec![None; total];
            model.queued = vec![false; total];
            model.seen = vec![false; total];
            model.verdicts = vec![None; total];
            model
        }

        fn below(&mut self, bound: usize) -> usize {
            self.random ^= self.random << 13;
            self.random ^= self.random >> 7;
            self.random ^= self.random << 17;
            (self.random % bound as u64) as usize
        }

        fn run(mut self) {
            for _ in 0..10_000 {
                match self.below(4) {
                    0 => self.broker_and_lapin(),
                    1 => {
                        // Woken for another reason, such as a frame that has been sent.
                        let any = self.below(self.queued.len());
                        self.wake(any);
                    }
                    _ => self.task(),
                }
                if self.verdicts.iter().all(Option::is_some) {
                    break;
                }
            }
            for (number, verdict) in self.verdicts.iter().enumerate() {
                match verdict {
                    Some(PublishOutcome::Unroutable(_)) if self.unroutable[number] => {}
                    Some(PublishOutcome::Confirmed) if !self.unroutable[number] => {}
                    other => panic!("message {number} of {:?}: {other:?}", self.unroutable),
                }
            }
        }

        fn broker_and_lapin(&mut self) {
            if let Some(number) = self.to_wake.take() {
                return self.wake(number);
            }
            let choices = self.to_return.len() + self.to_confirm.len();
            if choices == 0 {
                return;
            }
            let choice = self.below(choices);
            if choice < self.to_return.len() {
                let number = self.to_return.swap_remove(choice);
                self.waiting.push_back(number);
                self.to_confirm.push(number);
            } else {
                let number = self.to_confirm.swap_remove(choice - self.to_return.len());
                let attached = if self.mandatory[number] { self.waiting.pop_front() } else { None };
                self.confirmed[number] = Some(AttachedReturn(attached));
                self.to_wake = Some(number);
            }
        }

        fn wake(&mut self, number: usize) {
            if !std::mem::replace(&mut self.queued[number], true) {
                self.woken.push(number);
            }
        }

        fn task(&mut self) {
            let verdicts = &mut self.verdicts;
            let mut decide = |number: String, verdict| {
                let number = number.parse::<usize>().unwrap();
                assert_eq!(verdicts[number].replace(verdict), None, "decided once");
            };
            if let Some(number) = self.batch.pop_front() {
                self.queued[number] = false;
                if let (Some(AttachedReturn(carried)), false) = (self.confirmed[number], self.seen[number]) {
                    self.seen[number] = true;
                    let returned = carried.map(|other| message(&other.to_string()));
                    let confirm = Confirm { positive: true, mandatory: self.mandatory[number], returned };
                    self.attribution.observe(number.to_string(), confirm, &mut decide);
                }
                return;
            }
            let outstanding = self.seen.iter().filter(|seen| !**seen).count();
            self.attribution.close_round(outstanding, &mut decide);
            self.batch = std::mem::take(&mut self.woken).into();
        }
    }
}
