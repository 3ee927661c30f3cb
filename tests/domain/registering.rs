//! `directory register` and `directory verify`.

use std::fs;

use base64ct::{Base64, Encoding as _};
use mqbridge::internals::config::LdapConfig;
use mqbridge::internals::directory::ldap::LdapDirectory;
use mqbridge::internals::directory::published::read_public_keys;
use mqbridge::internals::directory::{CacheMode, Directory, PublicKeys};
use mqbridge::internals::security::Groups;
use mqbridge::internals::store::{Store, StoreOptions};
use msmq::net::Clock;
use msmq::wire::SenderId;
use test_support::hex;
use testkit::Domain;

use super::helpers::{base64, domain, ensure_registered_certificate};
use super::machine::{BridgeInstallation, fixture, object_guid, value};

fn assert_contains(text: &str, words: &[&str]) {
    for word in words {
        assert!(text.contains(word), "\"{word}\" is not in:\n{text}");
    }
}

/// Returns the GUID of the domain's only site.
fn site(domain: &Domain) -> String {
    let dn = format!("CN=Default-First-Site-Name,CN=Sites,CN=Configuration,{}", Domain::BASE_DN);
    let found = domain.ldapsearch_below(&dn, "(objectClass=site)", &["objectGUID"]).unwrap();
    let encoded = found.lines().find_map(|line| line.strip_prefix("objectGUID:: ")).unwrap().to_owned();
    let bytes: [u8; 16] = Base64::decode_vec(&encoded).unwrap().try_into().unwrap();
    msmq::wire::Guid::from_wire(bytes).to_string()
}

#[test]
fn the_printed_ldif_is_accepted_unchanged_and_reads_back_equal() {
    let Some(domain) = domain() else { return };
    ensure_registered_certificate(&domain);
    let machine = BridgeInstallation::new(&domain, "brldif", "Administrator@test.lan");
    let site = site(&domain);
    let printed = machine.run(&["directory", "register", "--ldif", "--create-computer", "--site", &site]);
    assert_eq!((printed.code, printed.err.as_str()), (Some(0), ""));
    assert!(printed.out.lines().all(|line| line.len() <= 76 || line.starts_with('#')), "{}", printed.out);
    domain.ldapmodify(&printed.out).unwrap();

    // A second run changes nothing in the directory; it only adopts the GUID that the directory assigned.
    let again = machine.register(&[]);
    assert_contains(&again.out, &["nothing to change", "adopted the GUID"]);
    let queue = format!("CN=orders,{}", machine.manager_dn());
    let (manager_guid, queue_guid) = (object_guid(&domain, &machine.manager_dn()), object_guid(&domain, &queue));
    assert_eq!(machine.guid(), manager_guid.to_string());
    // The bridge adopts the GUIDs that the directory assigns to its queues.
    assert!(!again.out.contains("NEXT"), "{}", again.out);
    assert_eq!((again.code, again.err.as_str()), (Some(0), ""));

    machine.route("orders", "orders", "transactional = true\nauthenticate = \"required\"\nquota = \"64 MiB\"");
    let verified = machine.verify();
    assert_eq!(verified.code, Some(0), "{}", verified.out);
    assert_contains(
        &verified.out,
        &[
            &format!("identify the bridge by its GUID {manager_guid}"),
            "encrypt with AES: yes, RSA key of 2048 bits",
            &format!("send to brldif\\orders: yes, as PUBLIC={queue_guid:X}"),
            "the name brldif.test.lan",
        ],
    );
    for (attribute, expected) in [
        ("mSMQTransactional", "TRUE"),
        ("mSMQAuthenticate", "TRUE"),
        ("mSMQPrivacyLevel", "1"),
        ("mSMQQueueQuota", "65536"),
        ("mSMQLabelEx", "orders"),
    ] {
        assert_eq!(value(&domain, &queue, attribute), [expected.as_bytes()], "{attribute}");
    }
}

