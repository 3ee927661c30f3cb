//! `mqbridge new`.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use mqbridge::internals::commands::Cli;
use test_support::shell;

use crate::harness::process::mqbridge;
use crate::harness::terminal::finish;

const CONNECTION_STRING: &str = "Endpoint=sb://127.0.0.1:1/;SharedAccessKeyName=a;SharedAccessKey=s3cret";

fn run_in(folder: &Path, arguments: &[&str]) -> (i32, String) {
    let passwords = ["RABBIT", "SALES", "AUDIT", "WIN01"].map(|name| (format!("{name}_PASSWORD"), "s3cret"));
    let others = [("MQBRIDGE_CONFIG", "mqbridge.toml"), ("SERVICEBUS_CONNECTION_STRING", CONNECTION_STRING)];
    finish(mqbridge(arguments).current_dir(folder).envs(others).envs(passwords))
}

/// Returns the contents of all files below a folder, except the state directory.
fn tree(folder: &Path) -> BTreeMap<PathBuf, String> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap).filter(|entry| entry.file_name() != "state") {
        let name = PathBuf::from(entry.file_name());
        if entry.path().is_dir() {
            files.extend(tree(&entry.path()).into_iter().map(|(path, text)| (name.join(path), text)));
        } else {
            files.insert(name, fs::read_to_string(entry.path()).unwrap());
        }
    }
    files
}

/// Such a command would reach the bridge of an installed package.
fn relies_on_the_default_file(words: &[String]) -> bool {
    let matches = Cli::definition().try_get_matches_from(words).unwrap();
    let innermost = std::iter::successors(Some(&matches), |it| Some(it.subcommand()?.1)).last().unwrap();
    innermost.ids().any(|id| id == "config") && !words.iter().any(|word| word == "-c")
}

#[test]
fn the_broker_of_the_service_bus_template_is_a_connection_string_or_a_uri() {
    for broker in [CONNECTION_STRING.replace(":1/", ":2/").as_str(), "amqps://a:s3cret@127.0.0.1:2"] {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(run_in(folder.path(), &["new", "--template", "service-bus", "--broker", broker]).0, 0);
        let (code, said) = run_in(folder.path(), &["check", "--verbose"]);
        assert!(code == 0 && said.contains("at amqps://127.0.0.1:2,") && !said.contains("s3cret"), "{said}");
    }
    let (code, said) = run_in(tempfile::tempdir().unwrap().path(), &["new", "--broker", CONNECTION_STRING]);
    assert!(code != 0 && said.contains("needs --template service-bus") && !said.contains("s3cret"), "{said}");
}

#[test]
fn every_template_is_written_completely_and_passes_check() {
    let help = finish(&mut mqbridge(&["new", "--help"])).1;
    for example in fs::read_dir("config/examples").unwrap().map(Result::unwrap) {
        let (name, folder) = (example.file_name().into_string().unwrap(), tempfile::tempdir().unwrap());
        assert!(help.contains(&format!("- {name}: ")), "{name}: {help}");
        let (code, said) = run_in(folder.path(), &["new", "--template", &name]);
        assert_eq!(code, 0, "{said}");
        let mut expected = tree(&example.path());
        let steps =
            expected.remove(Path::new("next.txt")).unwrap_or_else(|| "  mqbridge run -c mqbridge.toml\n".to_owned());
        if name == "pilot" {
            expected.extend(
                tree(Path::new("windows")).into_iter().map(|(path, text)| (Path::new("windows").join(path), text)),
            );
        }
        assert_eq!(tree(folder.path()), expected, "{name}");
        assert!(said.ends_with(&steps), "{said}");
        for words in said.lines().filter(|line| line.starts_with("  mqbridge ")).flat_map(shell::commands) {
            assert!(words[0] != "mqbridge" || !relies_on_the_default_file(&words), "{name}: {words:?}");
        }
        let (code, said) = run_in(folder.path(), &["check"]);
        // docs/production.md creates that template's files, and a walkthrough runs it.
        let is_missing_file = |line: &str| line.ends_with(" does not exist");
        let lacks_files = name == "production" && said.lines().filter(|line| is_missing_file(line)).count() == 3;
        assert!(code == 0 || lacks_files && said.contains("\n3 errors"), "{name}: {said}");
    }
}

