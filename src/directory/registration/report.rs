//! What a Windows sender can do with what is registered, and what it can't, and why.

use std::net::Ipv4Addr;

use bytes::Bytes;

use super::{
    Attribute, Found, MAX_COMPUTER_NAME, Object, RegisteredQueue, Registration, UnreadKey, has_too_long_a_name,
};
use crate::config::own_names::OwnNames;
use crate::directory::PublicKeys;
use crate::directory::published::{access_list, read_public_keys, read_sign_certificates};
use crate::mqqb::wire::{DirectName, Guid, Protocol, QueuePath};
use crate::security::{Provider, PublicKey};

/// One thing that a sender can do, or can't.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// Whether it can.
    pub is_good: bool,
    /// A sentence, with the remedy where it can't.
    pub text: String,
    /// What is left to be done for it beside the directory, as a request; `None` when there is nothing, or the remedy is there.
    pub next: Option<String>,
}

/// Why what is looked for is not there: the directory says the same of both.
const ABSENT: &str = "is not registered, or may not be read by this account";

/// Everything that a sender comes across, in that order. `own` is the identifier of the bridge, `unread` those of its keys
/// that the running bridge does not open bodies with.
pub fn report(wanted: &Registration, found: &Found, own: Guid, unread: &[UnreadKey]) -> Vec<Finding> {
    report_on(wanted, found, Subject::Bridge(own), unread)
}

/// [`report`] for a foreign computer that the bridge stands in for. `guid_conflict` says what is wrong with its GUID.
pub(crate) fn report_of_foreign(wanted: &Registration, found: &Found, guid_conflict: Option<String>) -> Vec<Finding> {
    let named = |finding: Finding| Finding { text: format!("{}: {}", wanted.name, finding.text), ..finding };
    report_on(wanted, found, Subject::Foreign { guid_conflict }, &[]).into_iter().map(named).collect()
}

/// Whether a queue manager has published keys, and none of them is among `keys`.
pub(crate) fn has_other_keys(manager: &Object, keys: &PublicKeys) -> bool {
    let Some(value) = manager.values("mSMQEncryptKey").first().filter(|value| !value.is_empty()) else { return false };
    let registered = read_public_keys(value).map(|published| published.keys).unwrap_or_default();
    !registered.named().any(|(_, key)| keys.named().any(|(_, known)| known == key))
}

enum Subject {
    Bridge(Guid),
    Foreign { guid_conflict: Option<String> },
}

fn report_on(wanted: &Registration, found: &Found, subject: Subject, unread: &[UnreadKey]) -> Vec<Finding> {
    let is_foreign = matches!(subject, Subject::Foreign { .. });
    let register = format!("run: mqbridge directory register --apply{}", wanted.options);
    let mut report = Report { findings: Vec::new(), register, unread, is_foreign };
    if has_too_long_a_name(&wanted.name) {
        report.bad(too_long_a_name(&wanted.name));
    }
    let Some(computer) = &found.computer else {
        let dn = &wanted.computer.dn;
        report.bad(format!(
            "the computer {dn} {ABSENT}: Windows senders find nothing; make it, or {} --create-computer",
            report.register
        ));
        return report.findings;
    };
    report.computer(wanted, computer);
    let Some(manager) = &found.manager else {
        let dn = &wanted.manager.dn;
        report.unregistered(&format!(
            "the queue manager {dn} {ABSENT}: only DIRECT= names reach the bridge, and nobody encrypts"
        ));
        return report.findings;
    };
    match (subject, manager.guid()) {
        (Subject::Bridge(own), _) => report.identity(manager, own),
        (Subject::Foreign { guid_conflict: Some(conflict) }, _) => report.bad(conflict),
        (Subject::Foreign { .. }, Some(guid)) => report.good(format!("know it by its GUID {guid}")),
        (Subject::Foreign { .. }, None) => report.identity(manager, Guid::NULL),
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
            "{} is registered and no route has it: what is sent there is refused; delete the object, or add the route",
            stranger.dn
        ));
    }
    report.findings
}

