//! Finds the rights that the bridge's account lacks. A server silently omits what an account may not read, so this
//! reads some senders, and looks for attributes that every account has.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};

use super::super::Unavailable;
use super::connection::{Scope, Search, SearchControl};
use super::forest::Forest;
use super::groups::TOKEN_GROUPS;
use super::searching::Wanted;
use super::survey::SIGNERS;
use super::{Entry, LdapDirectory, dn, filter};
use crate::security::{Access, AccessList, Trustee};
use crate::text::Escaped;

/// The names of the property sets (MS-ADTS 3.1.1.2.3.3) in the administration tools.
const RESTRICTIONS_RIGHT: &str = "\"Read account restrictions\"";
const LOGON_RIGHT: &str = "\"Read logon information\"";
pub(super) const ACCOUNT_RIGHTS: &str = "\"Read account restrictions\" and \"Read logon information\"";
pub(super) const GROUPS_RIGHT: &str = "\"Read remote access information\"";

const RESTRICTIONS: [&str; 2] = ["userAccountControl", "accountExpires"];
/// Few accounts have `logonHours`, so the others of its property set show whether the bridge could read it.
const LOGON_INFORMATION: [&str; 4] = ["logonHours", "logonCount", "badPwdCount", "lastLogonTimestamp"];
const NAMES: [&str; 3] = ["objectClass", "sAMAccountName", "userPrincipalName"];
const CERTIFICATES: &str = "mSMQSignCertificates";
/// How many members are read for each entry of an access list.
const SAMPLE: usize = 10;

/// An account that may send.
struct Sender {
    account: Entry,
    do_groups_matter: bool,
}

/// What has been read of the accounts that an entry of an access list stands for.
#[derive(Default)]
struct Sample {
    accounts: Vec<Entry>,
    /// The DNs of members that the bridge cannot see.
    hidden: Vec<String>,
    /// Whether there are further members.
    is_partial: bool,
}

impl LdapDirectory {
    /// Returns a warning for each right that is missing on senders who sign, or whom these restricted lists name. Each
    /// list comes with whether its senders must have a registered certificate.
    pub(crate) async fn missing_rights(&self, lists: &[(AccessList, bool)]) -> Result<Vec<String>, Unavailable> {
        let forest = self.forest().await?;
        let mut senders = self.signers(&forest).await;
        let mut trustees = HashMap::<&Trustee, bool>::new();
        for (list, must_sign) in lists {
            for entry in list.entries() {
                *trustees.entry(&entry.trustee).or_default() |= *must_sign && entry.access == Access::Allow;
            }
        }
        let mut warnings = Vec::new();
        for (trustee, must_sign) in trustees {
            let named = self.objects_of(trustee).await?;
            let mut sample = self.sample(&forest, named.clone()).await;
            warnings.extend(sample.warning(trustee, must_sign));
            // A primary group such as Domain Users lists no members, and a well-known one has no object.
            if sample.accounts.is_empty() && sample.hidden.is_empty() && (!named.is_empty() || trustee.is_general()) {
                sample = self.sample(&forest, self.some_users().await?).await;
            }
            senders.extend(sample.accounts.into_iter().map(|account| {
                let do_groups_matter = !named.contains(&account.dn) && !trustee.is_general();
                Sender { account, do_groups_matter }
            }));
        }
        senders.retain(|sender| !self.is_own_account(&sender.account));
        senders.sort_by(|one, other| one.account.dn.cmp(&other.account.dn));
        warnings.sort();
        warnings.extend(unreadable_attributes(&senders));
        Ok(warnings)
    }

    async fn signers(&self, forest: &Forest) -> Vec<Sender> {
        let attributes = &[&NAMES[..], &RESTRICTIONS, &LOGON_INFORMATION].concat();
        let mut signers = Vec::new();
        for base in forest.domains.iter().filter_map(|domain| domain.part_below(&self.servers.config().base_dn)) {
            let search = Search { base, scope: Scope::Subtree, filter: SIGNERS, attributes, control: None };
            signers.extend(self.probe_controller(forest, &search).await.unwrap_or_default());
        }
        signers.retain(|signer| is_of_class(signer, "user"));
        signers.into_iter().map(|account| Sender { account, do_groups_matter: false }).collect()
    }

    /// Returns the DNs of the accounts or groups that an entry of an access list can mean.
    async fn objects_of(&self, trustee: &Trustee) -> Result<Vec<String>, Unavailable> {
        let filter = match trustee {
            Trustee::Sid(sid) if !trustee.is_general() => filter::bytes("objectSid", sid.as_wire()),
            Trustee::Group(name) => filter::text("sAMAccountName", name.rsplit('\\').next().unwrap_or(name)),
            Trustee::Sid(_) | Trustee::Everyone => return Ok(Vec::new()),
        };
        let found = self.below_base(&filter, &["sAMAccountName"], Wanted::Reachable).await?;
        Ok(found.into_iter().map(|entry| entry.dn).collect())
    }

