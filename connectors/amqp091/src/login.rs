//! Converts a broker URI to lapin's connection parameters.

use std::time::Duration;

use connector_api::{BrokerUri, Mechanism, Secret};
use lapin::uri::{AMQPAuthority, AMQPQueryString, AMQPScheme, AMQPUri, AMQPUserInfo, SASLMechanism};

/// RabbitMQ's default user name and password, used when the URI has none.
const DEFAULT_LOGIN: &str = "guest";

/// Returns whether the URI selects login by client certificate (SASL EXTERNAL).
pub(crate) fn is_by_certificate(uri: &BrokerUri) -> bool {
    uri.mechanism() == Some(Mechanism::External)
}

/// Returns what to do about a refused password.
pub(crate) fn remedy(uri: &BrokerUri) -> &'static str {
    if uri.user().unwrap_or(DEFAULT_LOGIN) == DEFAULT_LOGIN && !uri.is_loopback() {
        "log in as another user, because RabbitMQ admits guest only from its own machine"
    } else {
        "correct the user name and password"
    }
}

/// Returns the URI to pass to lapin. Its scheme is always `amqp`, because this crate sets up TLS itself.
pub(crate) fn told(uri: &BrokerUri, heartbeat: Duration) -> AMQPUri {
    let heartbeat = uri.heartbeat().unwrap_or(heartbeat).as_secs().clamp(1, u16::MAX.into()) as u16;
    let mechanism = uri.mechanism().map(|mechanism| match mechanism {
        Mechanism::Plain => SASLMechanism::Plain,
        Mechanism::AmqPlain => SASLMechanism::AMQPlain,
        Mechanism::External => SASLMechanism::External,
        Mechanism::Anonymous => SASLMechanism::Anonymous,
    });
    AMQPUri {
        scheme: AMQPScheme::AMQP,
        authority: AMQPAuthority {
            userinfo: AMQPUserInfo {
                username: uri.user().unwrap_or(DEFAULT_LOGIN).to_owned(),
                password: uri.password().map_or(DEFAULT_LOGIN, Secret::expose).to_owned(),
            },
            host: uri.host().to_owned(),
            port: uri.port(),
        },
        vhost: uri.virtual_host().to_owned(),
        query: AMQPQueryString {
            frame_max: uri.frame_max(),
            channel_max: uri.channel_max(),
            heartbeat: Some(heartbeat),
            connection_timeout: None,
            auth_mechanism: mechanism,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guest_is_the_likely_cause_only_on_another_machine() {
        let blames_guest = |uri: &str| remedy(&uri.parse().unwrap()).contains("guest");
        let uris = ["amqp://mq", "amqp://guest:guest@mq", "amqp://bridge:x@mq", "amqp://localhost", "amqp://[::1]"];
        assert_eq!(uris.map(blames_guest), [true, true, false, false, false]);
    }

    #[test]
    fn the_uri_overrides_settings_and_defaults() {
        let by = |uri: &str| told(&uri.parse().unwrap(), Duration::from_secs(10));
        let all = by("amqps://alice:p%40ss@localhost/%2f?heartbeat=7&auth_mechanism=external");
        let AMQPUserInfo { username, password } = all.authority.userinfo;
        assert_eq!((username.as_str(), password.as_str(), all.query.heartbeat), ("alice", "p@ss", Some(7)));
        assert_eq!(all.query.auth_mechanism, Some(SASLMechanism::External));
        let usual = by("amqp://localhost");
        let AMQPUserInfo { username, password } = usual.authority.userinfo;
        assert_eq!((username.as_str(), password.as_str(), usual.query.heartbeat), ("guest", "guest", Some(10)));
    }
}
