//! Runs a long job on the store file with a progress bar, whether or not the bridge is running.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::StoreCommandError;
use crate::admin::pin::RemotePin;
use crate::commands::progress::Progress;
use crate::config::StatePaths;
use crate::daemon::STORE_FILE;
use crate::store::StoreError;
use crate::store::recovery::{RecoveryProgress, StoreFile};

const TICK: Duration = Duration::from_millis(100);

/// Runs `job` on a consistent snapshot of the store.
pub(in crate::commands) async fn read_store<T: Send + 'static>(
    state: &StatePaths,
    job: impl FnOnce(&StoreFile, &RecoveryProgress) -> Result<T, StoreCommandError> + Send + 'static,
) -> Result<T, StoreCommandError> {
    let path = state.directory.join(STORE_FILE);
    let in_use = match StoreFile::lock(&path) {
        Ok(file) => return with_progress(None, move |meter| job(&file, meter)).await,
        Err(error @ StoreError::InUse { .. }) => error,
        Err(error) => return Err(error.into()),
    };
    let pin = RemotePin::acquire(&state.socket).await;
    let mut pin =
        pin.map_err(|error| StoreCommandError::Refused(format!("{in_use}. It can't be read while in use: {error}")))?;
    let file = StoreFile::pinned(&path)?;
    let job = move |meter: &RecoveryProgress| {
        // Lower the priority so that the bridge is not slowed. On Linux this affects only this thread, and a failure is
        // harmless.
        let _ = rustix::process::nice(10);
        job(&file, meter)
    };
    let result = with_progress(Some(&mut pin), job).await;
    pin.release().await.map_err(|lost| StoreCommandError::Refused(lost.to_string()))?;
    result
}

/// Runs `job` with a progress bar. Renews `pin` only while the job makes progress, because a pin makes the store file
/// grow.
pub(super) async fn with_progress<T: Send + 'static>(
    mut pin: Option<&mut RemotePin>,
    job: impl FnOnce(&RecoveryProgress) -> Result<T, StoreCommandError> + Send + 'static,
) -> Result<T, StoreCommandError> {
    let (meter, progress, mut reads) = (Arc::new(RecoveryProgress::default()), Progress::begin(None), 0);
    let mut task = tokio::task::spawn_blocking({
        let meter = Arc::clone(&meter);
        move || job(&meter)
    });
    loop {
        if let Ok(result) = tokio::time::timeout(TICK, &mut task).await {
            return result
                .map_err(|error| StoreCommandError::Refused(format!("internal error, please report it: {error}")))?;
        }
        progress.set_total(meter.total.load(Ordering::Relaxed));
        progress.set_position(meter.done.load(Ordering::Relaxed));
        let before = std::mem::replace(&mut reads, meter.reads.load(Ordering::Relaxed));
        if let Some(pin) = pin.as_mut().filter(|_| reads > before) {
            pin.renew().await;
        }
    }
}