#[test]
fn the_documented_steps_with_ldif_end_in_a_passing_verify() {
    let Some(domain) = domain() else { return };
    ensure_registered_certificate(&domain);
    domain.add_user("printer").unwrap();
    let machine = BridgeInstallation::new(&domain, "brsteps", "printer@test.lan");
    let ldif = |more: &[&str]| machine.run(&[&["directory", "register", "--ldif", "--create-computer"], more].concat());
    let printed = ldif(&[]);
    assert_eq!((printed.code, printed.err.as_str()), (Some(0), ""));
    assert_eq!(ldif(&["--site", "Default-First-Site-Name"]).out, printed.out);
    assert_contains(&ldif(&["--site", "Atlantis"]).err, &["there is no site Atlantis"]);
    domain.ldapmodify(&printed.out).unwrap();

    let first = machine.verify().out;
    assert_eq!(first.matches("NO  ").count(), 1, "{first}");
    let guid = first.split("mqbridge init --id ").nth(1).unwrap().lines().next().unwrap();
    assert_eq!(machine.run(&["init", "--id", guid]).code, Some(0));
    let verified = machine.verify();
    assert_eq!(verified.code, Some(0), "{}", verified.out);

    // A route that ignores its queue object still accepts messages sent to the object's GUID.
    let queue = object_guid(&domain, &format!("CN=orders,{}", machine.manager_dn()));
    machine.route("orders", "orders", &format!("in_directory = false\nguid = \"{queue}\""));
    let verified = machine.verify();
    assert_eq!(verified.code, Some(0), "{}", verified.out);
}

#[test]
fn applying_twice_changes_nothing_the_second_time() {
    let Some(domain) = domain() else { return };
    domain.add_user("twice").unwrap();
    let machine = BridgeInstallation::new(&domain, "brtwice", "twice@test.lan");
    let before = machine.guid();
    let refused = machine.register(&[]);
    assert_eq!(refused.code, Some(1));
    assert_contains(&refused.err, &["there is no computer CN=brtwice", "--create-computer"]);

    let first = machine.register(&["--create-computer"]);
    assert_contains(
        &first.out,
        &["added computer brtwice", "added queue manager brtwice", "added queue orders", "adopted the GUID"],
    );
    assert_ne!(machine.guid(), before);
    let second = machine.register(&["--create-computer"]);
    assert_eq!(second.out, "nothing to change in the directory\n");
    assert_eq!((second.code, second.err.as_str()), (Some(0), ""));
    // The route sets its own GUID, which differs from the object's.
    let queue = object_guid(&domain, &format!("CN=orders,{}", machine.manager_dn()));
    machine.route("orders", "orders", "transactional = true\nguid = \"11111111-2222-4333-8444-555555555555\"");
    machine.register(&[]);
    let next =
        format!("NEXT: write guid = \"{queue}\" into [from] of route orders, or remove guid, and reload the bridge\n");
    assert_eq!(machine.register(&[]).out, format!("nothing to change in the directory\n{next}"));
    // With the object's GUID in the route, nothing is left to change.
    machine.route("orders", "orders", &format!("transactional = true\nguid = \"{queue}\""));
    machine.register(&[]);
    assert_eq!(machine.register(&[]).out, "nothing to change in the directory\n");

    // An account without write access gets an error; read access is enough to verify.
    machine.route("more", "more", "");
    let outsider = machine.run(&["directory", "register", "--apply"]);
    assert_eq!(outsider.code, Some(1));
    assert_contains(&outsider.err, &["queue more could not be changed", "insufficientAccessRights"]);
    let verified = machine.verify();
    assert_contains(
        &verified.out,
        &[
            "encrypt with AES: yes",
            "send to brtwice\\more: no, the queue of route more is not registered, or may not be read by this account",
        ],
    );
    assert_eq!(verified.code, Some(1));
}

