//! Turns the reason of a failure into a short cause and a remedy.
//!
//! Connectors report reasons as text, by convention `CAUSE; REMEDY`. The common ones are reworded here, so that cause,
//! effect and remedy fit into the first 200 characters of a log line. The problem keeps the whole reason as well.

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Diagnosis {
    pub(super) cause: String,
    /// Replaces the usual effect on messages.
    pub(super) effect: Option<String>,
    pub(super) remedy: String,
}

const STORE_FULL: &str = "the store has reached [store] quota";

impl Diagnosis {
    fn new(cause: impl Into<String>, remedy: &str) -> Self {
        Self { cause: cause.into(), effect: None, remedy: remedy.to_owned() }
    }

    /// Splits `CAUSE, so EFFECT; REMEDY`, and leaves out the details in parentheses.
    pub(super) fn of(reason: &str, default_remedy: &str) -> Self {
        let (cause, remedy) = reason.split_once("; ").unwrap_or((reason, default_remedy));
        let (cause, effect) = cause.split_once(", so ").map_or((cause, None), |(cause, effect)| (cause, Some(effect)));
        Self { effect: effect.map(str::to_owned), ..Self::new(without_details(cause), remedy) }
    }

    /// Explains why a connector is not connected.
    pub(super) fn of_connection(reason: &str) -> Self {
        let peer = reason.split(' ').next().unwrap_or_default().trim_end_matches(':');
        let has = |words: &[&str]| words.iter().any(|word| reason.contains(word));
        if has(&["UnknownIssuer", "BadSignature"]) {
            Self::new(format!("the certificate of {peer} is not trusted"), "set tls.ca_file to its CA's file")
        } else if has(&["not valid for name", "NotValidForName"]) {
            Self::new(format!("the certificate of {peer} is for another host"), "use its host name in the URI")
        } else if has(&["TLS failed"]) && has(&["xpired", "NotValidYet", "not valid yet"]) {
            Self::new(format!("the certificate of {peer} is out of date"), "renew it, or correct this machine's clock")
        } else if has(&["TLS failed"]) {
            Self::new(format!("TLS with {peer} fails"), reason.rsplit("; ").next().unwrap_or_default())
        } else if has(&["refuses the login"]) {
            Self::new(format!("{peer} refuses the login"), "correct the user name and password")
        } else if has(&["refuses connections"]) {
            Self::new(format!("{peer} refuses connections"), "start the broker, or correct its URI")
        } else if has(&["the host name can't be resolved"]) {
            Self::new(format!("the host of {peer} is unknown"), "correct the name in the URI, or DNS")
        } else if let Some(name) = between(reason, "has no virtual host ", " for this user") {
            Self::new(format!("no access to virtual host {name}"), "create it, grant access, or correct the URI")
        } else {
            let found = Self::of(reason, "check the broker and the network; the bridge reconnects by itself");
            Self { remedy: without_details(&found.remedy), ..found }
        }
    }

