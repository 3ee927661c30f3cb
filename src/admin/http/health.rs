//! `/livez` and `/readyz`. An unreachable broker fails the readiness check, never the liveness check.

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;

use crate::admin::read_gate::BlockingReadGate;
use crate::bridge::{Audience, BridgeView, Problem, Readiness};

/// The shared state of the health endpoints: the bridge, and a gate that runs one disk read at a time.
#[derive(Clone)]
struct HealthState {
    view: Arc<BridgeView>,
    turn: BlockingReadGate,
}

pub(super) fn router(view: Arc<BridgeView>) -> Router {
    let state = HealthState { view, turn: BlockingReadGate::new() };
    Router::new().route("/livez", get(alive)).route("/readyz", get(ready)).with_state(state)
}

/// Handles `/livez`, which fails if a restart would help. It reads only memory, so a stuck disk does not block it.
async fn alive(State(HealthState { view, .. }): State<HealthState>) -> (StatusCode, String) {
    match view.liveness() {
        Ok(()) => (StatusCode::OK, "alive\n".to_owned()),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, reason + "\n"),
    }
}

/// Handles `/readyz`, which fails if a required route cannot forward, and then lists the problems.
async fn ready(State(HealthState { view, turn }): State<HealthState>) -> (StatusCode, String) {
    let read = move || match view.readiness() {
        Readiness::Ready => None,
        Readiness::NotReady(reasons) => Some((reasons, view.problems(Audience::Anyone))),
    };
    match turn.read(read).await {
        Ok(None) => (StatusCode::OK, "ready\n".to_owned()),
        // The bridge has become ready between the two reads.
        Ok(Some((reasons, problems))) if problems.is_empty() => {
            (StatusCode::SERVICE_UNAVAILABLE, reasons.join("\n") + "\n")
        }
        Ok(Some((_, problems))) => (StatusCode::SERVICE_UNAVAILABLE, problems.iter().map(lines).collect()),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
    }
}

fn lines(problem: &Problem) -> String {
    let reason = problem.reason.as_ref().map(|reason| format!("  {reason}\n"));
    format!("{}\n{}", problem.sentence(), reason.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use msmq::net::{Clock, SessionLimits};
    use msmq::wire::Guid;

    use super::*;
    use crate::bridge::{Bridge, BridgeParts};
    use crate::security::Keyring;
    use crate::store::{Store, StoreOptions};

    /// Starts a bridge without routes.
    async fn start() -> (tempfile::TempDir, Bridge, Store) {
        let folder = tempfile::tempdir().unwrap();
        let main = folder.path().join("mqbridge.toml");
        let text = "[queue_manager]\nname = \"bridge01\"\nstate_dir = \"state\"\nlisten = [\"127.0.0.1:0\"]\nping = []\n\
                    [connectors.memory]\ntype = \"amqp091\"\nuris = [\"amqp://127.0.0.1\"]\n";
        std::fs::write(&main, text).unwrap();
        let options = StoreOptions { quota: 1 << 30, history_lifetime: Duration::from_mins(30), history_rows: 1000 };
        let store = Store::open(&folder.path().join("store.redb"), options).unwrap();
        let parts = BridgeParts {
            config: crate::config::load(&main, |_| None).unwrap(),
            guid: Guid::from_random([1; 16]),
            store: store.clone(),
            connectors: BTreeMap::new(),
            session_limits: SessionLimits::new(10),
            keyring: Keyring::default(),
            credentials: None,
            directory: None,
            clock: Clock::start(),
            chance: || 0.0,
        };
        let bridge = Bridge::start(parts).await.unwrap();
        (folder, bridge, store)
    }

    async fn livez(view: &Arc<BridgeView>) -> (u16, String) {
        let state = HealthState { view: Arc::clone(view), turn: BlockingReadGate::new() };
        let (status, text) = alive(State(state)).await;
        (status.as_u16(), text)
    }

    async fn pass(time: Duration) {
        tokio::time::pause();
        tokio::time::advance(time).await;
        tokio::time::resume();
    }

    #[tokio::test]
    async fn livez_fails_when_the_heartbeat_stops() {
        let (_folder, bridge, _store) = start().await;
        let view = bridge.view();
        assert_eq!(livez(&view).await, (200, "alive\n".to_owned()));
        // Stopping the bridge ends the heartbeat, just as a hang would.
        bridge.stop().await.unwrap();
        pass(Duration::from_secs(20)).await;
        assert_eq!(livez(&view).await.0, 200, "not at once");
        pass(Duration::from_secs(20)).await;
        let (status, reason) = livez(&view).await;
        assert!(status == 503 && reason.starts_with("the bridge has been stuck for 4"), "{status} {reason}");
    }

    #[tokio::test]
    async fn livez_fails_when_the_store_writer_ends() {
        let (_folder, bridge, store) = start().await;
        let view = bridge.view();
        assert_eq!(livez(&view).await.0, 200);
        store.lose_its_writer();
        let reason = "the store's writer thread has ended unexpectedly\n";
        assert_eq!(livez(&view).await, (503, reason.to_owned()));
    }
}
