use std::io;
use std::time::Duration;

use connector_api::{BrokerUri, QueueDeclaration};
use lapin::ErrorKind;
use lapin::protocol::{AMQPErrorKind, AMQPHardError, AMQPSoftError};

use crate::login;

/// An error in a connector's configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// No address to connect to.
    #[error("uris is empty; set at least one broker URI")]
    NoUri,
    /// A client certificate is set without its key, or a key without its certificate.
    #[error("tls.cert_file and tls.key_file belong together: set both or none")]
    HalfIdentity,
    /// TLS files are set, but no URI uses TLS.
    #[error("tls files are set, but no URI begins with amqps://")]
    UnusedTls,
    /// Certificate login is requested without a client certificate or without TLS.
    #[error("auth_mechanism=external logs in by certificate: it needs an amqps:// URI, tls.cert_file and tls.key_file")]
    NoCertificateForLogin,
}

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
    #[error(transparent)]
    Certificates(#[from] mqbridge_tls::TlsError),
    #[error("the certificates can't be loaded: {0}")]
    LoadAborted(#[from] tokio::task::JoinError),
    #[error("{peer}: TLS failed: {reason}; {remedy}")]
    Tls { peer: String, reason: String, remedy: &'static str },
    #[error(
        "{peer} refuses the login; check the user name and password in the URI, and the user's permissions \
         ({reason})"
    )]
    Login { peer: String, reason: String },
    #[error(
        "{peer} does not accept login by certificate ({reason}); enable rabbitmq_auth_mechanism_ssl on the \
         broker, add EXTERNAL to its auth_mechanisms, and use a certificate that names an existing user"
    )]
    CertificateLogin { peer: String, reason: String },
    #[error("{peer} has no virtual host {name:?} for this user; the default one is written /%2f in the URI ({reason})")]
    VirtualHost { peer: String, name: String, reason: String },
    #[error(
        "{peer} has reached a connection limit ({reason}); close other connections, or raise the limit of the \
         user, the virtual host or the node"
    )]
    Limit { peer: String, reason: String },
    #[error("{peer} aborted the AMQP handshake ({reason}); {hint}")]
    Handshake { peer: String, reason: String, hint: &'static str },
    #[error("the connector has no URI")]
    NoUri,
    #[error("{error}; {reload}")]
    Outdated { error: Box<Self>, reload: connector_api::ReloadError },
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
        let reason = source.to_string();
        let remedy = if reason.contains("UnknownIssuer") || reason.contains("BadSignature") {
            "tls.ca_file does not contain the CA that signed the broker's certificate"
        } else if reason.contains("not valid for name") || reason.contains("NotValidForName") {
            "the certificate is for another host: use its name in the URI"
        } else if reason.contains("Expired") || reason.contains("NotValidYet") {
            "check the certificate's dates and this machine's clock"
        } else if reason.contains("InvalidContentType") || reason.contains("corrupt message") {
            "check that this is the broker's TLS port"
        } else {
            "check tls.ca_file, the host name in the URI, and the port"
        };
        Self::Tls { peer: peer.to_owned(), reason, remedy }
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
                AMQPErrorKind::Soft(AMQPSoftError::ACCESSREFUSED) => Self::Login { peer, reason },
                // This reply code has several causes, so match on the text.
                AMQPErrorKind::Hard(AMQPHardError::NOTALLOWED) if reason.contains("limit") => {
                    Self::Limit { peer, reason }
                }
                AMQPErrorKind::Hard(AMQPHardError::NOTALLOWED) if reason.contains("frame_max") => {
                    Self::Other { peer, reason }
                }
                AMQPErrorKind::Hard(AMQPHardError::NOTALLOWED | AMQPHardError::INVALIDPATH) => {
                    Self::VirtualHost { peer, name: uri.virtual_host().to_owned(), reason }
                }
                _ => Self::Other { peer, reason },
            },
            ErrorKind::IOError(source) if source.to_string().contains("CertificateRequired") => {
                let remedy = "the broker asks for a client certificate: set tls.cert_file and tls.key_file";
                Self::Tls { peer, reason: source.to_string(), remedy }
            }
            ErrorKind::IOError(source) if source.to_string().contains("alert") => {
                let remedy = "the broker does not accept tls.cert_file: check that it trusts the issuing CA";
                Self::Tls { peer, reason: source.to_string(), remedy }
            }
            // RabbitMQ closes the connection when it does not know the mechanism.
            ErrorKind::IOError(_) if login::is_by_certificate(uri) => Self::CertificateLogin { peer, reason },
            ErrorKind::IOError(_) | ErrorKind::ParsingError(_) | ErrorKind::InvalidProtocolVersion(_) => {
                // The TLS alert that gives the cause is often lost when the connection closes.
                let hint = match (uri.is_tls(), with_certificate) {
                    (true, false) => "if the broker requires a client certificate, set tls.cert_file and tls.key_file",
                    (true, true) => "check that the broker accepts tls.cert_file and serves AMQP 0-9-1 on this port",
                    (false, _) => "check that this port serves AMQP 0-9-1 without TLS",
                };
                Self::Handshake { peer, reason, hint }
            }
            _ => Self::Other { peer, reason },
        }
    }
}

/// Returns the broker's or the operating system's error text, without lapin's wrapping.
pub(crate) fn describe(error: &lapin::Error) -> String {
    match error.kind() {
        ErrorKind::ProtocolError(refusal) => {
            let said = format!("{} {}", refusal.get_id(), without_user(refusal.get_message().as_str()));
            let what = ["exchange", "queue"].into_iter().find(|what| said.contains(&format!("NOT_FOUND - no {what} ")));
            match what {
                Some(what) => format!("{said}; create the {what} in RabbitMQ{}", QueueDeclaration::ADVICE),
                None => said,
            }
        }
        // lapin reports the end of the stream this way.
        ErrorKind::IOError(source) if source.kind() == io::ErrorKind::ConnectionAborted => {
            "the broker closed the connection".to_owned()
        }
        ErrorKind::IOError(source) => source.to_string(),
        ErrorKind::MissingHeartbeatError => "no heartbeat from the broker for twice the negotiated interval".to_owned(),
        _ => error.to_string(),
    }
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

#[cfg(test)]
mod tests {
    use super::*;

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
}
