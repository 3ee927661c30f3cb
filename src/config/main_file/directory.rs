//! `[directory]`: where users, machines and queues are looked up.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::path::PathBuf;
use std::time::Duration;

use zeroize::Zeroizing;

use crate::config::reading::files;
use crate::config::reading::files::FileUse;
use crate::config::reading::raw::{Located, Section};
use crate::text::Quoted;

/// `[directory]`: where users, machines and queues are looked up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DirectoryConfig {
    /// `kind = "file"`: a directory file at this path.
    File(PathBuf),
    /// `kind = "ldap"`: Active Directory.
    Ldap(LdapConfig),
}

/// Connection settings for Active Directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LdapConfig {
    /// The servers, in the order in which they are tried. Never empty.
    pub uris: Vec<LdapUri>,
    /// The search base.
    pub base_dn: String,
    /// The account that the bridge logs in with.
    pub bind_dn: String,
    /// The password of that account.
    pub password: PasswordSource,
    /// CA certificates for verifying the servers; the system's if `None`.
    pub ca_file: Option<PathBuf>,
    /// Timeout for connecting, including TLS and login.
    pub connect_timeout: Duration,
    /// Timeout for each query.
    pub timeout: Duration,
    /// How long results are cached (`UserCertLifetime`, MS-MQQB 3.1.1.3).
    pub cache_lifetime: Duration,
}

/// Where a password comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PasswordSource {
    /// The configuration, or an environment variable.
    Given(Password),
    /// A separate file, which is read again at least after a failed login.
    File(PathBuf),
}

impl PasswordSource {
    /// Returns the password.
    ///
    /// # Errors
    /// The file is unreadable, insecure or empty.
    pub fn read(&self) -> Result<Password, String> {
        match self {
            Self::Given(password) => Ok(password.clone()),
            Self::File(path) => {
                let text = files::read_secret(path).map_err(|error| error.to_string())?;
                let line = text.strip_suffix('\n').unwrap_or(&text);
                let line = line.strip_suffix('\r').unwrap_or(line);
                Password::new(line).map_err(|why| format!("{} {why}", path.display()))
            }
        }
    }
}

/// A non-empty password that is hidden in debug output.
#[derive(Clone, PartialEq, Eq)]
pub struct Password(Zeroizing<String>);

impl Password {
    /// Rejects an empty password, which an LDAP server would accept as an anonymous login (RFC 4513, 5.1.2).
    ///
    /// # Errors
    /// The password is empty.
    pub fn new(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Err("is empty; a password is required".to_owned());
        }
        Ok(Self(Zeroizing::new(text.to_owned())))
    }

    /// Returns the password for a login. Never log it.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password(…)")
    }
}

/// The URI of an LDAP server. TLS is always required.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LdapUri {
    /// How TLS is started.
    pub security: LdapSecurity,
    /// The host name, which must match the server's certificate, or an IPv4 address.
    pub host: String,
    /// The port; by default 636 for `ldaps` and 389 for `ldap`.
    pub port: u16,
}

/// How TLS is started on an LDAP connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LdapSecurity {
    /// `ldaps://`: immediately on connecting.
    Ldaps,
    /// `ldap://` with `tls.starttls`: by a `StartTLS` request before any other (RFC 4511, 4.14).
    StartTls,
}

impl LdapUri {
    /// Parses `ldaps://host` or `ldap://host`, with or without a port.
    ///
    /// # Errors
    /// The text has another form.
    pub fn parse(text: &str) -> Result<Self, String> {
        const FORM: &str = "ldaps://dc1.corp.example is expected";
        let (security, rest) = match text.split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("ldaps") => (LdapSecurity::Ldaps, rest),
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("ldap") => (LdapSecurity::StartTls, rest),
            Some(("ldapi", _)) => return Err(format!("{} has no TLS; {FORM}", Quoted(text))),
            _ => return Err(format!("{} is not the URI of an LDAP server; {FORM}", Quoted(text))),
        };
        let rest = rest.strip_suffix('/').unwrap_or(rest);
        if rest.contains(['/', '?', '@']) {
            return Err(format!("{} may contain only a host and a port; {FORM}", Quoted(text)));
        }
        if rest.starts_with('[') || rest.parse::<Ipv6Addr>().is_ok() {
            return Err(format!(
                "{}: IPv6 addresses are not supported; write the name in the server's certificate, or its IPv4 \
                 address",
                Quoted(text)
            ));
        }
        let (host, port) = match rest.split_once(':') {
            Some((host, port)) => (host, port.parse().ok().filter(|port: &u16| *port > 0)),
            None => (rest, Some(if security == LdapSecurity::Ldaps { 636 } else { 389 })),
        };
        let port = port.ok_or_else(|| format!("{} has a port that is not a number from 1 to 65535", Quoted(text)))?;
        // Certificates are matched against the name without a trailing dot.
        let host = host.strip_suffix('.').unwrap_or(host);
        let is_name = |host: &str| {
            host.len() <= 253
                && host.split('.').all(|label| {
                    let is_letter = |letter: u8| letter.is_ascii_alphanumeric() || matches!(letter, b'-' | b'_');
                    (1..=63).contains(&label.len()) && !label.starts_with('-') && label.bytes().all(is_letter)
                })
        };
        let looks_like_an_address = host.bytes().all(|letter| letter.is_ascii_digit() || letter == b'.');
        if !is_name(host) || (looks_like_an_address && host.parse::<IpAddr>().is_err()) {
            return Err(format!("{} has no host name in ASCII; {FORM}", Quoted(text)));
        }
        Ok(Self { security, host: host.to_ascii_lowercase(), port })
    }

    const fn scheme(&self) -> &'static str {
        match self.security {
            LdapSecurity::Ldaps => "ldaps",
            LdapSecurity::StartTls => "ldap",
        }
    }
}

