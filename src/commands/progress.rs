//! A progress bar for long-running commands.

use std::io::{self, IsTerminal};
use std::path::Path;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::admin::client::ask;
use crate::admin::request::Request;
use crate::bridge::QueueStatus;

const KNOWN: &str = "{bar:30} {pos} of {len} messages, {per_sec:0}, {eta} left";
const UNKNOWN: &str = "{spinner} {pos} messages, {per_sec:0}";

/// A progress bar on standard error. Hidden unless that is a terminal.
pub(super) struct Progress(ProgressBar);

impl Progress {
    /// Starts a bar for `total` messages, or a spinner if the total is unknown.
    pub(super) fn begin(total: Option<u64>) -> Self {
        let (bar, template) = match total {
            Some(total) => (ProgressBar::new(total), KNOWN),
            None => (ProgressBar::no_length(), UNKNOWN),
        };
        // Draws nothing unless standard error is a terminal.
        bar.set_draw_target(ProgressDrawTarget::stderr());
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style);
        }
        bar.tick();
        Self(bar)
    }

    /// Returns the queue's current depth as the expected total. Skips the request if no bar is shown.
    pub(super) async fn total(socket: &Path, queue: &str) -> Option<u64> {
        if !io::stderr().is_terminal() {
            return None;
        }
        let queues: Vec<QueueStatus> = ask(socket, Request::QueueList).await.ok()?;
        queues.into_iter().find(|found| found.name.eq_ignore_ascii_case(queue)).map(|found| found.messages)
    }

    /// Sets a total that was unknown at the start. 0 means that it is still unknown.
    pub(super) fn set_total(&self, total: u64) {
        if let Some(style) = ProgressStyle::with_template(KNOWN).ok().filter(|_| total > 0 && self.0.length().is_none())
        {
            self.0.set_length(total);
            self.0.set_style(style);
        }
    }

    pub(super) fn increment(&self) {
        self.0.inc(1);
    }

    pub(super) fn set_position(&self, messages: u64) {
        self.0.set_position(messages);
    }

    /// Removes the bar from the terminal.
    pub(super) fn end(&self) {
        self.0.finish_and_clear();
    }
}

/// Also removes the bar when a command returns early with an error.
impl Drop for Progress {
    fn drop(&mut self) {
        self.end();
    }
}
