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

pub(crate) use self::connector::uri_source::AmqpUri;
pub use self::connector::uri_source::UriSource;
pub(crate) use self::connector::{ConnectorConfig, ManagementConfig, TargetForm};
pub(crate) use self::describing::brokers::Brokers;
pub use self::describing::changes::{ActiveConfig, FileFingerprints};
pub use self::loading::load::load;
pub(crate) use self::loading::load::{SYSTEM_FILE, load_for};
pub use self::loading::state_paths::control_socket;
pub(crate) use self::loading::state_paths::{StatePaths, log_settings};
pub(crate) use self::loading::warnings::warn_of_modes;
pub(crate) use self::main_file::addresses::Addresses;
pub(crate) use self::main_file::directory::USUAL_DIRECTORY;
pub use self::main_file::directory::{DirectoryConfig, LdapConfig, LdapSecurity, LdapUri, Password, PasswordSource};
pub(crate) use self::main_file::foreign::{ForeignComputer, ForeignComputers};
pub use self::main_file::process::{HttpConfig, LogConfig, LogFormat, LogLevel};
pub(crate) use self::main_file::process::{KeyCacheConfig, KeysConfig, QueueManagerConfig};
pub(crate) use self::names::queue_name::check_sub_queue;
pub use self::names::routing_key::Placeholder;
pub(crate) use self::names::routing_key::{BODY_CLASS, RoutingKeyTemplate};
pub(crate) use self::reading::files::FileUse;
pub(crate) use self::reading::key_files::{private_key, read_trust};
pub(crate) use self::reading::problem::Severity;
pub use self::reading::problem::{Problem, Problems};
pub(crate) use self::reading::secrets::Secret;
pub(crate) use self::reading::values::{ParseQuantityError, parse_time};
pub(crate) use self::routes::amqp_target::AmqpTarget;
pub use self::routes::amqp_target::ExtensionPolicy;
pub(crate) use self::routes::body::{BodyConversion, BodyPolicy, BodyReading};
pub use self::routes::framework::{Framework, Unpack};
pub(crate) use self::routes::ledger::{LEDGER_BYTES, unopened_ledger};
pub use self::routes::msmq_source::{Accepts, Authenticate, Expiry, OnQuota, Privacy};
pub(crate) use self::routes::msmq_source::{Acknowledge, MsmqSource};
pub use self::routes::on_failure::{FailureDestination, Unroutable};
pub(crate) use self::routes::properties::{AmqpProperties, Correlation, fill};
pub(crate) use self::routes::replies::ResponseQueue;
pub(crate) use self::routes::return_route::{
    AckWanted, AmqpSource, Delivery, Destination, Protection, ReturnRoute, check_sendable,
};
pub(crate) use self::routes::route::{Reseal, ResealForm};
pub use self::routes::route::{Route, SecurityMode};
pub use self::routes::senders::Senders;
pub(crate) use self::routes::signing::{SignAs, SigningOptions};
pub use self::routes::strength::Signature;
pub(crate) use self::routes::strength::{CipherChoice, Hash, ciphers_line};
pub use self::validated::Config;