/// Prints the URI, omitting the default port.
impl fmt::Display for LdapUri {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.scheme(), self.host)?;
        match (self.security, self.port) {
            (LdapSecurity::Ldaps, 636) | (LdapSecurity::StartTls, 389) => Ok(()),
            (_, port) => write!(f, ":{port}"),
        }
    }
}

/// Default name of the directory file, which is beside the main file.
pub(crate) const USUAL_DIRECTORY: &str = "directory.toml";

/// Keys that apply only to `kind = "ldap"`.
const OF_LDAP: [&str; 9] = [
    "uris",
    "base_dn",
    "bind_dn",
    "bind_password",
    "bind_password_file",
    "connect_timeout",
    "timeout",
    "cache_lifetime",
    "tls",
];

/// Reads `[directory]`. Returns its settings if they are valid, and the line of a password that is written in the file
/// itself.
pub(in crate::config) fn read(section: &Section<'_>) -> (Option<DirectoryConfig>, Option<u32>) {
    let kind =
        section.choice("kind", &[("file", DirectoryKind::File), ("ldap", DirectoryKind::Ldap)]).map(|kind| kind.value);
    if section.is_present() && !section.has("kind") {
        section.missing("kind", "write kind = \"file\", or remove [directory]");
    }
    // A missing file is reported in more detail when it is read.
    let path = section.path("path", FileUse::OurOwn);
    let is_ldap = kind == Some(DirectoryKind::Ldap);
    let (ldap, secret_line) = read_ldap(section, is_ldap);
    section.finish();
    match kind {
        Some(DirectoryKind::File) => {
            for key in OF_LDAP.into_iter().filter(|key| section.has(key)) {
                section.key_error(key, "belongs to kind = \"ldap\"; kind = \"file\" needs only path".to_owned());
            }
            let path = path.map_or_else(|| section.beside(USUAL_DIRECTORY), |path| path.value);
            (Some(DirectoryConfig::File(path)), secret_line)
        }
        Some(DirectoryKind::Ldap) => {
            if section.has("path") {
                section.key_error("path", "belongs to kind = \"file\"; remove one of the two".to_owned());
            }
            (ldap.map(DirectoryConfig::Ldap), secret_line)
        }
        None => (None, secret_line),
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum DirectoryKind {
    File,
    Ldap,
}

/// Reads the LDAP keys. Reports missing ones only if `is_ldap` is set.
fn read_ldap(section: &Section<'_>, is_ldap: bool) -> (Option<LdapConfig>, Option<u32>) {
    let demand = |key: &'static str, remedy: &str| {
        if is_ldap && !section.has(key) {
            section.missing(key, remedy);
        }
    };
    demand("uris", "write uris = [\"ldaps://dc1.corp.example\"], the servers in the order in which they are tried");
    demand("base_dn", "write the domain, such as base_dn = \"DC=corp,DC=example\"");
    demand("bind_dn", "write the account that the bridge logs in with, such as bind_dn = \"mqbridge@corp.example\"");
    let texts = section.texts("uris");
    let base_dn = section.text("base_dn").and_then(|text| section.parsed("base_dn", &text, base_dn));
    let bind_dn = section.text("bind_dn").and_then(|text| section.parsed("bind_dn", &text, not_empty));
    let (password, secret_line) = read_password(section, is_ldap);
    let tls = section.section("tls");
    let ca_file = tls.path("ca_file", FileUse::Public).map(|file| file.value);
    let starttls = tls.flag("starttls").filter(|flag| flag.value);
    tls.finish();
    let uris = if is_ldap { read_uris(section, texts, starttls.as_ref(), &tls) } else { Vec::new() };
    let time = |key, most, default| {
        section.time(key, Duration::from_millis(100)..=Duration::from_secs(most)).map_or(default, |time| time.value)
    };
    let connect_timeout = time("connect_timeout", 60, Duration::from_secs(5));
    let timeout = time("timeout", 120, Duration::from_secs(5));
    let cache_lifetime = time("cache_lifetime", 24 * 60 * 60, Duration::from_mins(20));
    let config = || {
        let (base_dn, bind_dn) = (base_dn?.value, bind_dn?.value);
        let password = password?;
        Some(LdapConfig { uris, base_dn, bind_dn, password, ca_file, connect_timeout, timeout, cache_lifetime })
    };
    (config(), secret_line)
}

fn read_uris(
    section: &Section<'_>,
    texts: Option<Vec<Located<String>>>,
    starttls: Option<&Located<bool>>,
    tls: &Section<'_>,
) -> Vec<LdapUri> {
    if section.is_empty_list("uris") {
        section.key_error("uris", "the list is empty; write at least one URI".to_owned());
    }
    let mut uris: Vec<LdapUri> = Vec::new();
    for text in texts.unwrap_or_default() {
        let Some(uri) = section.parsed("uris", &text, LdapUri::parse) else { continue };
        if uri.value.security == LdapSecurity::StartTls && starttls.is_none() {
            let what =
                format!("{} would send the password unencrypted; write ldaps:// or tls.starttls = true", uri.value);
            section.error("uris", text.line, what);
        }
        if uris.iter().any(|known| (&known.host, known.port) == (&uri.value.host, uri.value.port)) {
            section.error("uris", text.line, format!("{} is listed twice", Quoted(&text.value)));
            continue;
        }
        uris.push(uri.value);
    }
    if let Some(flag) = starttls
        && !uris.is_empty()
        && uris.iter().all(|uri| uri.security == LdapSecurity::Ldaps)
    {
        tls.error("starttls", flag.line, "applies only to ldap://, and ldaps:// always uses TLS; remove it".to_owned());
    }
    uris
}

fn read_password(section: &Section<'_>, is_ldap: bool) -> (Option<PasswordSource>, Option<u32>) {
    let text = section.text("bind_password");
    let secret_line = text.as_ref().filter(|text| !text.from_environment).map(|text| text.line);
    let given = text.as_ref().and_then(|text| section.parsed("bind_password", text, Password::new));
    let file = section.path("bind_password_file", FileUse::Secret);
    if text.is_some()
        && let Some(file) = &file
    {
        let what = "conflicts with bind_password; write only one of them".to_owned();
        section.error("bind_password_file", file.line, what);
    }
    if is_ldap && !section.has("bind_password") && !section.has("bind_password_file") {
        section.missing("bind_password_file", "write the file that holds the password of bind_dn");
    }
    let file = file.map(|file| PasswordSource::File(file.value));
    (file.or_else(|| given.map(|given| PasswordSource::Given(given.value))), secret_line)
}

/// Rejects text that is clearly not a distinguished name. The server checks the rest.
fn base_dn(text: &str) -> Result<String, String> {
    let text = text.trim();
    if text.split(',').all(|part| part.split_once('=').is_some_and(|(name, _)| !name.trim().is_empty())) {
        return Ok(text.to_owned());
    }
    Err(format!("{} is not a distinguished name such as \"DC=corp,DC=example\"", Quoted(text)))
}

fn not_empty(text: &str) -> Result<String, String> {
    let text = text.trim();
    if text.is_empty() {
        Err("is empty; write the account that the bridge logs in with, such as \"mqbridge@corp.example\"".to_owned())
    } else {
        Ok(text.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_are_named_with_host_and_port() {
        for (text, printed, port) in [
            ("ldaps://dc1.corp.example", "ldaps://dc1.corp.example", 636),
            ("LDAPS://DC1.corp.example./", "ldaps://dc1.corp.example", 636),
            ("ldap://10.1.2.3:3268", "ldap://10.1.2.3:3268", 3268),
            ("ldap://dc1:389", "ldap://dc1", 389),
        ] {
            let uri = LdapUri::parse(text).unwrap();
            assert_eq!((uri.to_string().as_str(), uri.port), (printed, port));
        }
        for text in [
            "dc1.corp.example",
            "ldapi://%2fvar%2frun%2fldapi",
            "http://dc1",
            "ldaps://",
            "ldaps://dc1:0",
            "ldaps://dc1:x",
            "ldaps://dc1/DC=corp",
            "ldaps://user@dc1",
            "ldaps://[::1]",
            "ldaps://::1",
            "ldaps://10.1.2",
            "ldaps://dc 1",
            "ldaps://dc%31",
        ] {
            assert!(LdapUri::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_password_must_not_be_empty_and_is_never_printed() {
        assert!(Password::new("").is_err());
        assert_eq!(format!("{:?}", Password::new("s3cret").unwrap()), "Password(…)");
    }
}
