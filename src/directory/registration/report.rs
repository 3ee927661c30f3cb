//! Reports what Windows senders can and cannot do with the current registration, and why.

use std::net::Ipv4Addr;

use bytes::Bytes;
use msmq::wire::{DirectName, Guid, Protocol, QueuePath};

use super::{
    Attribute, DISABLED, ExistingObjects, MAX_COMPUTER_NAME, Object, REQUIRED_OF_COMPUTER, RegisteredQueue,
    Registration, UnloadedKey, has_too_long_a_name,
};
use crate::config::names::own_names::OwnNames;
use crate::config::{Config, ReturnRoute, SignAs};
use crate::directory::PublicKeys;
use crate::directory::published::{access_list, read_public_keys, read_sign_certificates};
use crate::security::{Provider, PublicKey};

/// The result of one registration check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    /// Whether the check passed.
    pub is_good: bool,
    /// Description of the result, with the remedy if the check failed.
    pub text: String,
    /// A follow-up action outside the directory; `None` if there is none, or if the fix is in the directory.
    pub next: Option<String>,
}

/// Message fragment for a missing object. The directory does not distinguish absent objects from unreadable ones.
const ABSENT: &str = "is not registered, or may not be read by this account";

/// Checks the registration in the order in which a sender uses it. `own` is the bridge's GUID, and `unread` lists the
/// keys that the running bridge has not loaded.
pub(crate) fn report(
    wanted: &Registration,
    found: &ExistingObjects,
    own: Guid,
    unread: &[UnloadedKey],
) -> Vec<Finding> {
    report_on(wanted, found, ReportTarget::Bridge(own), unread)
}

/// [`report`] for a foreign computer that the bridge represents. `guid_conflict` describes any problem with its GUID.
pub(crate) fn report_of_foreign(
    wanted: &Registration,
    found: &ExistingObjects,
    guid_conflict: Option<String>,
) -> Vec<Finding> {
    let named = |finding: Finding| Finding { text: format!("{}: {}", wanted.name, finding.text), ..finding };
    report_on(wanted, found, ReportTarget::Foreign { guid_conflict }, &[]).into_iter().map(named).collect()
}

/// Returns whether a queue manager has published keys, none of which is in `keys`.
pub(crate) fn has_other_keys(manager: &Object, keys: &PublicKeys) -> bool {
    let Some(value) = manager.values("mSMQEncryptKey").first().filter(|value| !value.is_empty()) else { return false };
    let registered = read_public_keys(value).map_or_default(|published| published.keys);
    !registered.named().any(|(_, key)| keys.named().any(|(_, known)| known == key))
}

enum ReportTarget {
    Bridge(Guid),
    Foreign { guid_conflict: Option<String> },
}

fn report_on(
    wanted: &Registration,
    found: &ExistingObjects,
    subject: ReportTarget,
    unread: &[UnloadedKey],
) -> Vec<Finding> {
    let is_foreign = matches!(subject, ReportTarget::Foreign { .. });
    let register = format!("run: mqbridge directory register --apply{}", wanted.options);
    let mut report = FindingsBuilder { findings: Vec::new(), register, unread, is_foreign };
    if has_too_long_a_name(&wanted.name) {
        report.bad(too_long_a_name(&wanted.name));
    }
    let Some(computer) = &found.computer else {
        let dn = &wanted.computer.dn;
        report.bad(format!(
            "the computer {dn} {ABSENT}: Windows senders cannot find it; create it, or {} --create-computer",
            report.register
        ));
        return report.findings;
    };
    report.computer(wanted, computer);
    let Some(manager) = &found.manager else {
        let dn = &wanted.manager.dn;
        report.unregistered(&format!(
            "the queue manager {dn} {ABSENT}: only DIRECT= names reach the bridge, and senders cannot encrypt"
        ));
        return report.findings;
    };
    match (subject, manager.guid()) {
        (ReportTarget::Bridge(own), _) => report.identity(manager, own),
        (ReportTarget::Foreign { guid_conflict: Some(conflict) }, _) => report.bad(conflict),
        (ReportTarget::Foreign { .. }, Some(guid)) => report.good(format!("identify it by its GUID {guid}")),
        (ReportTarget::Foreign { .. }, None) => report.identity(manager, Guid::NULL),
    }
    if manager.is_foreign() && !wanted.manager.is_foreign() {
        report.bad(as_foreign(&computer.dn));
    } else {
        report.manager(wanted, manager);
        report.keys(&wanted.keys, manager.values("mSMQEncryptKey"));
    }
    if !is_foreign {
        report.certificate(wanted, computer);
    }
    for queue in &wanted.queues {
        report.queue(&wanted.name, queue, found.queue(queue));
    }
    if wanted.queues.is_empty() {
        report.good("send by PUBLIC= name: no route has a public queue, so there is none to find".to_owned());
    }
    for stranger in found.queues.iter().filter(|found| !wanted.queues.iter().any(|known| known.is(found))) {
        report.bad(format!(
            "{} is registered but has no route, so messages sent to it are refused; delete the object, or add \
             the route",
            stranger.dn
        ));
    }
    report.findings
}

