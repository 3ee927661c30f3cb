use std::io;
use std::time::Duration;

use connector_api::{BrokerUri, Fault, FaultKind, QueueDeclaration};
use lapin::ErrorKind;
use lapin::protocol::{AMQPError, AMQPErrorKind, AMQPHardError, AMQPSoftError};
use mqbridge_tls::Advice;

use crate::login;

/// An error in a connector's configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// No address to connect to.
    #[error("uris is empty; set at least one broker URI")]
    NoUri,
    /// TLS files are set, but no URI uses TLS.
    #[error("tls files are set, but no URI begins with amqps://")]
    UnusedTls,
    /// Certificate login is requested without a client certificate or without TLS.
    #[error("auth_mechanism=external logs in by certificate: it needs an amqps:// URI, tls.cert_file and tls.key_file")]
    NoCertificateForLogin,
}

/// The reason why an outlet or inlet could not be opened on a connection.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OpenError {
    /// All channel numbers of the connection are in use.
    #[error("{NO_CHANNEL}")]
    Full,
    /// The connection has reached the channel limit learned when the broker closed the previous one.
    #[error("{NO_CHANNEL}")]
    Limited,
    /// The broker has not answered a request.
    #[error("{}", .0.reveal().reason)]
    Unanswered(Fault),
    /// Any other failure; retried after a delay.
    #[error("{0}")]
    Other(String),
}

impl OpenError {
    pub(crate) fn into_fault(self) -> Fault {
        match self {
            Self::Unanswered(fault) => fault,
            other => Fault::plain(FaultKind::Connection, other.to_string()),
        }
    }
}

impl From<lapin::Error> for OpenError {
    fn from(error: lapin::Error) -> Self {
        match error.kind() {
            ErrorKind::ChannelsLimitReached => Self::Full,
            _ if is_unanswered(&error) => Self::Unanswered(fault_of(&error)),
            _ => Self::Other(describe(&error)),
        }
    }
}

/// A request has reached its [time limit](crate::request_limit). It travels in lapin's error type.
#[derive(Debug, thiserror::Error)]
#[error("the broker has not answered {request} for {} s", limit.as_secs())]
pub(crate) struct Unanswered {
    pub(crate) request: &'static str,
    pub(crate) limit: Duration,
}

pub(crate) fn is_unanswered(error: &lapin::Error) -> bool {
    let ErrorKind::IOError(source) = error.kind() else { return false };
    source.get_ref().and_then(|inner| inner.downcast_ref::<Unanswered>()).is_some()
}

/// Returns whether a reply names a queue, as those of RabbitMQ 4 do, and it is not this one.
pub(crate) fn names_another_queue(reason: &str, queue: &str) -> bool {
    reason.contains(" queue '") && !reason.contains(&format!(" queue '{queue}'"))
}

/// Returns whether an exchange has the type of a declaration that the broker has refused, if the refusal shows that.
pub(crate) fn has_declared_type(error: &lapin::Error) -> Option<bool> {
    let reply = describe(error);
    // The type is compared first. RabbitMQ 3 closes the connection over a type that it does not know.
    let differs_elsewhere = reply.contains("inequivalent arg") && !reply.contains("inequivalent arg 'type'");
    (error.is_amqp_soft_error() || reply.contains("exchange type")).then_some(differs_elsewhere)
}

/// Returns whether the broker has closed a whole connection because it could not carry out a request on one channel.
pub(crate) fn is_failed_request(reason: &str) -> bool {
    ["541 INTERNAL_ERROR", "506 RESOURCE_ERROR", "540 NOT_IMPLEMENTED"].iter().any(|reply| reason.contains(reply))
}

/// The reason reported when the connection is lost while a channel is being opened.
pub(crate) const CONNECTION_LOST: &str = "connection lost";
const NO_CHANNEL: &str = "all channels of the connection are in use";
const GRANT_HOST: &str = "grant it with rabbitmqctl set_permissions -p, or correct the URI";

/// An allowance for the rest of the login's frame, mostly the client properties.
const LOGIN_OVERHEAD: usize = 700;
/// The default of `initial_frame_max` before RabbitMQ 4.1.
const LOWEST_LOGIN_LIMIT: usize = 4096;

