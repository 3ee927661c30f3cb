//! Identifies the setting that caused a refusal, where the [`Rejection`] alone does not show it.

use msmq::wire::UserMessage;

use crate::bridge::routes::rejection::{Rejection, wrong_form};
use crate::config::{CipherChoice, Expiry, Route, ciphers_line};
use crate::security::{BadSignature, Cipher, DecryptError, Provider, WrongOwner};
use crate::telemetry::refusal_causes::{Dependency, OTHER_KEY_REMEDY, RefusalAdvice, RefusalCause, RouteSetting};

/// The explanation of a refusal for the operator.
pub(crate) struct RefusalDiagnosis {
    /// Text for the log and for dead letters.
    pub(crate) reason: String,
    /// For the list of problems.
    pub(crate) cause: RefusalCause,
}

impl RefusalDiagnosis {
    pub(crate) fn of(rejection: &Rejection, message: &UserMessage, route: Option<&Route>) -> Self {
        let advice = route.and_then(|route| advise(rejection, message, route));
        let reason = match (&advice, rejection) {
            (None, Rejection::Unopened(DecryptError::Closed)) => format!("{rejection}; {OTHER_KEY_REMEDY}"),
            (None, _) => rejection.to_string(),
            // The rejection's own text identifies the certificate or the account.
            (
                Some(advice),
                Rejection::WrongOwner { .. } | Rejection::AccessDenied { .. } | Rejection::AccountDenied(_),
            ) => {
                format!("{rejection}; {}", advice.remedy)
            }
            (Some(RefusalAdvice { cause, remedy }), _) => format!("{cause}; {remedy}"),
        };
        let cause = RefusalCause {
            outcome: rejection.code().reason,
            advice: brief(rejection, advice, route),
            setting: route.and_then(|route| setting(rejection, route)),
            dependency: dependency(rejection, message, route),
        };
        Self { reason, cause }
    }
}

/// Returns the advice for the list of problems.
fn brief(rejection: &Rejection, advice: Option<RefusalAdvice>, route: Option<&Route>) -> Option<RefusalAdvice> {
    let name_of = |name: &str| name.chars().take(160).collect::<String>();
    let (cause, remedy) = match (rejection, advice) {
        (Rejection::UnknownQueue { name, nearest, registered }, _) => {
            let remedy = match (registered, nearest) {
                (Some((path, guid)), _) => format!("set from.guid = \"{guid}\" in the route of {path}"),
                (None, Some(nearest)) => {
                    format!("add a route, or correct the sender's queue name (did the sender mean {nearest}?)")
                }
                (None, None) => "add a route, or correct the sender's queue name".to_owned(),
            };
            (format!("no route has the queue {}", name_of(name)), remedy)
        }
        (Rejection::OtherHost { name, host }, _) => {
            let remedy = wrong_form(name, host).unwrap_or("if that name means the bridge, add the name to accept_as");
            (format!("the bridge does not know the host name {}", name_of(host)), remedy.to_owned())
        }
        (Rejection::Unopened(DecryptError::Cipher(cipher)), _)
            if let Some(route) = route.filter(|it| !it.from.ciphers.contains(&CipherChoice::of(*cipher))) =>
        {
            (
                format!("the cipher {cipher} is not allowed"),
                format!(
                    "let the sender use a cipher of from.ciphers, or set {}",
                    ciphers_with(route, CipherChoice::of(*cipher))
                ),
            )
        }
        (_, advice) => return advice,
    };
    Some(RefusalAdvice { cause, remedy })
}

/// Returns the keys of the route that decide whether such a message is refused.
fn setting(rejection: &Rejection, route: &Route) -> Option<RouteSetting> {
    let read: fn(&Route) -> String = match rejection {
        Rejection::NotTransactionalMessage { .. } | Rejection::NotTransactionalQueue { .. } => {
            |route| format!("{:?}", route.from.accepts)
        }
        Rejection::Expired { .. } => |route| (route.from.expiry == Expiry::Ignored).to_string(),
        Rejection::Unopened(DecryptError::Cipher(_) | DecryptError::ShortKey { .. })
        | Rejection::BadSignature(BadSignature::ShortKey { .. }) => {
            |route| format!("{:?}", (&route.from.ciphers, route.mode))
        }
        Rejection::Unopened(_) => |route| format!("{:?}", route.mode),
        Rejection::BadSignature(_) => |route| format!("{:?}", (route.from.min_hash, route.from.min_signature)),
        Rejection::WrongOwner { .. } | Rejection::Untrusted { .. } | Rejection::Unproven { .. } => {
            |route| format!("{:?}", (route.from.authenticate, &route.from.trust, route.mode))
        }
        Rejection::AccessDenied { .. } | Rejection::AccountDenied(_) => |route| format!("{:?}", route.from.senders),
        Rejection::NotEncrypted | Rejection::NotPrivate => |route| format!("{:?}", route.from.privacy),
        Rejection::QueueFull(_) => |route| format!("{:?}", (route.from.quota, route.from.on_quota)),
        _ => return None,
    };
    Some(RouteSetting::of(route, read))
}

