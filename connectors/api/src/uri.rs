use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use crate::Secret;

const AMQP_PORT: u16 = 5672;
const AMQPS_PORT: u16 = 5671;

/// A broker's address and credentials. `Display`, `Debug` and parse errors never show the credentials.
///
/// The form is `amqp://user:password@host:port/vhost?heartbeat=10`, or `amqps://` for TLS. Reserved characters must be
/// percent-encoded. Without a path the virtual host is `/` (`/%2f` in full); a path of a single slash names the empty
/// virtual host. Query parameters: `heartbeat` (seconds), `frame_max` (bytes), `channel_max`, `connection_timeout`
/// (milliseconds), `auth_mechanism` (`plain`, `external`, `amqplain`, `anonymous`). Others, such as those of shovels
/// and other clients, are ignored with a [warning](Self::warnings).
#[derive(Clone, PartialEq, Eq)]
pub struct BrokerUri {
    written: Secret,
    tls: bool,
    user: Option<String>,
    password: Option<Secret>,
    host: String,
    port: u16,
    virtual_host: String,
    heartbeat: Option<Duration>,
    frame_max: Option<u32>,
    channel_max: Option<u16>,
    connection_timeout: Option<Duration>,
    mechanism: Option<Mechanism>,
    /// A warning for each value that was replaced.
    replaced: Vec<&'static str>,
    /// The names of the ignored parameters; `None` where the name could be part of a secret.
    ignored: Vec<Option<String>>,
}

/// A SASL authentication mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    /// User name and password; the default.
    Plain,
    /// User name and password in RabbitMQ's older encoding.
    AmqPlain,
    /// The TLS client certificate.
    External,
    /// No credentials.
    Anonymous,
}

/// An error in a broker URI. Never contains the credentials, nor any text that could be part of them in a mistyped URI.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UriError {
    /// The scheme is neither `amqp://` nor `amqps://`.
    #[error("not an AMQP URI; amqp://user:password@host:5672/%2f is expected")]
    Scheme,
    /// The host is missing.
    #[error("an AMQP URI without a host; amqp://user:password@host:5672/%2f is expected")]
    Host,
    /// The port is not a number from 1 to 65535. The text in its position is left out, because it may be a password.
    #[error(
        "an AMQP URI with a port that is not a number from 1 to 65535; amqp://user:password@host:5672/%2f is expected (a \"/\" \
         in a password is written %2F)"
    )]
    Port,
    /// The named part has a percent sign without two hexadecimal digits, bytes that are not UTF-8, or an unencoded
    /// reserved character.
    #[error(
        "the {0} is not properly percent-encoded: write \"%\" as %25, \"@\" as %40, \"/\" as %2F, \"?\" as %3F \
         and a space as %20"
    )]
    Encoding(&'static str),
    /// The path has more than one segment.
    #[error("the path is the name of the virtual host: write a slash in it as %2F")]
    Path,
    /// A query parameter has an invalid value.
    #[error("parameter {name} can't be {value:?}{}", allowed(name))]
    Value {
        /// The parameter's name.
        name: String,
        /// The invalid value.
        value: String,
    },
}

impl BrokerUri {
    /// Parses a URI, returning the error as text.
    pub fn parse(text: &str) -> Result<Self, String> {
        text.parse().map_err(|error: UriError| error.to_string())
    }

    /// Returns the URI as written, including the password. Pass it only to a client library, never to a log.
    pub fn expose(&self) -> &str {
        self.written.expose()
    }

    /// Returns whether the URI has a password that needs protection. RabbitMQ's default `guest` login does not: it is
    /// well known and works only from the broker's machine.
    pub fn holds_secret(&self) -> bool {
        let is_guest = self.user() == Some("guest") && self.password().is_some_and(|word| word.expose() == "guest");
        self.password.is_some() && !is_guest
    }

    /// Returns whether the scheme is `amqps`.
    pub const fn is_tls(&self) -> bool {
        self.tls
    }

    /// Replaces the login. [`expose`](Self::expose) does not show the new one.
    #[must_use]
    pub fn with_login(self, user: &str, password: Secret) -> Self {
        Self { user: Some(user.to_owned()), password: Some(password), ..self }
    }

    /// Returns the user name, if the URI has one.
    pub fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    /// Returns the password, if the URI has one.
    pub const fn password(&self) -> Option<&Secret> {
        self.password.as_ref()
    }

