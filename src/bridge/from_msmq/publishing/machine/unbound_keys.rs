//! Tells a routing key without a binding from a broker where nothing is bound.
//!
//! Only a real message can show that the broker takes other keys. So while the first message is returned, the route
//! surveys its queue once, and after each return publishes a few later messages, one at a time: the *probes*. A message
//! fails if it is returned both before and after the confirm of another.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::Duration;

use msmq::Moment;
use msmq::wire::Guid;

use super::{Cursor, SurveyedMessage};
use crate::store::Position;

/// The number of different keys, from the head of the queue on, whose first message is a probe.
const MAX_KEYS: usize = 16;
/// The number of senders that have a probe besides, so that one with many keys cannot hide the others.
const MAX_SENDERS: usize = 64;
/// How long a confirm counts as evidence. It is longer than any pause between two attempts.
const EVIDENCE_LASTS: Duration = Duration::from_secs(15);
/// For this long after a message has failed, the rest of the backlog needs no evidence of its own.
const VERDICT_LASTS: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct UnboundKeys {
    evidence: Evidence,
    /// `None` while no message waits.
    survey: Option<Survey>,
    /// The probes that are left in this round, in the order of the queue.
    round: VecDeque<Probe>,
    current: Option<Probe>,
}

#[derive(Clone, Copy, Debug, Default)]
enum Evidence {
    #[default]
    None,
    Returned(Position),
    /// The broker has since confirmed `witness`.
    OtherConfirmed {
        returned: Position,
        witness: Position,
        has_overtaken: bool,
        until: Moment,
    },
    /// A returned message fails if it has arrived before `witness`, or until `until` if no later than `newest`.
    Verdict {
        witness: Option<u64>,
        newest: u64,
        until: Moment,
    },
}

#[derive(Clone, Copy, Debug)]
struct Probe {
    position: Position,
    key: u64,
    /// Whether it must follow an earlier message of the queue. The key of each such message is tried before it.
    overtakes: bool,
}

#[derive(Debug)]
struct Survey {
    cursor: Cursor,
    first_keys: Vec<Probe>,
    /// By sender and whether its order counts: the first ordered message, or the newest of the others.
    by_sender: HashMap<(Guid, bool), Probe>,
    /// The highest arrival number.
    newest: u64,
}

impl Survey {
    fn new() -> Self {
        let cursor = Cursor { is_readable: true, needs_rewind: true };
        Self { cursor, first_keys: Vec::new(), by_sender: HashMap::new(), newest: 0 }
    }

    fn add(&mut self, SurveyedMessage { position, key, sender, is_ordered }: SurveyedMessage) {
        self.newest = self.newest.max(position.arrival());
        let is_known = self.by_sender.contains_key(&(sender, is_ordered));
        let has_room = self.by_sender.len() < MAX_SENDERS;
        let probe = Probe { position, key, overtakes: is_ordered && (is_known || !has_room) };
        if is_known && !is_ordered || !is_known && has_room {
            self.by_sender.insert((sender, is_ordered), probe);
        }
        if self.first_keys.len() < MAX_KEYS && self.first_keys.iter().all(|first| first.key != key) {
            self.first_keys.push(probe);
        }
    }

    fn len(&self) -> usize {
        self.first_keys.len() + self.by_sender.len()
    }

    /// Returns one probe for each key, except that of the message which has just been returned.
    fn round(&self, returned: Position) -> VecDeque<Probe> {
        let mut probes: Vec<_> = self.first_keys.iter().chain(self.by_sender.values()).copied().collect();
        probes.sort_unstable_by_key(|probe| probe.position);
        let mut keys = HashSet::new();
        probes.into_iter().filter(|probe| keys.insert(probe.key) && probe.position != returned).collect()
    }
}

impl UnboundKeys {
    /// Returns whether the message fails. `is_first` is whether the route has been forwarding until now.
    pub(super) fn on_returned(&mut self, now: Moment, position: Position, is_first: bool) -> bool {
        let arrival = position.arrival();
        match self.evidence {
            Evidence::Verdict { witness, newest, until }
                if Some(arrival) < witness || now < until && arrival <= newest =>
            {
                return true;
            }
            Evidence::OtherConfirmed { returned, witness, until, .. } if returned == position && now < until => {
                let newest = self.survey.as_ref().map_or(0, |survey| survey.newest);
                self.evidence =
                    Evidence::Verdict { witness: Some(witness.arrival()), newest, until: now + VERDICT_LASTS };
                return true;
            }
            _ if is_first => {
                self.evidence = Evidence::Returned(position);
                self.round = self.survey.get_or_insert_with(Survey::new).round(position);
            }
            _ => {}
        }
        false
    }

    /// Returns whether a probe has overtaken this message, because its binding appeared between the two attempts.
    pub(super) fn on_confirmed(&mut self, now: Moment, position: Position) -> bool {
        let overtakes = self.current.take().is_some_and(|probe| probe.position == position && probe.overtakes);
        let (returned, has_overtaken) = match &mut self.evidence {
            Evidence::None => return false,
            Evidence::Verdict { witness, .. } => {
                *witness = None;
                return false;
            }
            Evidence::Returned(returned) => (*returned, overtakes),
            Evidence::OtherConfirmed { returned, has_overtaken, .. } => (*returned, *has_overtaken),
        };
        self.round.clear();
        self.evidence = if returned == position {
            Evidence::None
        } else {
            Evidence::OtherConfirmed { returned, witness: position, has_overtaken, until: now + EVIDENCE_LASTS }
        };
        returned == position && has_overtaken
    }

    /// Whether a message has been returned, and the broker has confirmed none since.
    pub(super) const fn needs_evidence(&self) -> bool {
        self.survey.is_some() && matches!(self.evidence, Evidence::Returned(_))
    }

    pub(super) fn next_probe(&mut self) -> Option<Position> {
        self.current = self.round.pop_front();
        Some(self.current?.position)
    }

    /// Only a return lets a round go on: after any other outcome, a later probe could overtake a routable message.
    pub(super) fn end_round(&mut self) {
        self.round.clear();
    }

    /// Begins the survey again, because a probe has left the queue.
    pub(super) fn on_probe_gone(&mut self) {
        self.end_round();
        if let Some(survey) = &mut self.survey {
            *survey = Survey::new();
        }
    }

    pub(super) fn end_survey(&mut self) {
        self.survey = None;
    }

    /// The cursor of the survey, while there is one.
    pub(super) fn cursor(&mut self) -> Option<&mut Cursor> {
        Some(&mut self.survey.as_mut()?.cursor)
    }

    pub(super) const fn is_surveying(&self) -> bool {
        self.survey.is_some()
    }

    /// Returns whether there is a new probe that is worth a round.
    pub(super) fn on_surveyed(&mut self, messages: Vec<SurveyedMessage>) -> bool {
        let Some(survey) = &mut self.survey else { return false };
        let before = survey.len();
        for message in messages {
            survey.add(message);
        }
        survey.len() > before && survey.first_keys.len() > 1 && self.needs_evidence()
    }
}
