//! Encrypted bodies: opened when they come, made when they go, and what that may cost.

pub(super) mod allowance;
pub(super) mod attempts;
pub(super) mod decrypted;
mod misses;
pub(super) mod opener;
pub(super) mod resealer;
pub(super) mod sealer;
