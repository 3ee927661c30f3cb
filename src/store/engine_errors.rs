//! Converts redb's errors and panics into store errors.

use std::any::Any;
use std::cell::Cell;
use std::io::{self, Write};
use std::panic::{AssertUnwindSafe, Location, catch_unwind, set_hook, take_hook};
use std::path::Path;
use std::sync::Once;

/// Advice appended to every error that reports a damaged store.
pub(super) const AFTER_DAMAGE: &str = "Stop mqbridge and check the disk. Run \"mqbridge store verify\" to see what is \
                                       affected, and \"mqbridge store salvage\" to rebuild the store and keep a copy of the \
                                       damaged file; or restore the state directory from a backup";

/// An error from the database engine, as text.
#[derive(Debug)]
pub(super) struct DatabaseFailure {
    pub(super) why: String,
}

impl DatabaseFailure {
    pub(super) fn new(why: impl Into<String>) -> Self {
        Self { why: why.into() }
    }

    /// Returns whether the file is damaged, as opposed to an I/O error or a full disk.
    pub(super) fn is_damage(&self) -> bool {
        self.why.ends_with(AFTER_DAMAGE)
    }

    pub(super) fn damage(what: &str) -> Self {
        Self::new(format!("the file is damaged: {what}. {AFTER_DAMAGE}"))
    }
}

impl<E: Into<redb::Error>> From<E> for DatabaseFailure {
    fn from(error: E) -> Self {
        Self { why: describe(error) }
    }
}

thread_local! {
    /// Whether the closure running in [`catch_engine_panic`] has panicked; `None` outside of it.
    static HAS_PANICKED: Cell<Option<bool>> = const { Cell::new(None) };
}

/// Runs `work` and converts a panic into an error, because redb may panic on a damaged file.
pub(super) fn catch_engine_panic<T>(work: impl FnOnce() -> Result<T, DatabaseFailure>) -> Result<T, DatabaseFailure> {
    static HOOKED: Once = Once::new();
    HOOKED.call_once(install_hook);
    let outer = HAS_PANICKED.replace(Some(false));
    let outcome = catch_unwind(AssertUnwindSafe(work));
    HAS_PANICKED.set(outer);
    outcome.unwrap_or_else(|panic| Err(DatabaseFailure::new(describe_panic(&*panic))))
}

/// Installs a panic hook that is silent about a panic of redb that becomes an error. Any other panic is a bug, and is
/// printed.
///
/// On a double panic the hook prints the cause and exits. With a damaged free-page list, redb panics
/// again while unwinding; that cannot be caught, and Rust would abort without explanation. redb's integrity check is no
/// alternative: one bad message would make all others inaccessible.
fn install_hook() {
    let former = take_hook();
    set_hook(Box::new(move |panic| {
        match HAS_PANICKED.get() {
            Some(true) => {
                // Write directly to stderr: the process exits before the log thread could run.
                let _ = writeln!(io::stderr(), "mqbridge: store.redb: {}", describe_panic(panic.payload()));
                std::process::exit(1);
            }
            Some(false) => {
                HAS_PANICKED.set(Some(true));
                if panic.location().is_some_and(is_in_engine) {
                    return;
                }
            }
            None => {}
        }
        former(panic);
    }));
}

/// Cargo keeps redb's sources in a folder `redb-VERSION`, or `redb` if they are vendored.
fn is_in_engine(location: &Location<'_>) -> bool {
    let mut folders = Path::new(location.file()).ancestors();
    let package = folders.find(|folder| folder.ends_with("src")).and_then(|src| src.parent()?.file_name()?.to_str());
    package.is_some_and(|name| name == "redb" || name.starts_with("redb-"))
}

fn describe_panic(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
    let text = text.unwrap_or("no panic message");
    format!("the database engine panicked, so the file is probably damaged: {text}. {AFTER_DAMAGE}")
}

/// Formats a redb error, adding the cause and remedy where redb's own text lacks them.
pub(super) fn describe(error: impl Into<redb::Error>) -> String {
    match error.into() {
        redb::Error::Io(error) if matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof) => {
            format!("the file is damaged or is not a store: {error}. {AFTER_DAMAGE}")
        }
        redb::Error::Io(error) => error.to_string(),
        redb::Error::PreviousIo => "the database has not yet recovered from an earlier I/O error".to_owned(),
        redb::Error::Corrupted(what) => format!("the file is damaged: {what}. {AFTER_DAMAGE}"),
        // Only this program writes the tables, so a wrong type or a missing table is damage too.
        error @ (redb::Error::TableTypeMismatch { .. }
        | redb::Error::TypeDefinitionChanged { .. }
        | redb::Error::TableIsMultimap(_)
        | redb::Error::TableDoesNotExist(_)) => format!("the file is damaged: {error}. {AFTER_DAMAGE}"),
        error => error.to_string(),
    }
}
