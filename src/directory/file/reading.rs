//! Parses and validates a directory file into a [`Snapshot`], reporting all problems at once.

use std::collections::HashMap;
use std::fs;
use std::hash::Hash;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use msmq::wire::{Guid, Sid};

use super::super::entries::is_host_name;
use super::super::{Machine, MachineAddress, PathName, PublicKeys, Queue, User, digest};
use super::material::MaterialError;
use super::names::{NameMatch, UserIndex};
use super::{Snapshot, material};
use crate::config::names::queue_name::{check_spelling, parse_with_hint};
use crate::config::reading::file_error::{FileError, PathError};
use crate::config::reading::problem::with_backslash;
use crate::config::reading::raw::{Context, Document, Located, Section};
use crate::config::reading::{files, route_files};
use crate::config::{Config, FileUse, Problem, Problems, Severity, USUAL_DIRECTORY as USUAL_NAME, warn_of_modes};
use crate::security::{Access, AccessEntry, AccessList, Provider, PublicKey, Trustee};
use crate::text::{Quoted, breaks_lines};

/// Size limit for the directory file. A user takes about 150 bytes.
const MAX_SIZE: u64 = 64 << 20;
/// Size limit for a certificate or key file.
const MAX_MATERIAL: u64 = 64 << 10;

/// Reads a directory file and the files that it refers to; relative paths start at its directory. `environment`
/// resolves `${NAME}`. Returns the snapshot with any warnings.
///
/// # Errors
/// Returns all errors and warnings if the file is invalid.
pub fn read(path: &Path, environment: &dyn Fn(&str) -> Option<String>) -> Result<(Snapshot, Problems), Problems> {
    read_from(path, load(path).as_deref(), environment)
}

