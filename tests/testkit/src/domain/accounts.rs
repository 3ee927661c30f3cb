//! Accounts that log in to the domain's RPC server: passwords, keytabs and lockout.

use std::path::{Path, PathBuf};

use super::{Domain, REALM};
use crate::TestkitError;

impl Domain {
    /// The controller's name in its Kerberos principals. It is not in DNS: connect to [`address`](Self::address).
    pub const CONTROLLER: &str = "dc1.test.lan";

    /// Returns a `krb5.conf` that names the controller's address as the only KDC, and turns DNS lookups off.
    pub fn kerberos_config_file(&self) -> PathBuf {
        self.directory.join("krb5.conf")
    }

    /// Adds a user with this password.
    pub fn add_user_with_password(&self, name: &str, password: &str) -> Result<(), TestkitError> {
        self.samba_tool(&["user", "create", name, password]).map(drop)
    }

    /// Writes the user's current keys, of all encryption types, to a keytab.
    pub fn export_keytab(&self, name: &str, path: &Path) -> Result<(), TestkitError> {
        let principal = format!("--principal={name}@{REALM}");
        self.samba_tool(&["domain", "exportkeytab", &path.to_string_lossy(), &principal]).map(drop)
    }

    /// Locks this user, and no other, for an hour after `attempts` bad passwords. Without a limit Samba counts none.
    pub fn lock_out_after(&self, name: &str, attempts: u32) -> Result<(), TestkitError> {
        // Intervals are negative, in units of 100 ns.
        const HOUR: i64 = -36_000_000_000;
        let base = Self::BASE_DN;
        self.ldapmodify(&format!(
            "dn: CN={name},CN=Password Settings Container,CN=System,{base}\n\
             objectClass: msDS-PasswordSettings\n\
             msDS-PasswordSettingsPrecedence: 1\n\
             msDS-PasswordReversibleEncryptionEnabled: FALSE\n\
             msDS-PasswordHistoryLength: 0\n\
             msDS-PasswordComplexityEnabled: FALSE\n\
             msDS-MinimumPasswordLength: 0\n\
             msDS-MinimumPasswordAge: 0\n\
             msDS-MaximumPasswordAge: {}\n\
             msDS-LockoutThreshold: {attempts}\n\
             msDS-LockoutObservationWindow: {HOUR}\n\
             msDS-LockoutDuration: {HOUR}\n\
             msDS-PSOAppliesTo: CN={name},CN=Users,{base}\n",
            HOUR * 24,
        ))
        .map(drop)
    }

    /// Replaces one attribute of a user.
    pub fn set_user_attribute(&self, name: &str, attribute: &str, value: &str) -> Result<(), TestkitError> {
        let dn = format!("CN={name},CN=Users,{}", Self::BASE_DN);
        self.ldapmodify(&format!("dn: {dn}\nchangetype: modify\nreplace: {attribute}\n{attribute}: {value}\n-\n"))
            .map(drop)
    }

    /// Returns the user's `badPwdCount`; see [`lock_out_after`](Self::lock_out_after).
    pub fn bad_password_count(&self, name: &str) -> Result<u32, TestkitError> {
        self.count(name, "badPwdCount")
    }

    /// Returns the user's `logonCount`: the number of ticket-granting tickets that the KDC has issued.
    pub fn logon_count(&self, name: &str) -> Result<u32, TestkitError> {
        self.count(name, "logonCount")
    }

    fn count(&self, name: &str, attribute: &str) -> Result<u32, TestkitError> {
        let output = self.ldapsearch(&format!("(sAMAccountName={name})"), &[attribute])?;
        let count = output.lines().find_map(|line| line.strip_prefix(attribute)?.strip_prefix(": ")?.parse().ok());
        count.ok_or_else(|| TestkitError::Command { command: format!("ldapsearch for {attribute} of {name}"), output })
    }

    pub(super) fn kerberos_configuration(&self) -> String {
        format!(
            "[libdefaults]\n\
             default_realm = {REALM}\n\
             dns_lookup_kdc = false\n\
             dns_lookup_realm = false\n\
             dns_canonicalize_hostname = false\n\
             [realms]\n\
             {REALM} = {{\n\
             kdc = {}\n\
             }}\n",
            self.address
        )
    }
}
