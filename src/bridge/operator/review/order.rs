//! Decides whether a route keeps its order without waiting for each confirm.
//!
//! A message is overtaken only if the broker does not take it, takes a later one, and gets the first again. A lost
//! connection can't do that, because it ends all later messages too.

use connector_management::Reach;

use crate::config::{Route, Unroutable};

/// Returns why the route must wait, or `None` if it need not.
pub(super) fn why_wait(route: &Route, reach: Option<&Reach<'_>>) -> Option<String> {
    let Some(reach) = reach else { return Some("the queues that the route reaches are not known".to_owned()) };
    // A route that declares publishes an unroutable message once more.
    let retries_unroutable =
        route.declare || matches!(route.unroutable, Unroutable::Retry | Unroutable::RetryUntilOthersPass);
    let unroutable =
        (retries_unroutable && !reach.is_always_routed).then_some("some routing keys may match no binding");
    reach.why_may_reject().or_else(|| unroutable.map(str::to_owned))
}
