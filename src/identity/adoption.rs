//! Replaces the generated GUID with one that a directory has assigned.

use std::path::Path;

use jiff::Timestamp;
use msmq::wire::Guid;
use rand::Rng;

use super::files::replace;
use super::{IDENTITY_FILE, Identity, IdentityError, render_file};

impl Identity {
    /// Sets the queue manager's GUID. Senders then see a different machine, so the caller must hold
    /// [`KeyLock`](super::KeyLock) and ensure that all queues are empty.
    pub fn adopt<R: Rng + ?Sized>(
        state_dir: &Path,
        guid: Guid,
        random: &mut R,
        now: Timestamp,
    ) -> Result<(), IdentityError> {
        let text = render_file(guid, now);
        replace(state_dir, IDENTITY_FILE, text.as_bytes(), random)
            .map_err(|why| IdentityError::Write { path: state_dir.join(IDENTITY_FILE), why })
    }
}