/// Reports whether senders can sign messages. `signers` is the number of accounts with a registered certificate.
pub(crate) fn signing(wanted: &Registration, signers: Result<usize, String>) -> Finding {
    let demanded = wanted.queues.iter().find(|queue| text(queue.object.values("mSMQAuthenticate")) == "TRUE");
    match (signers, demanded) {
        (Ok(0), Some(queue)) => Finding {
            is_good: false,
            next: None,
            text: format!(
                "sign: no, this login sees no registered certificates, and {} accepts only signed messages; \
                 register the senders' certificates (step 5 of \"The bridge in Active Directory\" in the manual)",
                queue.name
            ),
        },
        (Ok(count), _) => Finding {
            is_good: true,
            next: None,
            text: format!("sign: yes, with a registered certificate (users and computers that have one: {count})"),
        },
        (Err(why), _) => Finding {
            is_good: false,
            next: None,
            text: format!("sign: cannot read the registered certificates: {why}"),
        },
    }
}

/// Reports for each route that signs whether Windows accepts the sender that it names (MS-MQQB 3.1.5.8.3).
pub(crate) fn signed_messages(config: &Config, found: &ExistingObjects) -> Vec<Finding> {
    let Some(computer) = &found.computer else { return Vec::new() };
    let account = super::computer_account(&config.queue_manager.name);
    let is_disabled = text(computer.values("userAccountControl")).parse().is_ok_and(|flags: u32| flags & DISABLED != 0);
    let enable = how_to_enable(&account, computer.values("pwdLastSet") == ["0"]);
    let finding = |ReturnRoute { name: route, signing, .. }: &ReturnRoute| {
        let (answer, next) = match signing.sign_as {
            SignAs::QueueManager => ("only other bridges do, because of its security.sign_as".to_owned(), None),
            SignAs::Anonymous => ("yes, in queues that admit anonymous senders".to_owned(), None),
            // The access check needs a token for the account.
            SignAs::Account if is_disabled => (format!("no, {account} is disabled: {enable}"), Some(enable.clone())),
            SignAs::Account => (format!("yes, in queues that admit {account}"), None),
        };
        Finding { is_good: next.is_none(), text: format!("accept the sender of route {route}: {answer}"), next }
    };
    config.return_routes.iter().filter(|route| route.signs()).map(finding).collect()
}

/// Advises a new password only for an account that has none, because it takes a joined machine out of its domain.
pub(crate) fn how_to_enable(account: &str, needs_password: bool) -> String {
    // PowerShell also ends a string at a typographic quote.
    let account = ["'", "\u{2018}", "\u{2019}", "\u{201a}", "\u{201b}"]
        .iter()
        .fold(account.to_owned(), |name, quote| name.replace(quote, &quote.repeat(2)));
    if !needs_password {
        return format!("find out why, and then enable it without changing its password: Enable-ADAccount '{account}'");
    }
    format!(
        "give the account a long random password, which the bridge does not need, and enable it: Set-ADAccountPassword \
         '{account}' -Reset -NewPassword (Read-Host -AsSecureString); Enable-ADAccount '{account}'"
    )
}

