//! `/metrics` for Prometheus. The metric names are a stable interface, documented in docs/monitoring.md.

mod families;
mod text;

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderName, StatusCode};
use axum::routing::get;
use text::PrometheusWriter;

use crate::admin::read_gate::BlockingReadGate;
use crate::bridge::{Audience, BridgeView};

/// The shared state of `/metrics`: the bridge, and a gate that runs one scrape at a time, since each reads the store.
#[derive(Clone)]
struct MetricsState {
    view: Arc<BridgeView>,
    turn: BlockingReadGate,
}

pub(super) fn router(view: Arc<BridgeView>) -> Router {
    Router::new().route("/metrics", get(metrics)).with_state(MetricsState { view, turn: BlockingReadGate::new() })
}

async fn metrics(
    State(MetricsState { view, turn }): State<MetricsState>,
) -> (StatusCode, [(HeaderName, &'static str); 1], String) {
    let write = move || families::write(&view.status(Audience::Anyone));
    if let Ok(text) = turn.read(write).await {
        return (StatusCode::OK, [(CONTENT_TYPE, PrometheusWriter::MEDIA_TYPE)], text);
    }
    let why = "cannot collect the metrics; this is a bug, please report it\n".to_owned();
    (StatusCode::INTERNAL_SERVER_ERROR, [(CONTENT_TYPE, "text/plain; charset=utf-8")], why)
}
