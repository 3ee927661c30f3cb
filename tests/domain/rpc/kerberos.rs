use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};
use std::{fs, thread};

use mqbridge_kerberos::Client;
use msmq::net::RemoteErrorKind::{LoginRefused, LoginUnavailable};
use msmq::net::{RemoteError, RemoteLogin};
use tempfile::TempDir;
use testkit::Domain;

use super::{Login, assert_fails, domain, samr};

/// An encryption type and its key length, as they precede a key in a keytab.
const AES128: [u8; 4] = [0, 17, 0, 16];
const RC4: [u8; 4] = [0, 23, 0, 16];

/// A new user of the shared domain with a keytab, and a client for it.
struct Account {
    domain: Domain,
    name: &'static str,
    keytab: PathBuf,
    client: Client,
    folder: TempDir,
}

impl Account {
    fn create(name: &'static str) -> Option<Self> {
        let (domain, folder) = (domain()?, TempDir::new().unwrap());
        domain.add_user(name).unwrap();
        let keytab = folder.path().join("keytab");
        domain.export_keytab(name, &keytab).unwrap();
        let client = Client::new().with_config_file(domain.kerberos_config_file());
        Some(Self { domain, name, keytab, client, folder })
    }

    fn login(&self, user: &'static str, host: &'static str) -> impl RemoteLogin {
        Login(move || self.client.login(user, &self.keytab, host))
    }

    async fn connect(&self) -> Result<(), RemoteError> {
        samr::connect(&self.domain, &self.login(self.name, Domain::CONTROLLER)).await.map(drop)
    }

    fn set(&self, attribute: &str, value: &str) {
        self.domain.set_user_attribute(self.name, attribute, value).unwrap();
    }

    /// Removes all other keys from the keytab.
    fn keep_key(&self, kind: [u8; 4]) {
        let bytes = fs::read(&self.keytab).unwrap();
        let (version, mut rest) = bytes.split_at(2);
        loop {
            let entry;
            (entry, rest) = rest.split_at(4 + u32::from_be_bytes(*rest.first_chunk().unwrap()) as usize);
            if entry.windows(4).any(|window| window == kind) {
                return fs::write(&self.keytab, [version, entry].concat()).unwrap();
            }
        }
    }
}

#[tokio::test]
async fn sealed_calls_of_several_fragments_work_in_every_notation_of_user_and_host() {
    let Some(account) = Account::create("Krb-Jürgen") else { return };
    for (user, host) in [
        ("Krb-Jürgen@TEST.LAN", Domain::CONTROLLER),
        ("krb-jürgen@test.lan", "DC1.Test.Lan."),
        (r"TEST\KRB-JÜRGEN", "dc1"),
        ("krb-jürgen", Domain::CONTROLLER),
    ] {
        samr::assert_long_calls_work(&account.domain, &account.login(user, host)).await;
    }
    let unknown = samr::connect(&account.domain, &account.login(account.name, "absent.test.lan")).await;
    assert_fails(unknown, LoginUnavailable, "does not know the service host/absent.test.lan");
    assert_eq!(account.domain.logon_count(account.name).unwrap(), 1);
}

#[test]
fn simultaneous_logins_share_one_ticket_for_five_minutes() {
    let Some(account) = Account::create("krb-many") else { return };
    let (start, seconds) = (SystemTime::now(), Arc::new(AtomicU64::new(0)));
    let elapsed = Arc::clone(&seconds);
    let client = account.client.with_clock(move || start + Duration::from_secs(elapsed.load(Ordering::SeqCst)));
    let login = || drop(client.login(account.name, &account.keytab, Domain::CONTROLLER).unwrap());
    for (now, logons) in [(0, 1), (299, 1), (300, 2)] {
        seconds.store(now, Ordering::SeqCst);
        thread::scope(|scope| {
            for _ in 0..20 {
                scope.spawn(|| (0..10).for_each(|_| login()));
            }
        });
        assert_eq!(account.domain.logon_count(account.name).unwrap(), logons);
    }
}

