//! Connection strings of Azure Service Bus, read as Microsoft's SDKs read them.
//!
//! No error quotes the text, because in a malformed string any part may be the key.

use connector_api::BrokerUri;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use zeroize::Zeroizing;

use super::values::{is_host_and_port, unquote};

const ENDPOINT: &str = "Endpoint";
const KEY_NAME: &str = "SharedAccessKeyName";
pub(in crate::config) const KEY: &str = "SharedAccessKey";
const SIGNATURE: &str = "SharedAccessSignature";
const TRANSPORT: &str = "TransportType";
const EMULATOR: &str = "UseDevelopmentEmulator";

/// Why a connection string is unusable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ConnectionStringError {
    #[error(
        "not a connection string; Endpoint=sb://NAMESPACE.servicebus.windows.net/;SharedAccessKeyName=NAME;\
         SharedAccessKey=KEY is expected, as under \"Shared access policies\" in the Azure portal"
    )]
    Syntax,
    #[error("the connection string has no {0}; copy all of it from the Azure portal")]
    Missing(&'static str),
    #[error("the connection string has {0} twice; keep only one connection string")]
    Repeated(&'static str),
    #[error("the {0} of the connection string contains a space or line break; separate the parts with \";\"")]
    Whitespace(&'static str),
    #[error("the Endpoint of the connection string is not of the form sb://NAMESPACE.servicebus.windows.net/")]
    Endpoint,
    #[error("SharedAccessSignature is not supported, because it can't be renewed; use SharedAccessKey or Entra ID")]
    Signature,
    #[error("WebSockets are not supported; remove TransportType, and allow outgoing TCP to port 5671")]
    WebSockets,
    #[error("UseDevelopmentEmulator is neither true nor false")]
    Emulator,
}

/// Returns whether `text` was meant as a connection string, valid or not.
pub(crate) fn is_connection_string(text: &str) -> bool {
    let text = Zeroizing::new(text.split_whitespace().collect::<String>().to_ascii_lowercase());
    let is_uri = text.starts_with("amqp://") || text.starts_with("amqps://");
    !is_uri && (unquote(&text).starts_with("endpoint=") || text.contains("sharedaccesskey="))
}

/// Returns the URI that logs in with the string's key, if it has one.
pub(crate) fn parse(text: &str) -> Result<BrokerUri, ConnectionStringError> {
    let pairs = unquote(text).split(';').map(str::trim).filter(|pair| !pair.is_empty());
    let pairs: Vec<_> =
        pairs.map(|pair| pair.split_once('=')).collect::<Option<_>>().ok_or(ConnectionStringError::Syntax)?;
    // Other names are ignored. So is `EntityPath`, because each route names its queue or topic.
    let value = |name: &'static str| {
        let mut found = pairs.iter().filter(|(own, _)| own.trim().eq_ignore_ascii_case(name)).map(|(_, it)| it.trim());
        match (found.next(), found.next()) {
            (_, Some(_)) => Err(ConnectionStringError::Repeated(name)),
            (Some(""), _) => Err(ConnectionStringError::Missing(name)),
            (Some(value), _) if value.contains(char::is_whitespace) => Err(ConnectionStringError::Whitespace(name)),
            (value, _) => Ok(value),
        }
    };
    let endpoint = host_and_port(value(ENDPOINT)?.ok_or(ConnectionStringError::Syntax)?)?;
    if value(SIGNATURE) != Ok(None) {
        return Err(ConnectionStringError::Signature);
    }
    if value(TRANSPORT)?.is_some_and(|transport| transport.eq_ignore_ascii_case("AmqpWebSockets")) {
        return Err(ConnectionStringError::WebSockets);
    }
    let is_emulator = value(EMULATOR)?.map_or(Ok(false), |flag| flag.to_ascii_lowercase().parse());
    let scheme = if is_emulator.map_err(|_| ConnectionStringError::Emulator)? { "amqp" } else { "amqps" };
    let uri = Zeroizing::new(match (value(KEY_NAME)?, value(KEY)?) {
        (Some(name), Some(key)) => {
            let [name, key] = [name, key].map(|text| utf8_percent_encode(text, NON_ALPHANUMERIC));
            format!("{scheme}://{name}:{key}@{endpoint}")
        }
        (None, None) => format!("{scheme}://{endpoint}"),
        (Some(_), None) => return Err(ConnectionStringError::Missing(KEY)),
        (None, Some(_)) => return Err(ConnectionStringError::Missing(KEY_NAME)),
    });
    uri.parse().map_err(|_| ConnectionStringError::Endpoint)
}

/// The scheme and the path have no effect.
fn host_and_port(endpoint: &str) -> Result<&str, ConnectionStringError> {
    let (scheme, rest) = endpoint.split_once("://").unwrap_or(("sb", endpoint));
    let address = rest.split('/').next().unwrap_or_default();
    // "=" suggests a key, or a missing ";".
    if endpoint.contains('=') || !is_host_and_port(address) {
        return Err(ConnectionStringError::Endpoint);
    }
    // Azure's management API reports the endpoint as `https://HOST:443/`.
    Ok(address.strip_suffix(":443").filter(|_| scheme.eq_ignore_ascii_case("https")).unwrap_or(address))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SECRET: &str = "hunter/2+hunter=";
    const PORTAL: &str =
        "Endpoint=sb://ns.servicebus.windows.net/;SharedAccessKeyName=bridge;SharedAccessKey=hunter/2+hunter=";

    #[test]
    fn the_spellings_that_the_sdks_accept_give_the_same_login() {
        for text in [
            PORTAL.to_owned(),
            format!(";{PORTAL};;"),
            format!(" \"{PORTAL}\"\r\n"),
            format!("“{PORTAL}”"),
            format!("{PORTAL};EntityPath=orders;TransportType=Amqp;OperationTimeout=00:01:00"),
            format!("{PORTAL};UseDevelopmentEmulator=False"),
            PORTAL.replace(';', " ;\r\n").replace("Key=", "Key = "),
            PORTAL.replace("Endpoint", "ENDPOINT").replace("SharedAccessKey", "sharedaccesskey"),
            PORTAL.replace("sb://", "").replace("net/", "net"),
            PORTAL.replace("sb://", "amqp://"),
            PORTAL.replace("sb://", "https://").replace("net/", "net:443/"),
            PORTAL.split(';').rev().collect::<Vec<_>>().join(";"),
        ] {
            let uri = parse(&text).unwrap();
            assert!(is_connection_string(&text), "{text}");
            assert_eq!(uri.to_string(), "amqps://ns.servicebus.windows.net:5671/%2f", "{text}");
            assert_eq!((uri.user(), uri.password().unwrap().expose()), (Some("bridge"), SECRET), "{text}");
        }
    }

    #[test]
    fn only_the_emulator_is_reached_without_tls() {
        for (endpoint, expected) in [("localhost", "localhost:5672"), ("[::1]:5673/", "[::1]:5673")] {
            let uri = parse(&format!("Endpoint=sb://{endpoint};UseDevelopmentEmulator=True;")).unwrap();
            assert_eq!((uri.is_tls(), uri.endpoint().as_str(), uri.user()), (false, expected, None));
        }
    }

    #[test]
    fn each_mistake_has_its_own_error() {
        use ConnectionStringError as Error;
        for (text, expected) in [
            (String::new(), Error::Syntax),
            (SECRET.to_owned(), Error::Syntax),
            (format!("{PORTAL};more"), Error::Syntax),
            (format!("NAME={PORTAL}"), Error::Syntax),
            (PORTAL.replace(SECRET, ""), Error::Missing(KEY)),
            (PORTAL.replace("SharedAccessKey=", "SharedAccesKey="), Error::Missing(KEY)),
            (PORTAL.replace("SharedAccessKeyName=bridge;", ""), Error::Missing(KEY_NAME)),
            (format!("{PORTAL};{PORTAL}"), Error::Repeated(ENDPOINT)),
            (PORTAL.replace("2+", "2\n+"), Error::Whitespace(KEY)),
            (PORTAL.replace(';', ","), Error::Endpoint),
            (PORTAL.replace("ns.", "<namespace>."), Error::Endpoint),
            (PORTAL.replace("net/", "net:0/"), Error::Endpoint),
            (format!("Endpoint={SECRET}"), Error::Endpoint),
            ("Endpoint=sb://ns;SharedAccessSignature=SharedAccessSignature sr=a&sig=b".to_owned(), Error::Signature),
            (format!("{PORTAL};TransportType=amqpwebsockets"), Error::WebSockets),
            (format!("{PORTAL};UseDevelopmentEmulator=yes"), Error::Emulator),
        ] {
            assert_eq!(parse(&text), Err(expected), "{text}");
        }
    }

    #[test]
    fn uris_and_passwords_are_not_taken_for_connection_strings() {
        for text in ["amqps://user:SharedAccessKey=x@host", SECRET, "the endpoint=1", "/etc/mqbridge/endpoint"] {
            assert!(!is_connection_string(text), "{text}");
        }
    }

    proptest! {
        #![proptest_config(test_support::seeds::properties(2000))]

        #[test]
        fn no_edit_makes_the_key_printable(edits in prop::collection::vec((0..PORTAL.len(), 0..60_usize, "[;=/:@\" \né]{0,2}"), 0..4)) {
            let mut text: Vec<char> = PORTAL.chars().collect();
            for (at, removed, inserted) in edits {
                text.splice(at.min(text.len())..(at + removed).min(text.len()), inserted.chars());
            }
            let text: String = text.into_iter().collect();
            let shown = parse(&text).map_or_else(|error| error.to_string(), |uri| format!("{uri} {uri:?}"));
            // Without its padding, a key directly after the host's name is a valid host and path.
            prop_assert!(!shown.contains("hunter") || !text.ends_with("hunter="), "{text}: {shown}");
        }
    }
}
