//! Lists the commands in groups in `mqbridge --help`. clap has no headings for subcommands.

use std::fmt::Write as _;

use clap::Command;

/// The daily commands come first.
const GROUPS: [(&str, &[&str]); 5] = [
    ("Every day", &["status", "queue", "tap", "check", "reload"]),
    ("Set up", &["new", "run", "route", "init", "id"]),
    ("Test", &["send", "receive", "decode"]),
    ("Security and backup", &["key", "directory", "store"]),
    ("About this program", &["version", "man", "completions"]),
];

pub(super) fn in_groups(program: Command) -> Command {
    let (styles, mut list) = (program.get_styles(), String::new());
    let (header, literal) = (styles.get_header(), styles.get_literal());
    // Writing to a string can't fail.
    for (title, names) in GROUPS {
        let _ = writeln!(list, "\n{header}{title}:{header:#}");
        for command in names.iter().filter_map(|name| program.find_subcommand(name)) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(list, "  {literal}{:<11}{literal:#}  {about}", command.get_name());
        }
    }
    let template = format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n{list}  {literal}help{literal:#}         Show the help of a command\n\n\
         {header}Options:{header:#}\n{{options}}{{after-help}}"
    );
    let position = |name: &str| GROUPS.iter().flat_map(|(_, names)| *names).position(|listed| *listed == name);
    program.help_template(template).mut_subcommands(|command| {
        let position = position(command.get_name());
        command.display_order(position.unwrap_or(usize::MAX))
    })
}

#[cfg(test)]
mod tests {
    use crate::commands::Invocation;

    #[test]
    fn the_help_lists_every_command_once_and_the_daily_ones_first() {
        let mut program = Invocation::definition();
        let help = program.render_help().to_string();
        for command in program.get_subcommands() {
            assert_eq!(help.matches(&format!("\n  {} ", command.get_name())).count(), 1, "{command}:\n{help}");
        }
        assert!(help.contains("<COMMAND>\n\nEvery day:\n  status "), "{help}");
        assert!(help.lines().all(|line| line.chars().count() <= 100), "{help}");
    }
}