    /// Returns some DNs from each domain. Protected accounts, such as administrators, inherit no delegated right.
    async fn some_users(&self) -> Result<Vec<String>, Unavailable> {
        let search = Search {
            base: &self.servers.config().base_dn,
            scope: Scope::Subtree,
            filter: &filter::class("user"),
            attributes: &["adminCount", "isCriticalSystemObject"],
            control: Some(SearchControl::FirstPage),
        };
        let mut by_domain = BTreeMap::<_, Vec<_>>::new();
        for entry in self.search(&search, Wanted::Reachable).await? {
            if entry.values("adminCount") != ["1"] && entry.values("isCriticalSystemObject") != ["TRUE"] {
                by_domain.entry(dn::domain(&entry.dn)).or_default().push(entry.dn);
            }
        }
        Ok(by_domain.into_values().flat_map(|some| some.into_iter().take(SAMPLE)).collect())
    }

    /// Reads these objects, and some members of those that are groups. An unreachable domain has a warning of its own.
    async fn sample(&self, forest: &Forest, objects: Vec<String>) -> Sample {
        let attributes =
            [&NAMES[..], &RESTRICTIONS, &LOGON_INFORMATION, &["member", TOKEN_GROUPS, CERTIFICATES]].concat();
        let named = objects.len();
        let mut unread = VecDeque::from(objects);
        let mut sample = Sample::default();
        for index in 0..named + SAMPLE {
            let Some(dn) = unread.pop_front() else { break };
            let Some(mut found) = self.probe_controller(forest, &Search::object(&dn, &attributes)).await else {
                sample.is_partial = true;
                continue;
            };
            let entry = found.pop().unwrap_or_default();
            unread.extend(entry.values("member").iter().map(|dn| String::from_utf8_lossy(dn).into_owned()));
            let is_user = is_of_class(&entry, "user");
            let is_hidden = entry.values(if is_user { "sAMAccountName" } else { "objectClass" }).is_empty();
            if is_hidden && index >= named {
                sample.hidden.push(dn);
            } else if is_user {
                sample.accounts.push(entry);
            }
        }
        sample.is_partial |= !unread.is_empty();
        sample
    }

    /// An account may read all of its own attributes, which says nothing about those of others.
    fn is_own_account(&self, account: &Entry) -> bool {
        let login = &self.servers.config().bind_dn;
        let name = login.rsplit('\\').next().and_then(|name| name.split('@').next()).unwrap_or(login);
        let has = |attribute, value: &str| {
            account.values(attribute).iter().any(|it| it.eq_ignore_ascii_case(value.as_bytes()))
        };
        has("sAMAccountName", name)
            || has("userPrincipalName", login)
            || dn::identity(login) == dn::identity(&account.dn)
    }
}

impl Sample {
    fn warning(&self, trustee: &Trustee, must_sign: bool) -> Option<String> {
        let trustee = Escaped(&trustee.to_string()).to_string();
        if let Some(member) = self.hidden.first() {
            return Some(format!(
                "the account in bind_dn needs the right \"Read all properties\" on members of {trustee} such as {}. \
                 Without it, the bridge does not know them, and their messages fail",
                Escaped(member)
            ));
        }
        let has_none = self.accounts.iter().all(|account| account.values(CERTIFICATES).is_empty());
        (must_sign && !self.is_partial && !self.accounts.is_empty() && has_none).then(|| {
            format!(
                "a route demands signatures of {trustee}, but the bridge finds no certificate there. If one is \
                 registered, the account in bind_dn needs the right \"Read personal information\" on its user"
            )
        })
    }
}

fn is_of_class(entry: &Entry, class: &str) -> bool {
    entry.values("objectClass").iter().any(|it| it.eq_ignore_ascii_case(class.as_bytes()))
}

fn unreadable_attributes(senders: &[Sender]) -> Vec<String> {
    let lacks = |account: &Entry, name: &str| account.values(name).is_empty();
    let accounts = || senders.iter().map(|sender| &sender.account);
    let without_state = accounts().find(|account| RESTRICTIONS.iter().any(|name| lacks(account, name)));
    // An account that has never logged on may have none of these, so one in the same container is enough.
    let has_logon = |account: &&Entry| LOGON_INFORMATION.iter().any(|name| !lacks(account, name));
    let readable: HashSet<_> = accounts().filter(has_logon).map(|account| dn::parent(&account.dn)).collect();
    let without_hours = accounts().find(|it| !is_of_class(it, "computer") && !readable.contains(&dn::parent(&it.dn)));
    let without_groups = senders.iter().find(|sender| sender.do_groups_matter && lacks(&sender.account, TOKEN_GROUPS));
    let findings = [
        (without_state, RESTRICTIONS_RIGHT, "whether their accounts are disabled, and their messages wait"),
        (without_hours, LOGON_RIGHT, "their logon hours, and admits them at any hour"),
        (without_groups.map(|sender| &sender.account), GROUPS_RIGHT, "their groups, and their messages wait"),
    ];
    let warning = |(account, right, effect): (Option<&Entry>, &str, &str)| {
        Some(format!(
            "the account in bind_dn needs the right {right} on senders such as {}. Without it, the bridge cannot read \
             {effect}",
            Escaped(&account?.dn)
        ))
    };
    findings.into_iter().filter_map(warning).collect()
}
