//! Periodically expires the key cache and the duplicate history.

use std::sync::Arc;
use std::time::Duration;

use msmq::net::Stop;

use super::BridgeView;

const EVERY: Duration = Duration::from_secs(10);

pub(super) async fn run(view: Arc<BridgeView>, mut shutdown: Stop) {
    loop {
        tokio::select! {
            () = view.clock.sleep(EVERY) => {}
            () = shutdown.requested() => return,
        }
        view.decryptor.sweep();
        if let Err(error) = view.store.expire_history(view.clock.unix_now()).await {
            tracing::warn!(event = "history_not_expired", reason = %error, "cannot remove old message ids from the duplicate history");
        }
    }
}
