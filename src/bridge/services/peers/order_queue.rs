//! Names of order queues, in which a machine receives the acknowledgments of its transactional messages.

use msmq::wire::{FormatName, Guid, QueueSuffix, UserMessage};

/// Returns the name of the queue for a machine's order and final acknowledgments.
///
/// A sender expects them from the queue manager that it addressed (MS-MQQB 3.1.5.6). Each foreign `computer` therefore
/// has its own outgoing queue, with the computer's GUID as the sub-queue name.
pub(crate) fn order_queue(machine: Guid, computer: Option<Guid>) -> FormatName {
    let suffix = computer.map(|computer| QueueSuffix::SubQueue(computer.to_string().replace('-', "")));
    FormatName::Private { machine, id: UserMessage::ORDER_QUEUE_ID, suffix }
}

/// Extracts the foreign computer's GUID from a name built by [`order_queue`].
pub(crate) fn acknowledging_computer(name: &FormatName) -> Option<Guid> {
    let FormatName::Private { suffix: Some(QueueSuffix::SubQueue(digits)), .. } = name else { return None };
    let groups: Option<Vec<_>> =
        [0..8, 8..12, 12..16, 16..20, 20..32].into_iter().map(|group| digits.get(group)).collect();
    groups?.join("-").parse().ok()
}

/// Whether this is a machine's order queue, which receives the acknowledgments of its transactional messages.
pub(crate) const fn is_order_queue(name: &FormatName) -> bool {
    matches!(name, FormatName::Private { id, .. } if *id == UserMessage::ORDER_QUEUE_ID)
}
