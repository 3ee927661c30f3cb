use std::path::Path;
use std::process::Command;

use crate::command::{TaskError, spawn_error};

/// What `cargo xtask test` needs beside an empty target directory, in KiB: 2.5 GiB that it leaves there, and half of one for
/// what tests and linkers write meanwhile.
const WHOLE_BUILD: u64 = 3 << 20;
/// What cargo keeps for the next build, unless `CARGO_INCREMENTAL=0` says that there is none.
const FOR_NEXT_BUILD: u64 = 3 << 20;

/// A linker that runs out of room says so late, and not what it would have needed.
pub(crate) fn check() -> Result<(), TaskError> {
    let this = std::env::current_exe().map_err(|source| TaskError::File { path: "xtask".into(), source })?;
    // target/debug, wherever that is.
    let Some(place) = this.parent() else { return Ok(()) };
    // What has been built needn't be built again.
    let built = number(Command::new("du").arg("-sk").arg(place), 0, place)?;
    let free = number(Command::new("df").arg("-Pk").arg(place), 3, place)?;
    let is_incremental = std::env::var_os("CARGO_INCREMENTAL").is_none_or(|value| value != "0");
    let whole = WHOLE_BUILD + if is_incremental { FOR_NEXT_BUILD } else { 0 };
    match shortage(whole, built, free) {
        None => Ok(()),
        Some(needed) => Err(TaskError::Other(format!(
            "the build needs about {} GiB more, {} has {} GiB; make room there, or set CARGO_TARGET_DIR to a place that has it",
            gibibytes(needed),
            place.display(),
            gibibytes(free)
        ))),
    }
}

/// What is still needed, if that is more than there is.
fn shortage(whole: u64, built: u64, free: u64) -> Option<u64> {
    let needed = whole.saturating_sub(built);
    (free < needed).then_some(needed)
}

/// One column of the last line that a command prints.
fn number(command: &mut Command, column: usize, place: &Path) -> Result<u64, TaskError> {
    let output = command.output().map_err(|source| spawn_error(command, source))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let word = text.lines().next_back().and_then(|line| line.split_whitespace().nth(column));
    word.and_then(|word| word.parse().ok()).ok_or_else(|| {
        TaskError::Other(format!(
            "{} can't say how much room there is in {}",
            command.get_program().display(),
            place.display()
        ))
    })
}

/// With one digit behind the point.
fn gibibytes(kibibytes: u64) -> String {
    let tenths = kibibytes * 10 / (1 << 20);
    format!("{}.{}", tenths / 10, tenths % 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_built_is_not_needed_again() {
        assert_eq!(shortage(10, 0, 9), Some(10));
        assert_eq!(shortage(10, 0, 10), None);
        assert_eq!(shortage(10, 5, 4), Some(5));
        assert_eq!(shortage(10, 20, 0), None);
        assert_eq!(gibibytes((2 << 20) + (1 << 19)), "2.5");
    }
}
