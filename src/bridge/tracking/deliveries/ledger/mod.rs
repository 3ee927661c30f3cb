//! The shared ledger: a stream in the broker, in which the bridges of one route record what they send (`from.ledger`).
//!
//! Every bridge reads the [`Tail`] of the stream and derives the same [`Ledger`] from it. The rules:
//!
//! 1. A bridge that gets a delivery appends a `Join`. Its term lasts until the next `Join`, and only what it appends
//!    during its term counts. So the stream itself decides which bridge is active, in an order that all of them see.
//! 2. A message is sent only after its bridge has read back the record with its id and sequence position.
//! 3. A delivery is acknowledged only after its bridge has read back that it is settled.
//! 4. A recorded message that is delivered to another bridge is sent under the recorded id and position. The destination
//!    accepts a position once, whichever bridge sends it first.
//! 5. Before a position is skipped, its record is made void. An order acknowledgment covers skipped positions too, and
//!    must not pass for their arrival.
//! 6. Only the bridge that has recorded a message keeps a copy. The others relay its final acknowledgment in a [`Note`].
//! 7. A bridge records a message in a new sequence only when its earlier sequences have no open record. The destination
//!    acknowledges only the latest sequence of a sender, so a takeover of an earlier one would never end.

mod entry;
mod note;
#[cfg(any(test, fuzzing))]
pub(in crate::bridge) mod oracle;
mod state;
mod tail;

pub(crate) use self::entry::{Change, Entry, EntryKind, InvalidEntry, SentMessage};
pub(crate) use self::note::{Note, Presence, Role};
#[cfg(test)]
pub(crate) use self::state::tests::sends;
pub(crate) use self::state::{Ledger, ListedMessage};
pub(crate) use self::tail::Tail;
