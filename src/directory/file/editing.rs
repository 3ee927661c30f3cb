//! Adds an entry to a directory file while preserving the rest of its text and formatting.
//!
//! The file is validated before and after the edit with the bridge's own parser: an invalid file is not touched, and an
//! invalid result is not written. The file is replaced atomically.

use std::fmt;
use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use msmq::wire::{Guid, Sid};
use toml_edit::{Array, ArrayOfTables, DocumentMut, InlineTable, Item, Table, TableLike, Value};

use super::super::digest;
use super::copies::Copies;
use super::{BridgeUser, Snapshot, material, reading};
use crate::config::Problems;
use crate::config::reading::file_error;
use crate::security::Provider;

/// A signing certificate to register for a user or machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NewCertificate {
    /// The owner: a user's SID, a machine's GUID, or a name.
    pub owner: String,
    /// Path of the certificate file.
    pub file: PathBuf,
    /// Details of the owner, if it is a user who is not in the file yet.
    pub new_user: Option<NewUser>,
}

/// Details of a user to add.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NewUser {
    /// Display name.
    pub name: String,
    /// Group names, as used in access lists.
    pub groups: Vec<String>,
}

/// A machine to add to the directory file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NewMachine {
    /// The queue manager's identifier.
    pub guid: Guid,
    /// The computer name.
    pub name: String,
    /// Network addresses in order of preference.
    pub addresses: Vec<String>,
    /// Public key files: one for all cryptographic providers (`None`), or one for each of them.
    pub key_files: Vec<(Option<Provider>, PathBuf)>,
    /// Paths of the machine's signing certificates.
    pub certificates: Vec<PathBuf>,
}

/// Error from editing a directory file.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EditError {
    /// The existing file is invalid.
    #[error("{0}")]
    Faulty(Problems),
    /// The edit would make the file invalid.
    #[error("{0}")]
    WouldBeFaulty(Problems),
    /// The entry already exists or cannot be added.
    #[error("{0}")]
    Refused(String),
    /// The file can't be written.
    #[error("{} can't be written: {why}; the file is unchanged", path.display())]
    Write {
        /// Path of the directory file.
        path: PathBuf,
        /// The I/O error.
        why: io::Error,
    },
}

/// Adds a certificate to a user or machine, creating the user if `new_user` is set. Returns the owner and any warnings
/// about the file.
pub(crate) fn add_certificate(
    user: BridgeUser,
    path: &Path,
    new: &NewCertificate,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<(String, Problems), EditError> {
    let mut edit = FileEdit::begin(user, path, environment)?;
    let certificate = read_certificate(&new.file)?;
    if let Some(owner) = edit.owner_of(&certificate) {
        return Err(EditError::Refused(format!("{} is already registered for {owner}", new.file.display())));
    }
    let file = edit.path_in_file(&new.file, &certificate, "der")?;
    let (owner, text) = match (edit.find_owner(&new.owner)?, &new.new_user) {
        (Some(_), Some(_)) => {
            let why = format!("{} already exists; a name and groups can be given only for a new user", new.owner);
            return Err(EditError::Refused(why));
        }
        (Some(place), None) => (place.to_string(), edit.with_certificate(&place, &file)?),
        (None, None) => {
            let why = format!(
                "{} is neither a user nor a machine in {}; for a new user give the SID and --name, for a new machine use \
                 add-machine",
                new.owner,
                path.display()
            );
            return Err(EditError::Refused(why));
        }
        (None, Some(NewUser { name, groups })) => {
            let sid: Sid = new
                .owner
                .parse()
                .map_err(|error| EditError::Refused(format!("a new user needs a SID, not {}: {error}", new.owner)))?;
            let mut entry = Table::new();
            entry.insert("sid", text_item(&sid.to_string()));
            entry.insert("name", text_item(name));
            if !groups.is_empty() {
                entry.insert("groups", list_item(groups));
            }
            entry.insert("certificates", list_item(&[file]));
            (sid.to_string(), edit.with_entry("user", entry)?)
        }
    };
    edit.finish(&text, environment).map(|warnings| (owner, warnings))
}

/// Reads a certificate file and checks that it can verify signatures.
fn read_certificate(file: &Path) -> Result<Bytes, EditError> {
    let certificate =
        reading::read_file(file, material::certificate).map_err(|error| EditError::Refused(error.to_string()))?;
    match material::fault_of_certificate(&certificate) {
        None => Ok(certificate),
        Some(why) => Err(EditError::Refused(format!("{} cannot be used: {why}", file.display()))),
    }
}

/// Adds a machine. Returns any warnings about the file.
pub(crate) fn add_machine(
    user: BridgeUser,
    path: &Path,
    new: &NewMachine,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<Problems, EditError> {
    let mut edit = FileEdit::begin(user, path, environment)?;
    let there = edit.before.machine_by_guid(new.guid).or_else(|| edit.before.machine_by_name(&new.name));
    if let Some(there) = there {
        let why = format!("machine {} ({}) already exists; edit it in {}", there.name, there.guid, path.display());
        return Err(EditError::Refused(why));
    }
    let mut entry = Table::new();
    entry.insert("guid", text_item(&new.guid.to_string()));
    entry.insert("name", text_item(&new.name));
    if !new.addresses.is_empty() {
        entry.insert("addresses", list_item(&new.addresses));
    }
    if let Some(keys) = edit.key_files(&new.key_files)? {
        entry.insert("key_files", keys);
    }
    if !new.certificates.is_empty() {
        let files = new.certificates.iter().map(|file| edit.path_in_file(file, &read_certificate(file)?, "der"));
        let files = files.collect::<Result<Vec<_>, _>>()?;
        entry.insert("certificates", list_item(&files));
    }
    let text = edit.with_entry("machine", entry)?;
    edit.finish(&text, environment)
}

/// The user or machine entry to which a certificate is added.
enum CertificateOwner {
    /// A user, by index in the file and SID.
    User(usize, Sid),
    /// A machine, by index in the file and GUID.
    Machine(usize, Guid),
}

/// Formats the entry as its SID or GUID.
impl fmt::Display for CertificateOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(_, sid) => sid.fmt(f),
            Self::Machine(_, guid) => write!(f, "machine {guid}"),
        }
    }
}

