//! What the bridge signs and encrypts: for machines behind an outgoing queue, and for receivers behind the foreign system.
//! The foreign system is in memory; the keys are those of the vectors.

mod command;
mod jose;
mod outgoing;
mod passing;
mod resealing;
mod setup;

use test_support::wait::{eventually, pass, until};
