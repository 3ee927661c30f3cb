//! Reads whether an account may log on.

use std::sync::Arc;

use msmq::wire::SenderId;

use super::super::{AccountState, Answer, Unavailable, UserDetail, UserQuery};
use super::connection::{Scope, Search};
use super::machines::QUEUE_MANAGER;
use super::rights::ACCOUNT_RIGHTS;
use super::{Entry, LdapDirectory, dn, filter};
use crate::directory::registration::{DISABLED, is_as_registered};

const FLAGS: &str = "userAccountControl";
const COMPUTED_FLAGS: &str = "msDS-User-Account-Control-Computed";
/// Only the first two are in the global catalog (MS-ADA1 to MS-ADA3, `isMemberOfPartialAttributeSet`).
pub(super) const ATTRIBUTES: [&str; 6] =
    ["sAMAccountName", FLAGS, COMPUTED_FLAGS, "accountExpires", "logonHours", "pwdLastSet"];
/// `ADS_UF_LOCKOUT` (MS-ADTS 3.1.1.4.5.17).
const LOCKED_OUT: i64 = 0x10;

impl LdapDirectory {
    pub(super) async fn find_account_state(&self, sender: &SenderId) -> Answer<AccountState> {
        let state = match sender {
            SenderId::None => return Ok(None),
            SenderId::Sid(sid) => {
                let query = UserQuery::by_sid(sid, UserDetail::Certificates);
                let Some(user) = self.user_entry(&query).await? else { return Ok(None) };
                // The global catalog shows that an account is disabled, and then the rest does not matter.
                self.state_at(&user.dn).await.or_else(|error| disabled_user(&user).ok_or(error))?
            }
            SenderId::QueueManager(guid) => {
                let manager = self.queue_manager(*guid).await?;
                let Some(computer) = manager.as_ref().and_then(|it| dn::parent(&it.dn)) else { return Ok(None) };
                self.state_at(computer).await?
            }
        };
        Ok(Some(Arc::new(state)))
    }

    async fn state_at(&self, dn: &str) -> Result<AccountState, Unavailable> {
        let account = &self.account_object(dn, &ATTRIBUTES).await?;
        // Every account has these, so without them a disabled account could not be told from another.
        let required = |name| {
            let why = format!("may not be read; grant the account in bind_dn the rights {ACCOUNT_RIGHTS}");
            account.number(name)?.ok_or_else(|| account.damaged(name, why))
        };
        let logon_hours = account.value("logonHours")?.map(|hours| hours[..].try_into()).transpose();
        Ok(AccountState {
            is_disabled: required(FLAGS)? & i64::from(DISABLED) != 0 && !self.is_unused_bridge_account(account).await?,
            is_locked_out: account.number(COMPUTED_FLAGS)?.is_some_and(|flags| flags & LOCKED_OUT != 0),
            expires_at: unix_seconds(required("accountExpires")?),
            logon_hours: logon_hours.map_err(|_| account.damaged("logonHours", "does not have 21 bytes"))?,
            name: self.account_name(account).await?,
        })
    }

    /// Returns whether this is a bridge's computer that is disabled only because `directory register` creates it so.
    /// Released bridges sign for each other with such accounts. A Windows machine's account always has a password.
    pub(super) async fn is_unused_bridge_account(&self, account: &Entry) -> Result<bool, Unavailable> {
        if !is_as_registered(account.values(FLAGS), account.values("pwdLastSet")) {
            return Ok(false);
        }
        let filter = &filter::class(QUEUE_MANAGER);
        let search = Search { base: &account.dn, scope: Scope::OneLevel, filter, attributes: &["cn"], control: None };
        Ok(!self.search_controller(&search).await?.is_empty())
    }
}

fn disabled_user(user: &Entry) -> Option<AccountState> {
    /// `ADS_UF_NORMAL_ACCOUNT` (MS-ADTS 2.2.16), which a bridge's computer never has.
    const DISABLED_USER: i64 = 0x200 | DISABLED as i64;
    let name = user.text("sAMAccountName").ok()??.to_owned();
    let state = AccountState { name, is_disabled: true, is_locked_out: false, expires_at: None, logon_hours: None };
    (user.number(FLAGS).ok()?? & DISABLED_USER == DISABLED_USER).then_some(state)
}

/// Converts a `FILETIME`, in which 0 means never. The largest value means the same, and needs no special case.
fn unix_seconds(time: i64) -> Option<u64> {
    const UNIX_EPOCH: u64 = 11_644_473_600;
    u64::try_from(time).ok().filter(|time| *time > 0).map(|time| (time / 10_000_000).saturating_sub(UNIX_EPOCH))
}
