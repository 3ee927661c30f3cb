//! Configuration files: multiple, missing and with unsafe permissions.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use mqbridge::internals::security::Provider;

use super::{ConfigFiles, MAIN, NOTHING, ROUTE};

#[test]
fn all_files_are_checked_at_once() {
    let files =
        ConfigFiles::new("name = \"bridge01\"\n[queue_manager]\nnmae = \"x\"\n[connectors.rabbit]\ntype = \"amqp\"\n")
            .with("routes/a.toml", "[from\nqueue = 1\n")
            .with("routes/b.toml", "[from]\nqueue = 1\n[to]\nconnector = \"rabit\"\nexchange = \"\"\n")
            .with("routes/c d.toml", ROUTE)
            .with("routes/notes.txt", "not a route, and said to be none")
            .with("routes/.hidden.toml", "not a route");
    assert_eq!(
        files.problems(),
        [
            "mqbridge.toml:1: name: unknown key at the top of the file; move it to [queue_manager]",
            "mqbridge.toml:2: queue_manager.name: is missing; write the computer name that senders use, such as name = \
         \"bridge01\"",
            "mqbridge.toml:3: queue_manager.nmae: unknown key; did you mean \"name\"?",
            "mqbridge.toml:4: connectors.rabbit.uris: is missing; write uris = [\"amqp://user:password@host:5672/%2f\"], or \
         uri_file",
            "mqbridge.toml:5: connectors.rabbit.type: \"amqp\" is not a type of connector; write \"amqp091\" for RabbitMQ, or \"amqp10\" for \
             a broker that needs AMQP 1.0",
            "routes/a.toml:1: not TOML: unclosed table, expected `]`",
            "routes/b.toml:2: from.queue: a string is expected, not an integer",
            "routes/b.toml:4: to.connector: there is no connector \"rabit\"; did you mean \"rabbit\"?",
            "routes/c d.toml: \"c d\" can't be the name of a route: use at most 64 ASCII letters, digits, \"-\" and \
         \"_\"",
            "routes: warning: ignored, because these are not route files: \"notes.txt\"; a route is a file NAME.toml",
        ]
    );
}

#[test]
fn routes_are_checked_without_a_readable_main_file() {
    let files = ConfigFiles::new("[queue_manager\nname = \"bridge01\"\nname = \"bridge02\"\n")
        .with("routes/a.toml", &ROUTE.replace(r"private$\orders", r"bridge09\private$\orders"))
        .with("routes/b.toml", &ROUTE.replace("exchange", "exchnage"));
    let lines = files.problems();
    assert!(lines[0].starts_with("mqbridge.toml:1: not TOML: "), "{lines:?}");
    assert_eq!(lines.iter().filter(|line| line.starts_with("routes/a.toml")).count(), 0, "{lines:?}");
    assert_eq!(lines.iter().filter(|line| line.starts_with("routes/b.toml")).count(), 2, "{lines:?}");
}

#[test]
fn files_that_are_not_configuration_are_reported() {
    let files = ConfigFiles::new(MAIN);
    let path = files.dir.path().join("mqbridge.toml");
    assert_eq!(files.problems(), ["mqbridge.toml: warning: there is no route; write one as routes/NAME.toml"]);
    fs::remove_dir(files.dir.path().join("routes")).unwrap();
    assert_eq!(files.problems(), ["mqbridge.toml: warning: routes_dir: routes does not exist"]);
    fs::write(&path, format!("routes_dir = \"ways\"\n{MAIN}")).unwrap();
    assert_eq!(files.problems(), ["mqbridge.toml:1: routes_dir: ways does not exist"]);
    fs::write(&path, [b'a', 0xFF]).unwrap();
    let foreign = "is not UTF-8 text: line 1 has a character in another encoding; save it as UTF-8";
    assert_eq!(files.problems(), [format!("mqbridge.toml: {foreign}")]);
    fs::write(&path, b"[\0a\0").unwrap();
    let wide = "has NUL bytes, as UTF-16 without a byte order mark has; save it as UTF-8";
    assert_eq!(files.problems(), [format!("mqbridge.toml: {wide}")]);
    for unit in [u16::to_le_bytes, u16::to_be_bytes] {
        let saved = format!("\u{FEFF}routes_dir = 'Wege für Aufträge'\n{MAIN}").replace('\n', "\r\n");
        fs::write(&path, saved.encode_utf16().flat_map(unit).collect::<Vec<_>>()).unwrap();
        assert_eq!(files.problems(), ["mqbridge.toml:1: routes_dir: Wege für Aufträge does not exist"]);
    }
    fs::write(&path, vec![b'#'; (1 << 20) + 1]).unwrap();
    assert_eq!(files.problems(), ["mqbridge.toml: is larger than the limit of 1 MiB"]);
    fs::remove_file(&path).unwrap();
    assert_eq!(files.problems(), ["mqbridge.toml: does not exist; use --config to name another file"]);
    fs::write(files.dir.path().join("mqbridge.toml.txt"), MAIN).unwrap();
    assert_eq!(files.problems(), ["mqbridge.toml: does not exist; there is mqbridge.toml.txt: rename it"]);
    fs::create_dir(&path).unwrap();
    assert_eq!(files.problems(), ["mqbridge.toml: is a directory"]);
}

