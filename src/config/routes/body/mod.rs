//! `to.body`, `to.body_policy` and the keys that refine a conversion.

mod reading;
mod schema;
mod writing;

use msmq_bodies::{CodePage, Lists};

pub(crate) use self::reading::BodyReading;
pub(crate) use self::writing::BodyWriting;
use super::route::SecurityMode;
use crate::config::reading::raw::Section;

/// How a route converts bodies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BodyConversion<Form> {
    /// The target format (`to.body`).
    pub form: Form,
    /// What to do if conversion fails (`to.body_policy`).
    pub policy: BodyPolicy,
}

/// What happens to a message whose body can't be converted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum BodyPolicy {
    /// Forward the message with its body unchanged.
    Pass,
    /// Let the message fail, so that it can be replayed.
    #[default]
    SetAside,
}

/// Reads `to.body` and `to.body_policy`. The form is `None` if bodies are not converted.
fn read<Form: Copy>(
    to: &Section<'_>,
    forms: &[(&'static str, Option<Form>)],
    mode: SecurityMode,
) -> BodyConversion<Option<Form>> {
    let body = to.choice("body", forms);
    let policy = to.choice("body_policy", &[("pass", BodyPolicy::Pass), ("set-aside", BodyPolicy::SetAside)]);
    let form = body.as_ref().and_then(|body| body.value);
    if form.is_some() && mode == SecurityMode::Transparent {
        to.key_error("body", UNCHANGED.to_owned());
    }
    BodyConversion { form, policy: policy.map_or_default(|policy| policy.value) }
}

const UNCHANGED: &str =
    "a transparent route forwards bodies unchanged; remove this key, or write mode = \"non-transparent\"";

fn read_lists(to: &Section<'_>) -> Lists {
    let mut lists = Lists::default();
    for entry in to.texts("lists").into_iter().flatten() {
        to.parsed("lists", &entry, |entry| lists.add(entry));
    }
    lists
}

fn read_code_page(to: &Section<'_>) -> Option<CodePage> {
    let text = to.text_or_number("code_page")?;
    Some(to.parsed("code_page", &text, str::parse)?.value)
}

/// Reports `key` if it is present, although `to.body` is none of `forms`.
fn require_form(to: &Section<'_>, key: &'static str, has_form: bool, forms: &str) {
    if !has_form && to.has(key) {
        to.key_error(key, format!("needs to.body = {forms}"));
    }
}
