//! The checks of the fuzz target `ledger`. They are here because the entries are not public.

use super::{Entry, Ledger, ListedMessage, Note, Tail};

/// Reads `input` as the entries of a stream. Each has a byte with its length, and gets a correct checksum so that the
/// input reaches the fields.
///
/// # Panics
///
/// If an entry does not encode to its bytes, or a record that is not open would be resent.
#[cfg_attr(not(fuzzing), expect(unreachable_pub, reason = "exported only for the fuzz target"))]
pub fn check_ledger(mut input: &[u8]) {
    let (mut ledger, mut tail) = (Ledger::default(), Tail::new(1, None));
    while let Some((content, rest)) = input.split_first().and_then(|(n, rest)| rest.split_at_checked((*n).into())) {
        input = rest;
        let bytes = [content, &crc32fast::hash(content).to_be_bytes()].concat();
        tail.prepend(vec![bytes.clone().into()]);
        if let Ok(entry) = Entry::decode(&bytes) {
            assert_eq!(entry.encode(), bytes);
            if !entry.is_note() {
                ledger.apply(&entry);
            } else if let Some(note) = Note::decode(&bytes) {
                assert_eq!(Note::decode(&note.encode(entry.queue, entry.writer)).as_ref(), Some(&note));
                ledger.apply_note(&note);
            }
        }
    }
    for record in ledger.records() {
        assert!(record.outcome.is_some() || !record.is_settled);
        for after in [None, Some(record.sent.number), record.sent.number.checked_sub(1)] {
            assert!(
                ledger.open_before(&record.sent, after).all(|id| ledger.get(id).is_some_and(ListedMessage::is_open))
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use test_support::corpus;

    use super::*;

    #[test]
    fn the_corpus_passes_and_holds_valid_entries() {
        for input in corpus::read("ledger") {
            let first = &input[1..=input[0].into()];
            assert!(Entry::decode(&[first, &crc32fast::hash(first).to_be_bytes()].concat()).is_ok());
            check_ledger(&input);
        }
    }

    proptest! {
        #![proptest_config(test_support::seeds::properties(5000))]

        #[test]
        fn a_damaged_stream_passes(input in corpus::damaged("ledger")) {
            check_ledger(&input);
        }
    }
}
