//! The errors of this crate. None of them contains a secret.

use std::time::Duration;

use mqbridge_tls::Advice;

/// Why a text is not the URL of a management API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UrlError {
    /// It is not an HTTP URL with only host, port and path.
    #[error("write http:// or https://, a host and a port, such as \"https://rabbit1:15671\"")]
    Form,
    /// It contains a login.
    #[error("the URL must not contain a login; write user and password_file")]
    Login,
}

/// Why the topology could not be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The connection or the request failed.
    #[error("{0}")]
    Network(String),
    /// The certificates can't be loaded.
    #[error("TLS failed: {0}")]
    Tls(String),
    /// The TLS handshake failed.
    #[error("TLS failed: {reason}")]
    Handshake {
        /// The library's error.
        reason: String,
        /// Its cause and remedy.
        advice: Advice,
    },
    /// The reading took too long.
    #[error("no complete answer within {} s", .0.as_secs_f32())]
    Timeout(Duration),
    /// The API refused the login, or the access to the virtual host. Has its reason.
    #[error("access refused: {0:?}")]
    Refused(String),
    /// The API answered with another status than 200.
    #[error("status {status} for /api/{resource}")]
    Status {
        /// The HTTP status.
        status: u16,
        /// What was requested.
        resource: &'static str,
    },
    /// The answer is not what RabbitMQ sends.
    #[error("the answer for /api/{resource} is malformed at line {line}, column {column}")]
    Malformed {
        /// What was requested.
        resource: &'static str,
        /// The line of the error.
        line: usize,
        /// The column of the error.
        column: usize,
    },
    /// The virtual host has too many of these.
    #[error("the virtual host has more than {limit} {resource}")]
    TooMany {
        /// What was requested.
        resource: &'static str,
        /// The most that are read.
        limit: usize,
    },
}

impl ReadError {
    /// Returns what an operator can do.
    pub const fn remedy(&self) -> &'static str {
        match self {
            Self::Network(_) => {
                "check management.url, which needs the port of the plugin rabbitmq_management, usually 15672, or 15671 with https://"
            }
            Self::Tls(_) | Self::Handshake { .. } => "check management.tls, and that the port expects TLS",
            Self::Timeout(_) | Self::Status { status: 500.., .. } => "check the broker's load and its log",
            Self::Refused(_) => {
                "check the login and its password; its user needs the tag monitoring and a permission for the virtual host, which may be \"^$\""
            }
            Self::Status { .. } | Self::Malformed { .. } => {
                "check that management.url leads to the connector's RabbitMQ, and that the virtual host exists"
            }
            Self::TooMany { .. } => "remove the connector's management section",
        }
    }
}