#[test]
fn another_broker_replaces_the_login_and_the_authority_of_the_production_template() {
    let folder = tempfile::tempdir().unwrap();
    assert_eq!(
        run_in(folder.path(), &["new", "--template", "production", "--broker", "amqp://me:s3cret@127.0.0.1"]).0,
        0
    );
    let (_, said) = run_in(folder.path(), &["check"]);
    assert!(said.contains("archive.pub does not exist") && said.contains("\n1 error"), "{said}");
}

#[test]
fn the_default_has_routes_each_way_on_loopback_and_no_warning() {
    let folder = tempfile::tempdir().unwrap();
    assert_eq!(run_in(folder.path(), &["new"]).0, 0);
    let (_, said) = run_in(folder.path(), &["check", "--verbose"]);
    assert!(said.starts_with("queue manager bridge01\n  listens on 127.0.0.1:1801\n  answers no pings\n"), "{said}");
    for line in [r"route orders: DIRECT=OS:bridge01\private$\orders", "route to-win01: queue \"echo\" of rabbit"] {
        assert!(said.contains(line), "{said}");
    }
}

#[test]
fn nothing_is_written_if_one_file_exists() {
    let folder = tempfile::tempdir().unwrap();
    let route = folder.path().join("routes/to-win01.toml");
    fs::create_dir(folder.path().join("routes")).unwrap();
    fs::write(&route, "mine").unwrap();
    let (code, said) = run_in(folder.path(), &["new"]);
    assert!(code == 1 && said.contains("exist already: routes/to-win01.toml;"), "{said}");
    assert_eq!(tree(folder.path()), [("routes/to-win01.toml".into(), "mine".to_owned())].into());

    fs::remove_file(&route).unwrap();
    symlink("../elsewhere", &route).unwrap();
    assert_eq!(run_in(folder.path(), &["new"]).0, 1);
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
}

#[test]
fn a_failed_write_leaves_no_file() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("routes"), "mine").unwrap();
    let (code, said) = run_in(folder.path(), &["new"]);
    assert!(code == 1 && said.contains("routes/echo.toml can't be written: not a directory"), "{said}");
    assert_eq!(tree(folder.path()), [("routes".into(), "mine".to_owned())].into());
}

#[test]
fn flags_customize_the_generated_files() {
    let folder = tempfile::tempdir().unwrap();
    let uri = "amqp://me:s3cret@127.0.0.1:1/sales";
    let (code, said) = run_in(folder.path(), &["new", "it's here", "--broker", uri, "--listen", "127.0.0.2:1901"]);
    assert_eq!(code, 0, "{said}");
    for line in ["\n  cd 'it'\\''s here'\n", "\n  mqbridge send --host 127.0.0.2 --port 1901 --to "] {
        assert!(said.contains(line) && !said.contains("s3cret") && !said.contains("export"), "{said}");
    }
    let (_, said) = run_in(&folder.path().join("it's here"), &["check", "--verbose"]);
    assert!(said.contains("listens on 127.0.0.2:1901\n") && said.contains("127.0.0.1:1/sales"), "{said}");
    assert!(!said.contains("warning"), "the password is readable: {said}");

    for (flags, expected) in [
        (&["--broker", "http://me:s3cret@x"][..], "--broker is not a valid broker URI"),
        (&["--template", "pilto"], "pilot"),
    ] {
        let (code, said) = run_in(folder.path(), &[&["new", "other"], flags].concat());
        assert!(code == 2 && said.contains(expected) && !said.contains("s3cret"), "{said}");
        assert!(!folder.path().join("other").exists());
    }
}
