//! Converts between the time that a message has left and the fields `ttl` and `absolute-expiry-time`.
//!
//! Brokers should reduce `ttl` while a message waits (AMQP 1.0, 3.2.1), but few do. `absolute-expiry-time` needs no
//! update, but relies on the clock of whoever wrote it, and stays on a message that has expired once.

/// The last millisecond of the year 9999, the latest time that .NET and Python can represent.
pub(crate) const LATEST_TIME: i64 = 253_402_300_799_999;
/// Ten years. For "never", clients write 0 or one of many dates far in the future.
const NEVER_BEYOND: u64 = 10 * 366 * 24 * 3_600_000;

/// How a broker treats the expiry of the messages that it delivers.
#[derive(Debug)]
pub(crate) struct ExpiryRules {
    /// Whether the broker is known to discard a message after `ttl`, whatever `absolute-expiry-time` says.
    pub(crate) expires_by_ttl_alone: bool,
    /// The `ttl` that means no limit.
    pub(crate) unlimited_ttl: Option<u32>,
    /// Whether `ttl` may be only the lower 32 bits of the remaining time.
    pub(crate) may_wrap_ttl: bool,
    /// Whether the broker can give a message a new lifetime without changing `absolute-expiry-time`. It delivers no
    /// expired message, so a time in the past is then out of date.
    pub(crate) keeps_past_expiry: bool,
    /// The annotation that the broker adds to dead letters.
    pub(crate) dead_letter_annotation: Option<&'static str>,
    /// How the addresses of dead-letter queues end, in any case.
    pub(crate) dead_letter_suffix: Option<&'static str>,
}

/// The fields of a received message that concern its expiry, in milliseconds.
#[derive(Clone, Copy, Default)]
pub(crate) struct ExpiryFields {
    pub(crate) ttl: Option<u64>,
    pub(crate) expiry_time: Option<i64>,
    pub(crate) creation_time: Option<i64>,
    pub(crate) has_dead_letter_annotation: bool,
}

pub(crate) fn expiry_time(limit: u64, now: i64) -> i64 {
    now.saturating_add_unsigned(limit).min(LATEST_TIME)
}

impl ExpiryRules {
    pub(crate) const STANDARD: Self = Self {
        expires_by_ttl_alone: false,
        unlimited_ttl: None,
        may_wrap_ttl: false,
        keeps_past_expiry: false,
        dead_letter_annotation: None,
        dead_letter_suffix: None,
    };

    /// Returns the `ttl` for a limit in milliseconds. The largest one, 49 days, stands for any longer limit, except
    /// where it would discard the message before its time.
    pub(crate) fn ttl(&self, limit: u64) -> Option<u32> {
        u32::try_from(limit).ok().or((!self.expires_by_ttl_alone).then_some(u32::MAX))
    }

    /// Returns the milliseconds that a message from `source` has left; `None` if it never expires.
    pub(crate) fn time_left(&self, fields: ExpiryFields, source: &str, clock: fn() -> i64) -> Option<u64> {
        let ttl = fields.ttl.filter(|ttl| Some(*ttl) != self.unlimited_ttl.map(u64::from));
        let Some(expiry_time) = fields.expiry_time.filter(|time| *time > 0) else { return ttl };
        // Service Bus can overflow when it adds an unlimited `ttl` (azure-sdk-for-java, issue 17444).
        let is_invalid = fields.ttl.is_some() && fields.creation_time.is_some_and(|created| expiry_time <= created);
        if is_invalid || fields.has_dead_letter_annotation || self.holds_dead_letters(source) {
            return ttl;
        }
        // The largest `ttl` stands for any longer limit.
        let exact_ttl = ttl.filter(|ttl| *ttl != u64::from(u32::MAX));
        match u64::try_from(expiry_time.saturating_sub(clock())).unwrap_or(0) {
            0 if self.keeps_past_expiry && ttl.is_some() => ttl,
            left if self.may_wrap_ttl && left > u64::from(u32::MAX) => Some(left).filter(|left| *left <= NEVER_BEYOND),
            left if left > NEVER_BEYOND => exact_ttl,
            // A sender's clock that is ahead must not extend the limit.
            left => Some(left.max(1).min(exact_ttl.unwrap_or(u64::MAX))),
        }
    }