/// An edit of a directory file in progress.
struct FileEdit {
    /// The path as given; paths in the file are relative to its directory.
    path: PathBuf,
    /// The path with symbolic links resolved.
    target: PathBuf,
    text: String,
    before: Snapshot,
    user: BridgeUser,
    copies: Copies,
    /// Lock on the parent directory, so that concurrent commands do not overwrite each other's changes.
    _alone: File,
}

impl FileEdit {
    fn begin(user: BridgeUser, path: &Path, environment: &dyn Fn(&str) -> Option<String>) -> Result<Self, EditError> {
        let unreadable = |why: &str| match reading::read(path, environment) {
            Err(problems) => EditError::Faulty(problems),
            Ok(_) => EditError::Refused(format!("{} {why}", path.display())),
        };
        // The first entry creates the file. A dangling symbolic link does not count as absent.
        let is_absent = fs::symlink_metadata(path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
        let target = if is_absent { std::path::absolute(path) } else { fs::canonicalize(path) };
        let target = target.map_err(|error| unreadable(&file_error::why(&error)))?;
        let alone = target.parent().map_or_else(|| File::open("."), File::open);
        let alone = alone.map_err(|why| EditError::Write { path: path.to_owned(), why })?;
        alone.try_lock().map_err(|error| match error {
            fs::TryLockError::WouldBlock => {
                EditError::Refused(format!("another command is editing {}; try again", path.display()))
            }
            fs::TryLockError::Error(why) => EditError::Write { path: path.to_owned(), why },
        })?;
        let text = if is_absent && !target.exists() {
            String::new()
        } else {
            reading::load(&target).map_err(|why| unreadable(&why.to_string()))?
        };
        let (before, _) = reading::check(path, &text, environment).map_err(EditError::Faulty)?;
        Ok(Self { path: path.to_owned(), target, text, before, user, copies: Copies::default(), _alone: alone })
    }

    /// Describes the existing owner of a certificate, if any.
    fn owner_of(&self, certificate: &Bytes) -> Option<String> {
        let user = self.before.user_by_certificate(digest(certificate));
        let machine = || self.before.machines().iter().find(|machine| machine.certificates.contains(certificate));
        match user {
            Some(user) => Some(format!("{} ({})", user.name, user.sid)),
            None => machine().map(|machine| format!("machine {} ({})", machine.name, machine.guid)),
        }
    }

    /// Finds a user or machine in the file by SID, GUID or name.
    fn find_owner(&self, wanted: &str) -> Result<Option<CertificateOwner>, EditError> {
        let (sid, guid) = (wanted.parse::<Sid>().ok(), wanted.parse::<Guid>().ok());
        let lower_case = wanted.to_lowercase();
        let users = self.before.users().iter().enumerate();
        let users = users.filter(|(_, user)| match &sid {
            Some(sid) => user.sid == *sid,
            None => user.name.to_lowercase() == lower_case,
        });
        let machines = self.before.machines().iter().enumerate();
        let machines = machines.filter(|(_, machine)| match guid {
            Some(guid) => machine.guid == guid,
            None => machine.name.to_lowercase() == lower_case,
        });
        let mut found = users
            .map(|(index, user)| CertificateOwner::User(index, user.sid.clone()))
            .chain(machines.map(|(index, machine)| CertificateOwner::Machine(index, machine.guid)));
        match (found.next(), found.next()) {
            (Some(one), Some(other)) => {
                let id = if matches!(other, CertificateOwner::User(..)) { "SID" } else { "SID or the GUID" };
                Err(EditError::Refused(format!("{wanted} matches both {one} and {other}; give the {id}")))
            }
            (found, _) => Ok(found),
        }
    }

    /// Returns the path to write into the file: relative if it is below the file's directory, otherwise absolute.
    fn path_in_file(&mut self, named: &Path, contents: &[u8], extension: &str) -> Result<String, EditError> {
        let refused = |why: &str| EditError::Refused(format!("{} {why}", named.display()));
        let base = self.path.parent().unwrap_or_else(|| Path::new(""));
        let base = if base == Path::new("") { Path::new(".") } else { base };
        let (Ok(whole), Ok(base)) = (std::path::absolute(named), std::path::absolute(base)) else {
            return Err(refused("is not a valid path"));
        };
        let whole = self.copies.readable(&self.user, &whole, &base, contents, extension);
        let whole = whole.map_err(|why| refused(&format!("can't be copied to {}: {why}", base.display())))?;
        let path = whole.strip_prefix(base).unwrap_or(&whole);
        path.to_str().map(str::to_owned).ok_or_else(|| refused("has a name that is not UTF-8"))
    }

    fn key_path(&mut self, file: &Path) -> Result<String, EditError> {
        let key = reading::read_file(file, material::public_key).map_err(|why| EditError::Refused(why.to_string()))?;
        let pem = key.to_pem().map_err(|why| EditError::Refused(format!("{}: {why}", file.display())))?;
        self.path_in_file(file, pem.as_bytes(), "pem")
    }

    fn key_files(&mut self, files: &[(Option<Provider>, PathBuf)]) -> Result<Option<Item>, EditError> {
        if let [(None, file)] = files {
            return Ok(Some(list_item(&[self.key_path(file)?])));
        }
        let mut of_providers = InlineTable::new();
        for (provider, file) in files {
            let Some(provider) = provider else {
                let why = "give either one key file for all providers, or one per provider: base=FILE, enhanced=FILE, \
                     aes=FILE";
                return Err(EditError::Refused(why.to_owned()));
            };
            if of_providers.insert(provider.to_string(), text(&self.key_path(file)?)).is_some() {
                return Err(EditError::Refused(format!("there are two key files for the {provider} provider")));
            }
        }
        Ok((!of_providers.is_empty()).then(|| Item::Value(of_providers.into())))
    }

    /// Returns the file's text with `entry` appended.
    fn with_entry(&self, kind: &str, entry: Table) -> Result<String, EditError> {
        let mut document = self.document()?;
        if let Some(Item::Value(Value::Array(entries))) = document.get_mut(kind) {
            push(entries, entry.into_inline_table().into());
            return Ok(self.like_before(document.to_string()));
        }
        let mut entries = ArrayOfTables::new();
        entries.push(entry);
        let mut addition = DocumentMut::new();
        addition.insert(kind, Item::ArrayOfTables(entries));
        let gap = match self.text.as_str() {
            "" => "",
            text if text.ends_with('\n') => "\n",
            _ => "\n\n",
        };
        Ok(self.like_before(format!("{}{gap}{}", self.text, addition.to_string().trim_start())))
    }

    /// Returns the file's text with a certificate added to this user or machine.
    fn with_certificate(&self, place: &CertificateOwner, file: &str) -> Result<String, EditError> {
        let mut document = self.document()?;
        let (kind, index) = match place {
            CertificateOwner::User(index, _) => ("user", *index),
            CertificateOwner::Machine(index, _) => ("machine", *index),
        };
        let entry: Option<&mut dyn TableLike> = match document.get_mut(kind) {
            Some(Item::ArrayOfTables(entries)) => entries.get_mut(index).map(|entry| entry as &mut dyn TableLike),
            Some(Item::Value(Value::Array(entries))) => {
                entries.get_mut(index).and_then(Value::as_inline_table_mut).map(|entry| entry as &mut dyn TableLike)
            }
            _ => None,
        };
        let added = entry.and_then(|entry| {
            let there = entry.entry("certificates").or_insert_with(|| list_item(&[]));
            there.as_array_mut().map(|files| push(files, text(file)))
        });
        let unknown = || {
            EditError::Refused(format!(
                "cannot edit {}: unsupported TOML layout; add the certificate by hand",
                self.path.display()
            ))
        };
        added.ok_or_else(unknown)?;
        Ok(self.like_before(document.to_string()))
    }

    fn document(&self) -> Result<DocumentMut, EditError> {
        self.text.parse().map_err(|_| EditError::Refused(format!("{} is not TOML", self.path.display())))
    }

    /// Converts `text` to the file's existing line endings.
    fn like_before(&self, text: String) -> String {
        if self.text.contains("\r\n") { text.replace("\r\n", "\n").replace('\n', "\r\n") } else { text }
    }

    /// Validates `text` and replaces the file with it.
    fn finish(&mut self, text: &str, environment: &dyn Fn(&str) -> Option<String>) -> Result<Problems, EditError> {
        let (_, warnings) = reading::check(&self.path, text, environment).map_err(EditError::WouldBeFaulty)?;
        // Also after an error, because the file may have been replaced before it.
        let of_copies = Problems::sorted(self.copies.keep(), &[]);
        self.replace(text).map_err(|why| EditError::Write { path: self.path.clone(), why })?;
        Ok(warnings.and(of_copies))
    }

    /// Replaces the file atomically, preserving its owner and mode. A new file is world-readable, because it contains
    /// no secrets.
    fn replace(&self, text: &str) -> io::Result<()> {
        let name = self.target.file_name().unwrap_or_default().to_string_lossy();
        let beside = self.target.with_file_name(format!(".{name}.{:016x}.new", rand::random::<u64>()));
        let before = match fs::metadata(&self.target) {
            Ok(before) => Some(before),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&beside)?;
        let written = || {
            match &before {
                Some(before) => {
                    let made = file.metadata()?;
                    if (made.uid(), made.gid()) != (before.uid(), before.gid()) {
                        fchown(&file, Some(before.uid()), Some(before.gid()))?;
                    }
                    file.set_permissions(before.permissions())?;
                }
                None => file.set_permissions(Permissions::from_mode(0o644))?,
            }
            (&file).write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(&beside, &self.target)
        };
        if let Err(error) = written() {
            let _ = fs::remove_file(&beside);
            return Err(error);
        }
        self.target.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
    }
}

/// Returns a TOML string with `${` escaped, which would otherwise start a variable.
fn text(value: &str) -> Value {
    value.replace("${", "$${").into()
}

fn text_item(value: &str) -> Item {
    Item::Value(text(value))
}

fn list_item(values: &[String]) -> Item {
    Item::Value(values.iter().map(|value| text(value)).collect::<Array>().into())
}

/// Appends to an array in its existing style: on the same line, or on a new one.
fn push(list: &mut Array, value: Value) {
    let trailing = list.trailing().as_str().unwrap_or_default().to_owned();
    let (mut before, mut after) = (String::new(), String::new());
    if let Some(last) = list.len().checked_sub(1).and_then(|last| list.get_mut(last)) {
        let decor = last.decor_mut();
        let owned =
            |text: Option<&toml_edit::RawString>| text.and_then(|text| text.as_str()).unwrap_or_default().to_owned();
        before = owned(decor.prefix());
        after = owned(decor.suffix());
        // Keep a trailing comment with its element.
        if after.trim().is_empty() {
            decor.set_suffix("");
        } else {
            after.clear();
        }
    }
    let own_line = before.rsplit_once('\n').map(|(_, indentation)| format!("\n{indentation}"));
    match (own_line, trailing.rsplit_once('\n')) {
        (Some(own_line), Some((comments, end))) => {
            list.push_formatted(value.decorated(format!("{comments}{own_line}"), after));
            list.set_trailing(format!("\n{end}"));
        }
        (Some(own_line), None) => list.push_formatted(value.decorated(own_line, after)),
        (None, _) if list.is_empty() => list.push(value),
        (None, _) => list.push_formatted(value.decorated(" ", after)),
    }
}
