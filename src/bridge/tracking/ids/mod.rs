//! Message ids and sequence epochs that are unique across restarts and restores.

pub(crate) mod ordinals;
pub(crate) mod renumbering;
pub(crate) mod rollback;