    /// Explains why a route can't publish, consume or store.
    pub(super) fn of_route(reason: &str) -> Self {
        let address = || reason.find("exchange \"").and_then(|start| reason.get(start..)).unwrap_or("its address");
        if reason.starts_with("the same messages went back") {
            // The cause in its parentheses may have separators of its own.
            Self::of(&without_details(reason), "")
        } else if let Some(name) = between(reason, "NOT_FOUND - no exchange ", " in vhost") {
            Self::new(format!("the broker has no exchange {name}"), "create it, or correct to.exchange")
        } else if let Some(name) = between(reason, "NOT_FOUND - no queue ", " in vhost") {
            let effect = Some("the broker may drop what is published for it".to_owned());
            Self { effect, ..Self::new(format!("the broker has no queue {name}"), "create it, or correct from.queue") }
        } else if let Some(access) =
            between(reason, "ACCESS_REFUSED - ", " in vhost").filter(|_| reason.contains("refused"))
        {
            Self::new(format!("the broker denies {access}"), "grant it with rabbitmqctl set_permissions")
        } else if reason.contains("312 NO_ROUTE") {
            Self::new(format!("no queue matches {}", address()), "bind a queue, or correct to.routing_key")
        } else if reason.starts_with("negative confirm") {
            let remedy = format!(
                "let its consumers catch up, or raise its limit; start broker nodes that are down; it is bound to {}",
                address()
            );
            Self::new("a queue in the broker is full or has no leader", &remedy)
        } else if reason.contains("neither confirmed nor refused") {
            Self::new("the broker confirms nothing", "check its disk, and the leaders of its quorum queues")
        } else if reason.starts_with(STORE_FULL) || reason.starts_with("the store is full") {
            let effect = Some("senders keep new messages".to_owned());
            Self { effect, ..Self::new(STORE_FULL, "mqbridge queue list shows what fills it; free it or raise it") }
        } else if reason.starts_with("the outgoing queue is full") {
            Self::new("the outgoing queue is full", "find out why the destination is slow, or raise to.quota")
        } else if let Some(reason) = destination_reason(reason) {
            Self::of_destination(reason)
        } else {
            Self::of(reason, "see \"On the side of RabbitMQ\" in the troubleshooting guide")
        }
    }

    /// Explains why a route can't read its queue on Windows.
    pub(super) fn of_pulling(reason: &str) -> Self {
        // The reason begins with `HOST port PORT, STEP: `.
        let Some((host, rest)) = reason.split_once(" port ").filter(|(host, _)| !host.contains(' ')) else {
            return Self::of(reason, "check the machine and its Message Queuing service");
        };
        let error = rest.split_once(": ").map_or(rest, |(_, error)| error);
        if error.starts_with("login refused") {
            let section = between(error, "in [machines.", "]").unwrap_or("NAME");
            Self::new(
                format!("{host} refuses the login"),
                &format!("correct the user and password in [machines.{section}]"),
            )
        } else if error.starts_with("access denied") {
            Self::new(
                format!("{host} denies access to the queue"),
                "grant the account Receive Message and Peek Message",
            )
        } else if error.starts_with("Message Queuing is not running") {
            Self::new(format!("Message Queuing is not running on {host}"), "start that service")
        } else if error.starts_with("cannot ") {
            Self::new(error.split(": ").next().unwrap_or(error), "check the machine and its firewall")
        } else {
            let found = Self::of(error, "check the machine and its Message Queuing service");
            Self { cause: format!("{host}: {}", found.cause), ..found }
        }
    }

    /// Explains why messages can't be sent to a machine.
    pub(super) fn of_destination(reason: &str) -> Self {
        let found = Self::of(reason, "check the machine, its Message Queuing service and TCP port 1801");
        // The address may be followed by the system's error.
        let cause = found.cause.split(": ").next().unwrap_or_default();
        if reason.contains("Connection refused") && !cause.contains(":1801") {
            Self::new(cause, "start the machine and its Message Queuing service, or correct its port in [addresses]")
        } else if reason.contains("Connection refused") {
            Self::new(cause, "start the machine and its Message Queuing service")
        } else if reason.starts_with("cannot connect") {
            Self::new(cause, "check that the machine runs and allows TCP port 1801")
        } else if reason.starts_with("cannot resolve") {
            Self::new(cause, "correct the name, or add it to DNS or [addresses]")
        } else {
            found
        }
    }
}

/// Returns why a route's destination is unreachable, if that is why the route fails.
pub(super) fn destination_reason(reason: &str) -> Option<&str> {
    reason.strip_prefix("the destination is unreachable, and messages stay in the broker: ")
}

fn between<'a>(text: &'a str, before: &str, after: &str) -> Option<&'a str> {
    Some(text.split_once(before)?.1.split_once(after)?.0)
}

/// Removes everything from the first opening to the last closing parenthesis.
fn without_details(text: &str) -> String {
    let parts = text.split_once(" (").and_then(|(before, rest)| Some((before, rest.rsplit_once(')')?.1)));
    parts.map_or_else(|| text.to_owned(), |(before, after)| [before, after].concat())
}