#[test]
fn verify_reports_each_mismatch() {
    let Some(domain) = domain() else { return };
    ensure_registered_certificate(&domain);
    let machine = BridgeInstallation::new(&domain, "brwrong", "Administrator@test.lan");
    let absent = "is not registered, or may not be read by this account";
    let computer = machine.computer_dn();
    assert_contains(&machine.verify().out, &[&format!("NO  the computer {computer} {absent}")]);
    machine.register(&["--create-computer"]);
    let queue = format!("CN=orders,{}", machine.manager_dn());
    let guid = object_guid(&domain, &queue);
    machine.route(
        "orders",
        "orders",
        &format!("transactional = true\nauthenticate = \"required\"\nquota = \"64 MiB\"\nguid = \"{guid}\""),
    );
    let verified = machine.verify();
    assert_eq!(verified.code, Some(0), "{}", verified.out);

    // The key differs from the published one.
    assert_eq!(machine.run(&["key", "rotate"]).code, Some(0));
    let verified = machine.verify();
    assert_eq!(verified.code, Some(1));
    assert_contains(&verified.out, &["encrypt with AES: with a key other than the bridge's"]);
    assert_contains(&machine.register(&[]).out, &["changed queue manager brwrong: mSMQEncryptKey of "]);
    assert_eq!(machine.verify().code, Some(0));

    // The transactional flag differs, and the access list admits no sender.
    let flag = format!("dn: {queue}\nchangetype: modify\nreplace: mSMQTransactional\nmSMQTransactional: FALSE\n-\n");
    domain.ldapmodify(&flag).unwrap();
    let verified = machine.verify();
    assert_contains(&verified.out, &["mSMQTransactional is FALSE in the directory, but TRUE in route orders"]);
    assert_eq!(verified.code, Some(1));

    // One queue object is missing, and another has no route.
    domain.ldapmodify(&format!("dn: {queue}\nchangetype: delete\n")).unwrap();
    domain.ldapmodify(&format!("dn: CN=stray,{}\nobjectClass: mSMQQueue\n", machine.manager_dn())).unwrap();
    let verified = machine.verify();
    assert_contains(
        &verified.out,
        &[
            "send to brwrong\\orders: no, the queue of route orders is not registered",
            "CN=stray,",
            "is registered but has no route",
        ],
    );

    // The bridge has the identity of another machine.
    let foreign = "5cff30e1-fc29-49fc-846a-f484b016890a";
    assert_contains(&machine.run(&["init", "--id", foreign]).out, &["adopted identity 5cff30e1"]);
    let verified = machine.verify();
    assert_contains(&verified.out, &[&format!("but the bridge has {foreign}"), "mqbridge init --id "]);
    assert_eq!(verified.code, Some(1));
}

#[test]
fn the_guid_is_not_adopted_while_a_message_waits() {
    let Some(domain) = domain() else { return };
    let machine = BridgeInstallation::new(&domain, "brwaits", "Administrator@test.lan");
    let before = machine.guid();
    let options =
        StoreOptions { quota: 1 << 30, history_lifetime: std::time::Duration::from_secs(60), history_rows: 100 };
    let open = || Store::open(&machine.state().join("store.redb"), options).unwrap();
    let store = open();
    let queue = store.queue("orders").unwrap();
    let (told, outcome) = std::sync::mpsc::sync_channel(1);
    let message = super::helpers::message(queue);
    store.submit(message, move |result| drop(told.send(result)));
    outcome.recv().unwrap().unwrap();
    // A running bridge holds the lock on the store.
    let running = machine.register(&["--create-computer"]);
    assert_eq!(running.code, Some(1));
    assert_contains(&running.err, &["only while no bridge runs"]);
    drop(store);

    let waiting = machine.register(&[]);
    assert_eq!(waiting.code, Some(1));
    assert_contains(&waiting.err, &["1 message in the queues of the bridge", "mqbridge init --id"]);
    assert_eq!(machine.guid(), before);
}

#[test]
fn the_keys_are_published_in_the_form_of_the_independent_vectors() {
    let Some(domain) = domain() else { return };
    let machine = BridgeInstallation::new(&domain, "brkeys", "Administrator@test.lan");
    for bits in ["512", "1024", "2048"] {
        machine.write(&format!("{bits}.pem"), &fs::read_to_string(fixture(&format!("qm-local-{bits}.pem"))).unwrap());
    }
    machine.configure(
        &domain,
        "Administrator@test.lan",
        "[keys]\nprivate_key_file = \"2048.pem\"\n[keys.base]\nprivate_key_file = \"512.pem\"\n\
         [keys.enhanced]\nprivate_key_file = \"1024.pem\"\n",
    );
    machine.register(&["--create-computer"]);
    let published = value(&domain, &machine.manager_dn(), "mSMQEncryptKey");
    let expected = fs::read_to_string(fixture("qm-local.mqdspublickeys.hex")).unwrap();
    assert_eq!(hex::encode(&published[0]), expected.split_whitespace().collect::<String>());
    let PublicKeys { base, enhanced, aes } = read_public_keys(&published[0]).unwrap().keys;
    assert_eq!([base, enhanced, aes].map(|key| key.unwrap().bits()), [512, 1024, 2048]);
}

