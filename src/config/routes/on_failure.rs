//! `[on_failure]` of a route from MSMQ.

use super::shared::Shared;
use crate::config::names::queue_name;
use crate::config::names::routing_key::RoutingKeyTemplate;
use crate::config::reading::raw::Section;
use crate::text::Quoted;

/// `on_failure.refused`: where a message goes that can't be forwarded, so that the next one proceeds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FailureDestination {
    /// The message becomes a dead letter, and its sender is notified.
    DeadLetter,
    /// The message moves to this sub-queue of its queue. Its sender is not notified.
    SubQueue(String),
    /// The message's packet is published to this exchange, and its sender is notified.
    Exchange(String),
}

impl FailureDestination {
    /// The sub-queue for refused messages if no other destination is configured or accepts them.
    pub(crate) const FAILED: &str = "failed";
}

/// `on_failure.unroutable`: what happens to a message that the broker can't route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unroutable {
    /// The route waits and retries, so no message is lost or overtaken.
    Retry,
    /// The route retries, but the message fails once the broker takes other routing keys. This is the default for a key
    /// that depends on the message.
    RetryUntilOthersPass,
    /// The message is dropped and counted.
    Drop,
    /// The message is set aside and the next one proceeds.
    SetAside(FailureDestination),
}

/// Reads `[on_failure]`.
pub(super) fn read_on_failure(
    section: &Section<'_>,
    is_confirmed: bool,
    routing_key: Option<&RoutingKeyTemplate>,
    shared: Shared,
) -> (FailureDestination, Unroutable) {
    let is_for_replies = routing_key.is_some_and(RoutingKeyTemplate::is_reply_to);
    let refused = section.text("refused");
    let refused = refused.and_then(|text| section.parsed("refused", &text, |text| aside(text, "")));
    let unroutable = section.text("unroutable");
    let unroutable = unroutable.and_then(|text| {
        section.parsed("unroutable", &text, |text| match text {
            "retry" => Ok(Unroutable::Retry),
            "drop" => Ok(Unroutable::Drop),
            other => aside(other, "\"retry\", \"drop\", ").map(Unroutable::SetAside),
        })
    });
    if is_for_replies && unroutable.as_ref().is_some_and(|it| it.value == Unroutable::Retry) {
        let text =
            "with {reply_to}, one requester that has gone would block all replies; remove this key, or write \"drop\"";
        section.key_error("unroutable", text.to_owned());
    }
    if is_confirmed {
        const REMEDY: &str =
            "acknowledge = \"confirmed\" needs a place in the broker for such messages; write \"exchange:NAME\"";
        if !section.has("refused") && !shared.is_set() {
            section.missing("refused", REMEDY);
        }
        if refused.as_ref().is_some_and(|it| !matches!(it.value, FailureDestination::Exchange(_))) {
            section.key_error("refused", REMEDY.to_owned());
        }
        if unroutable.as_ref().is_some_and(|it| {
            !matches!(it.value, Unroutable::Drop | Unroutable::SetAside(FailureDestination::Exchange(_)))
        }) {
            section.key_error(
                "unroutable",
                format!("{REMEDY} or \"drop\", or remove the key to use the exchange of refused"),
            );
        }
    }
    section.finish();
    let refused = refused.map(|refused| refused.value).or_else(|| shared.refused());
    let refused = refused.unwrap_or_else(|| FailureDestination::SubQueue(FailureDestination::FAILED.to_owned()));
    let default = if is_confirmed || is_for_replies {
        Unroutable::SetAside(refused.clone())
    } else if routing_key.is_some_and(RoutingKeyTemplate::depends_on_message) {
        Unroutable::RetryUntilOthersPass
    } else {
        Unroutable::Retry
    };
    (refused, unroutable.map_or(default, |unroutable| unroutable.value))
}

/// Parses `"dead-letter"`, `"exchange:NAME"` or a sub-queue name with its semicolon. `others` lists further valid
/// values for the error message.
fn aside(text: &str, others: &str) -> Result<FailureDestination, String> {
    if text == "dead-letter" {
        return Ok(FailureDestination::DeadLetter);
    }
    if let Some(name) = text.strip_prefix("exchange:") {
        // The default exchange would put raw packets into the queue with the route's name, which often holds its normal
        // messages.
        if name.is_empty() || name.len() > 255 || name.trim() != name {
            return Err(format!(
                "{} needs a name of 1 to 255 bytes after the colon, without spaces around it",
                Quoted(text)
            ));
        }
        return Ok(FailureDestination::Exchange(name.to_owned()));
    }
    let Some(name) = text.strip_prefix(';') else {
        return Err(format!(
            "{} is not {others}\"dead-letter\", \"exchange:NAME\" or the name of a sub-queue such as \";failed\"",
            Quoted(text)
        ));
    };
    queue_name::check_sub_queue(name).map_err(|why| format!("{} can't be a sub-queue: {why}", Quoted(text)))?;
    Ok(FailureDestination::SubQueue(name.to_lowercase()))
}
