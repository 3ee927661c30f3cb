//! Explains a message to a queue on Windows that a route pulls from.

use std::sync::Arc;

use msmq::wire::{DirectName, FormatName, UserMessage};

use super::descriptions::{self, line};
use super::{
    Example, ExampleEncryption, ExampleOutcome, ExplainError, Explainer, ExplanationRow, NameExplanation, Verdict,
};
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::authentication_flags::AuthenticationFlags;
use crate::bridge::security_checks::{NotAdmitted, Occasion};
use crate::bridge::services::pulled::PulledPacket;
use crate::bridge::services::stored_packet::StoredPacket;
use crate::config::main_file::machines::{PULL_PREFIX, PullSource};
use crate::config::{Acknowledge, Authenticate, Expiry};

impl Explainer {
    /// Returns `None` if no route pulls from this queue. Operators may also use the name that `queue list` shows.
    pub(super) async fn pulled(
        &self,
        name: &FormatName,
        example: &Example,
    ) -> Result<Option<NameExplanation>, ExplainError> {
        let FormatName::Direct(direct) = name else { return Ok(None) };
        let machine = direct.address.strip_prefix(PULL_PREFIX);
        let direct = DirectName { address: machine.unwrap_or(&direct.address).to_owned(), ..direct.clone() };
        let Some((route, source)) = self.pulling_route(|source| source.is_named(&direct)) else { return Ok(None) };
        let name = FormatName::Direct(if machine.is_some() { source.queue.clone() } else { direct });
        let mut message = self.message(&name, &route, example);
        let mut notes = descriptions::notes(&route.config, &route.config.to.body);
        notes.extend(self.protect(&mut message, &route, ExampleEncryption::Never).await);
        Ok(Some(NameExplanation {
            format_name: name.to_string(),
            verdict: Verdict::Taken,
            because: format!("the queue is on machine {}, and a route pulls from it", source.machine.name),
            route: Some(descriptions::route(&route, &[])),
            admits: admits(&route, &source, self.admission.max_message()),
            example: Some(self.pulled_outcome(&message, &route, &source).await),
            replies: descriptions::replies(&self.return_routes),
            failures: descriptions::failures(&route),
            way: self.way(&name).await?,
            notes,
        }))
    }

    /// Returns a note if a name that the bridge refuses was probably meant for a pulled queue.
    pub(super) fn pulled_namesake(&self, name: &FormatName) -> Option<String> {
        let FormatName::Direct(DirectName { queue, .. }) = name else { return None };
        let path = queue.to_string().to_lowercase();
        let (route, source) = self.pulling_route(|source| source.queue.queue.to_string().to_lowercase() == path)?;
        Some(format!("route {} pulls from {}, and accepts nothing from senders", route.config.name, source.origin()))
    }

    fn pulling_route(&self, is_it: impl Fn(&PullSource) -> bool) -> Option<(Arc<RouteEntry>, PullSource)> {
        let routes = self.admission.routes();
        let route = routes.entries().iter().find(|route| route.config.from.pull.as_ref().is_some_and(&is_it))?;
        Some((Arc::clone(route), route.config.from.pull.as_ref()?.clone()))
    }

    /// Passes a message through the stored form, the security checks and translation, like a pulled one.
    async fn pulled_outcome(&self, message: &UserMessage, route: &RouteEntry, source: &PullSource) -> ExampleOutcome {
        let stored = message.to_packet().map_err(|error| error.to_string()).and_then(|packet| {
            let pulled =
                PulledPacket { origin: source.origin(), lookup_id: 1, arrived: message.user.sent_time, packet };
            StoredPacket::read(&pulled.to_frame()).map_err(|error| error.to_string())
        });
        let stored = match stored {
            Ok(stored) => stored,
            Err(why) => return ExampleOutcome::SetAside { why },
        };
        let checker = self.checker.on(Occasion::Pull { marks: AuthenticationFlags::default() });
        match self.check(&checker, stored.message(), route).await {
            Ok(marks) => self.translated(stored.message().clone(), route, marks, stored.pulled()),
            Err(NotAdmitted::Refused(rejection)) => ExampleOutcome::SetAside { why: rejection.to_string() },
            Err(NotAdmitted::Later(why)) => ExampleOutcome::Held { why },
        }
    }
}

/// No row has an acknowledgment class, because the bridge answers no sender of a pulled message.
fn admits(route: &RouteEntry, source: &PullSource, max_message: u32) -> Vec<ExplanationRow> {
    let from = &route.config.from;
    let authenticate = match from.authenticate {
        Authenticate::Required => "only signed messages from a sender that the bridge has verified",
        Authenticate::Optional => "signed or unsigned",
    };
    let expiry = match from.expiry {
        Expiry::Ignored => "expired messages too (from.ignore_expiry)",
        Expiry::Guarded | Expiry::Enforced => "the time to be received counts",
    };
    let quota = match from.acknowledge {
        Acknowledge::Confirmed => "none: unconfirmed messages stay on Windows".to_owned(),
        Acknowledge::Safe | Acknowledge::Stored => {
            format!("{} bytes; above that, messages stay on Windows", from.quota)
        }
    };
    let readers = if source.exclusive { "the bridge alone" } else { "others too, so the order is not kept" };
    let mut rows = vec![
        line("on Windows", "whatever the queue's own settings and access list admit"),
        line("authenticate", authenticate),
        line("senders", descriptions::senders(route).is),
    ];
    rows.extend(descriptions::trust(route));
    rows.extend([
        line("size", format!("packets of up to {max_message} bytes")),
        line("expiry", expiry),
        line("other messages", "are pulled, fail, and go where on_failure.refused says"),
        line("acknowledge", format!("Windows deletes a message {}", from.acknowledge.when())),
        line("quota", quota),
        line("readers", format!("{readers}; at most {} messages are locked at once", source.prefetch)),
    ]);
    rows
}
