//! The configuration reader confirms what the commented files say about each key's default.

use std::fmt::Debug;
use std::fs;
use std::path::Path;

use mqbridge::internals::directory;
use toml::{Table, Value};

use super::FILES;
use super::commented_file::CommentedFile;

/// A configuration in which most keys have an effect. Each table is a file.
const BASE: &str = r"
[main]
queue_manager.name = 'bridge01'
connectors.rabbit = { type = 'amqp091', uris = ['amqps://127.0.0.1'], management.url = 'https://127.0.0.1' }
connectors.bus = { type = 'amqp10', uris = ['amqps://127.0.0.1'] }
machines.win01 = { user = 'bridge', password_file = 'secret' }
directory.kind = 'file'
http = { listen = '127.0.0.1:9180', body_preview = true }
[pulling]
from = { machine = 'win01', queue = 'pulled' }
to = { connector = 'rabbit', exchange = 'pulled' }
[orders]
from = { queue = 'private$\orders', journal = true }
to = { connector = 'rabbit', exchange = 'orders', body = 'json' }
security.reseal_for = 'win01'
[replies]
from = { connector = 'rabbit', queue = 'replies' }
to = { queue = 'DIRECT=OS:win01\replies', body = 'xml' }
security.sign = true
[directory]
user = { sid = 'S-1-5-21-1-2-3-1104', name = 'alice' }
machine = { guid = 'c778ca24-7c5a-4060-80c0-aeee428d53ae', name = 'win01' }
queue.path = 'bridge01\orders'
";

/// The keys that need another configuration, by the starts of their paths, each with a table to put into `BASE`. The
/// first match applies.
const CONTEXTS: [(&str, &str); 17] = [
    ("main.connectors.rabbit.tls.key_file", "main.connectors.rabbit.tls = { cert_file = 'a' }"),
    ("main.connectors.rabbit.management.tls.key_file", "main.connectors.rabbit.management.tls = { cert_file = 'a' }"),
    (
        "main.connectors.rabbit.management.password",
        "main.connectors.rabbit.management = { url = 'https://a', user = 'a', password = 'a' }",
    ),
    (
        "main.connectors.rabbit.password",
        "main.connectors.rabbit = { type = 'amqp091', uris = ['amqps://a'], user = 'a', password_file = 'a' }",
    ),
    (
        "main.connectors.bus.password",
        "main.connectors.bus = { type = 'amqp10', uris = ['amqps://a'], user = 'a', password_file = 'a' }",
    ),
    (
        "main.connectors.bus.entra.token_file",
        "main.connectors.bus.entra = { method = 'workload-identity', tenant_id = 'a', client_id = 'a' }",
    ),
    ("main.connectors.bus.entra.metadata_host", "main.connectors.bus.entra = { method = 'managed-identity' }"),
    (
        "main.connectors.bus.entra.",
        "main.connectors.bus.entra = { method = 'client-secret', tenant_id = 'a', client_id = 'a', client_secret_file = 'a' }",
    ),
    ("main.machines.win01.keytab", "main.machines.win01 = { login = 'kerberos', user = 'a@b' }"),
    ("main.directory.kind main.directory.path", "main.directory = { kind = 'file' }"),
    (
        "main.directory.",
        "main.directory = { kind = 'ldap', uris = ['ldaps://a'], base_dn = 'DC=a', bind_dn = 'a', bind_password_file = 'a' }",
    ),
    ("orders.from.exclusive orders.from.prefetch", "orders.from = { machine = 'win01', queue = 'orders' }"),
    ("orders.from.guid", "orders.from = { queue = 'orders' }"),
    ("orders.to.address orders.to.group_id", "orders.to = { connector = 'bus', address = 'orders' }"),
    ("orders.on_failure.unroutable", "orders.to = { connector = 'rabbit', exchange = 'a', routing_key = '{label}' }"),
    ("replies.to.wcf.", r"replies.to = { queue = 'DIRECT=OS:win01\replies', body = 'wcf' }"),
    ("directory.queue.private_id", r"directory.queue = { path = 'bridge01\private$\orders' }"),
];

#[test]
fn leaving_out_a_key_has_the_effect_that_the_reference_states() {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("routes")).unwrap();
    let mut wrong = Vec::new();
    for ((file, _), table) in FILES.into_iter().zip(["main", "main", "orders", "replies", "directory"]) {
        for (path, key) in CommentedFile::read(file).keys() {
            let path = format!("{table}.{path}");
            let mut files: Table = BASE.parse().unwrap();
            let context = CONTEXTS.iter().find(|(starts, _)| starts.split(' ').any(|start| path.starts_with(start)));
            if let Some((path, value)) = context.and_then(|(_, line)| line.split_once(" = ")) {
                set(&mut files, path, Some(value));
            }
            let mut load_with = |value| {
                set(&mut files, &path, value);
                load(folder.path(), &files)
            };
            let without = load_with(None);
            let shown = load_with(Some(&key.value));
            let is_right = if key.default.starts_with("Required") {
                shown.is_ok() && without.as_ref().is_err_and(|problems| problems.contains("is missing"))
            } else {
                // Of a default in words, this proves only that the key is optional and that its example differs.
                without.is_ok()
                    && key.is_example == (shown != without)
                    && key.literal_default().is_none_or(|value| load_with(Some(value)) == without)
            };
            if !is_right {
                wrong.push(format!(
                    "{path}: {} (without it: {:?}; with it: {:?})",
                    key.default,
                    without.err(),
                    shown.err()
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// Sets or removes the value at a dotted path. The tables above it exist afterwards in either case.
fn set(table: &mut Table, path: &str, value: Option<&str>) {
    match (path.split_once('.'), value) {
        (Some((name, rest)), _) => {
            set(table.entry(name).or_insert_with(|| Table::new().into()).as_table_mut().unwrap(), rest, value);
        }
        (None, Some(value)) => drop(table.insert(path.to_owned(), value.parse::<Value>().unwrap())),
        (None, None) => drop(table.remove(path)),
    }
}

/// Returns all that the bridge reads from the files, except for the parts that have line numbers.
fn load(folder: &Path, files: &Table) -> Result<impl PartialEq + Debug + use<>, String> {
    for (name, table) in files {
        let text = table.as_table().unwrap().to_string();
        let (file, text) = match name.as_str() {
            "main" => ("mqbridge.toml".to_owned(), text),
            // Its sections are entries of lists, such as `[[user]]`.
            "directory" => {
                let lists = table.as_table().unwrap().iter().map(|(name, it)| (name.clone(), vec![it.clone()].into()));
                ("directory.toml".to_owned(), lists.collect::<Table>().to_string())
            }
            route => (format!("routes/{route}.toml"), text),
        };
        fs::write(folder.join(file), text).unwrap();
    }
    let environment = |name: &str| name.ends_with("_PASSWORD").then(|| "secret".to_owned());
    let mut config =
        mqbridge::internals::config::load(&folder.join("mqbridge.toml"), environment).map_err(|why| why.to_string())?;
    let (entries, _) =
        directory::file::read(&folder.join("directory.toml"), &environment).map_err(|why| why.to_string())?;
    let entries = (entries.users().to_vec(), entries.machines().to_vec(), entries.queues().to_vec());
    (config.warnings, config.named_files) = Default::default();
    Ok((config, entries))
}
