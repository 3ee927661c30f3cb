//! Message ids and sequence epochs that are unique across restarts and restores.

pub(super) mod ordinals;
pub(super) mod rollback;
