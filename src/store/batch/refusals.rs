//! Stores what remains of a refused message: the acknowledgments for its sender, and the copy that is kept.
//!
//! Any peer can cause unlimited refusals, so a copy is left out if its own queue is full. If the store or the volume is
//! full, the request fails instead, and the sender keeps the message.

use msmq::sequence::OrderCheck;

use super::{Batch, MessageHistory, QuotaMode, in_stream};
use crate::store::{Enqueued, Letter, LetterOutcome, NewMessage, OverflowAction, Refusal, RefusalKind, StoreError};

const fn refused(letter: LetterOutcome) -> Enqueued {
    Enqueued::Refused { used: 0, quota: 0, kept: matches!(letter, LetterOutcome::Stored) }
}

impl<'r> Batch<'_, 'r> {
    /// Records a refused transactional message.
    pub(super) fn refuse(
        &mut self,
        refusal: &'r Refusal,
        kind: RefusalKind,
        letter: Option<&'r Letter>,
    ) -> Result<(Enqueued, LetterOutcome), StoreError> {
        in_stream(refusal.stream.as_ref(), || match kind {
            RefusalKind::InSequence => self.refuse_in_sequence(refusal, letter),
            RefusalKind::WithoutQueue => self.refuse_without_queue(refusal, letter),
            RefusalKind::LeftWithSender => Ok((self.leave_with_sender(refusal), LetterOutcome::NotStored)),
        })
    }

    /// Records the gap, unless the message was accepted before.
    fn leave_with_sender(&mut self, Refusal { sequence, stream, received_at, .. }: &Refusal) -> Enqueued {
        let sequences = &mut self.writer_state.sequences;
        let (turn, last) = sequences.turn(sequence);
        if let (OrderCheck::Now | OrderCheck::NotYet, Some(stream)) = (turn, stream) {
            sequences.gaps.open(sequence, stream, *received_at);
        }
        Enqueued::OutOfTurn(turn, last)
    }

    /// Advances the sequence past the message.
    fn refuse_in_sequence(
        &mut self,
        refusal: &'r Refusal,
        letter: Option<&'r Letter>,
    ) -> Result<(Enqueued, LetterOutcome), StoreError> {
        let sequences = &mut self.writer_state.sequences;
        let (turn, last) = sequences.turn_or_drop(refusal.stream.as_ref(), &refusal.sequence, refusal.received_at);
        if turn != OrderCheck::Now {
            return Ok((Enqueued::OutOfTurn(turn, last), LetterOutcome::NotStored));
        }
        // A refusal frees no space for its acknowledgments. If they do not fit, fail, so that the sender keeps the
        // message.
        for companion in &refusal.companions {
            self.has_room(companion)?;
        }
        let letter = self.keep(letter)?;
        // A refused message with a forged source must not end the real sender's current sequence. Its copy is kept
        // nevertheless, because the order acknowledgment of a later message covers it.
        if self.writer_state.sequences.is_from_elsewhere(&refusal.sequence) {
            return Ok((Enqueued::OutOfTurn(OrderCheck::NotYet, last), letter));
        }
        self.writer_state.sequences.advance(&refusal.sequence, refusal.received_at);
        self.store_companions(&refusal.companions, QuotaMode::Unlimited);
        Ok((refused(letter), letter))
    }

    /// Stores the acknowledgments for a message to an unknown queue, provided that the last one (the final
    /// acknowledgment) fits.
    fn refuse_without_queue(
        &mut self,
        refusal: &'r Refusal,
        letter: Option<&'r Letter>,
    ) -> Result<(Enqueued, LetterOutcome), StoreError> {
        let sequences = &mut self.writer_state.sequences;
        let (turn, last) = sequences.turn(&refusal.sequence);
        // Its order acknowledgment would delete the dropped messages, without a copy or a negative acknowledgment.
        if let Some(stream) = &refusal.stream
            && sequences.gaps.holds_back(&refusal.sequence, stream, refusal.received_at)
        {
            return Ok((Enqueued::OutOfTurn(OrderCheck::NotYet, last), LetterOutcome::NotStored));
        }
        refusal.companions.last().map_or(Ok(()), |last| self.has_room(last))?;
        // A route that has since been removed may have accepted the message.
        let letter = if turn == OrderCheck::Past { LetterOutcome::Duplicate } else { self.keep(letter)? };
        self.writer_state.sequences.gaps.close(&refusal.sequence);
        self.store_companions(&refusal.companions, QuotaMode::Unlimited);
        Ok((refused(letter), letter))
    }

    /// Refuses a message whose queue is full. Returns whether its copy was stored.
    pub(super) fn refuse_for_quota(
        &mut self,
        message: &NewMessage,
        instead: &'r OverflowAction,
    ) -> Result<bool, StoreError> {
        let letter = self.keep(instead.dead_letter.as_ref())?;
        if let Some(sequence) = &message.sequence {
            self.writer_state.sequences.advance(sequence, message.received_at);
        }
        self.store_companions(&instead.answers, QuotaMode::Unlimited);
        Ok(letter == LetterOutcome::Stored)
    }

    /// Records a message that was refused outside any sequence. If the copy does not fit into its queue, that of its
    /// `if_full` is stored instead, and the outcome names the full quota.
    pub(super) fn replace_within_quotas(&mut self, instead: &'r OverflowAction) -> Result<Enqueued, StoreError> {
        for answer in &instead.answers {
            if let Err(error @ StoreError::VolumeFull { .. }) = self.has_room(answer) {
                return Err(error);
            }
        }
        let (mut letter, mut full) = (instead.dead_letter.as_ref(), (0, 0));
        if let Some((first, _)) = letter.map(Box::as_ref)
            && let Some(second) = &first.if_full
            && let Err(StoreError::QueueFull { used, quota }) = self.has_room(first)
        {
            (letter, full) = (second.dead_letter.as_ref(), (used, quota));
        }
        let letter = self.keep(letter)?;
        // The sender missed the first acknowledgment and has resent the message.
        if letter == LetterOutcome::Duplicate {
            return Ok(Enqueued::Duplicate);
        }
        self.store_companions(&instead.answers, QuotaMode::OutsideReserve);
        Ok(Enqueued::Refused { used: full.0, quota: full.1, kept: letter == LetterOutcome::Stored })
    }

    fn keep(&mut self, letter: Option<&'r Letter>) -> Result<LetterOutcome, StoreError> {
        let Some((message, why)) = letter.map(Box::as_ref) else { return Ok(LetterOutcome::NotStored) };
        let is_full = matches!(self.has_room(message), Err(StoreError::QueueFull { .. }));
        let past = MessageHistory { reason: Some(why), ..MessageHistory::default() };
        match self.store_row(message, QuotaMode::WithinQuotas, past) {
            Ok(Enqueued::Stored(_)) => Ok(LetterOutcome::Stored),
            Ok(_) => Ok(LetterOutcome::Duplicate),
            Err(_) if is_full => Ok(LetterOutcome::NotStored),
            Err(error) => Err(error),
        }
    }
}