#[tokio::test]
async fn the_bridge_finds_its_own_queues_and_everyone_may_send() {
    let Some(domain) = domain() else { return };
    let machine = BridgeInstallation::new(&domain, "brnames", "Administrator@test.lan");
    let long = format!("long{}", "q".repeat(90));
    let names = ["orders", "a #1 <b>", "grün", long.as_str()];
    for (number, name) in names.iter().enumerate().skip(1) {
        machine.route(&format!("r{number}"), name, "");
    }
    let registered = machine.register(&["--create-computer"]);
    assert_contains(&format!("{}{}", registered.out, registered.err), &["added queue grün"]);
    assert_contains(&machine.register(&[]).out, &["nothing to change in the directory\n"]);
    let loaded = mqbridge::internals::config::load(&machine.path("mqbridge.toml"), |_: &str| None).unwrap();
    let Some(mqbridge::internals::config::DirectoryConfig::Ldap(ldap)) = loaded.directory else {
        panic!("no directory")
    };
    let ldap: LdapConfig = ldap;
    let directory = LdapDirectory::new(ldap, Clock::start());
    for name in names {
        let path = format!("brnames\\{name}").parse().unwrap();
        let queue =
            directory.queue_by_path(&path, CacheMode::Cached).await.unwrap().unwrap_or_else(|| panic!("{name}"));
        let access = queue.access.as_ref().unwrap();
        access.permit(&SenderId::None, Groups::default()).unwrap();
        let by_guid = directory.queue_by_guid(queue.guid.unwrap()).await.unwrap().unwrap();
        assert_eq!(by_guid.path.identity(), queue.path.identity());
    }
    let machine = directory.machine_by_name("brnames").await.unwrap().unwrap();
    assert!(machine.keys.aes.is_some());
}

#[test]
fn a_new_certificate_is_appended_to_those_of_the_computer() {
    let Some(domain) = domain() else { return };
    let machine = BridgeInstallation::new(&domain, "brcert", "Administrator@test.lan");
    machine.register(&["--create-computer"]);
    let other = fs::read(fixture("user-a-1024-internal.der")).unwrap();
    let list = mqbridge::internals::directory::published::write_sign_certificates(&[other.clone().into()]);
    let digest = mqbridge::internals::directory::digest(&other).0;
    domain
        .ldapmodify(&format!(
            "dn: {}\nchangetype: modify\nadd: mSMQSignCertificates\nmSMQSignCertificates:: {}\n-\nadd: mSMQDigests\nmSMQDigests:: {}\n-\n",
            machine.computer_dn(),
            base64(&list),
            base64(&digest)
        ))
        .unwrap();
    assert_eq!(machine.run(&["key", "new-cert"]).code, Some(0));
    assert_contains(&machine.verify().out, &["verify what the bridge signs: no"]);
    assert_contains(&machine.register(&[]).out, &["changed computer brcert: mSMQSignCertificates, mSMQDigests of "]);
    assert_contains(&machine.verify().out, &["verify what the bridge signs: yes"]);
    let list = value(&domain, &machine.computer_dn(), "mSMQSignCertificates");
    let read = mqbridge::internals::directory::published::read_sign_certificates(&list[0]).unwrap();
    assert_eq!(read.certificates.len(), 2);
    assert_eq!(read.certificates[0], other);
    assert_eq!(value(&domain, &machine.computer_dn(), "mSMQDigests").len(), 2);
}

