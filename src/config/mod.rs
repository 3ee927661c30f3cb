//! Reads and validates the configuration files, and converts them to the types that the bridge runs with.
//!
//! [`load`] returns either a valid [`Config`] or all [`Problems`] at once, each with file, line, key, description and the
//! nearest valid name. A `Config` needs no further validation, and has no placeholder values for "not given".
//!
//! This module opens no socket and resolves no name. Its folders follow the files that a user writes, and each imports
//! only those before it: `reading`, `names`, `main_file`, `connector`, `routes`, `validated`, `describing`, `loading`.

pub(crate) mod connector;
pub(crate) mod describing;
mod loading;
pub(crate) mod main_file;
pub(crate) mod names;
pub(crate) mod reading;
mod routes;
mod validated;

pub use self::connector::uri_source::{AmqpUri, UriSource};
pub use self::connector::{ClientCertificate, ConnectorConfig, TlsFiles};
pub(crate) use self::connector::{ManagementConfig, TargetForm};
pub(crate) use self::describing::brokers::Brokers;
pub use self::describing::changes::{ActiveConfig, FileFingerprints};
pub use self::loading::load::load;
pub(crate) use self::loading::load::{SYSTEM_FILE, load_for};
pub(crate) use self::loading::state_paths::StatePaths;
pub use self::loading::state_paths::control_socket;
pub(crate) use self::loading::warnings::warn_of_modes;
pub(crate) use self::main_file::addresses::Addresses;
pub(crate) use self::main_file::directory::USUAL_DIRECTORY;
pub use self::main_file::directory::{DirectoryConfig, LdapConfig, LdapSecurity, LdapUri, Password, PasswordSource};
pub(crate) use self::main_file::foreign::{ForeignComputer, ForeignComputers};
pub use self::main_file::process::{
    AdminConfig, HttpConfig, KeyCacheConfig, KeysConfig, LogConfig, LogFormat, LogLevel, ParseLogLevelError,
    QueueManagerConfig, StoreConfig,
};
pub use self::names::queue_name::check_sub_queue;
pub(crate) use self::names::routing_key::BODY_CLASS;
pub use self::names::routing_key::{BadRoutingKey, Placeholder, RoutingKeyTemplate};
pub use self::reading::files::{FileUse, NamedFile};
pub(crate) use self::reading::key_files::private_key;
pub use self::reading::key_files::read_trust;
pub use self::reading::problem::{Problem, Problems, Severity};
pub(crate) use self::reading::secrets::Secret;
pub use self::reading::values::{ParseQuantityError, parse_size, parse_time};
pub use self::routes::amqp_target::{AmqpTarget, ExtensionPolicy};
pub(crate) use self::routes::body::BodyReading;
pub use self::routes::body::{BodyConversion, BodyPolicy};
pub use self::routes::framework::{Framework, Unpack};
pub(crate) use self::routes::ledger::{LEDGER_BYTES, unopened_ledger};
pub use self::routes::msmq_source::{Accepts, Acknowledge, Authenticate, Expiry, MsmqSource, OnQuota, Privacy};
pub use self::routes::on_failure::{FailureDestination, Unroutable};
pub(crate) use self::routes::properties::{AmqpProperties, Correlation, fill};
pub(crate) use self::routes::replies::ResponseQueue;
pub use self::routes::return_route::{
    AckWanted, AmqpSource, Delivery, Destination, MsmqTarget, Protection, ReturnRoute, check_sendable,
};
pub use self::routes::route::{Reseal, ResealForm, Route, SecurityMode};
pub use self::routes::senders::Senders;
pub(crate) use self::routes::signing::{SignAs, SigningOptions};
pub(crate) use self::routes::strength::ciphers_line;
pub use self::routes::strength::{CipherChoice, Hash, Signature};
pub use self::validated::Config;
