use std::sync::OnceLock;

use crate::{BrokerOptions, Domain, PrivateBroker, PrivateDomain, Release, TestkitError};

/// A broker shared by all tests that do not stop or reconfigure it.
#[derive(Debug)]
pub struct SharedBroker(());

impl SharedBroker {
    /// The environment variable with the URI of a broker that the test runner has started for the whole run.
    pub const VARIABLE: &str = "MQBRIDGE_TEST_AMQP";

    /// Like [`VARIABLE`](Self::VARIABLE), for the newest release.
    pub const NEWEST_VARIABLE: &str = "MQBRIDGE_TEST_AMQP_NEWEST";

    /// Returns the URI of the test runner's broker, or else of one that starts on first use and lives as long as this
    /// process. Tests that break their broker use a [`PrivateBroker`] instead.
    pub fn uri() -> Result<String, TestkitError> {
        static OURS: OnceLock<Result<PrivateBroker, String>> = OnceLock::new();
        Self::find(Self::VARIABLE, Release::of_this_run(), &OURS)
    }

    /// Like [`uri`](Self::uri), for tests that always need the newest release.
    pub fn newest_uri() -> Result<String, TestkitError> {
        static OURS: OnceLock<Result<PrivateBroker, String>> = OnceLock::new();
        Self::find(Self::NEWEST_VARIABLE, Release::Newest, &OURS)
    }

    /// Starts a broker that tests can share. The packaged one has the plugin for AMQP 1.0, which the bridge must recognise.
    pub fn start(release: Release) -> Result<PrivateBroker, TestkitError> {
        let plugins = if release == Release::Packaged { vec!["rabbitmq_amqp1_0"] } else { Vec::new() };
        let broker = PrivateBroker::new(BrokerOptions { plugins, release: Some(release), ..BrokerOptions::default() })?;
        broker.start()?;
        Ok(broker)
    }

    fn find(
        variable: &str,
        release: Release,
        ours: &OnceLock<Result<PrivateBroker, String>>,
    ) -> Result<String, TestkitError> {
        if let Some(uri) = std::env::var(variable).ok().filter(|uri| !uri.is_empty()) {
            return Ok(uri);
        }
        match ours.get_or_init(|| Self::start(release).map_err(|error| error.to_string())) {
            Ok(broker) => Ok(broker.uri()),
            Err(reason) => Err(TestkitError::Shared(reason.clone())),
        }
    }
}

/// A domain shared by all tests that change only their own entries.
#[derive(Debug)]
pub struct SharedDomain(());

impl SharedDomain {
    /// The environment variable with the directory of a domain that the test runner has started for the whole run.
    pub const VARIABLE: &str = "MQBRIDGE_TEST_DOMAIN";

    /// Returns the test runner's domain, or else one that starts on first use and lives as long as this process.
    /// Returns `Ok(Err(reason))` if this machine cannot run one. Tests that stop their domain use a [`PrivateDomain`]
    /// instead.
    pub fn open() -> Result<Result<Domain, TestkitError>, TestkitError> {
        static OURS: OnceLock<Result<PrivateDomain, String>> = OnceLock::new();
        if let Some(directory) = std::env::var(Self::VARIABLE).ok().filter(|directory| !directory.is_empty()) {
            return Domain::at(directory.as_ref()).map(Ok);
        }
        if let Err(why) = PrivateDomain::install_if_missing() {
            return Ok(Err(why));
        }
        match OURS.get_or_init(|| PrivateDomain::running().map_err(|error| error.to_string())) {
            Ok(domain) => Ok(Ok(domain.domain().clone())),
            Err(reason) => Err(TestkitError::Shared(reason.clone())),
        }
    }
}