/// Like `read`, for a bridge with this configuration. The default file may be absent, since a new installation has no
/// users or machines yet.
///
/// # Errors
/// Returns all errors and warnings if the file is invalid, or if it is absent and a route needs it.
pub(crate) fn read_for(
    config: &Config,
    path: &Path,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<(Snapshot, Problems), Problems> {
    let is_absent = || fs::symlink_metadata(path).is_err_and(|error| error.kind() == ErrorKind::NotFound);
    // Only the default file may be absent, not an explicitly configured one or the target of a symbolic link.
    let is_usual = config.source_files.first().is_some_and(|main| main.with_file_name(USUAL_NAME) == path);
    if !is_usual || !is_absent() || config.needs_directory().is_some() || route_files::misnamed(path).is_some() {
        return read(path, environment);
    }
    let text = "does not exist: the bridge knows no users, no machines and no access lists; create it with mqbridge \
         directory add-machine, or create an empty file to silence this warning";
    let (file, severity) = (path.to_owned(), Severity::Warning);
    let warning = Problem { severity, file, line: None, key: None, text: text.to_owned() };
    Ok((Snapshot::default(), Problems::sorted(vec![warning], &[])))
}

/// Returns the certificate and key files that a directory file refers to, even if it has errors.
pub(crate) fn named_files(path: &Path, environment: &dyn Fn(&str) -> Option<String>) -> Vec<PathBuf> {
    let context = Context::new(path.parent().unwrap_or_else(|| Path::new("")).to_owned(), environment);
    if let Ok(text) = load(path) {
        read_text(&Document::new(path, &text, &context));
    }
    context.named_files.take().into_iter().map(|file| file.path).collect()
}

pub(super) fn load(path: &Path) -> Result<String, FileError> {
    files::read_at_most(path, MAX_SIZE)
}

/// Validates `text` as the contents of the directory file at `path`.
pub(super) fn check(
    path: &Path,
    text: &str,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<(Snapshot, Problems), Problems> {
    let too_large = FileError::TooLarge { limit: MAX_SIZE };
    read_from(path, if text.len() as u64 > MAX_SIZE { Err(&too_large) } else { Ok(text) }, environment)
}

fn read_from(
    path: &Path,
    text: Result<&str, &FileError>,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<(Snapshot, Problems), Problems> {
    let directory = path.parent().unwrap_or_else(|| Path::new("")).to_owned();
    let context = Context::new(directory, environment);
    let snapshot = match text {
        Ok(text) => read_text(&Document::new(path, text, &context)),
        Err(why) => {
            // Add a hint only if the file is absent, not if it is unreadable.
            let hint = match (path.try_exists(), route_files::misnamed(path)) {
                (Ok(false), Some(other)) => format!("; there is {}: rename it", other.display()),
                (Ok(false), None) => "; create an empty file, or run: mqbridge directory add-machine".to_owned(),
                (Ok(true) | Err(_), _) => String::new(),
            };
            context.report(Severity::Error, path, None, None, format!("{why}{hint}"));
            None
        }
    };
    warn_of_modes(path, None, &context);
    let problems = Problems::sorted(context.problems.take(), &[path.to_owned()]);
    match snapshot {
        Some(snapshot) if problems.is_fine() => Ok((snapshot, problems)),
        _ => Err(problems),
    }
}

fn read_text(document: &Document<'_>) -> Option<Snapshot> {
    let table = document.parse()?;
    let root = document.root(table.get_ref());
    let users = read_users(&root);
    let machines = read_machines(&root);
    let queues = read_queues(&root, &UserIndex::new(&users));
    root.finish();
    Some(Snapshot::new(users, machines, queues))
}

fn read_users(root: &Section<'_>) -> Vec<User> {
    let (mut sids, mut certificates_seen) = (DuplicateDetector::default(), DuplicateDetector::default());
    let mut users = Vec::new();
    for section in root.tables("user") {
        let sid = section.text("sid").and_then(|text| section.parsed("sid", &text, str::parse::<Sid>));
        if sid.is_none() && !section.has("sid") {
            section.missing(
                "sid",
                "write sid = \"S-1-5-21-…\"; on Windows, \"whoami /user\" shows the current user's SID",
            );
        }
        sids.check(&section, "sid", sid.as_ref(), "another user");
        let name = read_name(&section, r"write the user's display name, such as name = 'CORP\alice'");
        let (groups, group_sids) = read_groups(&section);
        let certificates = read_certificates(&section);
        for certificate in &certificates {
            let its_digest = certificate.with(digest(&certificate.value));
            certificates_seen.check(&section, "certificates", Some(&its_digest), "another entry");
        }
        section.finish();
        if let (Some(sid), Some(name)) = (sid, name) {
            let certificates = certificates.into_iter().map(|certificate| certificate.value).collect();
            users.push(User {
                sid: sid.value,
                name,
                groups,
                group_sids,
                certificates,
                has_damaged_certificates: false,
            });
        }
    }
    users
}

/// Reads `groups`, and returns the group names and the group SIDs.
fn read_groups(section: &Section<'_>) -> (Vec<String>, Vec<Sid>) {
    let (mut names, mut sids) = (Vec::new(), Vec::new());
    for text in section.texts("groups").unwrap_or_default() {
        match trustee(&text.value) {
            Ok(Trustee::Group(name)) => names.push(name),
            Ok(Trustee::Sid(sid)) => sids.push(sid),
            Ok(Trustee::Everyone) => {
                section.error("groups", text.line, "every user is already in \"everyone\"; remove it".to_owned());
            }
            Err(why) => section.error("groups", text.line, why),
        }
    }
    (names, sids)
}

fn read_machines(root: &Section<'_>) -> Vec<Machine> {
    let (mut guids, mut names) = (DuplicateDetector::default(), DuplicateDetector::default());
    let mut machines = Vec::new();
    for section in root.tables("machine") {
        let guid = read_guid(&section);
        if guid.is_none() && !section.has("guid") {
            section.missing(
                "guid",
                "write the queue manager's identifier; on Windows it is QMId in \
                 HKLM\\SOFTWARE\\Microsoft\\MSMQ\\Parameters\\MachineCache, on a bridge \"mqbridge id\" shows it",
            );
        }
        guids.check(&section, "guid", guid.as_ref(), "another machine");
        let name = section.text("name").and_then(|text| section.parsed("name", &text, computer_name));
        if name.is_none() && !section.has("name") {
            section.missing("name", "write the computer name, such as name = \"win01\"");
        }
        let lower_case = name.as_ref().map(|name| name.with(name.value.to_lowercase()));
        names.check(&section, "name", lower_case.as_ref(), "another machine");
        let addresses = section.texts("addresses").unwrap_or_default();
        let addresses = addresses.iter().filter_map(|text| {
            let named =
                |text: &str| text.parse().map_err(|error| format!("{} is not a valid address: {error}", Quoted(text)));
            section.parsed::<MachineAddress, String>("addresses", text, named)
        });
        let addresses = addresses.map(|address| address.value).collect();
        let keys = read_keys(&section);
        let certificates = read_certificates(&section).into_iter().map(|certificate| certificate.value).collect();
        section.finish();
        if let (Some(guid), Some(name)) = (guid, name) {
            machines.push(Machine {
                guid: guid.value,
                name: name.value,
                addresses,
                keys,
                has_damaged_keys: false,
                certificates,
                has_damaged_certificates: false,
            });
        }
    }
    machines
}

/// Reads `key_files`: either a list with one key for all providers, or a table with a file per provider.
fn read_keys(section: &Section<'_>) -> PublicKeys {
    if section.has_section("key_files") {
        let providers = section.section("key_files");
        let key = |provider, name| {
            let file = providers.text(name)?;
            let key = read_material(&providers, name, &file, material::public_key)?;
            warn_of_length(&providers, name, &file, &key, &[provider]);
            Some(key)
        };
        let keys = PublicKeys {
            base: key(Provider::Base, "base"),
            enhanced: key(Provider::Enhanced, "enhanced"),
            aes: key(Provider::Aes, "aes"),
        };
        providers.finish();
        return keys;
    }
    let files = section.texts("key_files").unwrap_or_default();
    let mut keys = files.iter().map(|file| {
        let key = read_material(section, "key_files", file, material::public_key);
        if let Some(key) = &key {
            warn_of_length(section, "key_files", file, key, &Provider::ALL);
        }
        (file.line, key)
    });
    let Some((_, first)) = keys.next() else { return PublicKeys::default() };
    // Read the remaining files too, so that all errors are reported at once.
    if let Some((line, _)) = keys.last() {
        let text = "a list can hold only one key, used for all providers; for several write key_files = { base = \
             \"…\", enhanced = \"…\", aes = \"…\" }";
        section.error("key_files", line, text.to_owned());
    }
    first.map_or_default(PublicKeys::all)
}

/// Warns if a key is too short for any of `providers`; such a key is never used for encryption.
fn warn_of_length(section: &Section<'_>, key: &str, file: &Located<String>, read: &PublicKey, providers: &[Provider]) {
    let short = providers.iter().filter(|provider| read.bits() < provider.min_key_bits());
    let short: Vec<_> = short.map(ToString::to_string).collect();
    if !short.is_empty() {
        let text = format!(
            "the key in {} has {} bits; it is not used for {}, where the minimum is {}",
            Quoted(&file.value),
            read.bits(),
            short.join(" and "),
            Provider::Aes.min_key_bits()
        );
        section.warning(key, file.line, text);
    }
}

fn read_queues(root: &Section<'_>, users: &UserIndex<'_>) -> Vec<Queue> {
    let (mut paths, mut guids, mut ids) =
        (DuplicateDetector::default(), DuplicateDetector::default(), DuplicateDetector::default());
    let mut queues = Vec::new();
    for section in root.tables("queue") {
        let path = section.text("path").and_then(|text| {
            // A path starts with a machine name, which may legitimately be "private".
            let hint =
                check_spelling(&text.value).err().filter(|_| !text.value.to_lowercase().starts_with(r"private\"));
            parse_with_hint(&section, "path", &text, hint, |text| {
                text.parse::<PathName>().map_err(|error| format!("{} is not a valid path name: {error}", Quoted(text)))
            })
        });
        if path.is_none() && !section.has("path") {
            section.missing("path", r"write machine and queue, such as path = 'bridge01\orders'");
        }
        let identity = path.as_ref().map(|path| path.with(path.value.identity()));
        paths.check(&section, "path", identity.as_ref(), "another queue");
        let guid = read_guid(&section);
        let private_id = section.integer("private_id", 1..=u64::from(u32::MAX));
        let private_id = private_id.and_then(|id| Some(id.with(u32::try_from(id.value).ok()?)));
        let is_private = path.as_ref().map(|path| path.value.is_private());
        if let (Some(true), Some(guid)) = (is_private, &guid) {
            let text = "a private queue has no GUID of its own; write private_id";
            section.error("guid", guid.line, text.to_owned());
        }
        if let (Some(false), Some(id)) = (is_private, &private_id) {
            let text = "a public queue has no private_id; write guid, or put private$\\ before the queue's name";
            section.error("private_id", id.line, text.to_owned());
        }
        guids.check(&section, "guid", guid.as_ref(), "another queue");
        if let (Some(path), Some(id)) = (&path, &private_id) {
            let id = id.with((path.value.machine.to_lowercase(), id.value));
            ids.check(&section, "private_id", Some(&id), "another queue of the machine");
        }
        let access = read_access(&section, users);
        section.finish();
        if let Some(path) = path {
            let (guid, private_id) = (guid.map(|guid| guid.value), private_id.map(|id| id.value));
            queues.push(Queue {
                path: path.value,
                guid,
                private_id,
                access,
                is_transactional: None,
                authenticate: None,
                privacy: None,
                quota_kib: None,
            });
        }
    }
    queues
}

fn read_access(section: &Section<'_>, users: &UserIndex<'_>) -> Option<AccessList> {
    let mut access = Vec::new();
    for text in section.texts("access")? {
        let Some(trustee) = section.parsed("access", &text, trustee) else { continue };
        if let Trustee::Group(name) = &trustee.value {
            match users.whose_name(name) {
                NameMatch::Known => {}
                NameMatch::UserWithoutDomain(sid) => {
                    section.error("access", trustee.line, format!("{} is a user; write \"{sid}\"", Quoted(name)));
                }
                NameMatch::Nobodys { hint } => {
                    let text = format!("no user in this file is in the group {}{hint}", Quoted(name));
                    section.warning("access", trustee.line, text);
                }
            }
        }
        access.push(AccessEntry { access: Access::Allow, trustee: trustee.value });
    }
    Some(AccessList::new(access))
}

/// Parses `everyone`, a SID, a group name, or a user name with its domain.
fn trustee(text: &str) -> Result<Trustee, String> {
    let text = text.trim();
    if text.is_empty() {
        return Err("a name must not be empty".to_owned());
    }
    if text.eq_ignore_ascii_case("everyone") {
        return Ok(Trustee::Everyone);
    }
    if text.get(..4).is_some_and(|start| start.eq_ignore_ascii_case("S-1-")) {
        return text.parse().map(Trustee::Sid).map_err(|error: msmq::wire::NotASid| error.to_string());
    }
    check_name(text).map(|()| Trustee::Group(text.to_owned()))
}

/// Rejects names with characters that could forge lines in logs and listings.
fn check_name(name: &str) -> Result<(), String> {
    if let Some(why) = with_backslash(name) {
        return Err(why);
    }
    if name.chars().any(breaks_lines) {
        return Err(format!("{} contains control or text-direction characters; remove them", Quoted(name)));
    }
    Ok(())
}

fn read_name(section: &Section<'_>, remedy: &str) -> Option<String> {
    match section.text("name") {
        Some(name) if name.value.trim().is_empty() => {
            section.error("name", name.line, "is empty".to_owned());
            None
        }
        Some(name) => {
            check_name(&name.value).map_err(|why| section.error("name", name.line, why)).map(|()| name.value).ok()
        }
        None => {
            if !section.has("name") {
                section.missing("name", remedy);
            }
            None
        }
    }
}

fn computer_name(text: &str) -> Result<String, String> {
    if is_host_name(text) {
        return Ok(text.to_owned());
    }
    Err(format!("{} is not a valid computer name; put network addresses in addresses", Quoted(text)))
}

fn read_guid(section: &Section<'_>) -> Option<Located<Guid>> {
    let text = section.text("guid")?;
    let guid = section.parsed("guid", &text, str::parse::<Guid>)?;
    if guid.value.is_null() {
        section.error("guid", guid.line, "must not be the null GUID".to_owned());
        return None;
    }
    Some(guid)
}

fn read_certificates(section: &Section<'_>) -> Vec<Located<Bytes>> {
    let files = section.texts("certificates").unwrap_or_default();
    let read = |file: &Located<String>| {
        let certificate = read_material(section, "certificates", file, material::certificate)?;
        if let Some(why) = material::fault_of_certificate(&certificate) {
            section.warning("certificates", file.line, format!("{} cannot be used: {why}", Quoted(&file.value)));
        }
        Some(file.with(certificate))
    };
    files.iter().filter_map(read).collect()
}

/// Reads and parses a certificate or key file that the directory file refers to.
fn read_material<T>(
    section: &Section<'_>,
    key: &'static str,
    file: &Located<String>,
    parse: impl FnOnce(&Path, &[u8]) -> Result<T, MaterialError>,
) -> Option<T> {
    if file.value.is_empty() {
        section.error(key, file.line, "the path is empty".to_owned());
        return None;
    }
    read_file(&section.named(key, file, FileUse::Public).value, parse)
        .map_err(|why| section.error(key, file.line, why.to_string()))
        .ok()
}

/// Reads a file and parses it with `parse`.
pub(super) fn read_file<T>(
    path: &Path,
    parse: impl FnOnce(&Path, &[u8]) -> Result<T, MaterialError>,
) -> Result<T, MaterialError> {
    parse(path, &files::read_bytes(path, MAX_MATERIAL).map_err(|error| PathError::new(path, error))?)
}

/// Detects duplicate values by remembering the line on which each first appeared.
struct DuplicateDetector<T>(HashMap<T, u32>);

impl<T> Default for DuplicateDetector<T> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<T: Clone + Eq + Hash> DuplicateDetector<T> {
    fn check(&mut self, section: &Section<'_>, key: &str, value: Option<&Located<T>>, whose: &str) {
        let Some(Located { value, line, .. }) = value else { return };
        match self.0.get(value) {
            Some(first) => section.error(key, *line, format!("is already used by {whose}, in line {first}")),
            None => {
                self.0.insert(value.clone(), *line);
            }
        }
    }
}
