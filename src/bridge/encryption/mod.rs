//! Decryption of incoming bodies, encryption of outgoing ones, and the limits on their CPU cost.

pub(super) mod allowance;
pub(super) mod attempts;
pub(super) mod decrypted;
mod misses;
pub(super) mod opener;
pub(super) mod resealer;
pub(super) mod sealer;
