//! `mqbridge new`.

mod templates;

use std::fmt::Write as _;
use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser};
use connector_api::BrokerUri;
use connector_management::{ApiUrl, UrlError};
use serde_json::json;
use toml_edit::{Array, DocumentMut, Item, Table, TableLike};

use self::templates::Template;
use super::config_file::{FILE_NAME, is_same_file};
use super::context::{CommandContext, Exit, report_failure};
use super::output::CommandOutput;
use crate::config::reading::connection_string::{self, is_connection_string};
use crate::config::reading::public_file;
use crate::text::{Escaped, shell_quoted};

const MSMQ_PORT: u16 = 1801;

/// Arguments of `new`.
#[derive(Args, Debug)]
pub struct NewArgs {
    /// The folder for the files. It is created if it is missing
    #[arg(value_name = "DIR", default_value = ".")]
    folder: PathBuf,
    /// The example to begin with
    #[arg(long, value_name = "NAME", default_value = "starter", value_parser = template_names())]
    template: String,
    /// The URI of the broker, instead of the template's
    #[arg(long, value_name = "URI")]
    broker: Option<String>,
    /// The URL of RabbitMQ's management API. With it, the bridge warns of policies that lose messages, and forwards
    /// transactional messages at full speed
    #[arg(long, value_name = "URL")]
    management: Option<String>,
    /// The address and port for MSMQ senders, instead of the template's
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<SocketAddr>,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

fn template_names() -> PossibleValuesParser {
    let value = |template: Template| PossibleValue::new(template.name).help(template.description());
    PossibleValuesParser::new(Template::all().map(value))
}

#[derive(Debug, thiserror::Error)]
enum NewError {
    #[error("--broker is not a valid broker URI: {0}")]
    Uri(String),
    #[error("--management is not valid: {0}")]
    Management(#[from] UrlError),
    #[error("--management is for RabbitMQ, and this template has another broker")]
    NotRabbitMq,
    #[error("the template has several brokers; leave out --broker and --management, and edit {FILE_NAME}")]
    SeveralBrokers,
    #[error("the template's {FILE_NAME} can't be adapted; this is a defect, please report it")]
    Template,
    #[error("nothing was written, because these exist already: {0}; name another folder, as in: mqbridge new first")]
    Exists(String),
    #[error("{} can't be written: {}", Escaped(&.0.to_string_lossy()), .1)]
    Write(PathBuf, io::Error),
}

struct NewFile {
    path: PathBuf,
    text: String,
    has_password: bool,
}

pub(super) fn run(args: &NewArgs, context: &mut CommandContext<'_>) -> Exit {
    let Some(template) = Template::all().find(|template| template.name == args.template) else { return Exit::Usage };
    let files = match prepare(template, args).and_then(|files| write_all(&files).map(|()| files)) {
        Ok(files) => files,
        Err(
            error @ (NewError::Uri(_) | NewError::Management(_) | NewError::NotRabbitMq | NewError::SeveralBrokers),
        ) => {
            report_failure(context, &error);
            return Exit::Usage;
        }
        Err(error) => return report_failure(context, &error),
    };
    let paths: Vec<_> = files.iter().map(|file| file.path.to_string_lossy()).collect();
    let steps = preamble(&args.folder) + &adapt_steps(template.next_steps(), args.listen);
    let mut text = String::new();
    for path in &paths {
        let _ = writeln!(text, "wrote {}", Escaped(path));
    }
    let commands: Vec<_> = steps.lines().filter_map(|line| line.strip_prefix("  ")).collect();
    let json = json!({ "template": template.name, "files": paths, "next": commands });
    CommandOutput::new(format!("{text}\n{steps}"), json).print(args.json, context.out);
    Exit::Done
}

fn prepare(template: Template, args: &NewArgs) -> Result<Vec<NewFile>, NewError> {
    let file = |(name, text): (&str, &str)| {
        let path = if args.folder == Path::new(".") { name.into() } else { args.folder.join(name) };
        let is_main = name == FILE_NAME;
        let text = if is_main { adapt(text, args)? } else { text.to_owned() };
        // The URI may hold a password.
        Ok(NewFile { path, text, has_password: is_main && args.broker.is_some() })
    };
    template.files().map(file).collect()
}

/// Applies `--listen`, `--broker` and `--management` to the main file, preserving its comments.
fn adapt(text: &str, args: &NewArgs) -> Result<String, NewError> {
    if args.listen.is_none() && args.broker.is_none() && args.management.is_none() {
        return Ok(text.to_owned());
    }
    // The template's advice on that section would end up inside it.
    let is_advice = |line: &&str| args.management.is_some() && line.starts_with('#') && line.contains("management");
    let text: String = text.split_inclusive('\n').filter(|line| !is_advice(line)).collect();
    let mut document: DocumentMut = text.parse().map_err(|_| NewError::Template)?;
    if let Some(listen) = args.listen {
        set_list(table(document.get_mut("queue_manager"))?, "listen", &listen.to_string());
    }
    if let Some(uri) = &args.broker {
        // The bridge replaces ${NAME} when it reads the file.
        match uri {
            _ if uri.contains("${") => {}
            _ if is_connection_string(uri) => {
                connection_string::parse(uri).map_err(|why| NewError::Uri(why.to_string()))?;
            }
            _ => drop(BrokerUri::parse(uri).map_err(NewError::Uri)?),
        }
        let connector = only_connector(&mut document)?;
        if !is_connection_string(uri) {
            connector.remove("uri_file");
            connector.remove("connection_string");
            // These keys of the template would conflict with the URI.
            if uri.contains('@') {
                connector.remove("user");
                connector.remove("password_file");
            }
            if uri.starts_with("amqp://") {
                connector.remove("tls");
            }
            set_list(connector, "uris", uri);
        } else if let Some(item) = connector.get_mut("connection_string") {
            *item = toml_edit::value(uri);
        } else {
            return Err(NewError::Uri("a connection string needs --template service-bus".to_owned()));
        }
    }
    if let Some(url) = &args.management {
        if args.template == "service-bus" {
            return Err(NewError::NotRabbitMq);
        }
        let url = toml_edit::value(url.parse::<ApiUrl>()?.to_string());
        only_connector(&mut document)?.insert("management", Item::Table(Table::from_iter([("url", url)])));
    }
    Ok(document.to_string())
}

fn only_connector(document: &mut DocumentMut) -> Result<&mut dyn TableLike, NewError> {
    let mut connectors = table(document.get_mut("connectors"))?.iter_mut().map(|(_, connector)| connector);
    let connector = table(connectors.next())?;
    if connectors.next().is_some() { Err(NewError::SeveralBrokers) } else { Ok(connector) }
}

fn table(item: Option<&mut Item>) -> Result<&mut dyn TableLike, NewError> {
    item.and_then(Item::as_table_like_mut).ok_or(NewError::Template)
}

fn set_list(table: &mut dyn TableLike, key: &str, text: &str) {
    *table.entry(key).or_insert(Item::None) = toml_edit::value(Array::from_iter([text]));
}

/// Writes all files or none.
fn write_all(files: &[NewFile]) -> Result<(), NewError> {
    let existing = files.iter().filter(|file| file.path.symlink_metadata().is_ok());
    let existing: Vec<_> = existing.map(|file| Escaped(&file.path.to_string_lossy()).to_string()).collect();
    if !existing.is_empty() {
        return Err(NewError::Exists(existing.join(", ")));
    }
    let mut created = Vec::new();
    for file in files {
        if let Err(error) = write(file, &mut created) {
            for path in created {
                // Report the first error. The next attempt lists any file that could not be removed.
                let _ = fs::remove_file(path);
            }
            return Err(NewError::Write(file.path.clone(), error));
        }
    }
    Ok(())
}

fn write<'a>(file: &'a NewFile, created: &mut Vec<&'a Path>) -> io::Result<()> {
    if let Some(folder) = file.path.parent() {
        public_file::create_folder(folder).map_err(|error| match error.kind() {
            ErrorKind::AlreadyExists => ErrorKind::NotADirectory.into(),
            _ => error,
        })?;
    }
    if !file.has_password {
        return public_file::create(&file.path, file.text.as_bytes()).map(|()| created.push(&file.path));
    }
    let mut handle = OpenOptions::new().write(true).create_new(true).mode(0o640).open(&file.path)?;
    created.push(&file.path);
    handle.write_all(file.text.as_bytes())
}

/// Returns the step that leads into the new folder, where the other steps find its file.
fn preamble(folder: &Path) -> String {
    if is_same_file(folder, Path::new(".")) {
        return String::new();
    }
    let dot = if folder.to_string_lossy().starts_with('-') { "./" } else { "" };
    format!("In each terminal:\n  cd {dot}{}\n", Escaped(&shell_quoted(&folder.to_string_lossy())))
}

/// Points each `mqbridge send` at the address of `--listen`.
fn adapt_steps(steps: &str, listen: Option<SocketAddr>) -> String {
    let mut send = "mqbridge send".to_owned();
    if let Some(ip) = listen.map(|listen| listen.ip()).filter(|ip| !ip.is_unspecified() && *ip != Ipv4Addr::LOCALHOST) {
        let _ = write!(send, " --host {ip}");
    }
    if let Some(port) = listen.map(|listen| listen.port()).filter(|port| *port != MSMQ_PORT) {
        let _ = write!(send, " --port {port}");
    }
    steps.replace("  mqbridge send", &format!("  {send}"))
}
