//! Rate limiting of repeated log lines.

use std::collections::HashMap;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use tracing::Level;

/// The length of a rate-limiting window. The count of suppressed lines is logged when it ends.
pub(super) const WINDOW: Duration = Duration::from_secs(10);

/// The most windows tracked at once. There is one for each event and route logged in the last ten seconds, so this is
/// reached only if an event name is built from peer input.
const MAX_WINDOWS: usize = 4096;

/// The least limit of INFO lines about single messages. With its defaults, journald drops what exceeds 10,000 in 30 s.
const MESSAGE_INFO_LINES: u32 = 1000;

/// The length at which a list of message ids is logged. Some receivers of syslog cut lines at 8 KiB.
const IDS_PER_LINE_BYTES: usize = 5000;

/// Rate-limits log lines by event and route.
#[derive(Debug)]
pub(super) struct LogRateLimiter {
    /// The most lines logged per window.
    limit: u32,
    windows: HashMap<RateLimitKey, Window>,
}

/// The key by which log lines are rate-limited.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct RateLimitKey {
    pub(super) event: String,
    pub(super) route: Option<String>,
    /// INFO lines are counted separately, so that they cannot suppress a warning with the same event name.
    pub(super) is_info: bool,
    /// Set for the events that name every message: their reason, which may be empty.
    pub(super) listed_as: Option<String>,
}

#[derive(Debug)]
struct Window {
    began: Timestamp,
    level: Level,
    shown: u32,
    suppressed: u64,
    /// The ids of the suppressed lines' messages, separated by spaces.
    ids: String,
}

impl Window {
    /// Returns the suppressed lines that have not been reported yet, if any.
    fn report(&mut self, subject: &RateLimitKey) -> Option<SuppressedLines> {
        let (count, ids) = (std::mem::take(&mut self.suppressed), std::mem::take(&mut self.ids));
        (count > 0).then(|| SuppressedLines { subject: subject.clone(), level: self.level, count, ids })
    }

    /// Whether the window has ended. One that begins in the future has too, because the clock was set back.
    fn is_over(&self, now: Timestamp) -> bool {
        let age = now.duration_since(self.began);
        age.is_negative() || age >= SignedDuration::try_from(WINDOW).unwrap_or(SignedDuration::MAX)
    }
}

/// The number of lines that were suppressed in one window.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SuppressedLines {
    pub(super) subject: RateLimitKey,
    pub(super) level: Level,
    pub(super) count: u64,
    pub(super) ids: String,
}

impl LogRateLimiter {
    pub(super) fn new(limit: u32) -> Self {
        Self { limit, windows: HashMap::new() }
    }

    /// Returns whether to log a line. Call [`LogRateLimiter::take_over`] first, to end expired windows.
    pub(super) fn admit(&mut self, now: Timestamp, level: Level, subject: RateLimitKey) -> bool {
        if self.windows.len() >= MAX_WINDOWS && !self.windows.contains_key(&subject) {
            return true;
        }
        let least = if subject.is_info && subject.listed_as.is_some() { MESSAGE_INFO_LINES } else { 0 };
        let limit = self.limit.max(least);
        let window = Window { began: now, level, shown: 0, suppressed: 0, ids: String::new() };
        let window = self.windows.entry(subject).or_insert(window);
        if window.shown < limit {
            window.shown += 1;
            return true;
        }
        window.suppressed += 1;
        // Log the count at the level of the most severe suppressed line.
        window.level = window.level.min(level);
        false
    }

    /// Records the message id of a line that was not admitted. Returns the list once it fills a line.
    pub(super) fn list(&mut self, subject: &RateLimitKey, id: &str) -> Option<SuppressedLines> {
        let window = self.windows.get_mut(subject)?;
        let separator = if window.ids.is_empty() { "" } else { " " };
        // A publisher chooses the id of a delivery.
        window.ids.extend([separator, &id.replace(' ', r"\u{20}")]);
        (window.ids.len() >= IDS_PER_LINE_BYTES).then(|| window.report(subject)).flatten()
    }

    /// Returns the lists of ids before their windows end, because a crash would lose them.
    pub(super) fn take_lists(&mut self) -> Vec<SuppressedLines> {
        let listing = self.windows.iter_mut().filter(|(_, window)| !window.ids.is_empty());
        listing.filter_map(|(subject, window)| window.report(subject)).collect()
    }

    /// Ends the expired windows, and returns their counts of suppressed lines.
    pub(super) fn take_over(&mut self, now: Timestamp) -> Vec<SuppressedLines> {
        self.take(|window| window.is_over(now))
    }

    /// Ends all windows, and returns their counts of suppressed lines.
    pub(super) fn take_all(&mut self) -> Vec<SuppressedLines> {
        self.take(|_| true)
    }

    fn take(&mut self, mut ends: impl FnMut(&Window) -> bool) -> Vec<SuppressedLines> {
        let ended = self.windows.extract_if(|_, window| ends(window));
        let mut suppressed: Vec<_> = ended.filter_map(|(subject, mut window)| window.report(&subject)).collect();
        suppressed.sort_by(|a, b| a.subject.cmp(&b.subject));
        suppressed
    }
}
