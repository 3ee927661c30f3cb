//! Decides who may read the text of a fault. The status page and `/readyz` have no authentication, so they get no
//! message content.

use connector_api::{Description, Fault};

use crate::config::{Placeholder, Route};

/// Whether reasons may show labels and parts of bodies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Audience {
    /// The log and the control socket.
    Operator,
    /// HTTP.
    #[default]
    Anyone,
}

impl Audience {
    pub(crate) fn describe(self, fault: &Fault) -> &Description {
        match self {
            Self::Operator => fault.reveal(),
            Self::Anyone => fault.redacted(),
        }
    }
}

/// Ends the redaction of a connector's fault, unless one of the routes that it may be about puts message content into
/// its addresses.
pub(crate) fn about_addresses<'a>(fault: Fault, routes: impl IntoIterator<Item = &'a Route>) -> Fault {
    if routes.into_iter().any(addresses_by_content) { fault } else { fault.without_content() }
}

pub(crate) fn addresses_by_content(route: &Route) -> bool {
    let mut found = false;
    for template in std::iter::once(&route.to.routing_key).chain(&route.to.group_id) {
        template.render(|placeholder| {
            found |= matches!(placeholder, Placeholder::Label | Placeholder::AppSpecific);
            String::new()
        });
    }
    found
}
