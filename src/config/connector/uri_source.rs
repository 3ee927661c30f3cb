//! A broker's URIs, from the configuration or from a file of their own.

use std::fmt;
use std::path::{Path, PathBuf};

use connector_api::BrokerUri;
use zeroize::Zeroizing;

use crate::config::reading::connection_string::{ConnectionStringError, is_connection_string};
use crate::config::reading::problem::Severity;
use crate::config::reading::{connection_string, files};

/// Where a broker's URIs come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UriSource {
    /// Listed in the configuration. Never empty.
    Given(Vec<AmqpUri>),
    /// A separate file with one URI per line, read at the start and after each failed connection attempt. Empty lines
    /// and lines that begin with `#` are ignored. It may hold one connection string of Azure Service Bus instead.
    File(PathBuf),
}

impl UriSource {
    /// Returns the URIs in the order in which they are tried.
    ///
    /// # Errors
    /// The file is unreadable or invalid.
    pub fn read(&self) -> Result<Vec<AmqpUri>, String> {
        match self {
            Self::Given(uris) => Ok(uris.clone()),
            Self::File(path) => AmqpUri::read_file(path),
        }
    }

    /// Returns the URIs in the form that connectors use. Fails as [`read`](Self::read) does.
    pub fn brokers(&self) -> Result<Vec<BrokerUri>, String> {
        Ok(self.read()?.into_iter().map(|uri| uri.broker).collect())
    }
}

/// A [`BrokerUri`] of the configuration. It prints without credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AmqpUri {
    broker: BrokerUri,
    is_connection_string: bool,
}

impl AmqpUri {
    /// See [`BrokerUri::parse`].
    pub fn parse(text: &str) -> Result<Self, String> {
        BrokerUri::parse(text).map(|broker| Self { broker, is_connection_string: false })
    }

    pub(super) fn from_connection_string(text: &str) -> Result<Self, ConnectionStringError> {
        connection_string::parse(text).map(|broker| Self { broker, is_connection_string: true })
    }

    /// Reads a file that must hold a connection string.
    pub(crate) fn read_connection_string(path: &Path) -> Result<Self, String> {
        let text = files::read_secret(path).map_err(|error| error.to_string())?;
        connection_string_in(path, &text)
    }

    pub(crate) const fn broker(&self) -> &BrokerUri {
        &self.broker
    }

    /// Whether it was written as a connection string of Azure Service Bus.
    pub(crate) const fn is_connection_string(&self) -> bool {
        self.is_connection_string
    }

    /// Reads and validates a [file of URIs](UriSource::File).
    pub fn read_file(path: &Path) -> Result<Vec<Self>, String> {
        Ok(read_file(path)?.into_iter().map(|(_, uri)| uri).collect())
    }

    /// Returns the full URI, including the password. Never log it.
    pub fn expose(&self) -> &str {
        self.broker.expose()
    }

    /// Whether the connection is encrypted.
    pub const fn is_tls(&self) -> bool {
        self.broker.is_tls()
    }
}

/// Prints the URI as configured, without credentials and parameters.
impl fmt::Display for AmqpUri {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (scheme, rest) = self.expose().split_once("://").unwrap_or_default();
        let rest = rest.split_once('?').map_or(rest, |(before, _)| before);
        write!(f, "{scheme}://{}", rest.rsplit_once('@').map_or(rest, |(_, address)| address))
    }
}

/// Reads the URIs of a file, with their line numbers.
fn read_file(path: &Path) -> Result<Vec<(usize, AmqpUri)>, String> {
    let text = files::read_secret(path).map_err(|error| error.to_string())?;
    if let Some((number, _)) = content_lines(&text).next().filter(|(_, line)| is_connection_string(line)) {
        return Ok(vec![(number, connection_string_in(path, &text)?)]);
    }
    let uris = content_lines(&text)
        .map(|(number, line)| match AmqpUri::parse(line) {
            Ok(uri) => Ok((number, uri)),
            Err(why) => Err(format!("{}:{number}: {why}", path.display())),
        })
        .collect::<Result<Vec<_>, _>>()?;
    if uris.is_empty() {
        return Err(format!("{} holds no URI", path.display()));
    }
    Ok(uris)
}

/// The string may be wrapped after any semicolon.
fn connection_string_in(path: &Path, text: &str) -> Result<AmqpUri, String> {
    let text = Zeroizing::new(content_lines(text).map(|(_, line)| line).collect::<Vec<_>>().join("\n"));
    AmqpUri::from_connection_string(&text).map_err(|why| format!("{}: {why}", path.display()))
}

/// Returns the lines that are neither empty nor comments, with their numbers.
fn content_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

/// Returns the error or the warnings for a file of URIs.
pub(in crate::config) fn inspect_file(path: &Path) -> Option<(Severity, String)> {
    let uris = match read_file(path) {
        Ok(uris) => uris,
        Err(why) => return Some((Severity::Error, why)),
    };
    let of_line = |(number, uri): &(usize, AmqpUri)| {
        let place = format!("{}:{number}", path.display());
        uri.broker.warnings().map(|warning| format!("{place}: {warning}")).collect::<Vec<_>>()
    };
    let warnings: Vec<_> = uris.iter().flat_map(of_line).collect();
    (!warnings.is_empty()).then(|| (Severity::Warning, warnings.join("; ")))
}