/// The error of one connection attempt. The message names the peer and the remedy.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    #[error("{peer}: the host name can't be resolved ({source}); check the spelling and the DNS settings")]
    Resolve { peer: String, source: io::Error },
    #[error("{peer} refuses connections; check that the broker is running and listens on this port")]
    Refused { peer: String },
    #[error("{peer} can't be reached: {source}")]
    Unreachable { peer: String, source: io::Error },
    #[error("{peer}: no answer to {stage} within {} s; the broker may be overloaded, or another service may be \
         listening on this port", limit.as_secs_f32())]
    Silent { peer: String, stage: ConnectStage, limit: Duration },
    #[error("{peer} does not complete the AMQP handshake; {remedy}")]
    ManagementPort { peer: String, remedy: &'static str },
    #[error(transparent)]
    Certificates(#[from] mqbridge_tls::TlsError),
    #[error("the certificates can't be loaded: {0}")]
    LoadAborted(#[from] tokio::task::JoinError),
    #[error("{peer}: TLS failed: {}; {} ({reason})", advice.cause, advice.remedy)]
    Tls { peer: String, reason: String, advice: Advice },
    #[error(
        "{peer} refuses the login; check the user name and password in the URI, and the user's permissions \
         ({reason})"
    )]
    Login { peer: String, reason: String, remedy: &'static str },
    #[error(
        "{peer} does not accept login by certificate ({reason}); enable rabbitmq_auth_mechanism_ssl on the \
         broker, add EXTERNAL to its auth_mechanisms, and use a certificate that names an existing user"
    )]
    CertificateLogin { peer: String, reason: String },
    #[error("{peer} has no virtual host {name:?} for this user; the default one is written /%2f in the URI ({reason})")]
    VirtualHost { peer: String, name: String, reason: String },
    #[error("{peer} denies this user access to virtual host {name:?}; {GRANT_HOST} ({reason})")]
    VirtualHostDenied { peer: String, name: String, reason: String },
    #[error(
        "{peer} has reached a connection limit ({reason}); close other connections, or raise the limit of the \
         user, the virtual host or the node"
    )]
    Limit { peer: String, reason: String },
    #[error("{peer} aborted the AMQP handshake ({reason}); {hint}")]
    Handshake { peer: String, reason: String, hint: &'static str },
    #[error("{}", long_password(peer, *length).reveal().reason)]
    LongPassword { peer: String, length: usize },
    #[error("the connector has no URI")]
    NoUri,
    #[error("{peer}: {reason}")]
    Other { peer: String, reason: String },
}

/// The stage that a connection attempt had reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectStage {
    Resolving,
    Connecting,
    Tls,
    Handshake,
}

impl std::fmt::Display for ConnectStage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Resolving => "the host name lookup",
            Self::Connecting => "the TCP connection",
            Self::Tls => "the TLS handshake",
            Self::Handshake => "the AMQP handshake",
        })
    }
}

impl ConnectError {
    pub(crate) fn from_connect(peer: &str, source: io::Error) -> Self {
        let peer = peer.to_owned();
        match source.kind() {
            io::ErrorKind::ConnectionRefused => Self::Refused { peer },
            _ => Self::Unreachable { peer, source },
        }
    }

    pub(crate) fn from_tls(peer: &str, source: &io::Error) -> Self {
        let advice = Advice::of_handshake(source, peer, "tls");
        Self::Tls { peer: peer.to_owned(), reason: source.to_string(), advice }
    }

    /// Corrects the error of a port that has accepted the connection, and probably speaks HTTP.
    pub(crate) fn at_port_of(self, uri: &BrokerUri) -> Self {
        match (self, uri.management_port_remedy()) {
            (
                Self::Silent { peer, stage: ConnectStage::Tls | ConnectStage::Handshake, .. }
                | Self::Tls { peer, .. }
                | Self::Handshake { peer, .. },
                Some(remedy),
            ) => Self::ManagementPort { peer, remedy },
            (other, _) => other,
        }
    }

    /// Corrects the error of a handshake in which RabbitMQ has introduced itself. It hangs up without a reason on a login
    /// that exceeds its limit, and does not tell that limit.
    pub(crate) fn after_greeting(self, uri: &BrokerUri) -> Self {
        let length = uri.password().map_or(0, |password| password.expose().len());
        match self {
            Self::Handshake { peer, .. } if length + LOGIN_OVERHEAD > LOWEST_LOGIN_LIMIT => {
                Self::LongPassword { peer, length }
            }
            other => other,
        }
    }