    fn holds_dead_letters(&self, source: &str) -> bool {
        self.dead_letter_suffix.is_some_and(|suffix| {
            let end = source.len().checked_sub(suffix.len()).and_then(|start| source.get(start..));
            end.is_some_and(|end| end.eq_ignore_ascii_case(suffix))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dialect::BrokerKind::{self, ActiveMq, Artemis, IbmMq, RabbitMq, ServiceBus, Standard};

    const NOW: i64 = 1_800_000_000_000;
    const MAX: u64 = u32::MAX as u64;
    const DAY: i64 = 86_400_000;

    fn left(kind: BrokerKind, source: &str, fields: ExpiryFields) -> Option<u64> {
        kind.dialect().messages.expiry.time_left(fields, source, || NOW)
    }

    fn fields(ttl: Option<u64>, expiry_time: Option<i64>) -> ExpiryFields {
        ExpiryFields { ttl, expiry_time, ..ExpiryFields::default() }
    }

    #[test]
    fn the_earlier_limit_applies() {
        for (ttl, expiry_time, expected) in [
            (None, None, None),
            (Some(20_000), None, Some(20_000)),
            (None, Some(NOW + 10_000), Some(10_000)),
            (Some(20_000), Some(NOW + 10_000), Some(10_000)),
            (Some(20_000), Some(NOW + 90_000), Some(20_000)),
            (None, Some(NOW - 1), Some(1)),
            (Some(MAX), Some(NOW + DAY), Some(86_400_000)),
            (Some(MAX), Some(NOW + 90 * DAY), Some(90 * 86_400_000)),
            (None, Some(NOW + 90 * DAY), Some(90 * 86_400_000)),
            // The forms of "never".
            (None, Some(0), None),
            (None, Some(-62_135_596_800_000), None),
            (None, Some(i64::MAX), None),
            (Some(MAX), Some(LATEST_TIME), None),
            (Some(20_000), Some(0), Some(20_000)),
        ] {
            for (name, kind) in BrokerKind::NAMES {
                assert_eq!(left(*kind, "q", fields(ttl, expiry_time)), expected, "{name}: {ttl:?}, {expiry_time:?}");
            }
        }
    }

    #[test]
    fn rabbitmq_gets_no_ttl_that_is_shorter_than_the_limit() {
        let ttl = |limit| [Standard, RabbitMq].map(|kind| kind.dialect().messages.expiry.ttl(limit));
        assert_eq!(ttl(MAX), [Some(u32::MAX); 2]);
        assert_eq!(ttl(60 * 86_400_000), [Some(u32::MAX), None]);
    }

    #[test]
    fn some_brokers_have_a_ttl_for_never() {
        let left = |ttl| [Standard, ServiceBus, IbmMq, ActiveMq].map(|kind| left(kind, "q", fields(Some(ttl), None)));
        assert_eq!(left(MAX), [Some(MAX), None, None, Some(MAX)]);
        assert_eq!(left(0), [Some(0), Some(0), Some(0), None]);
    }

    #[test]
    fn a_short_ttl_with_a_distant_expiry_has_wrapped_on_activemq() {
        let left = |time| [Standard, ActiveMq].map(|kind| left(kind, "q", fields(Some(20_000), Some(time))));
        assert_eq!(left(NOW + (1 << 32) + 20_000), [Some(20_000), Some((1 << 32) + 20_000)]);
        assert_eq!(left(LATEST_TIME), [Some(20_000), None]);
    }

    #[test]
    fn an_expiry_before_the_creation_is_ignored() {
        let overflowed = ExpiryFields { creation_time: Some(NOW - 5), ..fields(Some(MAX), Some(NOW - 6)) };
        assert_eq!(left(ServiceBus, "q", overflowed), None);
    }

    #[test]
    fn a_past_expiry_applies_unless_the_message_may_have_a_new_lifetime() {
        let past = fields(Some(20_000), Some(NOW - 1));
        assert_eq!([Standard, Artemis, ServiceBus, IbmMq].map(|kind| left(kind, "q", past)), [Some(1); 4]);
        assert_eq!([RabbitMq, ActiveMq].map(|kind| left(kind, "q", past)), [Some(20_000); 2]);
        assert_eq!(left(ServiceBus, "t/subscriptions/s/$deadletterqueue", past), Some(20_000));
        assert_eq!(left(ServiceBus, "q", ExpiryFields { has_dead_letter_annotation: true, ..past }), Some(20_000));
    }
}