    /// Returns the host name or IP address, without brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns whether the host is `localhost` or a loopback address.
    pub fn is_loopback(&self) -> bool {
        self.host.eq_ignore_ascii_case("localhost")
            || self.host.parse().is_ok_and(|address: std::net::IpAddr| address.to_canonical().is_loopback())
    }

    /// Returns the TCP port.
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// Returns `host:port`, for messages.
    pub fn endpoint(&self) -> String {
        let Self { host, port, .. } = self;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }

    /// Returns the name of the virtual host.
    pub fn virtual_host(&self) -> &str {
        &self.virtual_host
    }

    /// Returns the heartbeat interval, if the URI sets one: whole seconds from 1 to 65535.
    pub const fn heartbeat(&self) -> Option<Duration> {
        self.heartbeat
    }

    /// Returns the maximum frame size in bytes, if the URI sets one.
    pub const fn frame_max(&self) -> Option<u32> {
        self.frame_max
    }

    /// Returns the maximum number of channels per connection, if the URI sets one.
    pub const fn channel_max(&self) -> Option<u16> {
        self.channel_max
    }

    /// Returns the timeout for a connection attempt, if the URI sets one.
    pub const fn connection_timeout(&self) -> Option<Duration> {
        self.connection_timeout
    }

    /// Returns the SASL mechanism, if the URI sets one.
    pub const fn mechanism(&self) -> Option<Mechanism> {
        self.mechanism
    }

    /// Returns the remedy for a failed handshake, if the port is a default one of RabbitMQ's management page.
    pub const fn management_port_remedy(&self) -> Option<&'static str> {
        match self.port() {
            15671 | 15672 => Some(
                "this port is that of RabbitMQ's management page, which speaks HTTP; write the port of AMQP in the URI, \
                 usually 5672, or 5671 with amqps://",
            ),
            _ => None,
        }
    }

    /// Returns a warning for each part that is probably a mistake, such as an ignored parameter.
    pub fn warnings(&self) -> impl Iterator<Item = String> + '_ {
        let of_path = self.virtual_host.is_empty().then(|| {
            "the URI names the virtual host with the empty name; the default virtual host \"/\" is written /%2f"
                .to_owned()
        });
        let of_parameters = self.ignored.iter().map(|name| {
            let Some(name) = name else {
                return "a parameter of the URI is ignored; a \"&\" in a value is written %26".to_owned();
            };
            let instead = match name.as_str() {
                "cacertfile" => ": set the CA certificate with tls.ca_file",
                "certfile" => ": set the client certificate with tls.cert_file",
                "keyfile" | "password" => ": set the client key with tls.key_file; it must not have a password",
                "verify" | "fail_if_no_peer_cert" | "depth" => ": the broker's certificate is always checked",
                "server_name_indication" => ": the broker's certificate is checked against the host of the URI",
                _ => "",
            };
            format!("parameter {name} of the URI is ignored{instead}")
        });
        of_path.into_iter().chain(self.replaced.iter().map(ToString::to_string)).chain(of_parameters)
    }
}

/// Omits the credentials.
impl fmt::Display for BrokerUri {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.tls { "amqps" } else { "amqp" };
        write!(f, "{scheme}://{}/{}", self.endpoint(), encode(&self.virtual_host))
    }
}

/// Omits the credentials.
impl fmt::Debug for BrokerUri {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BrokerUri({self})")
    }
}

impl FromStr for BrokerUri {
    type Err = UriError;

    fn from_str(text: &str) -> Result<Self, UriError> {
        const LOGIN: &str = "user name or password";
        let text = text.trim();
        let (tls, rest) = match text.split_once("://") {
            Some(("amqp", rest)) => (false, rest),
            Some(("amqps", rest)) => (true, rest),
            _ => return Err(UriError::Scheme),
        };
        if rest.contains(|letter: char| letter.is_whitespace() || letter.is_control()) {
            return Err(UriError::Encoding(LOGIN));
        }
        let (authority, after) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let (login, endpoint) = authority.rsplit_once('@').unwrap_or(("", authority));
        // A further `@` suggests an unencoded character in the login, whose remainder would be parsed, and shown, as
        // the host, the virtual host or a parameter.
        if login.contains('@') || after.contains('@') {
            return Err(UriError::Encoding(LOGIN));
        }
        let (path, query) = after.split_once('?').unwrap_or((after, ""));
        let path = path.strip_prefix('/');
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let (host, port) = split_endpoint(endpoint)?;
        let given =
            |text: &str, part| Some(text).filter(|text| !text.is_empty()).map(|text| decode(text, part)).transpose();
        let mut uri = Self {
            written: Secret::new(text),
            tls,
            user: given(user, "user name")?,
            password: given(password, "password")?.map(Secret::new),
            host: decode(host, "host")?,
            port: port.unwrap_or(if tls { AMQPS_PORT } else { AMQP_PORT }),
            virtual_host: match path {
                None => "/".to_owned(),
                Some(path) if path.contains('/') => return Err(UriError::Path),
                Some(path) => decode(path, "virtual host")?,
            },
            heartbeat: None,
            frame_max: None,
            channel_max: None,
            connection_timeout: None,
            mechanism: None,
            replaced: Vec::new(),
            ignored: Vec::new(),
        };
        for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
            let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
            uri.set(name, value)?;
        }
        Ok(uri)
    }
}

