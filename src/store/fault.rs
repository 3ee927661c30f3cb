//! What the errors and panics of the database engine mean.

use std::any::Any;
use std::cell::Cell;
use std::io::{self, Write};
use std::panic::{AssertUnwindSafe, catch_unwind, set_hook, take_hook};
use std::sync::Once;

/// The remedy for a damaged store.
pub(super) const AFTER_DAMAGE: &str = "Stop mqbridge and check the disk. Run \"mqbridge store verify\" to see what is \
                                       affected, and \"mqbridge store salvage\" to rebuild the store and keep a copy of the \
                                       damaged file; or restore the state directory from a backup";

/// Why the engine could not do something.
#[derive(Debug)]
pub(super) struct Fault {
    pub(super) why: String,
}

impl Fault {
    pub(super) fn new(why: impl Into<String>) -> Self {
        Self { why: why.into() }
    }

    /// Whether the file is at fault, and not the disk or its space.
    pub(super) fn is_damage(&self) -> bool {
        self.why.ends_with(AFTER_DAMAGE)
    }

    pub(super) fn damage(what: &str) -> Self {
        Self::new(format!("the file is damaged: {what}. {AFTER_DAMAGE}"))
    }
}

impl<E: Into<redb::Error>> From<E> for Fault {
    fn from(error: E) -> Self {
        Self { why: describe(error) }
    }
}

thread_local! {
    /// Within [`guarded`]: whether its work has panicked.
    static HAS_PANICKED: Cell<Option<bool>> = const { Cell::new(None) };
}

/// Runs what uses the engine. It may panic on a damaged file; that is an error like others here.
pub(super) fn guarded<T>(work: impl FnOnce() -> Result<T, Fault>) -> Result<T, Fault> {
    static HOOKED: Once = Once::new();
    HOOKED.call_once(exit_on_second_panic);
    let outer = HAS_PANICKED.replace(Some(false));
    let outcome = catch_unwind(AssertUnwindSafe(work));
    HAS_PANICKED.set(outer);
    outcome.unwrap_or_else(|panic| Err(Fault::new(gave_up(&*panic))))
}

/// With a damaged list of free pages, redb panics again while it unwinds. Nothing can catch that, and Rust would abort
/// without naming cause or remedy. redb's integrity check is no way out: one bad message would lock up all the others.
fn exit_on_second_panic() {
    let former = take_hook();
    set_hook(Box::new(move |panic| {
        match HAS_PANICKED.get() {
            Some(true) => {
                // Not through the log: its thread would not get to write.
                let _ = writeln!(io::stderr(), "mqbridge: store.redb: {}", gave_up(panic.payload()));
                std::process::exit(1);
            }
            Some(false) => HAS_PANICKED.set(Some(true)),
            None => {}
        }
        former(panic);
    }));
}

fn gave_up(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
    let text = text.unwrap_or("it did not say why");
    format!("the database engine gave up, so that the file is probably damaged: {text}. {AFTER_DAMAGE}")
}

/// The engine's error, in words of ours where its own say too little.
pub(super) fn describe(error: impl Into<redb::Error>) -> String {
    match error.into() {
        redb::Error::Io(error) if matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof) => {
            format!("the file is damaged, or no store at all: {error}. {AFTER_DAMAGE}")
        }
        redb::Error::Io(error) => error.to_string(),
        redb::Error::PreviousIo => "an earlier error of the disk has not been overcome yet".to_owned(),
        redb::Error::Corrupted(what) => format!("the file is damaged: {what}. {AFTER_DAMAGE}"),
        // Only this program writes the tables, so a wrong type or a missing table is damage too.
        error @ (redb::Error::TableTypeMismatch { .. }
        | redb::Error::TypeDefinitionChanged { .. }
        | redb::Error::TableIsMultimap(_)
        | redb::Error::TableDoesNotExist(_)) => format!("the file is damaged: {error}. {AFTER_DAMAGE}"),
        error => error.to_string(),
    }
}
