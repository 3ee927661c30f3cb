//! The bridges of the routes with a shared ledger, and the operator's part in a takeover.

use std::collections::BTreeMap;

use super::BridgeView;
use crate::bridge::routes::sharing::BridgeStatus;

/// The bridges of each route, by its name.
pub(crate) type SharedRoutes = BTreeMap<String, Vec<BridgeStatus>>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ResendError {
    #[error("no route with a shared ledger is named {0:?}")]
    NoRoute(String),
    #[error("route {0} waits for no takeover on this bridge; run the command on the bridge that reports the problem")]
    NoTakeover(String),
}

impl BridgeView {
    pub(super) fn shared_routes(&self) -> SharedRoutes {
        let active = self.active_routes.now();
        let shared = active.return_routes.iter().filter(|route| route.config.from.ledger.is_some());
        shared.map(|route| (route.config.name.clone(), route.sharing.view().bridges.clone())).collect()
    }

    /// Lets a route send the messages of its waiting takeover as new ones.
    pub(crate) fn give_up_takeover(&self, name: &str) -> Result<(), ResendError> {
        let active = self.active_routes.now();
        let route =
            active.return_routes.iter().find(|route| route.config.name == name && route.config.from.ledger.is_some());
        let sharing = &route.ok_or_else(|| ResendError::NoRoute(name.to_owned()))?.sharing;
        let first = sharing.view().takeover.as_ref().map(|(first, _)| *first);
        sharing.given_up.send_replace(Some(first.ok_or_else(|| ResendError::NoTakeover(name.to_owned()))?));
        Ok(())
    }
}