/// Whether senders can sign: `signers` of them have a registered certificate.
pub fn signing(wanted: &Registration, signers: Result<usize, String>) -> Finding {
    let demanded = wanted.queues.iter().find(|queue| text(queue.object.values("mSMQAuthenticate")) == "TRUE");
    match (signers, demanded) {
        (Ok(0), Some(queue)) => Finding {
            is_good: false,
            next: None,
            text: format!(
                "sign: no, nobody has a registered certificate that this login can see, and {} takes signed messages only; register \
                 the senders' certificates (step 5 of \"The bridge in Active Directory\" in the manual)",
                queue.name
            ),
        },
        (Ok(count), _) => Finding {
            is_good: true,
            next: None,
            text: format!("sign: whoever has a registered certificate (users and computers that have one: {count})"),
        },
        (Err(why), _) => Finding {
            is_good: false,
            next: None,
            text: format!("sign: whose certificates are registered can't be read: {why}"),
        },
    }
}

/// Why a queue manager of this name can't be registered.
pub fn too_long_a_name(name: &str) -> String {
    format!(
        "the name {name} has more than {MAX_COMPUTER_NAME} letters in front of its first dot, and no computer of a domain may have \
         (sAMAccountName): shorten queue_manager.name, and keep the long one in accept_as"
    )
}

/// Why an object that is registered for others' keys is not compared with, or given, the bridge's own.
pub fn as_foreign(computer_dn: &str) -> String {
    format!(
        "{computer_dn} is registered as a foreign computer, for senders that encrypt for somebody else than the bridge: give \
         the options that it was registered with, --foreign and --key-file FILE. If it is to be the bridge's own, set mSMQForeign \
         of its msmq object to FALSE first"
    )
}

struct Report<'a> {
    findings: Vec<Finding>,
    /// How what is missing is registered.
    register: String,
    unread: &'a [UnreadKey],
    /// The report is on a foreign computer, whose private key the bridge does not have.
    is_foreign: bool,
}

