//! `/metrics` for Prometheus. The metric names are a stable interface, documented in docs/monitoring.md.

mod families;
mod text;

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderName, StatusCode};
use axum::routing::get;

use crate::admin::turn::Turn;
use crate::bridge::View;
use text::Text;

/// The shared state of `/metrics`: the bridge, and a gate that runs one scrape at a time, since each reads the store.
#[derive(Clone)]
struct Scrape {
    view: Arc<View>,
    turn: Turn,
}

pub(super) fn router(view: Arc<View>) -> Router {
    Router::new().route("/metrics", get(metrics)).with_state(Scrape { view, turn: Turn::new() })
}

async fn metrics(State(Scrape { view, turn }): State<Scrape>) -> (StatusCode, [(HeaderName, &'static str); 1], String) {
    let write = move || {
        let figures = view.figures();
        families::write(&figures, &view.dropped(), &view.stalled_seconds(&figures.queues))
    };
    if let Ok(text) = turn.read(write).await {
        return (StatusCode::OK, [(CONTENT_TYPE, Text::MEDIA_TYPE)], text);
    }
    let why = "cannot collect the metrics; this is a bug, please report it\n".to_owned();
    (StatusCode::INTERNAL_SERVER_ERROR, [(CONTENT_TYPE, "text/plain; charset=utf-8")], why)
}
