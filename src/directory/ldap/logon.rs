//! Reads whether an account may log on.

use std::sync::Arc;

use super::super::{AccountState, Answer, Unavailable};
use super::connection::{Scope, Search};
use super::machines::QUEUE_MANAGER;
use super::searching::Wanted;
use super::{Entry, LdapDirectory, dn, filter};
use crate::directory::registration::{DISABLED, is_as_registered};
use crate::mqqb::wire::SenderId;

const FLAGS: &str = "userAccountControl";
const COMPUTED_FLAGS: &str = "msDS-User-Account-Control-Computed";
/// Only the first two are in the global catalog (MS-ADA1 to MS-ADA3, `isMemberOfPartialAttributeSet`).
pub(super) const ATTRIBUTES: [&str; 6] =
    ["sAMAccountName", FLAGS, COMPUTED_FLAGS, "accountExpires", "logonHours", "pwdLastSet"];
/// `ADS_UF_LOCKOUT` (MS-ADTS 3.1.1.4.5.17).
const LOCKED_OUT: i64 = 0x10;

impl LdapDirectory {
    pub(super) async fn find_account_state(&self, sender: &SenderId) -> Answer<AccountState> {
        let account = match sender {
            SenderId::None => None,
            SenderId::Sid(sid) => {
                let filter = filter::bytes("objectSid", sid.as_wire());
                self.user_entry(filter, Wanted::Sids(std::slice::from_ref(sid))).await?.map(|user| user.dn)
            }
            SenderId::QueueManager(guid) => {
                self.queue_manager(*guid).await?.and_then(|manager| dn::parent(&manager.dn).map(str::to_owned))
            }
        };
        match account {
            Some(dn) => Ok(Some(Arc::new(self.state_of(&self.account_object(&dn, &ATTRIBUTES).await?).await?))),
            None => Ok(None),
        }
    }

    pub(super) async fn state_of(&self, account: &Entry) -> Result<AccountState, Unavailable> {
        // Every account has these, so without them a disabled account could not be told from another.
        let required = |name| {
            let why = "may not be read; grant the account in bind_dn the right \"Read account restrictions\"";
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

/// Converts a `FILETIME`, in which 0 means never. The largest value means the same, and needs no special case.
fn unix_seconds(time: i64) -> Option<u64> {
    const UNIX_EPOCH: u64 = 11_644_473_600;
    u64::try_from(time).ok().filter(|time| *time > 0).map(|time| (time / 10_000_000).saturating_sub(UNIX_EPOCH))
}