fn dependency(rejection: &Rejection, message: &UserMessage, route: Option<&Route>) -> Dependency {
    let is_allowed = |cipher| route.is_some_and(|route| route.from.ciphers.contains(&CipherChoice::of(cipher)));
    match rejection {
        Rejection::UnknownQueue { .. } | Rejection::OtherHost { .. } | Rejection::OtherQueueManager { .. } => {
            message.destination().map_or(Dependency::Nothing, Dependency::Destination)
        }
        Rejection::Unopened(DecryptError::Cipher(cipher)) if !is_allowed(*cipher) => Dependency::Nothing,
        Rejection::Unopened(_) => Dependency::Keys,
        Rejection::WrongOwner { .. }
        | Rejection::Untrusted { .. }
        | Rejection::Unproven { .. }
        | Rejection::AccessDenied { .. }
        | Rejection::AccountDenied(_)
        | Rejection::NotEncrypted
        | Rejection::NotPrivate => Dependency::Directory,
        _ => Dependency::Nothing,
    }
}

/// Truncates sender-controlled text that is stored with a refused message.
pub(crate) fn shortened(mut text: String) -> String {
    const LONGEST: usize = 4096;
    text.truncate(text.floor_char_boundary(LONGEST));
    text
}

/// Explains why a body has two possible plaintexts, and names the key that selects one.
pub(crate) fn ambiguous_body(cipher: Cipher, provider: Provider, route: &str) -> RefusalAdvice {
    let (bits, unknown, remedy) = if provider == Provider::Base {
        let remedy = format!(
            "set from.key_salt = \"zero\" in route {route} if its senders use the default of CryptoAPI, or \"none\" if \
             they use no salt"
        );
        (40, "whether the key has salt", remedy)
    } else {
        let remedy = format!("set from.rc2_effective_bits = 128 in route {route}, or 40 if its senders use only 40");
        (128, "how many of them are effective", remedy)
    };
    RefusalAdvice {
        cause: format!(
            "the body has two possible plaintexts: its {cipher} key has {bits} bits, and nothing shows {unknown}"
        ),
        remedy: format!("{remedy}; \"mqbridge decode --key FILE --body\" shows both plaintexts of a captured message"),
    }
}

fn ciphers_with(route: &Route, choice: CipherChoice) -> String {
    ciphers_line(route.from.ciphers.iter().copied().chain([choice]))
}

fn advise(rejection: &Rejection, message: &UserMessage, route: &Route) -> Option<RefusalAdvice> {
    let allow = |choice| format!("to allow it, set {} in route {}", ciphers_with(route, choice), route.name);
    let lower = |key: &str, value: String| {
        format!("change the sender's setting, or set from.{key} = \"{value}\" in route {}", route.name)
    };
    let remedy = match rejection {
        Rejection::Unopened(DecryptError::Cipher(cipher))
            if route.from.ciphers.contains(&CipherChoice::of(*cipher)) =>
        {
            let provider = Provider::of_privacy_level(message.properties.privacy_level)?;
            return Some(ambiguous_body(*cipher, provider, &route.name));
        }
        Rejection::Unopened(DecryptError::Cipher(cipher)) => allow(CipherChoice::of(*cipher)),
        Rejection::Unopened(DecryptError::ShortKey { found, .. })
        | Rejection::BadSignature(BadSignature::ShortKey { found, .. })
            if *found >= CipherChoice::SHORT_KEY_BITS =>
        {
            allow(CipherChoice::Rsa512)
        }
        Rejection::BadSignature(BadSignature::WeakHash { found, .. }) => {
            lower("min_hash", found.to_string().to_lowercase().replace('-', ""))
        }
        Rejection::BadSignature(BadSignature::WeakVersion { found, .. }) => lower("min_signature", found.to_string()),
        Rejection::BadSignature(BadSignature::ObsoleteHash(_)) => {
            "configure the sender to sign with SHA-256".to_owned()
        }
        Rejection::WrongOwner { wrong: WrongOwner::UnknownSender, has_directory: false, .. } => {
            return Some(RefusalAdvice {
                cause: "the message is signed and has a sender ID, but no [directory] is configured to look up the \
                     sender"
                    .into(),
                remedy: "add [directory] to the main file, register the certificate (mqbridge directory add-cert) and \
                         restart; or let the sender omit its SID (AttachSenderId = false, or WCF's security mode None)"
                    .into(),
            });
        }
        Rejection::AccountDenied(_) => {
            return Some(RefusalAdvice {
                cause: "the sender's account is not permitted to log on".into(),
                remedy:
                    "if it should send, enable or unlock the account, or extend its expiry or logon hours, in Active \
                         Directory, and run mqbridge reload"
                        .into(),
            });
        }
        _ => return None,
    };
    Some(RefusalAdvice { cause: rejection.to_string(), remedy })
}
