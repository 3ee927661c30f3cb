//! Redacts message content from the failure reasons that are served over HTTP, which has no authentication.
//!
//! A label can appear in a reason as part of a routing key, an address or a group id. Brokers echo those escaped,
//! truncated, or in the response to another message, so searching for the label would miss it. Instead, all quoted text
//! is removed.

use crate::config::{Placeholder, Route};

const HIDDEN: &str = "…";

/// Returns the stored reason of a set-aside message, with its label and any body content redacted.
///
/// `route` is the queue's current route, which may have changed since the reason was stored.
pub(crate) fn conceal_stored(reason: &str, label: Option<&str>, route: Option<&Route>) -> String {
    let mut words = label.unwrap_or_default().split(|letter: char| !letter.is_alphanumeric());
    let may_have_label = route.is_some_and(addresses_by_content)
        || reason.contains('%')
        || words.any(|word| !word.is_empty() && reason.contains(word));
    let mut reason = if may_have_label { conceal(reason, route) } else { reason.to_owned() };
    conceal_body(&mut reason);
    reason
}

/// Redacts the reason of a failed body conversion, which may quote the body.
pub(crate) fn conceal_body(reason: &mut String) {
    if reason.contains("its body can't be converted") {
        *reason = conceal(reason, None);
    }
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

/// Redacts quoted text from a reason, except names of exchanges and virtual hosts, which never come from a message.
pub(crate) fn conceal(reason: &str, route: Option<&Route>) -> String {
    // A redirect of AMQP 1.0 names its address without quotes.
    let mut rest = reason.split_once(", address ").map_or(reason, |(before, _)| before);
    let mut shown = String::new();
    while let Some((before, after)) = rest.find(['"', '\'', '(']).and_then(|at| rest.split_at_checked(at)) {
        shown.push_str(before);
        let mut letters = after.chars();
        let (Some(mark), after) = (letters.next(), letters.as_str()) else { break };
        let is_fixed_name = shown.ends_with("exchange ") || shown.ends_with("vhost ");
        rest = after;
        match mark {
            // Connectors escape what they quote, so the closing quote is unambiguous.
            '"' => {
                let quoted;
                (quoted, rest) = split_at_closing_quote(after);
                let template = route.filter(|_| shown.ends_with("routing key "));
                let template = template.map(|route| (route.to.routing_key.to_string(), addresses_by_content(route)));
                let name = match &template {
                    _ if is_fixed_name => quoted,
                    Some((template, has_content)) if *has_content || template == quoted => template,
                    _ => HIDDEN,
                };
                shown.extend(["\"", name, "\""]);
            }
            '\'' if is_fixed_name && let Some((name, after)) = after.split_once('\'') => {
                shown.extend(["'", name, "'"]);
                rest = after;
            }
            // An apostrophe.
            '\'' if shown.ends_with(char::is_alphanumeric) => shown.push(mark),
            '(' if !ends_with_condition(&shown) => shown.push(mark),
            // The broker's own text is not escaped, so a label could fake its end. Redact all the rest.
            _ => return shown + HIDDEN,
        }
    }
    shown + rest
}

fn split_at_closing_quote(text: &str) -> (&str, &str) {
    let mut is_escaped = false;
    let is_closing = |letter| {
        let is_closing = letter == '"' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        is_closing
    };
    text.split_once(is_closing).unwrap_or((text, ""))
}

/// Whether an error condition of AMQP 1.0 comes last, as in `rejected: amqp:not-found `. Its description follows in parentheses.
fn ends_with_condition(text: &str) -> bool {
    text.trim_end().rsplit(' ').nth(1).is_some_and(|word| word.ends_with(':'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_redacted_whatever_they_contain() {
        for label in
            ["secret", "a\"secret", "a\\\", exchange \"secret", "a' in exchange 'secret", "a) secret", "secret\\"]
        {
            let key = format!("orders.{label}");
            for (reason, expected) in [
                (
                    format!("312 NO_ROUTE, exchange \"shop\", routing key {key:?}; it can't go on"),
                    "312 NO_ROUTE, exchange \"shop\", routing key \"…\"; it can't go on",
                ),
                (
                    format!("403 ACCESS_REFUSED - access to topic '{key}' in exchange 'shop' in vhost '/' refused"),
                    "403 ACCESS_REFUSED - access to topic …",
                ),
                (
                    format!("the broker closed the link to {key:?}: amqp:not-found (no queue {key}); create it"),
                    "the broker closed the link to \"…\": amqp:not-found …",
                ),
                (format!("cut short at \"orders.{}", label.escape_debug()), "cut short at \"…\""),
            ] {
                assert_eq!(conceal(&reason, None), expected);
                assert_eq!(conceal_stored(&reason, Some(label), None), expected);
            }
        }
    }

    #[test]
    fn a_reason_without_message_content_is_unchanged() {
        for reason in [
            "404 NOT_FOUND - no exchange 'shop' in vhost '/'; create the exchange in RabbitMQ, or set declare = true in the route",
            "the broker has confirmed nothing for 30 s (confirm_timeout)",
        ] {
            assert_eq!(conceal(reason, None), reason);
        }
        let reason = "312 NO_ROUTE, exchange \"\", routing key \"orders\"";
        assert_eq!(conceal_stored(reason, Some("Mr Smith"), None), reason);
    }

    #[test]
    fn body_fragments_are_redacted() {
        let reason = "its body can't be converted: its XML has the encoding \"secret\", which is unknown";
        assert_eq!(conceal_stored(reason, None, None), reason.replace("secret", HIDDEN));
    }
}