    /// Classifies lapin's error from the AMQP handshake. `with_certificate` is whether a client certificate was
    /// presented.
    pub(crate) fn from_handshake(uri: &BrokerUri, with_certificate: bool, error: &lapin::Error) -> Self {
        let (peer, reason) = (uri.endpoint(), describe(error));
        match error.kind() {
            ErrorKind::ProtocolError(refusal) => match refusal.kind() {
                AMQPErrorKind::Soft(AMQPSoftError::ACCESSREFUSED) if login::is_by_certificate(uri) => {
                    Self::CertificateLogin { peer, reason }
                }
                AMQPErrorKind::Soft(AMQPSoftError::ACCESSREFUSED) => {
                    Self::Login { peer, reason, remedy: login::remedy(uri) }
                }
                // This reply code has several causes, so match on the text.
                AMQPErrorKind::Hard(AMQPHardError::NOTALLOWED) if reason.contains("limit") => {
                    Self::Limit { peer, reason }
                }
                AMQPErrorKind::Hard(AMQPHardError::NOTALLOWED) if reason.contains("frame_max") => {
                    Self::Other { peer, reason }
                }
                AMQPErrorKind::Hard(AMQPHardError::NOTALLOWED) if reason.contains("refused for") => {
                    Self::VirtualHostDenied { peer, name: uri.virtual_host().to_owned(), reason }
                }
                AMQPErrorKind::Hard(AMQPHardError::NOTALLOWED | AMQPHardError::INVALIDPATH) => {
                    Self::VirtualHost { peer, name: uri.virtual_host().to_owned(), reason }
                }
                _ => Self::Other { peer, reason },
            },
            ErrorKind::IOError(source) if let Some(advice) = Advice::of_stream(source, &peer, "tls") => {
                Self::Tls { peer, reason, advice }
            }
            // RabbitMQ closes the connection when it does not know the mechanism.
            ErrorKind::IOError(_) if login::is_by_certificate(uri) => Self::CertificateLogin { peer, reason },
            ErrorKind::IOError(_) | ErrorKind::ParsingError(_) | ErrorKind::InvalidProtocolVersion(_) => {
                // The TLS alert that gives the cause is often lost when the connection closes.
                let hint = match (uri.is_tls(), with_certificate) {
                    (true, false) => "set tls.cert_file and tls.key_file if the broker requires a client certificate",
                    (true, true) => {
                        "use a tls.cert_file from a CA that the broker trusts, and check that this port serves AMQP 0-9-1"
                    }
                    (false, _) => {
                        "use a port that serves AMQP 0-9-1 without TLS, usually 5672, or write amqps:// if this one expects TLS"
                    }
                };
                Self::Handshake { peer, reason, hint }
            }
            _ => Self::Other { peer, reason },
        }
    }
}

impl From<ConnectError> for Fault {
    fn from(error: ConnectError) -> Self {
        use ConnectError as Error;
        use FaultKind::{Connection, Login, Permission};
        let fault = match &error {
            Error::Resolve { peer, .. } | Error::Silent { peer, stage: ConnectStage::Resolving, .. } => Self::new(
                Connection,
                format!("cannot resolve the host of {peer}"),
                "check the name servers, and the name in the URI",
            ),
            Error::Refused { peer } => {
                Self::new(Connection, format!("{peer} refuses connections"), "start the broker, or correct its URI")
            }
            Error::Silent { peer, stage, .. } => Self::new(
                Connection,
                format!("{peer} does not answer {stage}"),
                "check the broker's load, and the port in the URI",
            ),
            Error::ManagementPort { peer, remedy } => {
                Self::new(Connection, format!("{peer} does not complete the AMQP handshake"), *remedy)
            }
            Error::Certificates(error) => {
                let Advice { cause, remedy, .. } = Advice::of_files(error, "tls");
                Self::new(Connection, cause, remedy)
            }
            Error::Tls { advice, .. } => Self::new(Connection, &advice.cause, &advice.remedy),
            Error::Login { peer, remedy, .. } => Self::new(Login, format!("{peer} refuses the login"), *remedy),
            Error::CertificateLogin { peer, .. } => Self::new(
                Login,
                format!("{peer} does not accept login by certificate"),
                "enable rabbitmq_auth_mechanism_ssl on the broker, add EXTERNAL to its auth_mechanisms, and use a \
                 certificate that names an existing user",
            ),
            Error::VirtualHost { name, .. } => {
                let remedy = if name.is_empty() {
                    "end the URI with /%2f for the default one"
                } else {
                    "create it, or correct the URI"
                };
                Self::new(Connection, format!("the broker has no virtual host {name:?}"), remedy)
            }
            Error::VirtualHostDenied { name, .. } => {
                Self::new(Permission, format!("no access to virtual host {name:?}"), GRANT_HOST)
            }
            Error::Limit { peer, .. } => Self::new(
                Connection,
                format!("{peer} has reached a connection limit"),
                "close other connections, or raise the limit of the user, the virtual host or the node",
            ),
            Error::Handshake { peer, hint, .. } => {
                Self::new(Connection, format!("{peer} aborts the AMQP handshake"), *hint)
            }
            Error::LongPassword { peer, length } => long_password(peer, *length),
            Error::Unreachable { .. } | Error::LoadAborted(_) | Error::NoUri | Error::Other { .. } => {
                Self::plain(Connection, error.to_string())
            }
        };
        fault.because(error)
    }
}

