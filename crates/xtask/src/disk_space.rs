//! Checks the free disk space before a build.

use std::path::Path;
use std::process::Command;

use crate::command::{TaskError, spawn_error};

/// The disk space that `cargo xtask test` needs, in KiB: 2.5 GiB of build output and 0.5 GiB of temporary files.
const WHOLE_BUILD: u64 = 3 << 20;
/// The additional space for incremental compilation, in KiB.
const INCREMENTAL: u64 = 3 << 20;

/// Checks that the disk has enough free space for the build. Otherwise the linker would fail late, with an unclear
/// error.
pub(crate) fn check() -> Result<(), TaskError> {
    let this = std::env::current_exe().map_err(|source| TaskError::File { path: "xtask".into(), source })?;
    // This is `target/debug`, wherever the target directory is.
    let Some(place) = this.parent() else { return Ok(()) };
    // Existing build output counts towards the total.
    let built = number(Command::new("du").arg("-sk").arg(place), 0, place)?;
    let free = number(Command::new("df").arg("-Pk").arg(place), 3, place)?;
    let is_incremental = std::env::var_os("CARGO_INCREMENTAL").is_none_or(|value| value != "0");
    let whole = WHOLE_BUILD + if is_incremental { INCREMENTAL } else { 0 };
    match shortage(whole, built, free) {
        None => Ok(()),
        Some(needed) => Err(TaskError::Other(format!(
            "the build needs about {} GiB more, but {} has {} GiB free; free some space, or set CARGO_TARGET_DIR to another disk",
            gibibytes(needed),
            place.display(),
            gibibytes(free)
        ))),
    }
}

/// Returns the space that is still needed, if less than that is free.
fn shortage(whole: u64, built: u64, free: u64) -> Option<u64> {
    let needed = whole.saturating_sub(built);
    (free < needed).then_some(needed)
}

/// Runs a command and parses one column of its last line as a number.
fn number(command: &mut Command, column: usize, place: &Path) -> Result<u64, TaskError> {
    let output = command.output().map_err(|source| spawn_error(command, source))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let word = text.lines().next_back().and_then(|line| line.split_whitespace().nth(column));
    word.and_then(|word| word.parse().ok()).ok_or_else(|| {
        TaskError::Other(format!(
            "cannot parse the output of {} for {}",
            command.get_program().display(),
            place.display()
        ))
    })
}

/// Formats KiB as GiB with one decimal place.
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
