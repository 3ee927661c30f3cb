//! Redacts the status that is served over HTTP.

use super::snapshot::BridgeSnapshot;
use crate::bridge::routes::RouteTable;
use crate::bridge::routes::redaction::{addresses_by_content, conceal, conceal_body};
use crate::bridge::routes::space::FULL_OF_SET_ASIDE;
use crate::bridge::services::route_state::RouteState;

impl BridgeSnapshot {
    /// Conceals the reasons of the routes that put message content into addresses, and those of their connectors.
    pub(crate) fn conceal(&mut self, routes: &RouteTable) {
        for route in routes.entries().iter().map(|entry| &entry.config).filter(|route| addresses_by_content(route)) {
            let prefix = format!("route {}: ", route.name);
            let mut reasons: Vec<_> = self.not_ready.iter_mut().filter(|reason| reason.starts_with(&prefix)).collect();
            for figures in self.routes.iter_mut().filter(|figures| figures.name == route.name) {
                reasons.extend(&mut figures.not_ready);
                if let RouteState::Failing { reason, .. } = &mut figures.state {
                    reasons.push(reason);
                }
            }
            let connectors = self.connectors.iter_mut().filter(|figures| figures.name == route.to.connector);
            reasons.extend(connectors.filter_map(|figures| figures.status.reason.as_mut()));
            // That reason ends in a command, whose quotes enclose no content.
            let is_ours = |reason: &str| reason.strip_prefix(&prefix).unwrap_or(reason).starts_with(FULL_OF_SET_ASIDE);
            for reason in reasons.into_iter().filter(|reason| !is_ours(reason)) {
                *reason = conceal(reason, Some(route));
            }
        }
        for figures in &mut self.routes {
            if let RouteState::Failing { reason, .. } = &mut figures.state {
                conceal_body(reason);
            }
            figures.not_ready.iter_mut().for_each(conceal_body);
        }
        self.not_ready.iter_mut().for_each(conceal_body);
    }
}