/// All certificates share one attribute value, so an update must not overwrite one that was registered concurrently.
#[test]
fn a_concurrently_registered_certificate_is_not_lost() {
    let Some(domain) = domain() else { return };
    let machine = BridgeInstallation::new(&domain, "brmeanwhile", "Administrator@test.lan");
    machine.register(&["--create-computer"]);
    let certificates = |names: &[&str]| {
        let all: Vec<_> = names.iter().map(|name| fs::read(fixture(name)).unwrap().into()).collect();
        base64(&mqbridge::internals::directory::published::write_sign_certificates(&all))
    };
    let put = |list: &str| {
        let dn = machine.computer_dn();
        domain.ldapmodify(&format!(
            "dn: {dn}\nchangetype: modify\nreplace: mSMQSignCertificates\nmSMQSignCertificates:: {list}\n-\n"
        ))
    };
    put(&certificates(&["user-a-1024-internal.der"])).unwrap();
    assert_eq!(machine.run(&["key", "new-cert"]).code, Some(0));
    let printed = machine.run(&["directory", "register", "--ldif", "--missing"]).out;
    assert_contains(&printed, &["delete: mSMQSignCertificates\n", "add: mSMQSignCertificates\n"]);
    put(&certificates(&["user-a-1024-internal.der", "user-b-1024-internal.der"])).unwrap();
    domain.ldapmodify(&printed).unwrap_err();
    let list = value(&domain, &machine.computer_dn(), "mSMQSignCertificates");
    assert_eq!(
        mqbridge::internals::directory::published::read_sign_certificates(&list[0]).unwrap().certificates.len(),
        2
    );
    assert_contains(&machine.register(&[]).out, &["changed computer brmeanwhile: mSMQSignCertificates"]);
    let list = value(&domain, &machine.computer_dn(), "mSMQSignCertificates");
    assert_eq!(
        mqbridge::internals::directory::published::read_sign_certificates(&list[0]).unwrap().certificates.len(),
        3
    );
}

#[test]
fn the_queue_manager_of_another_installation_is_taken_over_only_on_request() {
    let Some(domain) = domain() else { return };
    BridgeInstallation::new(&domain, "brother", "Administrator@test.lan").register(&["--create-computer"]);
    // A second installation with the same name but its own identity and keys.
    let machine = BridgeInstallation::new(&domain, "brother", "Administrator@test.lan");
    let keys = || value(&domain, &machine.manager_dn(), "mSMQEncryptKey");
    let before = (keys(), machine.guid());
    let refused = machine.register(&[]);
    assert_eq!(refused.code, Some(1));
    assert_contains(&refused.err, &["has the queue manager of another installation", "--take-over"]);
    assert_eq!((keys(), machine.guid()), before, "nothing was changed");
    let taken = machine.register(&["--take-over"]);
    assert_contains(&taken.out, &["mSMQEncryptKey", "adopted the GUID"]);
    assert_ne!(keys(), before.0);
    assert_eq!(machine.register(&[]).code, Some(0));
}

#[test]
fn a_foreign_computer_is_published_with_the_keys_of_the_decrypting_party() {
    let Some(domain) = domain() else { return };
    let machine = BridgeInstallation::new(&domain, "brforeign", "Administrator@test.lan");
    let public = fixture("qm-other-1024.publickeyblob.hex");
    let blob = hex::decode(&fs::read_to_string(public).unwrap());
    let file = machine.path("other.blob");
    fs::write(&file, blob).unwrap();
    let without = machine.register(&["--create-computer", "--foreign"]);
    assert_eq!(without.code, Some(1));
    assert_contains(&without.err, &["add --key-file FILE"]);
    let options = ["--foreign", "--key-file", file.to_str().unwrap()];
    machine.register(&[&["--create-computer"], &options[..]].concat());
    assert_eq!(value(&domain, &machine.manager_dn(), "mSMQForeign"), [b"TRUE"]);
    assert_eq!(value(&domain, &machine.manager_dn(), "mSMQOSType"), [b"256"]);
    let forgotten = machine.register(&[]);
    assert_eq!(forgotten.code, Some(1));
    assert_contains(&forgotten.err, &["is registered as a foreign computer", "--foreign and --key-file FILE"]);
    assert_eq!(machine.register(&["--foreign"]).code, Some(1));
    // `verify` must not suggest a command that would be refused.
    let forgotten = machine.verify();
    assert_contains(&forgotten.out, &["NO  ", "is registered as a foreign computer", "--foreign and --key-file FILE"]);
    assert!(!forgotten.out.contains("mSMQOSType") && !forgotten.out.contains("The directory has"), "{}", forgotten.out);
    let verified = machine.run(&[&["directory", "verify"], &options[..]].concat());
    assert_contains(&verified.out, &["encrypt with AES: yes, RSA key of 1024 bits"]);
    let published = value(&domain, &machine.manager_dn(), "mSMQEncryptKey");
    let expected = fs::read_to_string(fixture("qm-other.mqdspublickeys.hex")).unwrap();
    assert_eq!(hex::encode(&published[0]), expected.split_whitespace().collect::<String>());
}

