//! Validates the `Host` header of requests for the status page, against DNS rebinding.
//!
//! A foreign web site can point its own name at this machine, or at a tunnel to it. A browser then treats this server
//! as part of that site and lets it read the responses. Such requests carry the site's name in `Host`.

use std::net::IpAddr;

use axum::http::uri::Authority;

use crate::config::QueueManagerConfig;

/// The host names under which the status page is served. IP addresses are always allowed, because they cannot be
/// rebound.
#[derive(Clone, Debug)]
pub struct Hosts {
    machine: QueueManagerConfig,
    /// `[http] hosts`.
    others: Vec<String>,
}

impl Hosts {
    /// Allows this machine's names, and `others` such as those of proxies.
    pub const fn new(machine: QueueManagerConfig, others: Vec<String>) -> Self {
        Self { machine, others }
    }

    /// Whether a request with this `Host` header is allowed.
    pub fn allow(&self, host: &str) -> bool {
        let Ok(authority) = host.parse::<Authority>() else { return false };
        let name = authority.host();
        let bare = name.strip_prefix('[').and_then(|name| name.strip_suffix(']')).unwrap_or(name);
        !host.contains('@')
            && (bare.parse::<IpAddr>().is_ok()
                || self.machine.is_called(bare)
                || self.others.iter().any(|other| other.eq_ignore_ascii_case(bare)))
    }
}
