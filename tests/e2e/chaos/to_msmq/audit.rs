//! Compares the messages that the receiver accepted with those that were published.

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct DeliveryAudit {
    pub(super) lost: Vec<u32>,
    /// Messages that first arrived after a later one.
    pub(super) overtaken: Vec<u32>,
    /// One entry for each extra copy.
    pub(super) duplicates: Vec<u32>,
}

impl DeliveryAudit {
    /// Audits the accepted messages against the numbers 1 to `published`.
    pub(super) fn of(accepted: &[u32], published: u32) -> Self {
        let (mut audit, mut seen, mut highest) = (Self::default(), vec![false; published as usize], 0);
        for &number in accepted {
            assert!((1..=published).contains(&number), "message {number} was never published");
            if std::mem::replace(&mut seen[number as usize - 1], true) {
                audit.duplicates.push(number);
            } else if number < highest {
                audit.overtaken.push(number);
            }
            highest = highest.max(number);
        }
        audit.lost = (1..=published).filter(|number| !seen[*number as usize - 1]).collect();
        audit
    }
}

/// Formats the first 20 ranges of consecutive numbers for a failure message.
pub(super) fn ranges(numbers: &[u32]) -> String {
    let runs = numbers.chunk_by(|before, after| before + 1 == *after).take(20);
    runs.map(|run| format!("{}..={}", run[0], run[run.len() - 1])).collect::<Vec<_>>().join(", ")
}

mod tests {
    use bytes::Bytes;
    use msmq::wire::{
        DeliveryMode, FormatName, Guid, MessageId, QueueField, TransactionHeader, TxSequenceId, UserMessage,
    };
    use test_support::receiver::state::ReceiverState;

    use super::DeliveryAudit;

    fn message(ordinal: u32, queue: &str, number: u32) -> UserMessage {
        let queue = QueueField::direct(&FormatName::parse_direct(&format!(r"OS:win01\private$\{queue}")).unwrap());
        let mut message = UserMessage::new(MessageId { source: Guid::NULL, ordinal }, 0, Guid::NULL, queue);
        message.properties.set_body(Bytes::copy_from_slice(&number.to_be_bytes()), 0);
        message
    }

    #[test]
    fn loss_overtaking_and_duplicates_are_found() {
        let expected = DeliveryAudit { lost: vec![4], overtaken: vec![2], duplicates: vec![1, 3] };
        assert_eq!(DeliveryAudit::of(&[1, 3, 1, 2, 3, 5], 5), expected);
    }

    #[test]
    fn the_receiver_discards_a_known_id_in_any_queue() {
        let mut state = ReceiverState::default();
        for message in [message(7, "a", 1), message(7, "b", 2), message(8, "b", 3)] {
            state.receive(&message, Guid::NULL);
        }
        assert_eq!(state.accepted, [1, 3]);
    }

    #[test]
    fn the_receiver_checks_transactional_messages_by_sequence_position_only() {
        let mut state = ReceiverState::default();
        for (ordinal, previous_sequence_number, sequence_number, is_accepted) in [
            (1, 1, 2, false),
            (1, 0, 1, true),
            (1, 0, 1, false),
            (1, 2, 3, false),
            (1, 1, 3, true),
            (2, 0, 9, true),
            (1, 0, 10, false),
        ] {
            let header = TransactionHeader {
                flags: 0,
                sequence_id: TxSequenceId { timestamp: 1, ordinal },
                sequence_number,
                previous_sequence_number,
                connector_queue_manager: None,
            };
            let delivery = DeliveryMode::Transactional(header.clone());
            state.receive(&UserMessage { delivery, ..message(7, "a", 1) }, Guid::NULL);
            assert_eq!(state.accepted.pop().is_some(), is_accepted, "{header:?}");
        }
    }
}
