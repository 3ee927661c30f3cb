//! The default of `--config`, and help text that does not refer to repository files.

use std::fs;
use std::path::{Path, PathBuf};

use mqbridge::internals::commands::Cli;

use crate::harness::process::mqbridge;
use crate::harness::terminal::finish;

#[test]
fn the_config_flag_overrides_the_variable_which_overrides_the_current_folder() {
    let folder = tempfile::tempdir().unwrap();
    for name in ["mqbridge", "variable", "flag"] {
        let text = format!("[queue_manager]\nname = \"of-{name}\"\nstate_dir = \"state-{name}\"\n");
        fs::write(folder.path().join(format!("{name}.toml")), text).unwrap();
    }
    let run = |arguments: &[&str], variable| {
        finish(mqbridge(arguments).current_dir(&folder).env("MQBRIDGE_CONFIG", variable))
    };
    assert!(run(&["check", "-v", "--config", "flag.toml"], "variable.toml").1.contains("queue manager of-flag"));
    assert!(run(&["check", "-v"], "variable.toml").1.contains("queue manager of-variable"));
    let hint =
        "reading variable.toml, which comes from MQBRIDGE_CONFIG; for the file in this folder, add -c mqbridge.toml";
    assert!(run(&["status"], "variable.toml").1.contains(hint));
    assert!(!run(&["status"], "mqbridge.toml").1.contains("add -c"));
    assert!(!run(&["status", "-c", "flag.toml"], "variable.toml").1.contains("add -c"));
    for command in [&["status"][..], &["queue", "list"], &["store", "verify"], &["key", "show"]] {
        let (code, said) = run(command, "missing.toml");
        let names_cause = said.contains("missing.toml: does not exist; change to its folder")
            && said.contains("comes from MQBRIDGE_CONFIG");
        assert!(code == 78 && names_cause, "{command:?}: {said}");
    }
    assert!(!run(&["version"], "missing.toml").1.contains("MQBRIDGE_CONFIG"));

    if !matches!(Path::new("/etc/mqbridge/mqbridge.toml").try_exists(), Ok(false)) {
        return testkit::skip("no-system-config", &"/etc/mqbridge/mqbridge.toml takes precedence over ./mqbridge.toml");
    }
    assert!(run(&["check", "-v"], "").1.contains("queue manager of-mqbridge"));
    fs::remove_file(folder.path().join("mqbridge.toml")).unwrap();
    let (code, said) = run(&["run"], "");
    for place in ["MQBRIDGE_CONFIG", "/etc/mqbridge/mqbridge.toml", "./mqbridge.toml", "mqbridge new"] {
        assert!(code == 78 && said.contains(place), "{said}");
    }
}

/// Returns the first repository path in the text. `windows/` is exempt, because `mqbridge new` creates it for the
/// pilot.
fn repository_path(text: &str) -> Option<&str> {
    let mut words = text.split(|letter: char| letter.is_whitespace() || "\"'`(".contains(letter));
    words.find(|word| ["config/", "docs/", "examples/", "packaging/", "target/"].iter().any(|it| word.starts_with(it)))
}

#[test]
fn no_help_names_a_file_of_the_repository() {
    let mut commands = vec![Cli::definition()];
    while let Some(mut command) = commands.pop() {
        let help = command.render_long_help().to_string();
        assert_eq!(repository_path(&help), None, "{}", command.get_name());
        let has_config = command.get_arguments().any(|argument| argument.get_long() == Some("config"));
        assert!(!has_config || help.contains("MQBRIDGE_CONFIG"), "{help}");
        commands.extend(command.get_subcommands().cloned());
    }
}

#[test]
fn no_message_names_a_file_of_the_repository() {
    let mut paths: Vec<PathBuf> = ["src", "connectors/amqp091/src", "connectors/amqp10/src"].map(Into::into).into();
    let mut found = Vec::new();
    while let Some(path) = paths.pop() {
        if let Ok(entries) = fs::read_dir(&path) {
            paths.extend(entries.map(|entry| entry.unwrap().path()));
        } else if path.extension().is_some_and(|extension| extension == "rs") && !path.ends_with("tests.rs") {
            let text = fs::read_to_string(&path).unwrap();
            let code = text.lines().take_while(|line| *line != "#[cfg(test)]");
            let code = code.filter(|line| !line.trim_start().starts_with("//"));
            found.extend(code.filter_map(repository_path).map(|word| format!("{}: {word}", path.display())));
        }
    }
    assert_eq!(found, [""; 0]);
}
