//! Turns Kerberos errors into a cause and a remedy. The codes are those of RFC 4120, 7.5.9.

use std::fmt::Display;
use std::time::SystemTime;

use msmq::remote::SecurityError;
use rskrb5::client::{Error, KdcError};
use rskrb5::{config, crypto, keytab};

use crate::account::Account;

const NAME_EXP: i32 = 1;
const C_PRINCIPAL_UNKNOWN: i32 = 6;
const S_PRINCIPAL_UNKNOWN: i32 = 7;
const NEVER_VALID: i32 = 11;
const POLICY: i32 = 12;
const ETYPE_NOSUPP: i32 = 14;
const CLIENT_REVOKED: i32 = 18;
const CLIENT_NOTYET: i32 = 21;
const KEY_EXPIRED: i32 = 23;
const PREAUTH_FAILED: i32 = 24;
pub(crate) const SVC_UNAVAILABLE: i32 = 29;
const BAD_INTEGRITY: i32 = 31;
const TKT_EXPIRED: i32 = 32;
const TKT_NYV: i32 = 33;
const NOT_US: i32 = 35;
const SKEW: i32 = 37;
const MODIFIED: i32 = 41;
const BADKEYVER: i32 = 44;
const WRONG_REALM: i32 = 68;

/// Explains why there is no ticket-granting ticket. `was_answered` says that a KDC has answered the first request.
pub(crate) fn of_login(error: &Error, account: &Account, was_answered: bool, now: SystemTime) -> SecurityError {
    let code = kdc_code(error);
    match (error, code) {
        // Without preauthentication, a wrong key shows when the answer is decrypted.
        (
            Error::Crypto(crypto::Error::IntegrityCheckFailed) | Error::Keytab(keytab::Error::NoMatchingKey { .. }),
            _,
        )
        | (_, Some(PREAUTH_FAILED | BAD_INTEGRITY)) => refused(format_args!(
            "the keytab's key for {account} is wrong; create a new keytab, as after every change of the password"
        )),
        (_, Some(POLICY)) => refused(format_args!(
            "a policy of the domain forbids {account} to log in; check the account's logon hours and workstations"
        )),
        (Error::NoSupportedPreauthEtype { .. }, _) | (_, Some(ETYPE_NOSUPP)) => unavailable(format_args!(
            "the KDC accepts none of the keytab's AES keys for {account}; enable AES 256 for the account, set its \
             password again, and create a new keytab"
        )),
        (Error::KdcEndpointFailures { failures, .. }, _) if was_answered => refused(format_args!(
            "the KDC did not answer the key of {account} ({}), and may have counted a bad password; check the \
             domain controller",
            failures.join("; ")
        )),
        _ => of_kdc(error, account, &account.principal.realm, now),
    }
}

/// Explains why the KDC of `realm` gave no ticket for a machine.
pub(crate) fn of_service(error: &Error, account: &Account, realm: &str, host: &str, now: SystemTime) -> SecurityError {
    match kdc_code(error) {
        Some(S_PRINCIPAL_UNKNOWN) => unavailable(format_args!(
            "the realm {realm} does not know the service host/{host}; set `host` to the machine's name in the domain, \
             or register an alias with `setspn -S host/{host} MACHINE`"
        )),
        Some(ETYPE_NOSUPP) => unavailable(format_args!(
            "the KDC of {realm} issues no AES ticket for host/{host}; enable AES for the machine's account, and for \
             any trust on the way to it"
        )),
        Some(POLICY) => unavailable(format_args!(
            "a policy of {realm} forbids {account} to use {host}; give it the right Allowed to Authenticate there"
        )),
        _ => of_kdc(error, account, realm, now),
    }
}

/// Explains why a machine has rejected its ticket. The account's key is not in question then.
pub(crate) fn of_machine(error: &KdcError, host: &str, now: SystemTime) -> SecurityError {
    match error.error_code {
        SKEW | TKT_EXPIRED | TKT_NYV => clock_skew(host, error, now),
        BAD_INTEGRITY | NOT_US | MODIFIED | BADKEYVER => unavailable(format_args!(
            "{host} cannot decrypt the ticket for host/{host}; check that this name leads to the right machine, and \
             that `setspn -Q host/{host}` shows that machine's account"
        )),
        _ => unavailable(format_args!("{host} rejected the ticket with {}; see its event log", describe(error))),
    }
}

fn of_kdc(error: &Error, account: &Account, realm: &str, now: SystemTime) -> SecurityError {
    let name_a_kdc = format_args!("name a domain controller with `kdc =` for {realm} in [realms] of krb5.conf");
    match error {
        Error::Kdc(error) => match error.error_code {
            C_PRINCIPAL_UNKNOWN => {
                refused(format_args!("the account {account} does not exist; check its logon name in the domain"))
            }
            NAME_EXP | CLIENT_REVOKED | CLIENT_NOTYET => refused(format_args!(
                "the account {account} is disabled, expired, locked or outside its logon hours; check it in the domain"
            )),
            KEY_EXPIRED => {
                refused(format_args!("the password of {account} has expired; set a new one, and create a new keytab"))
            }
            SKEW | NEVER_VALID | TKT_EXPIRED | TKT_NYV => clock_skew(&format!("the KDC of {realm}"), error, now),
            WRONG_REALM => unavailable(format_args!("the KDC does not serve the realm {realm}; {name_a_kdc}")),
            _ => unavailable(format_args!("the KDC of {realm} answered with {}; see its event log", describe(error))),
        },
        Error::KdcEndpointFailures { failures, .. } => unavailable(format_args!(
            "no KDC of {realm} answers ({}); open TCP port 88 to a domain controller, or {name_a_kdc}",
            failures.join("; ")
        )),
        Error::DnsSrvLookup { message, .. } | Error::DnsResolverConfig(message) => unavailable(format_args!(
            "DNS names no KDC of {realm} ({message}); use the domain's DNS servers, or {name_a_kdc}"
        )),
        Error::NoKdcEndpoints { .. } | Error::Config(config::Error::NoRealm(_)) => {
            unavailable(format_args!("no KDC of {realm} is known; {name_a_kdc}"))
        }
        Error::InvalidKdcEndpoint(address) => {
            unavailable(format_args!("`kdc = {address}` in krb5.conf is not valid; write HOST or HOST:PORT"))
        }
        _ => unavailable(format_args!("the exchange with the KDC of {realm} failed: {error}")),
    }
}

fn clock_skew(peer: &str, error: &KdcError, now: SystemTime) -> SecurityError {
    let seconds = now.duration_since(error.stime).unwrap_or_else(|behind| behind.duration()).as_secs();
    unavailable(format_args!(
        "the clocks of this machine and {peer} differ by {seconds} s ({}); synchronise both with the domain's time",
        describe(error)
    ))
}

fn kdc_code(error: &Error) -> Option<i32> {
    if let Error::Kdc(error) = error { Some(error.error_code) } else { None }
}

fn describe(error: &KdcError) -> String {
    match &error.text {
        Some(text) => format!("Kerberos error {}: {text:.200}", error.error_code),
        None => format!("Kerberos error {}", error.error_code),
    }
}

pub(crate) fn unavailable(reason: impl Display) -> SecurityError {
    SecurityError::Unavailable(one_line(&reason))
}

fn refused(reason: impl Display) -> SecurityError {
    SecurityError::Refused(one_line(&reason))
}

/// Messages quote files and peers.
fn one_line(reason: &dyn Display) -> String {
    reason.to_string().replace(char::is_control, "\u{fffd}")
}