impl BrokerUri {
    fn set(&mut self, name: &str, value: &str) -> Result<(), UriError> {
        let wrong = |name: &str| UriError::Value { name: name.to_owned(), value: value.to_owned() };
        let number = |name, least: u64, most: u64| {
            let number = value.parse().ok().filter(|number| (least..=most).contains(number));
            number.ok_or_else(|| wrong(name))
        };
        match name {
            // Zero is not allowed: without heartbeats a dead connection is never detected.
            "heartbeat" => self.heartbeat = Some(Duration::from_secs(number("heartbeat", 1, u16::MAX.into())?)),
            "frame_max" => {
                let asked = number("frame_max", FRAME_MIN_SIZE, u32::MAX.into())?;
                if asked < LEAST_FRAME_MAX {
                    self.replaced
                        .push("frame_max is raised to 8192, the minimum since RabbitMQ 4.1; no action is needed");
                }
                self.frame_max = Some(asked.max(LEAST_FRAME_MAX) as u32);
            }
            "channel_max" => self.channel_max = Some(number("channel_max", 1, u16::MAX.into())? as u16),
            "connection_timeout" => {
                self.connection_timeout = Some(Duration::from_millis(number("connection_timeout", 1, u64::MAX)?));
            }
            "auth_mechanism" => {
                self.mechanism = Some(match value.to_ascii_lowercase().as_str() {
                    "plain" => Mechanism::Plain,
                    "amqplain" => Mechanism::AmqPlain,
                    "external" => Mechanism::External,
                    "anonymous" => Mechanism::Anonymous,
                    _ => return Err(wrong("auth_mechanism")),
                });
            }
            _ => {
                // Do not show names after a `password` parameter: they may be the rest of that password.
                let is_told = !self.ignored.iter().any(|before| before.as_deref() == Some("password"));
                let is_name = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
                let can_be_told = is_told && name.len() <= 40 && name.chars().all(is_name);
                self.ignored.push(can_be_told.then(|| name.to_owned()));
            }
        }
        Ok(())
    }
}

/// The smallest `frame_max` that AMQP 0-9-1 allows.
const FRAME_MIN_SIZE: u64 = 4096;
/// The smallest `frame_max` that RabbitMQ accepts since 4.1.
const LEAST_FRAME_MAX: u64 = 8192;

/// Returns a hint about the valid values of a parameter, where they are not obvious.
fn allowed(parameter: &str) -> &'static str {
    match parameter {
        "heartbeat" => ": expected a number of seconds from 1 to 65535",
        "frame_max" => ": expected a number of bytes, 8192 or more",
        "connection_timeout" => ": expected a number of milliseconds",
        "auth_mechanism" => ": expected plain, external, amqplain or anonymous",
        _ => "",
    }
}

fn split_endpoint(endpoint: &str) -> Result<(&str, Option<u16>), UriError> {
    let (host, port) = match endpoint.strip_prefix('[') {
        Some(rest) => {
            let (host, rest) = rest.split_once(']').ok_or(UriError::Host)?;
            (host, if rest.is_empty() { None } else { Some(rest.strip_prefix(':').ok_or(UriError::Port)?) })
        }
        None => endpoint.split_once(':').map_or((endpoint, None), |(host, port)| (host, Some(port))),
    };
    if host.is_empty() {
        return Err(UriError::Host);
    }
    let number = |text: &str| match text.parse::<u16>() {
        Ok(port) if port > 0 => Ok(port),
        _ => Err(UriError::Port),
    };
    Ok((host, port.map(number).transpose()?))
}

