//! Tracks when each kind of refusal last occurred, which cumulative counters do not show.

use std::collections::BTreeMap;
use std::time::Duration;

use msmq::Moment;
use serde::Serialize;

use crate::telemetry::Refusal;

/// How long a refusal counts as a problem. It matches the range of the charts on the status page.
pub(super) const RECENT: Duration = Duration::from_hours(1);

/// The count of each kind of refusal, and when it last rose.
#[derive(Debug, Default)]
pub(super) struct RefusalTimes(BTreeMap<Refusal, (u64, Moment)>);

/// A kind of refusal that occurred in the last hour.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct RecentRefusal {
    /// The route name; empty if the messages matched no route.
    pub(super) route: String,
    pub(super) outcome: &'static str,
    /// The number of such refusals since startup.
    pub(super) messages: u64,
    /// Seconds since the latest refusal.
    pub(super) ago_s: u64,
}

impl RefusalTimes {
    /// Samples the counters. Returns the recent kinds, the latest first.
    pub(super) fn sample(&mut self, now: Moment, counts: BTreeMap<Refusal, u64>) -> Vec<RecentRefusal> {
        let before = std::mem::take(&mut self.0);
        let mut recent = Vec::new();
        for (refusal, messages) in counts {
            let at = before.get(&refusal).filter(|(known, _)| *known == messages).map_or(now, |(_, at)| *at);
            let ago = now.saturating_since(at);
            if messages > 0 && ago < RECENT {
                let (route, outcome) = (refusal.route.clone(), refusal.reason);
                recent.push(RecentRefusal { route, outcome, messages, ago_s: ago.as_secs() });
            }
            self.0.insert(refusal, (messages, at));
        }
        recent.sort_by_key(|refusal| refusal.ago_s);
        recent
    }
}

#[cfg(test)]
mod tests {
    use msmq::wire::MessageClass;

    use super::*;
    use crate::bridge::routes::rejection::RefusalCode;
    use crate::telemetry::refusal_causes::explain_refusal;

    #[test]
    fn a_refusal_is_recent_for_an_hour() {
        let mut times = RefusalTimes::default();
        let mut sample = |minutes, counts: &[(&'static str, u64)]| -> Vec<_> {
            let kind = |reason| Refusal { route: "orders".to_owned(), reason, class: MessageClass::NACK_BAD_DST_Q };
            let counts = counts.iter().map(|&(reason, messages)| (kind(reason), messages)).collect();
            let recent = times.sample(Moment::from_start(Duration::from_mins(minutes)), counts);
            recent.into_iter().map(|refusal| (refusal.outcome, refusal.messages, refusal.ago_s / 60)).collect()
        };
        assert_eq!(sample(0, &[]), []);
        assert_eq!(sample(1, &[("expired", 2)]), [("expired", 2, 0)]);
        assert_eq!(sample(31, &[("expired", 2), ("privacy", 1)]), [("privacy", 1, 0), ("expired", 2, 30)]);
        assert_eq!(sample(61, &[("expired", 2), ("privacy", 1)]), [("privacy", 1, 30)]);
        assert_eq!(sample(62, &[("expired", 3), ("privacy", 1)])[0], ("expired", 3, 0));
    }

    #[test]
    fn every_refusal_has_a_cause_and_a_remedy() {
        for code in RefusalCode::ALL.iter().chain([&RefusalCode::UNSENDABLE]) {
            assert!(explain_refusal(code.reason).is_some(), "{}", code.reason);
        }
    }
}
