//! All errors in a directory file are reported together, with line, key and remedy.

use super::{ALICE, DirectoryFolder, ORDERS, WIN01, wrong};

#[test]
fn an_empty_file_and_minimal_entries_are_valid() {
    for text in [
        "",
        "# nobody yet\n",
        "[[user]]\nsid = \"S-1-1-0\"\nname = \"x\"\n",
        "[[machine]]\nguid = \"c778ca24-7c5a-4060-80c0-aeee428d53ae\"\nname = \"x\"\n",
        "[[queue]]\npath = 'x\\y'\naccess = []\n",
    ] {
        assert_eq!(wrong(text), [] as [String; 0], "{text}");
    }
}

#[test]
fn all_errors_are_reported_together_with_line_key_and_remedy() {
    let text = r#"[[users]]
name = "x"
[[user]]
sid = "S-1-5-x"
nmae = 'CORP\bob'
groups = ["everyone", "", "S-1-5-y"]
certificates = ["nowhere.der", "directory.toml", "key.pem"]
[[machine]]
guid = "00000000-0000-0000-0000-000000000000"
name = "10.1.2.3"
addresses = ["10.1.2.300", "win02:0"]
key_files = ["alice.der", "key.blob"]
[[queue]]
path = 'private$\orders'
[[queue]]
path = 'bridge01\private$\orders'
guid = "a0c5c6a0-3c1e-4b53-9f4e-2f3c0d6f1b7a"
private_id = 0
[[queue]]
private_id = 5
"#;
    let address = "an IP address or a host name, with or without a port, is expected, such as 10.1.2.3, 10.1.2.3:1801 or \
                   win01.corp.example";
    let sid = "is not a SID: S-1-, an authority and up to 15 numbers are expected, such as S-1-5-21-1-2-3-1104";
    assert_eq!(
        wrong(text),
        [
            "directory.toml:1: users: unknown key; did you mean \"user\"?".to_owned(),
            r"directory.toml:3: user.name: is missing; write the user's display name, such as name = 'CORP\alice'".to_owned(),
            format!("directory.toml:4: user.sid: \"S-1-5-x\" {sid}"),
            "directory.toml:5: user.nmae: unknown key; did you mean \"name\"?".to_owned(),
            "directory.toml:6: user.groups: every user is already in \"everyone\"; remove it".to_owned(),
            "directory.toml:6: user.groups: a name must not be empty".to_owned(),
            format!("directory.toml:6: user.groups: \"S-1-5-y\" {sid}"),
            "directory.toml:7: user.certificates: nowhere.der does not exist".to_owned(),
            "directory.toml:7: user.certificates: directory.toml is not a certificate in DER or PEM (BEGIN CERTIFICATE) format"
                .to_owned(),
            "directory.toml:7: user.certificates: key.pem is not a certificate in DER or PEM (BEGIN CERTIFICATE) format".to_owned(),
            "directory.toml:9: machine.guid: must not be the null GUID".to_owned(),
            "directory.toml:10: machine.name: \"10.1.2.3\" is not a valid computer name; put network addresses in \
             addresses"
                .to_owned(),
            format!("directory.toml:11: machine.addresses: \"10.1.2.300\" is not a valid address: {address}"),
            format!("directory.toml:11: machine.addresses: \"win02:0\" is not a valid address: {address}"),
            "directory.toml:12: machine.key_files: alice.der is not usable: it is not an RSA public key: neither PEM (BEGIN \
             PUBLIC KEY) nor a PUBLICKEYBLOB"
                .to_owned(),
            "directory.toml:12: machine.key_files: a list can hold only one key, used for all providers; for several write \
             key_files = { base = \"…\", enhanced = \"…\", aes = \"…\" }"
                .to_owned(),
            "directory.toml:14: queue.path: \"private$\\orders\" is not a valid path name: expected a machine and a queue, such as \
             'bridge01\\orders' or 'bridge01\\private$\\orders'"
                .to_owned(),
            "directory.toml:17: queue.guid: a private queue has no GUID of its own; write private_id".to_owned(),
            "directory.toml:18: queue.private_id: 0 is not in the range 1 to 4294967295".to_owned(),
            r"directory.toml:19: queue.path: is missing; write machine and queue, such as path = 'bridge01\orders'".to_owned(),
        ]
    );
}

#[test]
fn duplicate_entries_are_refused() {
    let both = format!("{ALICE}{ALICE}{WIN01}{WIN01}{ORDERS}{ORDERS}");
    let both = both.replacen("win01\"\n", "WIN01\"\n", 1).replacen(r"bridge01\orders", r"Bridge01\ORDERS", 1);
    assert_eq!(
        wrong(&both),
        [
            "directory.toml:7: user.sid: is already used by another user, in line 2",
            "directory.toml:10: user.certificates: is already used by another entry, in line 5",
            "directory.toml:18: machine.guid: is already used by another machine, in line 12",
            "directory.toml:19: machine.name: is already used by another machine, in line 13",
            "directory.toml:31: queue.path: is already used by another queue, in line 24",
            "directory.toml:32: queue.guid: is already used by another queue, in line 25",
            "directory.toml:35: queue.path: is already used by another queue, in line 28",
            "directory.toml:36: queue.private_id: is already used by another queue of the machine, in line 29",
        ]
    );
}