fn long_password(peer: &str, length: usize) -> Fault {
    let enough = (length + LOGIN_OVERHEAD).next_power_of_two();
    // Not `Login`, for which the reporter would blame a token's audience or signing key.
    Fault::new(
        FaultKind::Connection,
        format!("{peer} aborts the login, probably because the password has {length} bytes"),
        format!(
            "shorten it, or set initial_frame_max = {enough} in rabbitmq.conf; the default is 8192, or \
             {LOWEST_LOGIN_LIMIT} before RabbitMQ 4.1"
        ),
    )
}

/// Returns the fault of a channel that has closed for no known reason.
pub(crate) fn closed_channel() -> Fault {
    Fault::new(FaultKind::Other, "the channel is closed", "see the broker's log; the route opens another by itself")
}

/// Classifies the error that has closed a channel or an established connection.
pub(crate) fn fault_of(error: &lapin::Error) -> Fault {
    let reason = describe(error);
    if is_unanswered(error) {
        let remedy =
            "check the broker's load and log, and the state of the route's queue; the route tries again by itself";
        return Fault::new(FaultKind::Other, reason, remedy);
    }
    let ErrorKind::ProtocolError(refusal) = error.kind() else { return Fault::plain(FaultKind::Connection, reason) };
    let text = refusal.get_message().as_str();
    let named = |before| Some(text.strip_prefix(before)?.split_once(" in vhost")?.0);
    let fault = if let Some(name) = named("NOT_FOUND - no exchange ") {
        Fault::new(FaultKind::Other, format!("the broker has no exchange {name}"), "create it, or correct to.exchange")
    } else if let Some(name) = named("NOT_FOUND - no queue ") {
        let fault =
            Fault::new(FaultKind::Other, format!("the broker has no queue {name}"), "create it, or correct from.queue");
        fault.edit(|it| it.effect = Some("the broker may drop what is published for it".to_owned()))
    } else if text.starts_with("PRECONDITION_FAILED - message size") {
        Fault::new(FaultKind::Other, "a message is too large for the broker", "raise max_message_size in rabbitmq.conf")
    } else if let Some(access) = named("ACCESS_REFUSED - ").filter(|_| text.contains("refused")) {
        if is_about_message(error) {
            let denied = |access: &str| {
                Fault::new(
                    FaultKind::Permission,
                    format!("the broker denies {access}"),
                    "grant it with rabbitmqctl set_topic_permissions",
                )
            };
            return Fault::quoting(access, |access| Fault::quoting(&reason, |reason| denied(access).because(reason)));
        }
        Fault::new(
            FaultKind::Permission,
            format!("the broker denies {access}"),
            "grant it with rabbitmqctl set_permissions",
        )
    } else {
        let kind = if error.is_amqp_soft_error() { FaultKind::Other } else { FaultKind::Connection };
        return Fault::unclassified(&reason).of_kind(kind);
    };
    fault.because(reason)
}

/// Returns the broker's or the operating system's error text, without lapin's wrapping.
pub(crate) fn describe(error: &lapin::Error) -> String {
    match error.kind() {
        ErrorKind::ProtocolError(refusal) => match what_is_missing(error) {
            Some(what) => format!("{}; create the {what} in RabbitMQ{}", reply(refusal), QueueDeclaration::ADVICE),
            None => reply(refusal),
        },
        // lapin reports the end of the stream this way.
        ErrorKind::IOError(source) if source.kind() == io::ErrorKind::ConnectionAborted => {
            "the broker closed the connection".to_owned()
        }
        ErrorKind::IOError(source) => source.to_string(),
        ErrorKind::MissingHeartbeatError => "no heartbeat from the broker for twice the negotiated interval".to_owned(),
        _ => error.to_string(),
    }
}