#[test]
fn a_misnamed_route_file_is_reported_once() {
    let files = ConfigFiles::new(MAIN)
        .with("routes/orders.toml", ROUTE)
        .with("routes/orders.toml.bak", ROUTE)
        .with("routes/.orders.toml.swp", "");
    fs::create_dir(files.dir.path().join("routes/old.toml")).unwrap();
    assert_eq!(
        files.problems(),
        [
            "routes: warning: ignored, because these are not route files: \"old.toml\", \"orders.toml.bak\"; a route is a file NAME.toml"
        ]
    );
    assert_eq!(files.load().unwrap().routes.len(), 1);
    let files =
        ["a", "b", "c", "d", "e", "f", "g"].iter().fold(files, |files, name| files.with(&format!("routes/{name}"), ""));
    let lines = files.problems();
    assert_eq!(lines.len(), 1);
    assert!(lines[0].contains("\"a\", \"b\", \"c\", \"d\", \"e\" and 4 more"), "{lines:?}");
}

/// Windows editors and Explorer can alter file names. The summary lists such files last, because the warnings are far
/// above it.
#[test]
fn a_route_file_misnamed_by_windows_is_listed_in_the_summary() {
    let files = ConfigFiles::new(MAIN)
        .with("routes/orders.toml", ROUTE)
        .with("routes/Prices.TOML", ROUTE)
        .with("routes/audit.toml.txt", ROUTE);
    let why = |file: &str, name: &str| {
        format!(
            "routes/{file}: warning: this route is ignored because of the file's name; rename it to \
             routes/{name}"
        )
    };
    assert_eq!(files.problems(), [why("Prices.TOML", "Prices.toml"), why("audit.toml.txt", "audit.toml")]);
}

#[test]
fn a_dangling_route_symlink_is_reported() {
    let files = ConfigFiles::new(MAIN).with("routes/orders.toml", ROUTE);
    std::os::unix::fs::symlink("nowhere", files.dir.path().join("routes/prices.toml")).unwrap();
    assert_eq!(files.problems(), ["routes/prices.toml: does not exist"]);
}

#[test]
fn files_that_others_may_read_or_change_are_warned_of() {
    let main = MAIN.replace("guest:guest", "mqbridge:s3cret");
    let files = ConfigFiles::new(&main).with("routes/orders.toml", ROUTE);
    let set_mode = |name: &str, mode| {
        fs::set_permissions(files.dir.path().join(name), fs::Permissions::from_mode(mode)).unwrap();
    };
    set_mode("mqbridge.toml", 0o640);
    assert_eq!(files.problems(), NOTHING);
    set_mode("mqbridge.toml", 0o644);
    assert_eq!(
        files.problems(),
        [
            "mqbridge.toml:6: warning: all users can read this password; keep it in a file of its own, or chmod o-r mqbridge.toml",
        ]
    );
    set_mode("mqbridge.toml", 0o600);
    set_mode("routes/orders.toml", 0o666);
    assert_eq!(
        files.problems(),
        ["routes/orders.toml: warning: all users can write to this file; chmod o-w routes/orders.toml",]
    );
}