#[test]
fn an_unknown_name_in_an_access_list_is_reported() {
    let queue = |access: &str| format!("{ALICE}[[queue]]\npath = 'b\\q'\naccess = {access}\n");
    assert_eq!(
        wrong(&queue("[\"orders-sendrs\"]")),
        [
            "directory.toml:8: warning: queue.access: no user in this file is in the group \"orders-sendrs\"; did you mean \
          \"orders-senders\"?"
        ]
    );
    // The `DOMAIN\name` form works for users and groups, whether or not the file gives the group's domain.
    assert_eq!(wrong(&queue("['corp\\ALICE', 'CORP\\orders-senders']")), [] as [String; 0]);
    assert_eq!(
        wrong(&queue("['OTHER\\orders-senders']")),
        [
            "directory.toml:8: warning: queue.access: no user in this file is in the group \"OTHER\\orders-senders\"; there are the \
             groups orders-senders"
        ]
    );
    let bare = queue("[\"alice\"]").replace("CORP\\alice", "alice");
    assert_eq!(wrong(&bare), ["directory.toml:8: queue.access: \"alice\" is a user; write \"S-1-5-21-1-2-3-1104\""]);
    assert_eq!(wrong(&queue("[\"ORDERS-SENDERS\", \"EveryOne\", \"s-1-5-32-545\"]")), [] as [String; 0]);
}

#[test]
fn invalid_toml_and_wrong_list_types_are_reported() {
    assert_eq!(
        wrong("[user]\nsid = \"S-1-1-0\"\n"),
        ["directory.toml:1: user: a list of sections, [[user]], is expected, not a table"]
    );
    let lines = wrong("[[user]]\nname = \"CORP\\alice\"\n");
    assert_eq!(lines.len(), 1);
    assert!(lines[0].starts_with("directory.toml:2: not TOML: ") && lines[0].contains("single quotes"), "{lines:?}");
    let setup = DirectoryFolder::new("");
    std::fs::remove_file(setup.file()).unwrap();
    assert_eq!(
        setup.problems(),
        ["directory.toml: does not exist; create an empty file, or run: mqbridge directory add-machine"]
    );
}

/// TOML reads the backslash and the following letter as a control character.
#[test]
fn an_escape_in_a_double_quoted_name_is_reported() {
    let queue = "[[queue]]\npath = 'b\\q'\naccess = [\"CORP\\bob\"]\n";
    assert_eq!(
        wrong(queue),
        [
            "directory.toml:3: queue.access: in double quotes \\b is a backspace; write the name in single quotes: 'CORP\\bob'"
        ]
    );
    let user = "[[user]]\nsid = \"S-1-1-0\"\nname = \"CORP\\tom\"\n";
    assert!(wrong(user).concat().ends_with("write the name in single quotes: 'CORP\\tom'"), "{:?}", wrong(user));
    let path = |path: &str| wrong(&format!("[[queue]]\npath = {path}\n")).concat();
    assert!(path(r#""bridge01\\private$\test""#).ends_with(r"in single quotes: 'bridge01\private$\test'"));
    assert_eq!(path(r"'private\orders'"), "", "a public queue of a machine called private");
    assert!(path(r"'bridge01\private\test'").ends_with(r"did you mean 'bridge01\private$\test'?"));
}

/// Computing line numbers must not rescan the file for each entry.
#[test]
fn thousands_of_users_are_read_and_found() {
    use std::fmt::Write as _;
    let mut text = String::new();
    for number in 0..8000 {
        let _ = writeln!(
            text,
            "[[user]]\nsid = \"S-1-5-21-1-2-3-{number}\"\nname = 'CORP\\user{number}'\ngroups = [\"g{}\"]",
            number % 50
        );
    }
    let snapshot = DirectoryFolder::new(&text).read();
    assert_eq!(snapshot.users().len(), 8000);
    let user = snapshot.user_by_sid(&"S-1-5-21-1-2-3-7999".parse().unwrap()).unwrap();
    assert_eq!(user.name, r"CORP\user7999");
}

/// Names appear in listings and refusals, where control characters could forge lines.
#[test]
fn names_with_control_characters_are_refused() {
    let user = "[[user]]\nsid = \"S-1-1-0\"\n";
    for (bad, shown) in
        [(r"\u001b[2J", r"\u{1b}[2J"), (r"a\nuser b", r"a\nuser b"), (r"\u202Ecilbup", r"\u{202e}cilbup")]
    {
        let why = format!("\"{shown}\" contains control or text-direction characters; remove them");
        assert_eq!(wrong(&format!("{user}name = \"{bad}\"\n")), [format!("directory.toml:3: user.name: {why}")]);
        let groups = format!("{user}name = \"x\"\ngroups = [\"{bad}\"]\n");
        assert_eq!(wrong(&groups), [format!("directory.toml:4: user.groups: {why}")]);
        let access = format!("[[queue]]\npath = 'x\\y'\naccess = [\"{bad}\"]\n");
        assert_eq!(wrong(&access), [format!("directory.toml:3: queue.access: {why}")]);
        let path = wrong(&format!("[[queue]]\npath = \"x\\\\{bad}\"\n")).concat();
        assert!(path.contains("is not a valid path name") && path.contains(shown), "{path}");
        let file = wrong(&format!("{user}name = \"x\"\ncertificates = [\"{bad}\"]\n"));
        assert_eq!(file, [format!("directory.toml:4: user.certificates: {shown} does not exist")]);
    }
}
