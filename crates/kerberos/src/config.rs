//! Reads from `krb5.conf` where the KDCs are: `kdc` in `[realms]`, and `dns_lookup_kdc`.
//!
//! The library's own parser ignores `includedir`, and refuses settings that distributions ship, such as
//! `dns_canonicalize_hostname = fallback`.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use msmq::remote::SecurityError;
use rskrb5::config::{Config, Realm};
use zeroize::Zeroizing;

use crate::errors::unavailable;

const SYSTEM_FILE: &str = "/etc/krb5.conf";
const MAX_FILE_SIZE: u64 = 1 << 20;
/// Ends a cycle of includes.
const MAX_FILES: usize = 100;

/// The files to read, in order of precedence.
#[derive(Debug)]
pub(crate) struct ConfigFiles {
    paths: Vec<PathBuf>,
    are_optional: bool,
}

impl ConfigFiles {
    pub(crate) fn of_system() -> Self {
        match std::env::var_os("KRB5_CONFIG") {
            Some(list) => Self::named(std::env::split_paths(&list).filter(|path| path != Path::new("")).collect()),
            None => Self { paths: vec![SYSTEM_FILE.into()], are_optional: true },
        }
    }

    pub(crate) const fn named(paths: Vec<PathBuf>) -> Self {
        Self { paths, are_optional: false }
    }

    pub(crate) fn read(&self) -> Result<Config, SecurityError> {
        let mut reader = Reader::default();
        for path in self.paths.iter().filter(|path| !self.are_optional || path.exists()) {
            reader.file(path)?;
        }
        let mut config = Config::new();
        config.realms = reader.realms;
        config.libdefaults.dns_lookup_kdc = reader.dns_lookup_kdc.unwrap_or(true);
        Ok(config)
    }
}

#[derive(Default)]
struct Reader {
    realms: Vec<Realm>,
    dns_lookup_kdc: Option<bool>,
    files: usize,
}

impl Reader {
    fn file(&mut self, path: &Path) -> Result<(), SecurityError> {
        self.files += 1;
        if self.files > MAX_FILES {
            return Err(unreadable(path, &format_args!("more than {MAX_FILES} files are included")));
        }
        let bytes = read_file(path).map_err(|error| unreadable(path, &error))?;
        let (text, ..) = encoding_rs::UTF_8.decode(&bytes);
        // The section, and the blocks that are open in it.
        let mut scope = Vec::new();
        for line in text.lines() {
            match line.trim().split_once([' ', '\t']) {
                Some(("include", path)) => self.file(Path::new(path.trim()))?,
                Some(("includedir", path)) => self.folder(Path::new(path.trim()))?,
                _ => self.line(line.split(['#', ';']).next().unwrap_or_default().trim(), &mut scope),
            }
        }
        Ok(())
    }

    /// Reads the files that MIT Kerberos would, which leaves out backups.
    fn folder(&mut self, path: &Path) -> Result<(), SecurityError> {
        let names = fs::read_dir(path).and_then(|entries| entries.map(|entry| Ok(entry?.file_name())).collect());
        let mut names: Vec<_> = names.map_err(|error| unreadable(path, &error))?;
        names.sort();
        let is_included = |name: &&str| match name.strip_suffix(".conf") {
            Some(_) => !name.starts_with('.'),
            None => name.chars().all(|letter| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_')),
        };
        let paths = names.iter().filter_map(|name| name.to_str()).filter(is_included).map(|name| path.join(name));
        paths.filter(|path| path.is_file()).try_for_each(|path| self.file(&path))
    }

    fn line<'a>(&mut self, line: &'a str, scope: &mut Vec<&'a str>) {
        if let Some((section, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            *scope = vec![section.trim()];
        } else if line.starts_with('}') {
            scope.pop();
        } else if let Some((key, value)) = line.split_once('=') {
            match (scope.as_slice(), key.trim(), value.trim().trim_matches('"')) {
                // The brace may be on the next line.
                (_, block, "{") | (["realms"], block, "") => scope.push(block),
                (["libdefaults"], "dns_lookup_kdc", value) => {
                    let is_off = ["n", "no", "false", "nil", "0", "off"].contains(&value.to_lowercase().as_str());
                    self.dns_lookup_kdc.get_or_insert(!is_off);
                }
                (["realms", realm], "kdc", address) => self.add_kdc(&realm.to_uppercase(), address),
                _ => {}
            }
        }
    }

    fn add_kdc(&mut self, realm: &str, address: &str) {
        let address = address.trim_start_matches("tcp/").to_owned();
        match self.realms.iter_mut().find(|known| known.realm == realm) {
            Some(known) => known.kdc.push(address),
            None => self.realms.push(Realm {
                realm: realm.to_owned(),
                kdc: vec![address],
                admin_server: Vec::new(),
                default_domain: String::new(),
                kpasswd_server: Vec::new(),
                master_kdc: Vec::new(),
            }),
        }
    }
}

fn unreadable(path: &Path, reason: &dyn std::fmt::Display) -> SecurityError {
    unavailable(format_args!(
        "cannot read the Kerberos configuration {}: {reason}; correct it, or name another file in KRB5_CONFIG",
        path.display()
    ))
}

/// Reads a file of at most 1 MiB, which may contain keys.
pub(crate) fn read_file(path: &Path) -> io::Result<Zeroizing<Vec<u8>>> {
    let size = fs::metadata(path)?.len();
    if size > MAX_FILE_SIZE {
        return Err(io::Error::other("it is larger than 1 MiB"));
    }
    // With the final capacity, no copy of a key is left behind.
    let mut bytes = Zeroizing::new(Vec::with_capacity(size as usize));
    File::open(path)?.take(MAX_FILE_SIZE).read_to_end(&mut bytes)?;
    Ok(bytes)
}
