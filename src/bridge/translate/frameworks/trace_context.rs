//! W3C trace context. `NServiceBus` uses the standard headers; Rebus and `MassTransit` have their own name for
//! `traceparent`.

use serde::Deserialize;

use super::FrameworkHeaders;
use super::dialect::Dialect;

const TRACEPARENT: &str = "traceparent";

const fn own_header(dialect: Dialect) -> Option<&'static str> {
    match dialect {
        Dialect::NServiceBus => None,
        // Despite its name, Rebus.OpenTelemetry stores the ID of the parent activity here.
        Dialect::Rebus => Some("rbs-ot-tracestate"),
        Dialect::MassTransit => Some("MT-Activity-Id"),
    }
}

/// Adds `traceparent` from the framework's header.
pub(super) fn add_standard_header(dialect: Dialect, headers: &mut FrameworkHeaders) {
    if let Some(parent) = own_header(dialect).and_then(|own| parent_in(headers, own)) {
        headers.complete(TRACEPARENT, &parent);
    }
}

/// Adds the framework's header from `traceparent`. `before` has the headers that the message was published with: a
/// consumer that has changed only `traceparent` leaves the framework's header stale.
pub(super) fn add_own_header(dialect: Dialect, headers: &mut FrameworkHeaders, before: &FrameworkHeaders) {
    let Some((own, parent)) = own_header(dialect).zip(parent_in(headers, TRACEPARENT)) else { return };
    if headers.get(own) == before.get(own) && before.get(TRACEPARENT) != Some(&parent) {
        headers.set(own, parent);
    } else {
        headers.complete(own, &parent);
    }
}

/// Returns a header's value if it has the W3C form, unlike the hierarchical IDs of the .NET Framework.
fn parent_in(headers: &FrameworkHeaders, key: &str) -> Option<String> {
    let is_w3c = |value: &&str| {
        value.split('-').map(str::len).eq([2, 32, 16, 2])
            && value.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit())
    };
    headers.get(key).filter(is_w3c).map(str::to_owned)
}

/// Reads the trace context from an extension in the form that `to.carry_headers` writes.
pub(super) fn carried(extension: &[u8]) -> Option<FrameworkHeaders> {
    #[derive(Deserialize)]
    struct Carried {
        headers: Context,
    }
    #[derive(Deserialize)]
    struct Context {
        traceparent: String,
        tracestate: Option<String>,
        baggage: Option<String>,
    }
    let text = super::content(extension).filter(|text| text.starts_with(b"{"))?;
    let Context { traceparent, tracestate, baggage } =
        Carried::deserialize(&mut serde_json::Deserializer::from_slice(text)).ok()?.headers;
    let all = [(TRACEPARENT, Some(traceparent)), ("tracestate", tracestate), ("baggage", baggage)];
    Some(all.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect())
}