#[test]
fn referenced_files_are_inspected_on_request() {
    let main = "\
[queue_manager]
name = \"bridge01\"
state_dir = \"state\"
[keys]
private_key_file = \"qm.pem\"
[connectors.rabbit]
type = \"amqp091\"
uri_file = \"rabbit.uri\"
tls.ca_file = \"ca.pem\"
";
    let files = ConfigFiles::new(main).with("routes/orders.toml", ROUTE);
    assert_eq!(
        files.inspected(),
        [
            "mqbridge.toml:5: keys.private_key_file: qm.pem does not exist",
            "mqbridge.toml:8: connectors.rabbit.uri_file: rabbit.uri does not exist",
            "mqbridge.toml:9: connectors.rabbit.tls.ca_file: ca.pem does not exist",
        ]
    );
    let write = |name: &str, text: &str, mode| {
        let path = files.dir.path().join(name);
        fs::write(&path, text).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    };
    write("qm.pem", "x", 0o660);
    write("rabbit.uri", "# no uri\n\namqp://mqbridge:s3cret@rabbit:port/\n", 0o600);
    write("ca.pem", "x", 0o644);
    assert_eq!(
        files.inspected(),
        [
            "mqbridge.toml:5: keys.private_key_file: qm.pem holds a secret and has mode 0660; let only its owner read it: \
         chmod 600 qm.pem",
            "mqbridge.toml:8: connectors.rabbit.uri_file: rabbit.uri:3: an AMQP URI with a port that is not a number from 1 to \
         65535; amqp://user:password@host:5672/%2f is expected (a \"/\" in a password is written %2F)",
        ]
    );
    write("qm.pem", "x", 0o600);
    assert_eq!(
        files.inspected()[0],
        "mqbridge.toml:5: keys.private_key_file: qm.pem is not usable: it is not an RSA private key in PKCS#8 PEM (BEGIN \
         PRIVATE KEY)"
    );
    write("qm.pem", &vector_key("qm-local-512"), 0o600);
    assert_eq!(
        files.inspected()[0],
        "mqbridge.toml:5: keys.private_key_file: the key in qm.pem has 512 bits; at least 1024 are required"
    );
    write("qm.pem", &vector_key("qm-local-1024"), 0o600);
    write("rabbit.uri", "# two\namqps://mqbridge:s3cret@rabbit1\n  amqps://mqbridge:s3cret@rabbit2  \n", 0o600);
    assert_eq!(files.inspected(), NOTHING);
    let config = files.load().unwrap();
    let rabbit = &config.connectors["rabbit"].broker;
    assert_eq!(rabbit.uris.read().unwrap().len(), 2);
    assert!(!files.dir.path().join("state").exists(), "reading a configuration makes nothing");
}