#[test]
fn a_key_that_the_running_bridge_has_not_loaded_is_reported() {
    let Some(domain) = domain() else { return };
    ensure_registered_certificate(&domain);
    let machine = BridgeInstallation::new(&domain, "brrun", "Administrator@test.lan");
    machine.register(&["--create-computer"]);
    let guid = object_guid(&domain, &format!("CN=orders,{}", machine.manager_dn()));
    machine.route(
        "orders",
        "orders",
        &format!("transactional = true\nauthenticate = \"required\"\nquota = \"64 MiB\"\nguid = \"{guid}\""),
    );
    let bridge = machine.start();
    assert_eq!(machine.verify().code, Some(0), "{}", machine.verify().out);

    assert_eq!(machine.run(&["key", "rotate"]).code, Some(0));
    let sighup = format!(
        "the running bridge has not read the key from {} and refuses messages encrypted for it: run mqbridge reload, or \
         kill -HUP {}",
        machine.state().join("qm.pem").display(),
        bridge.pid()
    );
    let verified = machine.verify();
    assert_contains(&verified.out, &["with a key other than the bridge's", &format!("first, {sighup}; run")]);
    let registered = machine.register(&[]);
    assert_eq!((registered.code, registered.err.as_str()), (Some(0), ""));
    assert!(registered.out.ends_with(&format!("NEXT: {sighup}\n")), "{}", registered.out);
    assert_eq!(registered.out.matches("NEXT").count(), 1);
    let verified = machine.verify();
    assert_eq!(verified.code, Some(1));
    assert_contains(&verified.out, &[&format!("NO  encrypt with AES: no: {sighup}")]);
    assert!(!verified.out.contains("ok  encrypt"), "{}", verified.out);

    bridge.signal("HUP");
    bridge.wait_for(|line| line["not_json"].as_str().is_some_and(|text| text.contains(" event=keys_reloaded ")));
    let verified = machine.verify();
    assert_eq!(verified.code, Some(0), "{}", verified.out);
    assert_contains(&verified.out, &["ok  encrypt with AES: yes"]);
    let published = machine.run(&["directory", "public-key", "brrun"]).out;
    assert_eq!(
        published,
        crate::harness::key_rotation::key(&machine.state().join("qm.pem")).public().to_pem().unwrap()
    );
    // A stopped bridge reads the new key at its next start, so no further step is suggested.
    assert_eq!(machine.run(&["key", "rotate"]).code, Some(0));
    drop(bridge);
    assert_eq!(machine.register(&[]).out.matches("NEXT").count(), 0);
    assert_eq!(machine.verify().code, Some(0));
}

#[test]
fn names_that_would_cause_refusals_are_reported() {
    let Some(domain) = domain() else { return };
    let machine = BridgeInstallation::new(&domain, "brdns", "Administrator@test.lan");
    machine.register(&["--create-computer"]);
    let name = |name: &str| {
        let dn = machine.computer_dn();
        domain
            .ldapmodify(&format!("dn: {dn}\nchangetype: modify\nreplace: dNSHostName\ndNSHostName: {name}\n-\n"))
            .unwrap();
    };
    name("brdns.elsewhere.lan");
    assert_contains(&machine.verify().out, &["ok  find the bridge's address: by the name brdns.elsewhere.lan"]);
    name("alias.test.lan");
    assert_contains(
        &machine.verify().out,
        &[
            "NO  find the bridge's address: by the name alias.test.lan",
            "write alias.test.lan into queue_manager.accept_as and run mqbridge reload",
        ],
    );
    name("BRDNS.test.lan");
    assert_contains(&machine.verify().out, &["ok  find the bridge's address: by the name BRDNS.test.lan"]);

    let machine = BridgeInstallation::new(&domain, "bridge-longer-16", "Administrator@test.lan");
    for refused in [
        machine.register(&["--create-computer"]),
        machine.run(&["directory", "register", "--ldif", "--create-computer"]),
    ] {
        assert_eq!((refused.code, refused.out.as_str()), (Some(1), ""));
        assert_contains(&refused.err, &["bridge-longer-16 has more than 15 characters"]);
    }
    let checked = machine.run(&["check", "--verbose"]);
    assert_eq!(checked.code, Some(0));
    assert_contains(&checked.err, &["warning: ", "queue_manager.name", "more than 15 characters"]);
}

