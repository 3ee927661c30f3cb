//! The control socket's request for `route resend`.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::bridge::BridgeView;

/// The released [`Request`](super::socket::Request) cannot get another variant.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "kebab-case")]
pub(crate) enum ResendRequest {
    RouteResend { route: String },
}

pub(super) fn answer(view: &BridgeView, ResendRequest::RouteResend { route }: ResendRequest) -> Value {
    match view.give_up_takeover(&route) {
        Ok(()) => json!({ "ok": { "route": route } }),
        Err(error) => json!({ "error": error.to_string() }),
    }
}
