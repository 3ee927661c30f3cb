//! `to.schema`: reads a schema, with the files beside it that it may import or include.

use std::fs;
use std::path::{Path, PathBuf};

use msmq_bodies::Schema;

use super::require_form;
use crate::config::reading::file_error::why;
use crate::config::reading::files;
use crate::config::reading::files::FileUse;
use crate::config::reading::raw::Section;
use crate::text::Escaped;

const MAX_FILE_SIZE: u64 = 4 << 20;
const MAX_FOLDER_SIZE: usize = 32 << 20;
const MAX_FILES: usize = 1000;

/// Reads `to.schema`. `has_form` says whether `to.body` is `form`, and `replaced` are the keys that a schema replaces.
pub(super) fn read(to: &Section<'_>, has_form: bool, form: &str, replaced: &[&'static str]) -> Option<Schema> {
    let text = to.text("schema")?;
    require_form(to, "schema", has_form, form);
    refuse_replaced(to, replaced);
    // The files are registered below, once it is known which belong to the schema.
    let path = to.checked_path("schema", &text, FileUse::OurOwn)?.value;
    let loaded = to.schemas().borrow_mut().entry(path.clone()).or_insert_with(|| load(&path)).clone();
    let schema = to.parsed("schema", &text, |_| loaded)?.value;
    for name in schema.files() {
        let file = Path::new(&text.value).with_file_name(name);
        to.named("schema", &text.with(file.to_string_lossy().into_owned()), FileUse::Public);
    }
    Some(schema)
}

pub(super) fn refuse_replaced(section: &Section<'_>, keys: &[&'static str]) {
    for key in keys.iter().filter(|key| section.has(key)) {
        section.key_error(key, "to.schema decides the structure of the body; remove this key".to_owned());
    }
}

/// Names the classes of a schema, for `mqbridge check`.
pub(super) fn describe(schema: &Schema) -> String {
    describe_with(schema, schema.classes())
}

pub(super) fn describe_operations(schema: &Schema) -> String {
    describe_with(schema, schema.operations())
}

fn describe_with<'s>(schema: &Schema, mut names: impl Iterator<Item = &'s str>) -> String {
    const SHOWN: usize = 6;
    let shown: Vec<_> = names.by_ref().take(SHOWN).collect();
    let rest = match names.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let file = schema.files().first().map_or_default(String::as_str);
    format!("the schema {} ({}{rest})", Escaped(file), shown.join(", "))
}

fn load(path: &Path) -> Result<Schema, String> {
    let name = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let main = files::read_bytes(path, MAX_FILE_SIZE).map_err(|why| format!("{} {why}", path.display()))?;
    let mut size = main.len();
    let mut contents = vec![(name(path), main)];
    let mut unreadable = None;
    for other in beside(path)? {
        match files::read_bytes(&other, MAX_FILE_SIZE) {
            Ok(bytes) => {
                size += bytes.len();
                contents.push((name(&other), bytes));
            }
            // It matters only if the schema needs it, and then the schema is invalid.
            Err(why) => unreadable = Some(format!("; also, {} {why}", other.display())),
        }
        if size > MAX_FOLDER_SIZE || contents.len() > MAX_FILES {
            return Err(format!(
                "the folder of {} has more than {MAX_FILES} .xsd files, or more than {} MiB of them; give the schema a \
                 folder of its own",
                path.display(),
                MAX_FOLDER_SIZE >> 20
            ));
        }
    }
    Schema::parse(&contents)
        .map_err(|invalid| format!("{}{}", Escaped(&invalid.to_string()), unreadable.unwrap_or_default()))
}

/// Returns the other `.xsd` files in the folder of `path`, by name.
fn beside(path: &Path) -> Result<Vec<PathBuf>, String> {
    let folder = path.parent().filter(|folder| *folder != Path::new("")).unwrap_or(Path::new("."));
    let entries = fs::read_dir(folder).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let entries = entries.map_err(|error| format!("{} {}", folder.display(), why(&error)))?;
    let is_schema = |other: &PathBuf| other.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("xsd"));
    let mut others: Vec<_> = entries.iter().map(fs::DirEntry::path).filter(is_schema).collect();
    others.retain(|other| other.file_name() != path.file_name());
    others.sort();
    Ok(others)
}
