use std::ops::Range;

use futures_util::FutureExt;
use futures_util::future::join_all;

use super::*;

fn credential(user: &str, secret: u8, host: &str) -> Credential {
    Credential::new(user, [secret; 32], host)
}

fn minute(number: u64) -> Moment {
    Moment::from_start(Duration::from_mins(number))
}

#[test]
fn a_refusal_stops_one_account_with_one_secret_on_all_machines() {
    let accounts = Accounts::default();
    for user in [r"CORP\bridge", "local"] {
        accounts.record(&credential(user, 1, "win01"), LoginOutcome::Refused(Fault::unclassified("")), minute(0));
    }
    for (user, secret, host, waits) in [
        ("Bridge@corp.example", 1, "win02", true),
        (r".\local", 1, "WIN01", true),
        (r"CORP\bridge", 2, "win01", false),
        (r"SHOP\bridge", 1, "win01", false),
        ("local", 1, "win02", false),
    ] {
        assert_eq!(accounts.check(&credential(user, secret, host), minute(14)).is_err(), waits, "{user} {host}");
    }
    accounts.forget_refusals();
    assert_eq!(accounts.check(&credential("local", 1, "win01"), minute(14)), Ok(()));
}

/// With a constant wait of 15 minutes, a policy of 5 failures and a reset after 30 minutes locks the account.
#[test]
fn the_wait_grows_beyond_the_reset_time_of_a_lockout_policy() {
    let (accounts, credential) = (Accounts::default(), credential("a", 1, "win01"));
    let is_attempt = |now: &u64| {
        let is_permitted = accounts.check(&credential, minute(*now)).is_ok();
        is_permitted
            .then(|| accounts.record(&credential, LoginOutcome::Refused(Fault::unclassified("")), minute(*now)))
            .is_some()
    };
    assert_eq!((0..600).filter(is_attempt).collect::<Vec<_>>(), [0, 15, 75, 315, 555]);
}

#[test]
fn unanswered_logins_on_any_machines_count_as_a_refusal() {
    for (has_worked, expected) in [(false, 2), (true, 3)] {
        let accounts = Accounts::default();
        if has_worked {
            accounts.record(&till(99), LoginOutcome::Accepted, minute(0));
        }
        let closes = |_| LoginOutcome::Unanswered(Fault::unclassified(""));
        assert_eq!(attempts(&accounts, 0..10, minute(0), closes).len(), expected);
    }
}

fn till(number: u32) -> Credential {
    credential(r"CORP\a", 1, &format!("till{number}"))
}

fn refused() -> LoginOutcome {
    LoginOutcome::Refused(Fault::unclassified(""))
}

/// Tries each till that is permitted, and returns those.
fn attempts(accounts: &Accounts, tills: Range<u32>, now: Moment, outcome: impl Fn(u32) -> LoginOutcome) -> Vec<u32> {
    let permitted = tills.filter(|number| accounts.check(&till(*number), now).is_ok());
    permitted.inspect(|number| accounts.record(&till(*number), outcome(*number), now)).collect()
}

#[test]
fn a_machine_that_refuses_correct_credentials_stops_the_others_only_once() {
    let accounts = Accounts::default();
    let outcome = |number| if number == 0 { refused() } else { LoginOutcome::Accepted };
    assert_eq!(attempts(&accounts, 0..3, minute(0), outcome), [0]);
    assert_eq!(attempts(&accounts, 0..3, minute(14) + HEAD_START, outcome), [1, 2]);
    assert_eq!(attempts(&accounts, 0..4, minute(15), outcome), [0, 1, 2, 3]);
    assert_eq!(attempts(&accounts, 0..4, minute(74), outcome), [1, 2, 3]);
    assert_eq!(attempts(&accounts, 0..1, minute(75), outcome), [0]);
    assert_eq!(attempts(&accounts, 0..5, minute(76), outcome), [1, 2, 3, 4]);
}

#[test]
fn one_machine_that_has_accepted_the_credentials_decides_whether_they_are_wrong() {
    for (broken, expected) in [(0..1, vec![0, 1, 2, 3]), (0..4, vec![0, 1])] {
        let accounts = Accounts::default();
        attempts(&accounts, 0..4, minute(0), |_| LoginOutcome::Accepted);
        let outcome = |number| if broken.contains(&number) { refused() } else { LoginOutcome::Accepted };
        assert_eq!(attempts(&accounts, 0..4, minute(1), outcome), expected);
        if broken.len() > 1 {
            assert_eq!(attempts(&accounts, 0..4, minute(16), outcome), [0]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn slow_refusals_of_many_machines_cost_two_failed_logins() {
    let (accounts, clock) = (Accounts::default(), Clock::start());
    let login = async |number| {
        let _permit = accounts.permit(&till(number), clock).await.ok()?;
        clock.sleep(Duration::from_secs(20)).await;
        accounts.record(&till(number), refused(), clock.now());
        Some(())
    };
    assert_eq!(join_all((0..10).map(login)).await.into_iter().flatten().count(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_login_waits_for_the_result_of_the_one_before() {
    let (accounts, clock, credential) = (Accounts::default(), Clock::start(), credential("a", 1, "win01"));
    let first = accounts.permit(&credential, clock).await.unwrap();
    let mut second = Box::pin(accounts.permit(&credential, clock));
    assert!(second.as_mut().now_or_never().is_none());
    accounts.record(&credential, LoginOutcome::Refused(Fault::unclassified("")), clock.now());
    drop(first);
    assert!(second.await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_machine_that_hangs_delays_other_machines_by_one_lease() {
    let (accounts, clock) = (Accounts::default(), Clock::start());
    for _ in 0..100 {
        let accounts = accounts.clone();
        tokio::spawn(async move {
            let _permit = accounts.permit(&credential(r"CORP\a", 1, "hangs"), clock).await;
            std::future::pending::<()>().await;
        });
    }
    clock.sleep(Duration::from_secs(1)).await;
    accounts.permit(&credential(r"CORP\a", 1, "works"), clock).await.unwrap();
    assert_eq!(clock.now().since_start(), ACCOUNT_LEASE);
}