fn decode(text: &str, part: &'static str) -> Result<String, UriError> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        if byte == b'%' {
            let mut digit = || rest.next().and_then(|digit| char::from(digit).to_digit(16));
            let (Some(high), Some(low)) = (digit(), digit()) else { return Err(UriError::Encoding(part)) };
            bytes.push((high * 16 + low) as u8);
        } else {
            bytes.push(byte);
        }
    }
    String::from_utf8(bytes).map_err(|_| UriError::Encoding(part))
}

fn encode(text: &str) -> String {
    let mut encoded = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            encoded.push(char::from(byte));
        } else {
            encoded.push('%');
            encoded.extend([byte >> 4, byte & 0xF].map(|digit| char::from_digit(digit.into(), 16).unwrap_or_default()));
        }
    }
    encoded
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> BrokerUri {
        text.parse().unwrap()
    }

    #[test]
    fn all_uri_components_are_parsed() {
        let uri = parse("amqps://us%65r:p%40ss%2fw@rabbit.example:1234/v%2Fhost?heartbeat=7&auth_mechanism=external");
        assert!(uri.is_tls() && uri.mechanism() == Some(Mechanism::External));
        assert_eq!((uri.user(), uri.password().unwrap().expose()), (Some("user"), "p@ss/w"));
        assert_eq!((uri.host(), uri.port(), uri.virtual_host()), ("rabbit.example", 1234, "v/host"));
        assert_eq!(uri.heartbeat(), Some(Duration::from_secs(7)));
    }

    #[test]
    fn omitted_components_use_defaults() {
        let uri = parse("amqp://localhost");
        assert_eq!((uri.user(), uri.password(), uri.heartbeat(), uri.port()), (None, None, None, 5672));
        assert_eq!(uri.virtual_host(), "/");
        assert_eq!(parse("amqps://localhost").port(), 5671);
        assert_eq!(parse("amqp://localhost/").virtual_host(), "", "as the broker's own rules say");
        assert_eq!(parse("amqp://localhost/%2F").virtual_host(), "/");
    }

    #[test]
    fn an_ipv6_host_is_parsed() {
        let uri = parse("amqp://[::1]:5673/%2f");
        assert_eq!((uri.host(), uri.port()), ("::1", 5673));
        assert_eq!(uri.to_string(), "amqp://[::1]:5673/%2f");
        assert_eq!("amqp://[::1".parse::<BrokerUri>(), Err(UriError::Host));
    }

    #[test]
    fn credentials_are_never_printed() {
        let secret = "amqp://someone:hunter2@rabbit.example/sales?heartbeat=5";
        let uri = parse(secret);
        assert_eq!(uri.to_string(), "amqp://rabbit.example:5672/sales");
        assert_eq!(format!("{uri:?}"), "BrokerUri(amqp://rabbit.example:5672/sales)");
        let broken = [
            "rabbit://someone:hunter2@rabbit.example",
            "amqp://someone:hunter2%@rabbit.example",
            "amqp://someone:hunter2@",
            "amqp://someone:hunter2@rabbit.example:port",
            "amqp://someone:hunter2@rabbit.example/a/b",
            "amqp://someone:hunter2@rabbit.example/a?heartbeat=soon",
            "someone:hunter2@rabbit.example",
            // A naive parser would take the rest of the password for a port, a host, a virtual host or a parameter.
            "amqp://someone:hunter2/x@rabbit.example",
            "amqp://someone:1/hunter2@rabbit.example/%2f",
            "amqp://someone:1?hunter2@rabbit.example/%2f",
            "amqp://someone:1?heartbeat=hunter2@rabbit.example/%2f",
            "amqp://someone:x@hunter2@rabbit.example",
            "amqp://someone:hunter2",
            "amqp://some one:hunter2@rabbit.example",
        ];
        for text in broken {
            let error = text.parse::<BrokerUri>().unwrap_err();
            for shown in [error.to_string(), format!("{error:?}")] {
                assert!(!shown.contains("hunter2") && !shown.contains("someone"), "{shown}");
            }
        }
    }

    /// The password is typed without percent-encoding.
    #[test]
    fn a_password_is_never_printed_whatever_characters_it_contains() {
        for letter in (0..=255).map(char::from).chain(['€', '\u{2028}']) {
            for text in [
                format!("amqp://someone:hunter{letter}secret@rabbit.example/%2f"),
                format!("amqp://someone:{letter}hunter{letter}{letter}secret{letter}@rabbit.example:5672"),
                format!("amqp://some{letter}one:1{letter}secret@rabbit.example?heartbeat=5"),
            ] {
                let shown = match text.parse::<BrokerUri>() {
                    Ok(uri) => format!("{uri} {uri:?} {:?}", uri.warnings().collect::<Vec<_>>()),
                    Err(error) => format!("{error} {error:?}"),
                };
                let is_told = ["hunter", "secret", "some", "one:"].into_iter().any(|part| shown.contains(part));
                assert!(!is_told, "{letter:?}: {shown}");
            }
        }
    }

    #[test]
    fn an_unencoded_character_error_gives_its_percent_encoding() {
        for (uri, part, code) in [
            ("amqp://alice:100%@host/", "password", "%25"),
            ("amqp://alice:a%zz@host/", "password", "%25"),
            ("amqp://al?ice:x@host/", "user name", "%3F"),
            ("amqp://alice:x?y@host/", "password", "%3F"),
            ("amqp://host/100%", "virtual host", "%25"),
            ("amqp://alice:x@y@host/", "password", "%40"),
            ("amqp://alice:x/y@host/", "password", "%2F"),
            ("amqp://alice:x y@host/", "password", "%20"),
        ] {
            let why = BrokerUri::parse(uri).unwrap_err();
            assert!(why.contains(code) && why.contains(part), "{uri}: {why}");
        }
        for uri in
            ["amqp://alice:100%25@host/", "amqp://alice:!$&'()*+,;=-._~:#[{\\@host?heartbeat=5", "amqp://älice:ö@host/"]
        {
            assert_eq!(parse(uri).expose(), uri);
        }
    }

    #[test]
    fn only_a_non_default_password_counts_as_a_secret() {
        for (uri, holds) in [
            ("amqp://guest:guest@localhost", false),
            ("amqp://localhost", false),
            ("amqp://guest:other@localhost", true),
            ("amqp://alice:guest@localhost", true),
            ("amqp://alice@localhost", false),
        ] {
            assert_eq!(parse(uri).holds_secret(), holds, "{uri}");
        }
    }

    #[test]
    fn values_that_would_break_the_connection_are_refused() {
        for query in
            ["heartbeat=0", "heartbeat=70000", "frame_max=0", "frame_max=100", "channel_max=0", "auth_mechanism=x"]
        {
            let outcome = format!("amqp://localhost/%2f?{query}").parse::<BrokerUri>();
            assert!(matches!(outcome, Err(UriError::Value { .. })), "{query}: {outcome:?}");
        }
        for port in ["0", "65536", "x", ""] {
            let outcome = format!("amqp://localhost:{port}").parse::<BrokerUri>();
            assert_eq!(outcome, Err(UriError::Port));
        }
    }

    #[test]
    fn parameters_of_other_clients_are_applied_or_ignored_with_a_warning() {
        let uri = parse(
            "amqps://localhost/%2f?connection_timeout=60000&frame_max=8192&cacertfile=/etc/ca.pem&locale=en_US&verify=verify_none&password=hunter2&hunter2=x",
        );
        assert_eq!(uri.connection_timeout(), Some(Duration::from_mins(1)));
        let warnings: Vec<_> = uri.warnings().collect();
        let expected = ["tls.ca_file", "locale", "always checked", "tls.key_file", "%26"];
        assert_eq!(warnings.len(), expected.len());
        for (warning, words) in warnings.iter().zip(expected) {
            assert!(warning.contains("ignored") && warning.contains(words), "{warning}");
            assert!(!warning.contains("hunter2"), "{warning}");
        }
        assert_eq!(parse("amqp://localhost?heartbeat=5").warnings().count(), 0);
        assert!(parse("amqp://localhost/").warnings().all(|warning| warning.contains("/%2f")));
        let why = "amqp://localhost?frame_max=4095".parse::<BrokerUri>().unwrap_err().to_string();
        assert!(why.contains("8192"), "{why}");
    }

    #[test]
    fn a_frame_size_that_rabbitmq_4_refuses_is_raised_with_a_warning() {
        let uri = parse("amqp://localhost?frame_max=4096");
        assert_eq!((uri.frame_max(), uri.warnings().count()), (Some(8192), 1));
    }
}