/// Returns the error message for a computer name that is too long to register.
pub(crate) fn too_long_a_name(name: &str) -> String {
    format!(
        "the name {name} has more than {MAX_COMPUTER_NAME} characters before its first dot, which is too long \
         for a domain computer (sAMAccountName): shorten queue_manager.name, and keep the long name in accept_as"
    )
}

/// Returns the error message for treating a foreign computer's object as the bridge's own.
pub(crate) fn as_foreign(computer_dn: &str) -> String {
    format!(
        "{computer_dn} is registered as a foreign computer, whose keys are not the bridge's: give the options \
         that it was registered with, --foreign and --key-file FILE. To make it the bridge's own, first set \
         mSMQForeign of its msmq object to FALSE"
    )
}

struct FindingsBuilder<'a> {
    findings: Vec<Finding>,
    /// The command to suggest for registering missing objects.
    register: String,
    unread: &'a [UnloadedKey],
    /// The report is on a foreign computer, whose private key the bridge does not have.
    is_foreign: bool,
}

impl FindingsBuilder<'_> {
    fn good(&mut self, text: String) {
        self.findings.push(Finding { is_good: true, text, next: None });
    }

    fn bad(&mut self, text: String) {
        self.findings.push(Finding { is_good: false, text, next: None });
    }

    /// Adds a failure that `directory register` fixes.
    fn unregistered(&mut self, what: &str) {
        self.bad(format!("{what}; {}", self.register));
    }

    /// Adds a failure that needs an action on the bridge, described by `next`.
    fn left(&mut self, what: &str, next: String) {
        self.findings.push(Finding { is_good: false, text: format!("{what}: {next}"), next: Some(next) });
    }

    fn computer(&mut self, wanted: &Registration, computer: &Object) {
        let account = super::computer_account(&wanted.name);
        let found = text(computer.values("sAMAccountName"));
        if !found.eq_ignore_ascii_case(&account) {
            self.bad(format!(
                "{} has the account name {found}, but senders search for {account} and will find another \
                 computer or none",
                computer.dn
            ));
        }
        let missing: Vec<_> =
            REQUIRED_OF_COMPUTER.into_iter().filter(|name| computer.values(name).is_empty()).collect();
        if !missing.is_empty() {
            self.unregistered(&format!(
                "look up the host of its queues: no, {} has no {}",
                computer.dn,
                missing.join(" and no ")
            ));
        }
        match computer.values("dNSHostName") {
            [] => {}
            [name] if !is_accepted(wanted, &String::from_utf8_lossy(name)) => {
                let name = text(std::slice::from_ref(name));
                self.bad(format!(
                    "find the bridge's address: by the name {name} (dNSHostName of {}), but the bridge refuses \
                     messages addressed to that name; write {name} into queue_manager.accept_as and run mqbridge \
                     reload, or correct dNSHostName",
                    computer.dn
                ));
            }
            name if self.is_foreign => {
                self.good(format!(
                    "find its address: by the name {}, which their DNS must resolve to the bridge",
                    text(name)
                ));
            }
            name => {
                self.good(format!(
                    "find the bridge's address: by the name {}, which their DNS must resolve",
                    text(name)
                ));
            }
        }
    }

    fn identity(&mut self, manager: &Object, own: Guid) {
        match manager.guid() {
            Some(guid) if guid == own => self.good(format!("identify the bridge by its GUID {own}")),
            Some(guid) => self.bad(format!(
                "{} has the GUID {guid}, but the bridge has {own} and refuses messages addressed to another \
                 GUID. With all queues empty and the bridge stopped, run: mqbridge init --id {guid}",
                manager.dn
            )),
            None => self.bad(format!("the GUID of {} can't be read with this login", manager.dn)),
        }
    }

    fn manager(&mut self, wanted: &Registration, manager: &Object) {
        if manager.values("mSMQSites").is_empty() {
            self.bad(format!(
                "{} is in no site (mSMQSites), so senders cannot route to it; {}, with --site if there are \
                 several. To print the change for an administrator, use --ldif --missing instead of --apply",
                manager.dn, self.register
            ));
        }
        let others = wanted.manager.differences(manager);
        for Attribute { name, values, .. } in
            others.iter().filter(|it| !["mSMQEncryptKey", "mSMQSites"].contains(&it.name))
        {
            self.unregistered(&format!(
                "{name} of {} is {}, but should be {}",
                manager.dn,
                text(manager.values(name)),
                text(values)
            ));
        }
    }

    fn keys(&mut self, ours: &PublicKeys, value: &[Bytes]) {
        let published = match value {
            [value] => read_public_keys(value).map_err(|error| format!("mSMQEncryptKey can't be read: {error}")),
            _ => Err(format!("its key (mSMQEncryptKey) {ABSENT}")),
        };
        let published = match published {
            Ok(published) => published.keys,
            Err(why) => return self.unregistered(&format!("encrypt: no, {why}")),
        };
        let all = [
            (Provider::Base, &ours.base, published.base),
            (Provider::Enhanced, &ours.enhanced, published.enhanced),
            (Provider::Aes, &ours.aes, published.aes),
        ];
        for (provider, ours, theirs) in all {
            self.key(provider, ours.as_ref(), theirs.as_ref());
        }
    }

    fn key(&mut self, provider: Provider, ours: Option<&PublicKey>, theirs: Option<&PublicKey>) {
        let shown = |key: &PublicKey| key.fingerprint().unwrap_or_default();
        let what = match provider {
            Provider::Base => "the base provider (RC2 and RC4, 40 bits)",
            Provider::Enhanced => "the enhanced provider (RC2 and RC4, 128 bits)",
            Provider::Aes => "AES",
        };
        let unread = self.unread.iter().find(|unread| unread.provider == provider);
        match (ours, theirs) {
            (Some(ours), Some(theirs))
                if let Some(unread) = unread
                    && ours == theirs =>
            {
                self.left(&format!("encrypt with {what}: no"), sighup(unread));
            }
            // Not a failure, because few senders use this provider.
            (Some(ours), Some(theirs)) if ours == theirs && !provider.imports_key_of(ours.bits()) => {
                self.good(format!(
                    "encrypt with {what}: not with this RSA key of {} bits; Windows Vista and later use AES instead",
                    ours.bits()
                ));
            }
            (Some(ours), Some(theirs)) if ours == theirs => {
                self.good(format!("encrypt with {what}: yes, RSA key of {} bits", ours.bits()));
            }
            (Some(ours), Some(theirs)) if self.is_foreign => self.bad(format!(
                "encrypt with {what}: with a different key. The directory has {}, public_key_file has {}; {} \
                 --take-over",
                shown(theirs),
                shown(ours),
                self.register
            )),
            (Some(ours), Some(theirs)) => {
                let first = unread.map_or_default(|unread| format!("; first, {}", sighup(unread)));
                self.unregistered(&format!(
                    "encrypt with {what}: with a key other than the bridge's. The directory has {}, the bridge \
                     has {}; it can decrypt such messages only while it keeps the former key{first}",
                    shown(theirs),
                    shown(ours)
                ));
            }
            (Some(_), None) => self.unregistered(&format!("encrypt with {what}: no, that key is not registered")),
            (None, Some(_)) => {
                self.unregistered(&format!("encrypt with {what}: with a key that the bridge does not have"));
            }
            (None, None) => self.good(format!("encrypt with {what}: no, there is no such key")),
        }
    }

    fn certificate(&mut self, wanted: &Registration, computer: &Object) {
        let Some(certificate) = &wanted.certificate else {
            return self.good("verify what the bridge sends: not needed, because it signs nothing".to_owned());
        };
        let list = computer.values("mSMQSignCertificates").first();
        let known = list
            .and_then(|list| read_sign_certificates(list).ok())
            .is_some_and(|list| list.certificates.contains(certificate));
        if known && computer.values("mSMQDigests").contains(&super::digest_value(certificate)) {
            self.good("verify what the bridge signs: yes, its certificate is registered".to_owned());
        } else {
            self.unregistered(&format!(
                "verify what the bridge signs: no, its certificate is not registered at {}",
                computer.dn
            ));
        }
    }

    fn queue(&mut self, machine: &str, queue: &RegisteredQueue, found: Option<&Object>) {
        let path = format!("{machine}\\{}", queue.name);
        let Some(found) = found else {
            return self.unregistered(&format!("send to {path}: no, the queue of route {} {ABSENT}", queue.route));
        };
        let before = self.findings.len();
        let known = found.guid().filter(|_| !queue.has_own_guid).unwrap_or(queue.guid);
        match found.guid() {
            Some(guid) if guid == known => {}
            Some(guid) => self.left(
                &format!(
                    "send to {path}: no, the directory has it as PUBLIC={guid:X}, but the bridge has it as {}",
                    queue.guid
                ),
                format!(
                    "write guid = \"{guid}\" into [from] of route {}, or remove guid, and reload the bridge",
                    queue.route
                ),
            ),
            None => self.bad(format!("the GUID of {} can't be read with this login", found.dn)),
        }
        for Attribute { name, values, .. } in queue.object.differences(found) {
            let (theirs, ours) = (text(found.values(name)), text(&values));
            self.unregistered(&format!(
                "send to {path}: {name} is {theirs} in the directory, but {ours} in route {}",
                queue.route
            ));
        }
        self.access(&path, found.values("nTSecurityDescriptor"));
        if self.findings.len() == before {
            let both = if queue.takes_both {
                "; only non-transactional messages by this name, because the directory cannot mark a queue as \
                 accepting both"
            } else {
                ""
            };
            self.good(format!("send to {path}: yes, as PUBLIC={known:X}{both}"));
        }
    }

    fn access(&mut self, path: &str, descriptor: &[Bytes]) {
        let [descriptor] = descriptor else {
            return self
                .bad(format!("the access list of {path} can't be read with this login, so all senders are refused"));
        };
        let why = match access_list(descriptor) {
            Ok(list) => match list.why_unreadable() {
                Some(why) => why.to_owned(),
                None if list.entries().is_empty() => "it has no entry that allows sending".to_owned(),
                None => return,
            },
            Err(error) => error.to_string(),
        };
        self.bad(format!(
            "send to {path}: no, its access list refuses all senders: {why}; grant msmq-Send to the intended \
             senders"
        ));
    }
}

/// Returns whether the bridge accepts messages addressed to this host name.
fn is_accepted(wanted: &Registration, host: &str) -> bool {
    let queue = QueuePath::Public { name: String::new(), suffix: None };
    let name = DirectName { protocol: Protocol::Os, address: host.to_owned(), queue };
    OwnNames::new(&wanted.name, wanted.accepted.iter().map(String::as_str)).mean(&name, Ipv4Addr::LOCALHOST.into())
}

/// Returns the advice for making the running bridge load a key.
fn sighup(UnloadedKey { file, process, .. }: &UnloadedKey) -> String {
    let process = process.map_or_else(|| "PID".to_owned(), |process| process.to_string());
    format!(
        "the running bridge has not read the key from {} and refuses messages encrypted for it: run mqbridge \
         reload, or kill -HUP {process}",
        file.display()
    )
}

/// Formats attribute values for display.
fn text(values: &[Bytes]) -> String {
    let shown =
        |value: &Bytes| std::str::from_utf8(value).map_or_else(|_| format!("{} bytes", value.len()), str::to_owned);
    match values {
        [] => "absent".to_owned(),
        values => values.iter().map(shown).collect::<Vec<_>>().join(", "),
    }
}
