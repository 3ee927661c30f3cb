use super::*;
use crate::account::Account;
use crate::client::service_host;

fn account(user: &str, content: impl AsRef<[u8]>) -> Result<Account, SecurityError> {
    let folder = TempDir::new().unwrap();
    Account::from_keytab(user, &save(&folder, "keytab", content))
}

#[test]
fn every_notation_of_the_user_finds_the_principal() {
    let keytab = keytab(&[("other@CORP.EXAMPLE", 9, AES256), ("Bridge@corp.example", 1, AES256)]);
    for user in ["Bridge@CORP.EXAMPLE", "bridge@corp.example", r"CORP\bridge", r"SHORT\BRIDGE", "bridge"] {
        assert_eq!(account(user, &keytab).unwrap().to_string(), "Bridge@CORP.EXAMPLE", "{user}");
    }
}

#[test]
fn a_name_in_several_realms_needs_its_domain() {
    let keytab = keytab(&[("bridge@EAST.EXAMPLE", 1, AES256), ("bridge@WEST.EXAMPLE", 2, AES256)]);
    assert_eq!(account(r"east\bridge", &keytab).unwrap().to_string(), "bridge@EAST.EXAMPLE");
    assert_unavailable(account("bridge", &keytab), "bridge@EAST.EXAMPLE, bridge@WEST.EXAMPLE; set `user`");
}

#[test]
fn a_missing_entry_lists_the_principals_on_one_line() {
    let entries = keytab(&[("host/box@CORP.EXAMPLE", 1, AES256), ("two\nlines@CORP.EXAMPLE", 1, AES256)]);
    assert_unavailable(account("bridge", entries), "keys for host/box@CORP.EXAMPLE, two\u{fffd}lines@CORP.EXAMPLE.");
    assert_unavailable(account("bridge", keytab(&[])), "keys for no account");
}

#[test]
fn only_the_newest_aes_keys_are_used() {
    let entries = [(1, AES256), (3, RC4), (3, AES128), (2, AES256)].map(|(version, etype)| ("a@B", version, etype));
    let account = account("a", keytab(&entries)).unwrap();
    let keys: Vec<_> = account.keytab.entries().iter().map(|entry| entry.key.clone()).collect();
    assert_eq!(keys, [key(AES128, 3)]);
}

#[test]
fn files_that_are_no_usable_keytab_name_the_remedy() {
    assert_unavailable(account("a", keytab(&[("a@B", 1, RC4)])), "ktpass /crypto AES256-SHA1");
    let whole = keytab(&[("a@B", 1, AES256)]);
    for content in [&b""[..], b"Passw0rd\r\n", &whole[..whole.len() - 9]] {
        assert_unavailable(account("a", content), "is not a keytab, or is damaged");
    }
    assert_unavailable(account("a", vec![5; (1 << 20) + 1]), "larger than 1 MiB");
    let folder = TempDir::new().unwrap();
    assert_unavailable(Account::from_keytab("a", &folder.path().join("absent")), "check the path");
}

#[test]
fn the_host_is_a_name() {
    assert_eq!(service_host("Win01.Corp.Example.").unwrap(), "win01.corp.example");
    for address in ["127.0.0.1", "::1", "[::1]", "::1%lo"] {
        assert_unavailable(service_host(address), "is an IP address; set `host`");
    }
}