fn vector_key(name: &str) -> String {
    fs::read_to_string(format!("{}/tests/fixtures/vectors/keys/{name}.pem", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

/// All errors are reported together. The base provider's key and former keys may be short.
#[test]
fn every_key_of_every_provider_is_checked() {
    let main = format!(
        "{MAIN}[keys]\nprivate_key_file = \"own.pem\"\nformer_key_files = [\"former.pem\", \"absent.pem\"]\n\
         base.private_key_file = \"base.pem\"\nenhanced.private_key_file = \"enhanced.pem\"\naes.private_key_file = \"aes.pem\"\n"
    );
    let files = ConfigFiles::new(&main).with("routes/orders.toml", ROUTE);
    for (name, key, mode) in [
        ("own.pem", "qm-local-2048", 0o644),
        ("former.pem", "qm-local-512", 0o600),
        ("base.pem", "qm-local-512", 0o600),
        ("enhanced.pem", "qm-local-512", 0o600),
        ("aes.pem", "qm-local-1024", 0o604),
    ] {
        let path = files.dir.path().join(name);
        fs::write(&path, vector_key(key)).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    }
    let prefix = format!("{}/", files.dir.path().display());
    let config = files.load().unwrap();
    let dir = files.dir.path();
    assert_eq!(config.keys.former_key_files, [dir.join("former.pem"), dir.join("absent.pem")]);
    let own = [(Provider::Base, "base.pem"), (Provider::Enhanced, "enhanced.pem"), (Provider::Aes, "aes.pem")];
    assert_eq!(config.keys.of_providers, own.map(|(provider, file)| (provider, dir.join(file))).into());
    let found = config.inspect();
    let found: Vec<_> = found.iter().map(|problem| problem.to_string().replace(&prefix, "")).collect();
    let keys: Vec<_> = found.iter().map(|line| line.split(": ").skip(1).collect::<Vec<_>>().join(": ")).collect();
    assert_eq!(
        keys,
        [
            "keys.private_key_file: own.pem holds a secret and has mode 0644; let only its owner read it: chmod 600 own.pem",
            "keys.former_key_files: absent.pem does not exist",
            "keys.enhanced.private_key_file: the key in enhanced.pem has 512 bits; at least 1024 are required",
            "keys.aes.private_key_file: aes.pem holds a secret and has mode 0604; let only its owner read it: chmod 600 aes.pem",
        ]
    );
    let shown = config.summary().to_string().replace(&prefix, "");
    for line in [
        "  decrypts bodies with the key in own.pem\n",
        "  has a key of its own for the base provider in base.pem\n",
        "  still decrypts bodies for the former key in absent.pem\n",
    ] {
        assert!(shown.contains(line), "{shown}");
    }
}

#[test]
fn files_of_windows_editors_are_read() {
    let windows = |text: &str| format!("\u{FEFF}{}", text.replace('\n', "\r\n"));
    ConfigFiles::new(&windows(MAIN)).with("routes/orders.toml", &windows(ROUTE)).with_nothing_wrong();
    let faulty = windows(&ROUTE.replace("exchange", "exchnage"));
    let lines = ConfigFiles::new(MAIN).with("routes/orders.toml", &faulty).problems();
    assert!(lines[1].starts_with("routes/orders.toml:5: to.exchnage: unknown key"), "{lines:?}");
}

/// The TOML parser's errors for these inputs are correct but do not name the cause.
#[test]
fn text_that_was_copied_from_elsewhere_is_recognised() {
    for (main, expected) in [
        (
            MAIN.replace("[queue_manager]\n", "[http] listen = \"127.0.0.1:9180\"\n[queue_manager]\n"),
            "1: not TOML: unexpected key or value, expected newline, `#`; write [http] in a line of its own, and its keys in the lines below",
        ),
        (
            MAIN.replace('\n', "\r"),
            "1: not TOML: carriage return must be followed by newline, expected newline; the file has the line endings of classic Mac OS: save it with those of Unix or Windows",
        ),
        (
            format!("```toml\n{MAIN}"),
            "1: not TOML: key with no value, expected `=`; the lines with ``` belong to the page that this was copied from: remove them",
        ),
        (
            MAIN.replace("name = ", "name\u{A0}= "),
            "2: not TOML: invalid unquoted key, expected letters, numbers, `-`, `_`; the line has a space from a web page (U+00A0): replace it with a normal space",
        ),
        (
            MAIN.replace("\"bridge01\"", "“bridge01”"),
            "2: not TOML: string values must be quoted, expected literal string; “ is not a quotation mark of TOML: write ' or \"",
        ),
    ] {
        let lines = ConfigFiles::new(&main).with("routes/orders.toml", ROUTE).problems();
        assert_eq!(lines[0], format!("mqbridge.toml:{expected}"));
    }
}

/// Opening a pipe blocks until it has a writer, and reading a device may never end.
#[test]
fn pipes_and_devices_are_refused_without_blocking() {
    let keys = "[keys]\nprivate_key_file = \"pipe\"\n";
    let trusting = ROUTE.replace("[to]", "trust = [\"pipe\"]\n[to]");
    let files = ConfigFiles::new(&format!("{MAIN}{keys}")).with("routes/orders.toml", &trusting);
    let pipe = files.dir.path().join("pipe");
    let made = std::process::Command::new("mkfifo").args(["-m", "600"]).arg(&pipe).status().unwrap();
    assert!(made.success());
    let problems = files.load().unwrap().inspect().to_string();
    assert_eq!(problems.matches("pipe is a pipe or a device, not a regular file").count(), 2, "{problems}");
    fs::rename(&pipe, files.dir.path().join("routes/more.toml")).unwrap();
    let problems = files.problems().join("\n");
    assert!(problems.contains("routes/more.toml: is a pipe or a device, not a regular file"), "{problems}");
    let devices = ConfigFiles::new(MAIN);
    std::os::unix::fs::symlink("/dev/zero", devices.dir.path().join("routes/zero.toml")).unwrap();
    assert_eq!(devices.problems(), ["routes/zero.toml: is a pipe or a device, not a regular file"]);
}