#[tokio::test]
async fn a_wrong_key_counts_once_and_a_changed_keytab_is_used_at_once() {
    let Some(account) = Account::create("krb-wrong") else { return };
    let Account { domain, name, keytab, folder, .. } = &account;
    // The name gets another password. Samba would not count a previous password of the same account.
    let (wrong, right) = (folder.path().join("wrong"), folder.path().join("right"));
    fs::copy(keytab, &wrong).unwrap();
    domain.samba_tool(&["user", "delete", name]).unwrap();
    domain.add_user_with_password(name, "An0ther.one").unwrap();
    domain.export_keytab(name, &right).unwrap();
    domain.lock_out_after(name, 2).unwrap();

    assert_fails(account.connect().await, LoginRefused, "key for krb-wrong@TEST.LAN is wrong");
    assert_eq!(domain.bad_password_count(name).unwrap(), 1);
    fs::copy(&right, keytab).unwrap();
    account.connect().await.unwrap();

    // The tickets of the right key do not serve the wrong one.
    fs::copy(&wrong, keytab).unwrap();
    for count in 1..=2 {
        assert_fails(account.connect().await, LoginRefused, "");
        assert_eq!(domain.bad_password_count(name).unwrap(), count);
    }
    fs::copy(&right, keytab).unwrap();
    assert_fails(account.connect().await, LoginRefused, "locked");
}

#[tokio::test]
async fn a_disabled_or_expired_account_is_refused_while_another_logs_in() {
    let Some(account) = Account::create("krb-disabled") else { return };
    let other = account.folder.path().join("other");
    account.domain.export_keytab("Administrator", &other).unwrap();
    let administrator = Login(|| account.client.login("Administrator", &other, Domain::CONTROLLER));
    samr::connect(&account.domain, &administrator).await.unwrap();

    account.set("userAccountControl", "514");
    assert_fails(account.connect().await, LoginRefused, "disabled");
    account.set("userAccountControl", "512");
    account.set("accountExpires", "130000000000000000");
    assert_fails(account.connect().await, LoginRefused, "expired");
    account.set("accountExpires", "0");
    account.set("pwdLastSet", "0");
    assert_fails(account.connect().await, LoginRefused, "the password of krb-disabled@TEST.LAN has expired");
    account.set("pwdLastSet", "-1");
    account.connect().await.unwrap();
}

#[tokio::test]
async fn aes128_is_enough_and_rc4_is_not() {
    let Some(account) = Account::create("krb-ciphers") else { return };
    let all = fs::read(&account.keytab).unwrap();
    account.keep_key(AES128);
    samr::assert_long_calls_work(&account.domain, &account.login(account.name, Domain::CONTROLLER)).await;
    fs::write(&account.keytab, all).unwrap();
    account.keep_key(RC4);
    assert_fails(account.connect().await, LoginUnavailable, "has no current AES key");
}

#[tokio::test]
async fn without_a_kdc_there_is_no_other_login() {
    let Some(mut account) = Account::create("krb-no-kdc") else { return };
    // Nothing listens on this port of the domain's own address.
    let kdc = format!("kdc = {}", account.domain.address());
    let text = fs::read_to_string(account.domain.kerberos_config_file()).unwrap().replace(&kdc, &format!("{kdc}:89"));
    let config = account.folder.path().join("krb5.conf");
    fs::write(&config, text).unwrap();
    account.client = Client::new().with_config_file(config);
    assert_fails(account.connect().await, LoginUnavailable, "no KDC of TEST.LAN answers");
    assert_eq!(account.domain.logon_count(account.name).unwrap(), 0);
}

#[tokio::test]
async fn a_machine_that_rejects_the_time_does_not_count_as_a_refused_login() {
    let Some(mut account) = Account::create("krb-skew") else { return };
    account.client = account.client.with_clock(|| SystemTime::now() + Duration::from_secs(3600));
    assert_fails(account.connect().await, LoginUnavailable, "clock");
}
