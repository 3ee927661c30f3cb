//! `[connectors.NAME.entra]`: the login with Microsoft Entra ID.

use std::fmt;
use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use crate::config::main_file::directory::{Password, PasswordSource};
use crate::config::reading::files;
use crate::config::reading::files::FileUse;
use crate::config::reading::raw::{Located, Section};
use crate::config::reading::values::{is_host_and_port, unquote};

const PUBLIC_CLOUD: &str = "https://login.microsoftonline.com";

/// How a connector obtains tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EntraConfig {
    ClientSecret { application: Application, secret: PasswordSource },
    WorkloadIdentity { application: Application, token_file: PathBuf },
    ManagedIdentity { client_id: Option<String>, metadata_host: Option<String> },
}

/// An application registration, and the way to its login host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Application {
    pub(crate) tenant_id: String,
    pub(crate) client_id: String,
    pub(crate) authority_host: String,
    pub(crate) ca_file: Option<PathBuf>,
    /// `HTTPS_PROXY`, which may contain a password.
    pub(crate) proxy: Option<Password>,
    /// `NO_PROXY`.
    pub(crate) no_proxy: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Method {
    ClientSecret,
    WorkloadIdentity,
    ManagedIdentity,
}

const METHODS: [(&str, Method); 3] = [
    ("client-secret", Method::ClientSecret),
    ("workload-identity", Method::WorkloadIdentity),
    ("managed-identity", Method::ManagedIdentity),
];

/// The keys that only some methods have.
const KEYS: [(&str, &[Method]); 7] = [
    ("tenant_id", &[Method::ClientSecret, Method::WorkloadIdentity]),
    ("authority_host", &[Method::ClientSecret, Method::WorkloadIdentity]),
    ("ca_file", &[Method::ClientSecret, Method::WorkloadIdentity]),
    ("client_secret", &[Method::ClientSecret]),
    ("client_secret_file", &[Method::ClientSecret]),
    ("token_file", &[Method::WorkloadIdentity]),
    ("metadata_host", &[Method::ManagedIdentity]),
];

/// Returns `None` if the section is absent or has an error.
pub(in crate::config) fn read(entra: &Section<'_>, secret_line: &mut Option<u32>) -> Option<EntraConfig> {
    if !entra.is_present() {
        return None;
    }
    if !entra.has("method") {
        entra.missing("method", "write \"client-secret\", \"workload-identity\" or \"managed-identity\"");
    }
    let method = entra.choice("method", &METHODS)?.value;
    for (key, _) in KEYS.iter().filter(|(_, methods)| !methods.contains(&method)) {
        entra.refuse(key, "has no effect with this method; remove it");
    }
    let config = match method {
        Method::ClientSecret => read_application(entra)
            .zip(read_secret(entra, secret_line))
            .map(|(application, secret)| EntraConfig::ClientSecret { application, secret }),
        Method::WorkloadIdentity => read_application(entra)
            .zip(read_token_file(entra))
            .map(|(application, token_file)| EntraConfig::WorkloadIdentity { application, token_file }),
        Method::ManagedIdentity => Some(EntraConfig::ManagedIdentity {
            client_id: read_id(entra, "client_id", entra.text_or_variable("client_id", "AZURE_CLIENT_ID")),
            metadata_host: read_host(entra, "metadata_host", "AZURE_POD_IDENTITY_AUTHORITY_HOST", "http://"),
        }),
    };
    entra.finish();
    config
}

fn read_application(entra: &Section<'_>) -> Option<Application> {
    let tenant_id = read_id(entra, "tenant_id", required(entra, "tenant_id", "AZURE_TENANT_ID"));
    let client_id = read_id(entra, "client_id", required(entra, "client_id", "AZURE_CLIENT_ID"));
    let authority_host = read_host(entra, "authority_host", "AZURE_AUTHORITY_HOST", "https://");
    let ca_file = entra.path("ca_file", FileUse::Public).map(|file| file.value);
    let either = |upper: &str| entra.variable(upper).or_else(|| entra.variable(&upper.to_ascii_lowercase()));
    Some(Application {
        tenant_id: tenant_id?,
        client_id: client_id?,
        authority_host: authority_host.unwrap_or_else(|| PUBLIC_CLOUD.to_owned()),
        ca_file,
        proxy: either("HTTPS_PROXY").and_then(|url| Password::new(&url).ok()),
        no_proxy: either("NO_PROXY").unwrap_or_default(),
    })
}