/// Returns the cause, without a remedy, if the error is about a missing exchange or queue.
pub(crate) fn absence(error: &lapin::Error) -> Option<String> {
    let ErrorKind::ProtocolError(refusal) = error.kind() else { return None };
    what_is_missing(error).map(|_| reply(refusal))
}

fn what_is_missing(error: &lapin::Error) -> Option<&'static str> {
    let ErrorKind::ProtocolError(refusal) = error.kind() else { return None };
    ["exchange", "queue"]
        .into_iter()
        .find(|what| refusal.get_message().as_str().contains(&format!("NOT_FOUND - no {what} ")))
}

fn reply(refusal: &AMQPError) -> String {
    format!("{} {}", refusal.get_id(), without_user(refusal.get_message().as_str()))
}

/// Removes the user name from a reply text such as `refused for user 'NAME'`. The name comes from the URI's
/// credentials, and in a misparsed URI it may be part of the password.
fn without_user(text: &str) -> String {
    const BEFORE: &str = "user '";
    match text.split_once(BEFORE) {
        // The name may itself contain a quote.
        Some((before, rest)) => {
            let after = rest.rsplit_once('\'').map_or("", |(_, after)| after);
            format!("{before}this user{after}")
        }
        None => text.to_owned(),
    }
}

/// Returns whether the broker may have closed the channel because of a single message: it is too large, or its routing
/// key is not permitted. A missing exchange or exchange permission affects all messages.
pub(crate) fn is_about_message(error: &lapin::Error) -> bool {
    let ErrorKind::ProtocolError(refusal) = error.kind() else { return false };
    match refusal.kind() {
        AMQPErrorKind::Soft(AMQPSoftError::PRECONDITIONFAILED | AMQPSoftError::CONTENTTOOLARGE) => true,
        AMQPErrorKind::Soft(AMQPSoftError::ACCESSREFUSED) => refusal.get_message().as_str().contains("access to topic"),
        _ => false,
    }
}

/// Returns whether the error is only a consequence of an earlier failure.
pub(crate) fn is_follow_on_error(error: &lapin::Error) -> bool {
    use ErrorKind::{InvalidChannel, InvalidChannelState, InvalidConnectionState};
    matches!(error.kind(), InvalidChannel(_) | InvalidChannelState(..) | InvalidConnectionState(_))
}

/// Returns whether the broker has refused a reader for lack of a replica. Its reply code and words depend on the version.
pub(crate) fn lacks_replica(reason: &str) -> bool {
    reason.contains("replica on the local node")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_password_is_blamed_for_an_aborted_login() {
        let words = |length: usize| {
            let uri: BrokerUri = format!("amqp://user:{}@broker", "x".repeat(length)).parse().unwrap();
            let error = ConnectError::Handshake { peer: uri.endpoint(), reason: String::new(), hint: "hint" };
            Fault::from(error.after_greeting(&uri)).reveal().to_string()
        };
        assert_eq!(words(2000), "broker:5672 aborts the AMQP handshake -> hint");
        assert!(words(3900).contains("initial_frame_max = 8192"));
        assert_eq!(
            words(9000),
            "broker:5672 aborts the login, probably because the password has 9000 bytes -> shorten it, or set \
             initial_frame_max = 16384 in rabbitmq.conf; the default is 8192, or 4096 before RabbitMQ 4.1"
        );
    }

    #[test]
    fn the_user_name_is_removed_from_broker_errors() {
        for (text, expected) in [
            (
                "access to vhost '/' refused for user 'alice': limit (1)",
                "access to vhost '/' refused for this user: limit (1)",
            ),
            ("no queue 'x' in vhost '/'", "no queue 'x' in vhost '/'"),
            ("access to queue 'x' refused for user 'o'brien'", "access to queue 'x' refused for this user"),
            ("cut: user 'ali", "cut: this user"),
        ] {
            assert_eq!(without_user(text), expected);
        }
    }

    #[test]
    fn a_missing_replica_is_recognised_in_the_words_of_rabbitmq_3_and_4() {
        assert!(lacks_replica("does not have a replica on the local node"));
        assert!(lacks_replica("does not have a running replica on the local node"));
        assert!(!lacks_replica("no queue 'q' in vhost '/'"));
    }
}
