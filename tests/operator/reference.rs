//! Every command has a valid example, `--json`, a manual page, completions and an entry in docs/command-line.md.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::process::Command as Process;

use clap::{ArgAction, Command};
use mqbridge::internals::commands::{Cli, Exit};
use test_support::shell;

use crate::harness::command::run;
use crate::harness::process::mqbridge;
use crate::harness::terminal::finish;

/// Returns all commands with their full names, including those that only group subcommands.
fn commands() -> Vec<(String, Command)> {
    let mut root = Cli::definition().disable_help_subcommand(true);
    root.build();
    let mut found = vec![("mqbridge".to_owned(), root)];
    let mut next = 0;
    while let Some((name, command)) = found.get(next).cloned() {
        found.extend(command.get_subcommands().map(|child| (format!("{name} {}", child.get_name()), child.clone())));
        next += 1;
    }
    found
}

fn examples(command: &Command) -> Vec<String> {
    let text = command.get_after_help().map_or_default(ToString::to_string);
    text.lines().filter_map(|line| line.strip_prefix("  ")).map(str::to_owned).collect()
}

#[test]
fn every_command_has_an_example_and_every_example_can_be_typed() {
    for (name, command) in commands() {
        let examples = examples(&command);
        let help = command.clone().render_long_help().to_string();
        let own = examples.iter().filter(|example| example.contains(&format!("{name} ")) || example.ends_with(&name));
        assert!(own.count() > 0, "{name} has no example of its own: {help}");
        for example in &examples {
            let typed: Vec<_> = shell::commands(example)
                .into_iter()
                .filter(|words| words.first().is_some_and(|word| word == "mqbridge"))
                .collect();
            assert!(!typed.is_empty(), "{name}: {example}");
            for words in typed {
                if let Err(error) = Cli::definition().try_get_matches_from(&words) {
                    panic!("{name}: {example}\n{words:?}\n{error}");
                }
            }
        }
    }
    assert_eq!(
        shell::commands(r#"a 'b c' | mqbridge x "d \" e" > f"#),
        [&["a", "b c"][..], &["mqbridge", "x", "d \" e"], &[">", "f"]]
    );
}

/// Asserts that a shell reads `shown` as exactly the command's examples, which the test above parses.
fn assert_can_be_pasted(shown: &str, command: &Command, width: usize) {
    assert_eq!(shell::commands(shown), shell::commands(&examples(command).join("\n")), "{shown}");
    assert!(shown.lines().all(|line| line.len() <= width), "{shown}");
}

#[test]
fn the_examples_in_the_help_can_be_pasted_at_any_width() {
    for (name, command) in commands() {
        let words: Vec<_> = name.split(' ').skip(1).collect();
        for (flag, columns) in [("--help", "10"), ("-h", "60"), ("--help", "300"), ("--help", "")] {
            let (_, help) = finish(mqbridge(&words).arg(flag).env("COLUMNS", columns));
            let lines = help.lines().skip_while(|line| !["Example:", "Examples:", "Begin with:"].contains(line));
            let shown: Vec<_> = lines.skip(1).take_while(|line| !line.is_empty()).collect();
            assert_can_be_pasted(&shown.join("\n"), &command, 80);
        }
    }
}

#[test]
fn an_unknown_command_gets_the_one_that_was_meant() {
    let error = |words: &[&str]| {
        let (code, said) = finish(&mut mqbridge(words));
        assert_eq!(code, 2, "{said}");
        said
    };
    let assert_means = |word: &str, meant: &str| {
        let said = error(&[word, "--json"]);
        assert!(said.contains(&format!("'{meant}'")) && !said.contains("similar"), "{said}");
    };
    assert_means("validate", "mqbridge check");
    assert_means("start", "mqbridge run");
    assert_means("-c", "mqbridge COMMAND -c FILE");
    assert_means("stop", "systemctl stop mqbridge");
    let program = Cli::definition();
    for (name, command) in commands().into_iter().skip(1) {
        if program.find_subcommand(command.get_name()).is_none() {
            assert_means(command.get_name(), &name);
        }
    }
    assert!(error(&["stauts"]).contains("'status'"));
    assert!(!error(&["queue", "start"]).contains("mqbridge run"));
}

#[test]
fn c_is_short_for_config_everywhere() {
    for (name, command) in commands() {
        for argument in command.get_arguments() {
            assert_eq!(argument.get_short() == Some('c'), argument.get_long() == Some("config"), "{name}");
        }
    }
}

/// Commands without `--json`: the daemon itself, and those that generate files for other programs.
const WITHOUT_JSON: [&str; 3] = ["mqbridge run", "mqbridge completions", "mqbridge man"];

#[test]
fn every_command_with_a_result_supports_json() {
    for (name, command) in commands().into_iter().filter(|(_, command)| !command.has_subcommands()) {
        let has_json = command.get_arguments().any(|argument| argument.get_long() == Some("json"));
        assert_eq!(has_json, !WITHOUT_JSON.contains(&name.as_str()), "{name}");
    }
}

/// The exceptions are parsed from the sentence in the document that lists them.
#[test]
fn every_command_takes_a_configuration_but_those_that_the_document_names() {
    let document = fs::read_to_string(DOCUMENT).unwrap();
    let document = document.split_whitespace().collect::<Vec<_>>().join(" ");
    let (_, behind) = document.split_once("Every command takes `--config FILE` but ").unwrap();
    let (exceptions, _) = behind.split_once(':').unwrap();
    let mut named: Vec<_> = exceptions.split('`').skip(1).step_by(2).map(|name| format!("mqbridge {name}")).collect();
    let mut without: Vec<_> = commands()
        .into_iter()
        .filter(|(_, command)| !command.has_subcommands())
        .filter(|(_, command)| !command.get_arguments().any(|argument| argument.get_long() == Some("config")))
        .map(|(name, _)| name)
        .collect();
    named.sort();
    without.sort();
    assert_eq!(without, named);
}

#[test]
fn every_command_has_a_manual_page() {
    let directory = tempfile::tempdir().unwrap();
    let folder = directory.path().join("share/man1");
    let (exit, out, err) = run(&["man", folder.to_str().unwrap()]);
    assert_eq!((exit, err.as_str()), (Exit::Done, ""));
    for (name, command) in commands() {
        let file = folder.join(format!("{}.1", name.replace(' ', "-")));
        assert!(out.contains(&*file.to_string_lossy()), "{name}");
        let page = fs::read_to_string(&file).unwrap();
        for section in ["NAME", "SYNOPSIS", "DESCRIPTION", "OPTIONS", "\"EXIT STATUS\"", "EXAMPLES", "\"SEE ALSO\""] {
            assert!(page.contains(&format!(".SH {section}\n")), "{name} has no {section}");
        }
        let has_config = command.get_arguments().any(|argument| argument.get_long() == Some("config"));
        assert_eq!(page.contains(".SH FILES\n"), has_config || name == "mqbridge", "{name}");
        let shown: String = page.split(".EX\n").skip(1).map(|rest| rest.split_once(".EE\n").unwrap().0).collect();
        assert_can_be_pasted(&shown.replace(r"\-", "-").replace(r"\*(Aq", "'").replace(r"\\", r"\"), &command, 72);
    }
    let (exit, _, err) = run(&["man", "/dev/null/x"]);
    assert_eq!(exit, Exit::Failed);
    assert!(err.starts_with("mqbridge: /dev/null/x can't be written"), "{err}");
}

#[test]
fn completions_know_every_command() {
    for shell in ["bash", "zsh", "fish", "powershell", "elvish"] {
        let (exit, script, _) = run(&["completions", shell]);
        assert_eq!(exit, Exit::Done);
        for word in ["explain", "add-machine", "retire", "completions", "dry-run"] {
            assert!(script.contains(word), "{shell} does not know {word}");
        }
    }
    let (_, script, _) = run(&["completions", "bash"]);
    let checked = Process::new("bash").args(["-n", "-c", &script]).output().unwrap();
    assert!(checked.status.success(), "{}", String::from_utf8_lossy(&checked.stderr));
}

const DOCUMENT: &str = "docs/command-line.md";
const BEGIN: &str = "<!-- made of the definitions -->\n";
const END: &str = "<!-- end -->\n";

/// Checks the generated reference in the document. To regenerate it, run `MQBRIDGE_WRITE_REFERENCE=1 cargo test --test
/// operator reference`.
#[test]
fn the_document_has_every_command_as_it_is() {
    let document = fs::read_to_string(DOCUMENT).unwrap();
    let (before, rest) = document.split_once(BEGIN).unwrap();
    let (written, behind) = rest.split_once(END).unwrap();
    let reference = reference();
    if std::env::var_os("MQBRIDGE_WRITE_REFERENCE").is_some() {
        fs::write(DOCUMENT, [before, BEGIN, &reference, END, behind].concat()).unwrap();
        return;
    }
    assert!(
        written == reference,
        "{DOCUMENT} is not what the commands say of themselves: MQBRIDGE_WRITE_REFERENCE=1 cargo test --test operator reference"
    );
}

fn reference() -> String {
    let mut text = String::new();
    // Sorting by name puts each group's commands below it.
    let commands: BTreeMap<_, _> = commands().into_iter().skip(1).collect();
    // The first command that has each long description.
    let mut described = BTreeMap::new();
    for (name, mut command) in commands {
        let about = command.get_long_about().or(command.get_about()).unwrap().to_string();
        let _ = write!(text, "\n### `{name}`\n\n{}\n", about.trim_end());
        // Without required arguments, the usage would only repeat the heading.
        let usage = command.render_usage().to_string();
        if command.get_positionals().next().is_some() || usage.contains("--") {
            let _ = writeln!(text, "\n    {}", usage.strip_prefix("Usage: ").unwrap());
        }
        // Common options are documented once, above the reference.
        let is_own = |id: &clap::Id| !["help", "config", "json"].contains(&id.as_str());
        let arguments: Vec<_> = command.get_arguments().filter(|argument| is_own(argument.get_id())).collect();
        if !arguments.is_empty() {
            text.push_str("\n| | |\n| --- | --- |\n");
        }
        for argument in arguments {
            let value = argument.get_value_names().map(|names| names.join(" ")).filter(|_| takes_value(argument));
            let option = match (argument.get_long(), value) {
                (Some(long), Some(value)) => format!("--{long} {value}"),
                (Some(long), None) => format!("--{long}"),
                (None, value) => value.unwrap_or_default(),
            };
            let help = argument.get_long_help().or(argument.get_help()).map_or_default(ToString::to_string);
            let first = described.entry(help.clone()).or_insert_with(|| name.clone());
            let help = if *first == name || help.len() < 100 {
                help
            } else {
                format!("As for [`{first}`](#{})", first.replace(' ', "-"))
            };
            let default: Vec<_> = argument.get_default_values().iter().map(|value| value.to_string_lossy()).collect();
            let default = if default.concat().is_empty() || !takes_value(argument) {
                String::new()
            } else {
                format!("; by default `{}`", default.join(", "))
            };
            let _ = writeln!(text, "| `{}` | {}{default} |", option.replace('|', "\\|"), help.replace('\n', " "));
        }
        let examples = examples(&command);
        if !examples.is_empty() && !command.has_subcommands() {
            text.push('\n');
            for example in examples {
                let _ = writeln!(text, "    {example}");
            }
        }
    }
    text.push('\n');
    text
}

fn takes_value(argument: &clap::Arg) -> bool {
    matches!(argument.get_action(), ArgAction::Set | ArgAction::Append)
}
