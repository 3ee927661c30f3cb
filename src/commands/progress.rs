//! A progress bar for what takes long.

use std::io::{self, IsTerminal};
use std::path::Path;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::admin::socket::{Request, ask};
use crate::bridge::QueueStatus;

const KNOWN: &str = "{bar:30} {pos} of {len} messages, {per_sec}, {eta} left";
const UNKNOWN: &str = "{spinner} {pos} messages, {per_sec}";

/// How far something long has come, on standard error while that is a terminal; nothing is shown otherwise.
pub(super) struct Progress(ProgressBar);

impl Progress {
    /// Of so many messages, when that is known.
    pub(super) fn begin(total: Option<u64>) -> Self {
        let (bar, template) = match total {
            Some(total) => (ProgressBar::new(total), KNOWN),
            None => (ProgressBar::no_length(), UNKNOWN),
        };
        // Draws nothing where standard error is no terminal.
        bar.set_draw_target(ProgressDrawTarget::stderr());
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style);
        }
        bar.tick();
        Self(bar)
    }

    /// How many messages a queue has, which is how many there will be if none comes meanwhile. Nobody is asked
    /// where nothing is shown.
    pub(super) async fn total(socket: &Path, queue: &str) -> Option<u64> {
        if !io::stderr().is_terminal() {
            return None;
        }
        let answer = ask(socket, Request::QueueList).await.ok()?;
        let queues: Vec<QueueStatus> = serde_json::from_value(answer).ok()?;
        queues.into_iter().find(|found| found.name.eq_ignore_ascii_case(queue)).map(|found| found.messages)
    }

    /// For a total that becomes known later; 0 until then.
    pub(super) fn set_total(&self, total: u64) {
        if let Some(style) = ProgressStyle::with_template(KNOWN).ok().filter(|_| total > 0 && self.0.length().is_none())
        {
            self.0.set_length(total);
            self.0.set_style(style);
        }
    }

    pub(super) fn one_more(&self) {
        self.0.inc(1);
    }

    pub(super) fn so_far(&self, messages: u64) {
        self.0.set_position(messages);
    }

    /// Leaves nothing behind on the terminal.
    pub(super) fn end(&self) {
        self.0.finish_and_clear();
    }
}

/// What fails in between leaves nothing behind either.
impl Drop for Progress {
    fn drop(&mut self) {
        self.end();
    }
}