#[test]
fn missing_objects_are_distinguished_from_wrong_ones() {
    let Some(domain) = domain() else { return };
    let machine = BridgeInstallation::new(&domain, "brbase", "Administrator@test.lan");
    let main = fs::read_to_string(machine.path("mqbridge.toml")).unwrap();
    let with_base =
        |base: &str| machine.write("mqbridge.toml", &main.replace("base_dn = \"", &format!("base_dn = \"{base}")));
    for wrong in ["OU=nowhere,", "DC=lan\" #"] {
        with_base(wrong);
        let base = wrong.split('"').next().unwrap();
        for command in ["check", "verify"] {
            let outcome = machine.run(&["directory", command]);
            assert_eq!(outcome.code, Some(1));
            assert_contains(&outcome.err, &[&format!("base_dn {base}"), " does not exist: the server returned "]);
        }
    }
    with_base("CN=Builtin,");
    for command in ["check", "verify"] {
        let outcome = machine.run(&["directory", command]);
        assert_contains(&outcome.err, &["warning: this login finds neither users"]);
    }
    // The error names the options to choose from.
    machine.write("mqbridge.toml", &main);
    let neither = machine.run(&["directory", "register"]);
    assert_contains(&neither.err, &["--ldif", "--apply"]);
    assert_ne!(neither.code, Some(0));
}

#[test]
fn missing_objects_are_printed_for_an_administrator_to_apply() {
    let Some(domain) = domain() else { return };
    domain.add_user("reader").unwrap();
    let machine = BridgeInstallation::new(&domain, "brmissing", "reader@test.lan");
    let missing = || machine.run(&["directory", "register", "--ldif", "--missing", "--create-computer"]);
    domain.ldapmodify(&missing().out).unwrap();
    let printed = missing();
    assert_eq!((printed.code, printed.err.as_str()), (Some(0), ""));
    assert!(printed.out.ends_with("# Nothing is missing.\n"), "{}", printed.out);

    machine.route("more", "more", "");
    assert_eq!(machine.run(&["key", "rotate"]).code, Some(0));
    let printed = missing().out;
    assert_contains(&printed, &["changetype: modify\nreplace: mSMQEncryptKey\n", "# queue more\n"]);
    assert!(!printed.contains("# queue orders") && !printed.contains("mSMQQuota"), "{printed}");
    domain.ldapmodify(&printed).unwrap();
    assert!(missing().out.ends_with("# Nothing is missing.\n"), "{}", missing().out);
    assert_contains(&machine.verify().out, &["encrypt with AES: yes"]);
}

#[test]
fn a_user_certificate_is_printed_as_ldif_that_the_directory_accepts() {
    let Some(domain) = domain() else { return };
    domain.add_user("linus").unwrap();
    let machine = BridgeInstallation::new(&domain, "brusers", "Administrator@test.lan");
    let dn = format!("CN=linus,CN=Users,{}", Domain::BASE_DN);
    let file = fixture("user-a-1024-internal.der");
    let add = |owner: &str| machine.run(&["directory", "add-cert", "--ldif", owner, file.to_str().unwrap()]);
    let printed = add(&dn);
    assert_eq!((printed.code, printed.err.as_str()), (Some(0), ""));
    domain.ldapmodify(&printed.out).unwrap();
    let certificate = fs::read(&file).unwrap();
    let list = value(&domain, &dn, "mSMQSignCertificates");
    let read = mqbridge::internals::directory::published::read_sign_certificates(&list[0]).unwrap();
    assert_eq!(read.certificates, std::slice::from_ref(&certificate));
    assert_eq!(value(&domain, &dn, "mSMQDigests"), [mqbridge::internals::directory::digest(&certificate).0]);
    // Applying the LDIF again does not replace the existing certificate.
    assert!(domain.ldapmodify(&printed.out).is_err());
    assert_eq!(add("linus").code, Some(1));
}
