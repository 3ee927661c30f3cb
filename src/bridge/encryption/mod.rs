//! Decryption of incoming bodies, encryption of outgoing ones, and the limits on their CPU cost. The key cache is
//! `security::key_cache`.

pub(super) mod decrypted;
pub(super) mod decryptor;
pub(super) mod key_use;
mod misses;
pub(super) mod protector;
pub(super) mod rate_limit;
pub(super) mod reencryptor;
pub(super) mod signing;
pub(super) mod stored;
pub(super) mod throttle;
