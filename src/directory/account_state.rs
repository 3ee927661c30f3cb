//! Whether an account may log on. The conditions are those under which a domain revokes a client (MS-KILE 3.3.5.7.1).

/// What a directory knows about the right of an account to log on.
#[derive(Clone, Debug)]
pub struct AccountState {
    /// As `DOMAIN\name`.
    pub(super) name: String,
    pub(super) is_disabled: bool,
    pub(super) is_locked_out: bool,
    /// In Unix seconds.
    pub(super) expires_at: Option<u64>,
    /// One bit for each hour of the week, from Sunday 00:00 UTC (MS-SAMR 2.2.6.5).
    pub(super) logon_hours: Option<[u8; 21]>,
}

/// What an account must be for its message to count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AccountRules {
    /// Neither disabled nor expired. That suits a message that may have been sent long ago.
    Active,
    /// Also not locked out, and within its logon hours.
    Logon,
}

impl AccountState {
    /// Returns why the account breaks `rules` at `now`, in Unix seconds.
    pub(crate) fn denial(&self, rules: AccountRules, now: u64) -> Option<String> {
        let why = match self {
            Self { is_disabled: true, .. } => "is disabled",
            Self { expires_at: Some(end), .. } if *end <= now => "has expired",
            _ if rules == AccountRules::Active => return None,
            Self { is_locked_out: true, .. } => "is locked out",
            Self { logon_hours: Some(hours), .. } if !permits(hours, now) => "may not log on at this hour",
            _ => return None,
        };
        Some(format!("the sender's account {} {why}", self.name))
    }
}

fn permits(hours: &[u8; 21], now: u64) -> bool {
    // 1970 began on a Thursday.
    let hour = (now / 3600 + 4 * 24) % (7 * 24);
    hours.get((hour / 8) as usize).is_some_and(|byte| byte >> (hour % 8) & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cached_state_is_judged_by_the_time_of_each_message() {
        let time = |text: &str| text.parse::<jiff::Timestamp>().unwrap().as_second().cast_unsigned();
        let mut mondays_at_nine = [0; 21];
        mondays_at_nine[4] = 0b10;
        let state = AccountState {
            name: "alice".to_owned(),
            is_disabled: false,
            is_locked_out: false,
            expires_at: Some(time("2027-01-11T09:30Z")),
            logon_hours: Some(mondays_at_nine),
        };
        for (now, why) in [
            ("2027-01-04T08:59Z", Some("may not log on at this hour")),
            ("2027-01-04T09:00Z", None),
            ("2027-01-04T10:00Z", Some("may not log on at this hour")),
            ("2027-01-11T09:29Z", None),
            ("2027-01-11T09:30Z", Some("has expired")),
        ] {
            let expected = why.map(|why| format!("the sender's account alice {why}"));
            assert_eq!(state.denial(AccountRules::Logon, time(now)), expected, "{now}");
            assert_eq!(state.denial(AccountRules::Active, time(now)), expected.filter(|why| why.ends_with("expired")));
        }
    }
}
