use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::config::connector::ConnectorConfig;
use crate::config::connector::uri_source::UriSource;
use crate::config::main_file::directory::PasswordSource;
use crate::config::reading::files;
use crate::config::reading::files::Fingerprint;
use crate::config::validated::Config;

/// Fingerprints of the files that connectors and routes load at start, used to detect changes on reload. Files that are
/// read on demand are not included.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileFingerprints(BTreeMap<PathBuf, Option<Fingerprint>>);

impl FileFingerprints {
    /// Fingerprints the files that `config` refers to.
    pub fn read(config: &Config) -> Self {
        let of_connectors = config.connectors.values().flat_map(ConnectorConfig::files);
        let of_routes = config.routes.iter().flat_map(|route| route.from.trust.iter().map(PathBuf::as_path));
        Self(of_connectors.chain(of_routes).map(|path| (path.to_owned(), files::fingerprint(path))).collect())
    }

    /// Returns whether any of `paths` differs in `other`. An unreadable file counts as changed.
    fn differ<'a>(&self, other: &Self, mut paths: impl Iterator<Item = &'a Path>) -> bool {
        let of = |contents: &Self, path: &Path| contents.0.get(path).copied().flatten();
        paths.any(|path| of(self, path).is_none() || of(self, path) != of(other, path))
    }
}

impl ConnectorConfig {
    /// Returns the files that the connector's settings refer to.
    fn files(&self) -> impl Iterator<Item = &Path> {
        let connector_api::BrokerConfig { uris, tls, .. } = &self.broker;
        let password = match self.password() {
            Some(PasswordSource::File(path)) => Some(path),
            _ => None,
        };
        let uris = match uris {
            UriSource::File(path) => Some(path),
            UriSource::Given(_) => None,
        };
        let client = tls.client.as_ref().into_iter().flat_map(|client| [&client.cert_file, &client.key_file]);
        uris.into_iter().chain(&tls.ca_file).chain(client).chain(password).map(PathBuf::as_path)
    }
}

/// The active configuration, with fingerprints of the files that it refers to.
#[derive(Clone, Debug)]
pub struct ActiveConfig {
    /// The configuration. Settings that need a restart keep their values from the start.
    pub config: Config,
    /// Fingerprints of its files.
    pub contents: FileFingerprints,
}

impl ActiveConfig {
    /// Returns whether a connector of `next` is new or has changed.
    pub fn must_reconnect(&self, next: &Self, name: &str) -> bool {
        let both = self.config.connectors.get(name).zip(next.config.connectors.get(name));
        both.is_none_or(|(old, new)| !old.connects_like(new) || self.contents.differ(&next.contents, new.files()))
    }

    /// Returns the names of the routes in `next` whose `from.trust` files have changed.
    pub fn other_routes<'a>(&self, next: &'a Self) -> Vec<&'a str> {
        let files = |route: &'a crate::config::routes::route::Route| route.from.trust.iter().map(PathBuf::as_path);
        let others = next.config.routes.iter().filter(|route| self.contents.differ(&next.contents, files(route)));
        others.map(|route| route.name.as_str()).collect()
    }

    /// Applies the settings that can change at run time. Returns the changed keys that need a restart.
    pub fn take_over(&mut self, next: Self) -> Vec<&'static str> {
        let mut config = next.config;
        let waiting = config.keep_until_restart(&self.config);
        *self = Self { config, contents: next.contents };
        waiting
    }
}