fn required(entra: &Section<'_>, key: &'static str, variable: &str) -> Option<Located<String>> {
    let text = entra.text_or_variable(key, variable);
    if text.is_none() && !entra.has(key) && !entra.is_unused_secret(key) {
        entra.missing(key, &format!("write it, or set the environment variable {variable}"));
    }
    text
}

/// The error does not quote the value, which may be a misplaced secret.
fn read_id(entra: &Section<'_>, key: &'static str, text: Option<Located<String>>) -> Option<String> {
    let parse = |text: &str| {
        let id = text.trim().trim_start_matches('{').trim_end_matches('}');
        let is_id = !id.is_empty() && id.chars().all(|letter| letter.is_ascii_alphanumeric() || "-.".contains(letter));
        is_id.then(|| id.to_owned()).ok_or("is not an id; copy the GUID from \"Overview\" in the Azure portal")
    };
    Some(entra.parsed(key, &text?, parse)?.value)
}

fn read_host(entra: &Section<'_>, key: &'static str, variable: &str, scheme: &str) -> Option<String> {
    let parse = |text: &str| {
        let host = text.trim().trim_end_matches('/');
        let host = host.strip_prefix(scheme).unwrap_or(host);
        let source = if entra.has(key) { String::new() } else { format!("{variable} ") };
        is_host_and_port(host)
            .then(|| format!("{scheme}{host}"))
            .ok_or_else(|| format!("{source}is not of the form {scheme}HOST or {scheme}HOST:PORT"))
    };
    Some(entra.parsed(key, &entra.text_or_variable(key, variable)?, parse)?.value)
}

fn read_secret(entra: &Section<'_>, secret_line: &mut Option<u32>) -> Option<PasswordSource> {
    let file = entra.path("client_secret_file", FileUse::Secret);
    if entra.has("client_secret_file") {
        entra.refuse("client_secret", "conflicts with client_secret_file; write only one of them");
        return Some(PasswordSource::File(file?.value));
    }
    let text = required(entra, "client_secret", "AZURE_CLIENT_SECRET")?;
    if !text.from_environment {
        secret_line.get_or_insert(text.line);
    }
    Some(PasswordSource::Given(entra.parsed("client_secret", &text, |text| Password::new(unquote(text)))?.value))
}

/// Not checked as a secret file, because Kubernetes chooses the mode of a projected token.
fn read_token_file(entra: &Section<'_>) -> Option<PathBuf> {
    let text = required(entra, "token_file", "AZURE_FEDERATED_TOKEN_FILE")?;
    Some(entra.checked_path("token_file", &text, FileUse::Public)?.value)
}

/// Reads a client secret. Quotes and spaces around it are not part of it.
#[cfg_attr(not(feature = "entra"), expect(dead_code))]
pub(crate) fn client_secret(source: &PasswordSource) -> Result<Password, String> {
    Password::new(unquote(source.read()?.expose())).map_err(|why| format!("entra.client_secret_file {why}"))
}

/// Reads the federated token of a workload identity.
#[cfg_attr(not(feature = "entra"), expect(dead_code))]
pub(crate) fn federated_token(path: &Path) -> Result<Password, String> {
    let text = Zeroizing::new(files::read(path).map_err(|why| format!("{} {why}", path.display()))?);
    Password::new(text.trim()).map_err(|_| format!("{} is empty", path.display()))
}

/// Describes the identity, without secrets.
impl fmt::Display for EntraConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ClientSecret { application, .. } => write!(f, "{application}, with a client secret"),
            Self::WorkloadIdentity { application, token_file } => {
                write!(f, "{application}, with the token in {}", token_file.display())
            }
            Self::ManagedIdentity { client_id, metadata_host } => {
                match client_id {
                    Some(id) => write!(f, "the managed identity {id}")?,
                    None => f.write_str("the machine's managed identity")?,
                }
                metadata_host.iter().try_for_each(|host| write!(f, " from {host}"))
            }
        }
    }
}

impl fmt::Display for Application {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "application {} of tenant {} at {}", self.client_id, self.tenant_id, self.authority_host)
    }
}
