//! What a valid configuration means: its summary, its promises, its files, and what a reload changes.

pub(super) mod brokers;
pub(super) mod changes;
pub(super) mod inspection;
pub(crate) mod promise;
pub(super) mod reloading;
pub(super) mod summary;
