//! Every `mqbridge` command in the documentation is valid.

use std::path::Path;

use mqbridge::internals::commands::Cli;
use test_support::pages::{self, MarkdownPage};
use test_support::shell;

#[test]
fn every_command_in_a_block_is_one_that_the_bridge_understands() {
    let mut wrong = Vec::new();
    let mut parsed = 0;
    for page in pages::all() {
        for block in page.blocks.iter().filter(|block| matches!(block.language.as_str(), "" | "sh" | "console")) {
            let (usage, typed): (Vec<&str>, Vec<&str>) = block.text.lines().partition(|line| is_usage(line));
            for line in usage {
                if let Some(arguments) = line.trim().strip_prefix("mqbridge ")
                    && let Err(why) = exists(arguments)
                {
                    wrong.push(format!("{}:{}: {line}: {why}", page.name(), block.line));
                }
            }
            for words in shell::commands(&(typed.join("\n") + "\n")).into_iter().filter_map(of_the_bridge) {
                parsed += 1;
                if let Err(error) = Cli::definition().try_get_matches_from(&words)
                    && error.use_stderr()
                {
                    wrong.push(format!("{}:{}: {}\n{error}", page.name(), block.line, words.join(" ")));
                }
            }
        }
    }
    assert!(parsed > 50, "only {parsed} commands were found");
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn the_help_the_readme_and_getting_started_begin_with_the_same_commands() {
    let help = Cli::definition().get_after_help().unwrap().to_string();
    let in_help: Vec<_> = help.lines().filter_map(|line| line.strip_prefix("  ")).collect();
    assert!(in_help[0].starts_with("mqbridge new"), "{help}");
    for page in ["README.md", "docs/getting-started.md"] {
        let blocks = MarkdownPage::read(Path::new(page)).blocks;
        let lines = blocks.iter().filter(|block| block.language == "sh").flat_map(|block| block.text.lines());
        let first: Vec<_> = lines.skip_while(|line| !line.starts_with("mqbridge ")).take(in_help.len()).collect();
        assert_eq!(first, in_help, "{page}");
    }
}

#[test]
fn commands_that_the_text_mentions_exist_with_their_options() {
    let mut wrong = Vec::new();
    let mut found = 0;
    for page in pages::all() {
        for (line, code) in page.code_words() {
            if let Some(arguments) = code.strip_prefix("mqbridge ") {
                found += 1;
                if let Err(why) = exists(arguments) {
                    wrong.push(format!("{}:{line}: {code}: {why}", page.name()));
                }
            }
        }
    }
    assert!(found > 50, "only {found} commands were found");
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// Returns the arguments of an `mqbridge` command with placeholders resolved (`[…]` for optional parts, `N` for a
/// number), or `None` for other commands.
fn of_the_bridge(words: Vec<String>) -> Option<Vec<String>> {
    let words: Vec<String> = words.into_iter().skip_while(|word| word == "sudo" || word == "$").collect();
    if words.first().is_none_or(|word| word != "mqbridge") {
        return None;
    }
    let mut given: Vec<String> = Vec::new();
    for word in &words {
        let word = word.strip_prefix('[').unwrap_or(word);
        let word = word.strip_suffix(']').unwrap_or(word);
        let word = match word {
            "N" => "1",
            "GUID" => "c778ca24-7c5a-4060-80c0-aeee428d53ae",
            "FIELD=VALUE" => "label=invoice",
            // An ellipsis stands for further options, unless it is an option's value.
            "…" if given.last().is_none_or(|before| !before.starts_with("--")) => continue,
            word => word,
        };
        given.push(word.to_owned());
    }
    Some(given)
}

/// Returns whether the line is a clap usage line, such as `mqbridge queue peek [OPTIONS] <QUEUE>`.
fn is_usage(line: &str) -> bool {
    let described = |word: &str| {
        word == "[OPTIONS]"
            || word.strip_prefix('<').is_some_and(|rest| rest.starts_with(|letter: char| letter.is_ascii_uppercase()))
    };
    line.split_whitespace().any(described)
}

/// Checks that the subcommands and options exist. Argument values are not checked.
fn exists(arguments: &str) -> Result<(), String> {
    let mut command = Cli::definition();
    command.build();
    let mut command = &command;
    for word in arguments.split_whitespace() {
        if let Some(option) = word.strip_prefix("--") {
            let option = option.split('=').next().unwrap_or_default();
            if !command.get_arguments().any(|argument| argument.get_long() == Some(option)) {
                return Err(format!("{} has no option --{option}", command.get_name()));
            }
        } else if command.has_subcommands() && word.starts_with(|letter: char| letter.is_ascii_lowercase()) {
            command = command
                .get_subcommands()
                .find(|command| command.get_name() == word)
                .ok_or_else(|| format!("{} has no command {word}", command.get_name()))?;
        }
    }
    Ok(())
}

#[test]
fn a_line_is_split_as_a_shell_does_it() {
    let text = "a 'b c' \"d \\\"e\\\" \\f\" \\\n    g # h\ni 'x' | mqbridge decode - > out; k";
    let expected: [&[&str]; 5] =
        [&["a", "b c", "d \"e\" \\f", "g"], &["i", "x"], &["mqbridge", "decode", "-"], &[">", "out"], &["k"]];
    assert_eq!(
        shell::commands(text),
        expected.map(|words| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>())
    );
}

#[test]
fn invalid_commands_are_detected() {
    assert!(exists("queue show").is_err());
    assert!(exists("check --onlin").is_err());
    assert!(exists("queue peek QUEUE --limit 3").is_ok());
    assert!(is_usage("mqbridge queue peek [OPTIONS] <QUEUE>") && exists("queue peek [OPTIONS] <QUEUE>").is_ok());
    assert!(!is_usage("mqbridge send --body '<order/>' < FILE"));
}
