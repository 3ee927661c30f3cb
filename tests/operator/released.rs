//! Programs written for a released version still compile. If `api` does not, see "Released API" in CONTRIBUTING.md.

use std::net::TcpListener;
use std::time::Duration;

use connector_amqp091::{Amqp091Config, Amqp091Connector, BrokerUri, ConfigError, TlsFiles, UriError};
use connector_api::{Connector, Status};
use mqbridge::config::AmqpUri;

/// Imports each module's names in a scope of their own, and checks the members of its types.
macro_rules! released {
    ($($($module:ident)::+ { [$($name:ident)*] $($type:ident $(<$($argument:ty),*>)?: $kind:ident $members:tt)* })*) => {$(
        const _: () = {
            use $($module)::+::{$($name),*};
            $(members!($kind $type, $type<$($($argument),*)?>, $members);)*
        };
    )*};
}

/// Patterns are exhaustive unless the listing ends them with `; ..` or `; _`, so an added field or variant is an error.
macro_rules! members {
    (struct $name:ident, $type:ty, $fields:tt) => {
        let _ = |fields!([$name] $fields): &$type| ();
    };
    (enum $name:ident, $type:ty, { $($variant:ident $({ $($field:tt)* })?)* $(; $rest:tt)? }) => {
        let _ = |value: &$type| match *value {
            $(fields!([$name::$variant] { $($($field)*)? }) => (),)*
            $($rest => (),)?
        };
    };
    (impl $name:ident, $type:ty, { $($item:ident)* }) => {
        let _ = || { $(let _ = <$type>::$item;)* };
    };
    // These cannot be named here. `cargo xtask api --check` compares their names.
    (generic $name:ident, $type:ty, $items:tt) => {};
    (trait $name:ident, $type:ty, $items:tt) => {};
    // A further path of a type whose members are listed under `$first`.
    (same $name:ident, $type:ty, { $first:ty }) => {
        let _: std::marker::PhantomData<$first> = std::marker::PhantomData::<$type>;
    };
}

macro_rules! fields {
    ([$($path:tt)*] { $($field:ident)* $(; $rest:tt)? }) => { $($path)* { $($field: _,)* $($rest)? } };
    ([$($path:tt)*] { $($index:tt)* }) => { $($path)* { $($index: _,)* } };
}

#[allow(
    unused_imports,
    unused_qualifications,
    deprecated,
    clippy::all,
    clippy::pedantic,
    reason = "generated, and only compiled"
)]
mod api;

#[tokio::test]
async fn a_connector_is_made_from_its_own_config() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let config =
        Amqp091Config::new("rabbit", vec![format!("amqp://{}", silent.local_addr().unwrap()).parse().unwrap()]);
    let tls = TlsFiles { ca_file: None, cert_file: Some("client.pem".into()), key_file: None };
    assert_eq!(Amqp091Connector::new(Amqp091Config { tls, ..config.clone() }).err(), Some(ConfigError::HalfIdentity));

    let connector =
        Amqp091Connector::new(Amqp091Config { connect_timeout: Duration::from_millis(100), ..config }).unwrap();
    let mut status = connector.status();
    let failed = status.wait_for(|status| matches!(status, Status::Connecting { reason: Some(_), .. }));
    let failed = format!("{:?}", *tokio::time::timeout(Duration::from_mins(1), failed).await.unwrap().unwrap());
    assert!(failed.contains("within 0.1 s"), "{failed}");
    connector.close().await;
}

#[test]
fn uri_errors_keep_their_variants_and_hold_no_password() {
    let part = |uri: &str| match uri.parse::<BrokerUri>().unwrap_err() {
        UriError::Port(text) | UriError::Parameter(text) | UriError::Value { name: text, .. } => Some(text),
        UriError::Scheme | UriError::Host | UriError::Encoding(_) | UriError::Path => None,
    };
    assert_eq!(part("amqp://localhost?heartbeat=x").as_deref(), Some("heartbeat"));
    assert_eq!(part("amqp://alice:s3cret").as_deref(), Some(""));
}

#[test]
fn a_missing_file_of_uris_is_named() {
    let dir = testkit::ScratchDir::new("released").unwrap();
    assert!(AmqpUri::read_file(&dir.path().join("rabbit.uri")).unwrap_err().contains("rabbit.uri"));
}
