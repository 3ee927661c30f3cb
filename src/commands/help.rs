//! The parts of the help that clap lacks: commands in groups, examples that can be pasted, and suggestions by meaning.

use std::fmt::Write as _;

use clap::Command;
use clap::error::{ContextKind, ContextValue};

/// The daily commands come first.
const GROUPS: [(&str, &[&str]); 5] = [
    ("Every day", &["status", "queue", "tap", "check", "reload"]),
    ("Set up", &["new", "run", "route", "init", "id"]),
    ("Test", &["send", "receive", "decode"]),
    ("Security and backup", &["key", "directory", "store"]),
    ("About this program", &["version", "man", "completions"]),
];

/// Commands of other daemons, and what does their job here.
const USUAL_WORDS: [(&[&str], &str); 8] = [
    (&["validate", "test", "configtest", "lint", "config"], "mqbridge check"),
    (&["start", "serve", "server", "daemon"], "mqbridge run"),
    (&["health", "info", "stats"], "mqbridge status"),
    (&["retry", "requeue"], "mqbridge queue replay"),
    (&["publish"], "mqbridge send"),
    (&["stop"], "systemctl stop mqbridge"),
    (&["restart"], "systemctl restart mqbridge"),
    (&["log", "logs"], "journalctl -u mqbridge"),
];

pub(super) fn in_groups(program: Command) -> Command {
    let (styles, mut list) = (program.get_styles(), String::new());
    let (header, literal) = (styles.get_header(), styles.get_literal());
    // Writing to a string can't fail.
    for (title, names) in GROUPS {
        let _ = writeln!(list, "\n{header}{title}:{header:#}");
        for command in names.iter().filter_map(|name| program.find_subcommand(name)) {
            let about = command.get_about().map_or_default(ToString::to_string);
            let _ = writeln!(list, "  {literal}{:<11}{literal:#}  {about}", command.get_name());
        }
    }
    let template = format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n{list}  {literal}help{literal:#}         Show the help of a command\n\n\
         {header}Options:{header:#}\n{{options}}\n\n{}",
        after_help(&program)
    );
    let position = |name: &str| GROUPS.iter().flat_map(|(_, names)| *names).position(|listed| *listed == name);
    program.help_template(template).mut_subcommands(|command| {
        let position = position(command.get_name());
        with_examples(command).display_order(position.unwrap_or(usize::MAX))
    })
}

/// Puts the examples into the template, whose text clap never wraps. It would wrap `{after-help}` without a backslash,
/// and a pasted command would then run without its last options.
fn with_examples(command: Command) -> Command {
    let template =
        format!("{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{{all-args}}\n\n{}", after_help(&command));
    command.help_template(template).mut_subcommands(with_examples)
}

/// Returns the text after the options. Each indented line of it is one example.
fn after_help(command: &Command) -> String {
    let text = command.get_after_help().map_or_default(ToString::to_string);
    let lines = text.lines().map(|line| if line.starts_with("  ") { continued(line, 80) } else { line.to_owned() });
    lines.collect::<Vec<_>>().join("\n")
}

/// Breaks a shell command into lines of `width` columns with backslashes, before unquoted options and operators.
pub(super) fn continued(example: &str, width: usize) -> String {
    if example.len() <= width {
        return example.to_owned();
    }
    let mut quote = None;
    let mut parts: Vec<String> = Vec::new();
    for word in example.split_inclusive(' ') {
        match parts.last_mut() {
            Some(part) if quote.is_some() || !word.starts_with(['-', '|', '&', '>']) => part.push_str(word),
            _ => parts.push(word.to_owned()),
        }
        for mark in word.matches(['\'', '"']) {
            quote = if quote == Some(mark) { None } else { quote.or(Some(mark)) };
        }
    }
    let mut text = String::new();
    for part in parts {
        if text.lines().next_back().is_some_and(|line| line.len() + part.len() >= width) {
            text.push_str("\\\n    ");
        }
        text.push_str(&part);
    }
    text
}

/// Says what the user meant if `word`, the first argument, is no command. clap compares only the spelling.
pub(super) fn suggest(error: &mut clap::Error, program: &Command, word: &str) {
    let tip = |text: String| ContextValue::StyledStrs(vec![text.into()]);
    if ["-c", "--config"].contains(&word) {
        error.insert(ContextKind::Suggested, tip(format!("the command comes first: 'mqbridge COMMAND {word} FILE'")));
    }
    if !matches!(error.get(ContextKind::InvalidSubcommand), Some(ContextValue::String(invalid)) if invalid == word) {
        return;
    }
    let usual = USUAL_WORDS.iter().filter(|(words, _)| words.contains(&word)).map(|(_, meant)| format!("'{meant}'"));
    let parents = program.get_subcommands().filter(|parent| parent.find_subcommand(word).is_some());
    let nested = parents.map(|parent| format!("'mqbridge {} {word}'", parent.get_name()));
    let meant: Vec<_> = usual.chain(nested).collect();
    if !meant.is_empty() {
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, tip(format!("did you mean {}?", meant.join(" or "))));
    }
}

#[cfg(test)]
mod tests {
    use crate::commands::Cli;

    #[test]
    fn the_help_lists_every_command_once_and_the_daily_ones_first() {
        let mut program = Cli::definition();
        let help = program.render_help().to_string();
        for command in program.get_subcommands() {
            assert_eq!(help.matches(&format!("\n  {} ", command.get_name())).count(), 1, "{command}:\n{help}");
        }
        assert!(help.contains("<COMMAND>\n\nEvery day:\n  status "), "{help}");
        assert!(help.lines().all(|line| line.chars().count() <= 100), "{help}");
    }
}
