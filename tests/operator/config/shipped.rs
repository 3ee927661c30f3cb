//! The shipped configuration files are valid and show the real defaults.

use std::fs;
use std::path::{Path, PathBuf};

use mqbridge::config::{self, Config};

use super::ConfigFiles;

fn shipped() -> Vec<PathBuf> {
    let config = Path::new(env!("CARGO_MANIFEST_DIR")).join("config");
    let examples = fs::read_dir(config.join("examples")).unwrap().map(|entry| entry.unwrap().path());
    std::iter::once(config.clone()).chain(examples).map(|dir| dir.join("mqbridge.toml")).collect()
}

#[test]
fn every_shipped_configuration_is_valid() {
    let files = shipped();
    assert!(files.len() >= 4, "{files:?}");
    for file in files {
        let passwords = |name: &str| match name {
            "SERVICEBUS_CONNECTION_STRING" => {
                Some("Endpoint=sb://127.0.0.1;SharedAccessKeyName=a;SharedAccessKey=b".to_owned())
            }
            _ => name.ends_with("_PASSWORD").then(|| "s3cret".to_owned()),
        };
        match config::Settings::load(&file, passwords) {
            Ok(config) => {
                assert_eq!(config.warnings, [], "{}", file.display());
                assert!(!config.routes.is_empty(), "{}", file.display());
            }
            Err(problems) => panic!("{problems}"),
        }
    }
}

/// An upgrade needs no configuration change: keys keep their names, and valid files stay valid.
#[test]
fn the_files_of_the_first_version_are_still_valid() {
    let first = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/upgrade/config");
    let nothing = |_: &str| None;
    let config = config::load(&first.join("mqbridge.toml"), nothing).unwrap();
    assert_eq!((config.warnings.as_slice(), config.routes.len()), (&[] as &[config::Problem], 1));
    // Also enable the keys that are commented out.
    let all = |name: &str| {
        let text = fs::read_to_string(first.join(name)).unwrap();
        let is_key = |line: &str| line.starts_with('#') && !line.starts_with("# ") && line.len() > 1;
        text.lines().map(|line| if is_key(line) { &line[1..] } else { line }).collect::<Vec<_>>().join("\n")
    };
    let (main, route) = (all("mqbridge.toml"), all("routes/orders.toml"));
    assert!(main.contains("\nquota = ") && route.contains("\nstrict_order = "));
    let problems = ConfigFiles::new(&main).with("routes/orders.toml", &route).problems();
    let renamed: Vec<_> = problems.iter().filter(|problem| problem.contains("unknown key")).collect();
    assert!(renamed.is_empty(), "{renamed:#?}");
}

#[test]
fn the_defaults_in_the_shipped_files_are_the_defaults() {
    /// Keys that have no default, so their values are examples, and keys that need one of those.
    const EXAMPLES: [&str; 30] = [
        "schema",
        "management.",
        "type =",
        "headers =",
        "log_level",
        "machine =",
        "exclusive",
        "prefetch",
        "refused_quota",
        "key_salt",
        "rc2_effective_bits",
        "private_key_file",
        "former_key_files",
        "[keys.base]",
        "[keys.enhanced]",
        "[keys.aes]",
        "uri_file",
        "tls.ca_file",
        "tls.cert_file",
        "tls.key_file",
        "[http]",
        "private_id",
        "guid",
        "trust",
        "content_type",
        "code_page",
        "unpack",
        "reseal_for",
        "reseal_as",
        "public_key_file",
    ];
    let config = Path::new(env!("CARGO_MANIFEST_DIR")).join("config");
    let with_defaults = |name: &str| {
        let text = fs::read_to_string(config.join(name)).unwrap();
        let mut skipping = false;
        let lines = text.lines().map(|line| {
            let key = line.strip_prefix('#').filter(|key| !key.is_empty() && !key.starts_with(' ')).unwrap_or("");
            // These sections are examples in their entirety.
            skipping = ["[addresses]", "[directory]", "[foreign_computers.", "[machines.", "[http]"]
                .iter()
                .any(|section| key.starts_with(section))
                || (skipping && !line.is_empty());
            let is_example = skipping || EXAMPLES.iter().any(|example| key.starts_with(example));
            if key.is_empty() || is_example { line } else { key }
        });
        lines.collect::<Vec<_>>().join("\n")
    };
    let (main, route) = (with_defaults("mqbridge.toml"), with_defaults("routes/orders.toml"));
    assert!(
        main.contains("\nmax_sessions = ") && main.contains("\nlifetime = ") && !main.contains("\nbase_dn"),
        "{main}"
    );
    assert!(route.contains("\nmax_in_flight = ") && route.contains("\nrequired = "), "{route}");
    let bare_route = fs::read_to_string(config.join("routes/orders.toml")).unwrap();
    let bare_main = fs::read_to_string(config.join("mqbridge.toml")).unwrap();
    let bare = ConfigFiles::new(&bare_main).with("routes/orders.toml", &bare_route).with_nothing_wrong();
    let written = ConfigFiles::new(&main).with("routes/orders.toml", &route).with_nothing_wrong();
    let without_place = |config: Config| Config { source_files: Vec::new(), ..config };
    assert_eq!(without_place(written), without_place(bare));
}
