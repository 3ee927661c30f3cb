//! `mqbridge man`.

use std::path::{Path, PathBuf};
use std::{fs, io};

use clap::{Args, Command};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, bold, roman};

use super::Cli;
use super::context::{CommandContext, Exit, report_failure};
use super::help::continued;
use super::version::VERSION;

/// Arguments of `man`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct ManualArgs {
    /// The folder for the pages. It is created if it is missing, and existing pages are replaced
    #[arg(value_name = "DIR")]
    pub folder: PathBuf,
}

/// The manual section of the pages.
const SECTION: &str = "1";

/// Runs `mqbridge man`, which generates a manual page from each command's help.
pub(crate) fn run(args: &ManualArgs, context: &mut CommandContext<'_>) -> Exit {
    match write_pages(&args.folder) {
        Ok(files) => {
            for file in files {
                // A closed pipe is not an error.
                let _ = writeln!(context.out, "{}", file.display());
            }
            Exit::Done
        }
        Err((path, error)) => report_failure(context, &format!("{} can't be written: {error}", path.display())),
    }
}

fn write_pages(folder: &Path) -> Result<Vec<PathBuf>, (PathBuf, io::Error)> {
    fs::create_dir_all(folder).map_err(|error| (folder.to_owned(), error))?;
    let mut root = Cli::definition().disable_help_subcommand(true);
    root.build();
    let mut files = Vec::new();
    for (ancestors, command) in all(&root) {
        let file = folder.join(format!("{}.{SECTION}", page_of(command)));
        let written = page(&ancestors, command).and_then(|page| fs::write(&file, page));
        written.map_err(|error| (file.clone(), error))?;
        files.push(file);
    }
    Ok(files)
}

/// Returns every command with its ancestors, the parent last.
fn all(root: &Command) -> Vec<(Vec<&Command>, &Command)> {
    let mut found = vec![(Vec::new(), root)];
    let mut next = 0;
    while let Some((ancestors, command)) = found.get(next).cloned() {
        let family: Vec<_> = ancestors.into_iter().chain([command]).collect();
        found.extend(command.get_subcommands().map(|child| (family.clone(), child)));
        next += 1;
    }
    found
}

fn page_of(command: &Command) -> &str {
    command.get_display_name().unwrap_or_else(|| command.get_name())
}

fn page(ancestors: &[&Command], command: &Command) -> io::Result<String> {
    let man = Man::new(command.clone()).section(SECTION);
    let mut page = Vec::new();
    title(page_of(command)).to_writer(&mut page)?;
    man.render_name_section(&mut page)?;
    man.render_synopsis_section(&mut page)?;
    man.render_description_section(&mut page)?;
    if command.has_subcommands() {
        man.render_subcommands_section(&mut page)?;
    }
    man.render_options_section(&mut page)?;
    let has_config = command.get_arguments().any(|argument| argument.get_id() == "config");
    let mut rest = Roff::new();
    exit_status(&mut rest, has_config || ancestors.is_empty());
    if has_config || ancestors.is_empty() {
        files(&mut rest);
    }
    examples(&mut rest, command);
    see_also(&mut rest, ancestors, command);
    rest.to_writer(&mut page)?;
    Ok(once(&String::from_utf8_lossy(&page)))
}

/// Keeps only the first of the apostrophe definitions that each rendered section repeats.
fn once(page: &str) -> String {
    let definition = Roff::new().render();
    definition.clone() + &page.replace(&definition, "")
}

/// Returns the title line. The date is empty, so that the output is reproducible.
fn title(name: &str) -> Roff {
    let mut roff = Roff::new();
    roff.control("TH", [&*name.to_uppercase(), SECTION, "\"\"", &format!("mqbridge {VERSION}"), "mqbridge manual"]);
    roff
}

fn exit_status(roff: &mut Roff, has_config: bool) {
    let statuses =
        [("0", "Success."), ("1", "The command failed. Standard error says why."), ("2", "The command line is wrong.")];
    let of_config = ("78", "The configuration is wrong. Standard error lists all errors.");
    roff.control("SH", ["EXIT STATUS"]);
    for (status, meaning) in statuses.into_iter().chain(has_config.then_some(of_config)) {
        roff.control("TP", []).text([bold(status)]).text([roman(meaning)]);
    }
}

fn files(roff: &mut Roff) {
    let files = [
        (
            "/etc/mqbridge/mqbridge.toml",
            "The main configuration file, unless --config or the environment variable MQBRIDGE_CONFIG names another. If it does not exist, mqbridge.toml in the current folder is read.",
        ),
        (
            "/etc/mqbridge/routes/*.toml",
            "The routes, one in each file. The key routes_dir of the configuration names another folder.",
        ),
        (
            "/var/lib/mqbridge",
            "The identity, the keys, the queues and the control socket, unless queue_manager.state_dir names another folder.",
        ),
    ];
    roff.control("SH", ["FILES"]);
    for (file, meaning) in files {
        roff.control("TP", []).text([bold(file)]).text([roman(meaning)]);
    }
}

/// Writes the EXAMPLES section from the indented lines of `after_help`.
fn examples(roff: &mut Roff, command: &Command) {
    let text = command.get_after_help().map_or_default(ToString::to_string);
    let mut lines = text.lines().filter_map(|line| line.strip_prefix("  ")).peekable();
    if lines.peek().is_none() {
        return;
    }
    roff.control("SH", ["EXAMPLES"]);
    for (index, line) in lines.enumerate() {
        if index > 0 {
            roff.control("PP", []);
        }
        // man indents the text by up to 8 columns.
        roff.control("EX", []).text([roman(continued(line, 72))]).control("EE", []);
    }
}

/// Writes the SEE ALSO section: ancestors, subcommands and siblings.
fn see_also(roff: &mut Roff, ancestors: &[&Command], command: &Command) {
    let beside = ancestors.iter().skip(1).next_back().into_iter().flat_map(|parent| parent.get_subcommands());
    let related = ancestors.iter().copied().chain(command.get_subcommands()).chain(beside);
    let mut names: Vec<_> = related.map(page_of).filter(|name| *name != page_of(command)).collect();
    names.dedup();
    roff.control("SH", ["SEE ALSO"]);
    let last = names.len().saturating_sub(1);
    for (index, name) in names.into_iter().enumerate() {
        let behind = if index == last { format!("({SECTION})") } else { format!("({SECTION}),") };
        roff.text([bold(name), roman(behind)]);
    }
}