impl Report<'_> {
    fn good(&mut self, text: String) {
        self.findings.push(Finding { is_good: true, text, next: None });
    }

    fn bad(&mut self, text: String) {
        self.findings.push(Finding { is_good: false, text, next: None });
    }

    /// What a registration cures.
    fn unregistered(&mut self, what: &str) {
        self.bad(format!("{what}; {}", self.register));
    }

    /// What somebody has to do here.
    fn left(&mut self, what: &str, next: String) {
        self.findings.push(Finding { is_good: false, text: format!("{what}: {next}"), next: Some(next) });
    }

    fn computer(&mut self, wanted: &Registration, computer: &Object) {
        let account = super::computer_account(&wanted.name);
        let found = text(computer.values("sAMAccountName"));
        if !found.eq_ignore_ascii_case(&account) {
            self.bad(format!(
                "{} has the account {found}, and senders look for {account}: they find another computer, or none",
                computer.dn
            ));
        }
        match computer.values("dNSHostName") {
            [] => self.good(format!(
                "find the bridge's address: by the name {} alone, for {} has no dNSHostName",
                wanted.name, computer.dn
            )),
            [name] if !is_accepted(wanted, &String::from_utf8_lossy(name)) => {
                let name = text(std::slice::from_ref(name));
                self.bad(format!(
                    "find the bridge's address: by the name {name} (dNSHostName of {}), and the bridge refuses what is addressed to \
                     that; write {name} into queue_manager.accept_as and run mqbridge reload, or correct dNSHostName",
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
                    "find the bridge's address: by the name {}, which their DNS has to know",
                    text(name)
                ));
            }
        }
    }

    fn identity(&mut self, manager: &Object, own: Guid) {
        match manager.guid() {
            Some(guid) if guid == own => self.good(format!("know the bridge by its GUID {own}")),
            Some(guid) => self.bad(format!(
                "{} has the GUID {guid} and the bridge {own}: what is addressed to the one is refused by the other. With no \
                 message in any queue and the bridge stopped, run: mqbridge init --id {guid}",
                manager.dn
            )),
            None => self.bad(format!("the GUID of {} can't be read with this login", manager.dn)),
        }
    }

    fn manager(&mut self, wanted: &Registration, manager: &Object) {
        if manager.values("mSMQSites").is_empty() {
            self.bad(format!(
                "{} is in no site (mSMQSites): senders know no way to it; {}, and with --site where there are several. For an \
                 administrator, --ldif --missing prints the change instead of --apply",
                manager.dn, self.register
            ));
        }
        let others = wanted.manager.differences(manager);
        for Attribute { name, values, .. } in
            others.iter().filter(|it| !["mSMQEncryptKey", "mSMQSites"].contains(&it.name))
        {
            self.unregistered(&format!(
                "{name} of {} is {}, and {} is right",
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
            (Some(ours), Some(theirs)) if ours == theirs => {
                self.good(format!("encrypt with {what}: yes, RSA key of {} bits", ours.bits()));
            }
            (Some(ours), Some(theirs)) if self.is_foreign => self.bad(format!(
                "encrypt with {what}: with another key. The directory has {}, public_key_file {}; {} --take-over",
                shown(theirs),
                shown(ours),
                self.register
            )),
            (Some(ours), Some(theirs)) => {
                let first = unread.map(|unread| format!("; first, {}", sighup(unread))).unwrap_or_default();
                self.unregistered(&format!(
                    "encrypt with {what}: with another key than the bridge's. The directory has {}, the bridge {}; as long as it \
                     has the former key it opens what comes{first}",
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
            return self
                .good("verify what the bridge sends: it signs nothing, so that there is nothing to verify".to_owned());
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
                    "send to {path}: no, the directory gives it PUBLIC={guid:X} and the bridge knows it as {}",
                    queue.guid
                ),
                format!(
                    "write guid = \"{guid}\" into [from] of route {}, or no guid, and reload the bridge",
                    queue.route
                ),
            ),
            None => self.bad(format!("the GUID of {} can't be read with this login", found.dn)),
        }
        for Attribute { name, values, .. } in queue.object.differences(found) {
            let (theirs, ours) = (text(found.values(name)), text(&values));
            self.unregistered(&format!(
                "send to {path}: {name} is {theirs} in the directory and {ours} by route {}",
                queue.route
            ));
        }
        self.access(&path, found.values("nTSecurityDescriptor"));
        if self.findings.len() == before {
            let both = if queue.takes_both {
                "; by this name outside of transactions only, for the directory has no word for both"
            } else {
                ""
            };
            self.good(format!("send to {path}: yes, as PUBLIC={known:X}{both}"));
        }
    }

    fn access(&mut self, path: &str, descriptor: &[Bytes]) {
        let [descriptor] = descriptor else {
            return self.bad(format!("who may send to {path} can't be read with this login, so that nobody may"));
        };
        let why = match access_list(descriptor) {
            Ok(list) => match list.why_unreadable() {
                Some(why) => why.to_owned(),
                None if list.entries().is_empty() => "it lets nobody in".to_owned(),
                None => return,
            },
            Err(error) => error.to_string(),
        };
        self.bad(format!(
            "send to {path}: nobody may by its access list: {why}; give msmq-Send there to whom it belongs"
        ));
    }
}

/// Whether the bridge takes messages that are addressed to this host name.
fn is_accepted(wanted: &Registration, host: &str) -> bool {
    let queue = QueuePath::Public { name: String::new(), suffix: None };
    let name = DirectName { protocol: Protocol::Os, address: host.to_owned(), queue };
    OwnNames::new(&wanted.name, wanted.accepted.iter().map(String::as_str)).mean(&name, Ipv4Addr::LOCALHOST.into())
}

/// What makes the running bridge read a key.
fn sighup(UnreadKey { file, process, .. }: &UnreadKey) -> String {
    let process = process.map_or_else(|| "PID".to_owned(), |process| process.to_string());
    format!(
        "the running bridge has not read the key from {} and refuses what is encrypted for it: run mqbridge reload, or \
         kill -HUP {process}",
        file.display()
    )
}

/// Values as people read them.
fn text(values: &[Bytes]) -> String {
    let shown =
        |value: &Bytes| std::str::from_utf8(value).map_or_else(|_| format!("{} bytes", value.len()), str::to_owned);
    match values {
        [] => "absent".to_owned(),
        values => values.iter().map(shown).collect::<Vec<_>>().join(", "),
    }
}
