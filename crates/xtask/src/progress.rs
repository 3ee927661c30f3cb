//! Shows that a long step is alive: with a bar on a terminal, and otherwise with a line now and then.

use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

const LINE_INTERVAL: Duration = Duration::from_secs(30);
const REDRAW_INTERVAL: Duration = Duration::from_millis(250);

/// The display ends when this is dropped.
pub(crate) struct Progress {
    bar: ProgressBar,
    _lines: Option<Sender<()>>,
}

impl Progress {
    pub(crate) fn start(title: &str) -> Self {
        let bar = ProgressBar::no_length().with_prefix(title.to_owned());
        if bar.is_hidden() {
            return Self::in_lines(title);
        }
        bar.set_style(style("{prefix} {spinner} {elapsed_precise} {wide_msg}"));
        bar.enable_steady_tick(REDRAW_INTERVAL);
        Self { bar, _lines: None }
    }

    /// Never draws a bar, for a step whose own output would overwrite it.
    pub(crate) fn in_lines(title: &str) -> Self {
        Self::repeating(title, LINE_INTERVAL, |line| println!("{line}"))
    }

    fn repeating(title: &str, interval: Duration, print: impl Fn(String) + Send + 'static) -> Self {
        let bar = ProgressBar::hidden().with_prefix(title.to_owned());
        let state = bar.clone();
        let (alive, dropped) = mpsc::channel();
        thread::spawn(move || {
            while dropped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                print(line(&state));
            }
        });
        Self { bar, _lines: Some(alive) }
    }

    pub(crate) fn set(&self, done: usize, total: usize, current: &str) {
        self.bar.set_length(total as u64);
        self.bar.set_position(done as u64);
        self.bar.set_message(current.to_owned());
        self.bar.set_style(style("{prefix} [{bar:25}] {pos}/{len} {elapsed_precise} {wide_msg}"));
    }

    /// Prints text above the bar.
    pub(crate) fn print(&self, text: &str) {
        self.bar.suspend(|| println!("{text}"));
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar()).progress_chars("=> ")
}

fn line(bar: &ProgressBar) -> String {
    let state = match bar.length() {
        Some(total) => format!("{} of {total} done; now {}", bar.position(), bar.message()),
        None => "still running".to_owned(),
    };
    format!("    {} after {} s: {state}", bar.prefix(), bar.elapsed().as_secs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_repeat_the_current_state_until_the_step_ends() {
        let (print, lines) = mpsc::channel();
        let progress = Progress::repeating("tests", Duration::from_millis(5), move |line| print.send(line).unwrap());
        assert!(lines.recv().unwrap().ends_with("s: still running"));
        progress.set(3, 8, "store");
        assert!(lines.iter().take(10_000).any(|line| line.ends_with("s: 3 of 8 done; now store")));
        drop(progress);
        assert!(lines.iter().nth(10_000).is_none());
    }
}
