//! Real servers and tools for tests, benchmarks and the demo: RabbitMQ nodes and clusters, an Active Directory domain,
//! certificates, Prometheus, a headless browser, a TCP proxy that injects faults, and the packaging tools.
//!
//! Each server has a temporary directory, listens only on loopback, and is stopped by its process id. It does not
//! outlive the process that started it, even if that process is killed.
#![allow(clippy::disallowed_methods, reason = "real servers run in real time")]

mod boot_slot;
mod broker;
mod browser;
mod certificates;
mod cluster;
mod conda;
mod domain;
mod error;
mod install;
mod mono;
#[cfg(feature = "namespaces")]
mod namespace;
mod node;
mod packaging;
mod ports;
mod process;
mod prometheus;
mod proton;
mod proxy;
mod release;
mod scapy;
mod scratch;
mod scripted;
mod shared;
mod skip;
#[cfg(feature = "token-server")]
mod token_server;
mod unpacked;
mod windows;
mod wine;

pub use broker::{BrokerOptions, PrivateBroker, Tls};
pub use browser::{Browser, Screen};
pub use certificates::Certificates;
pub use cluster::PrivateCluster;
pub use domain::{Domain, PrivateDomain};
pub use error::TestkitError;
pub use install::{
    install_cppcheck_if_missing, install_journald_if_missing, install_jq_if_missing, install_manual_judges_if_missing,
    install_rsyslog_if_missing, install_valgrind_if_missing,
};
pub use mono::Mono;
#[cfg(feature = "namespaces")]
pub use namespace::NetworkNamespace;
pub use node::node_with_amqplib;
pub use packaging::PackagingTools;
pub use ports::{PortBlock, wait_until_closed};
pub use process::freeze;
pub use prometheus::PrivatePrometheus;
pub use proton::{BrokerProfile, ProtonBroker};
pub use proxy::Proxy;
pub use release::Release;
pub use scapy::ScapyServer;
pub use scratch::ScratchDir;
pub use scripted::{Call, ScriptedBroker};
pub use shared::{SharedBroker, SharedDomain};
pub use skip::{SKIP_FILE_VARIABLE, left_out, require, skip};
#[cfg(feature = "token-server")]
pub use token_server::{Issuer, Outage, TokenServer};
pub use windows::{actionlint, dotnet, powershell, windows_target};
pub use wine::Wine;
