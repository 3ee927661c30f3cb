//! `to.body`, `to.body_policy` and the keys that refine a conversion.

mod reading;
mod schema;
mod writing;

use msmq_bodies::{CodePage, Lists};

pub(crate) use self::reading::BodyReading;
pub(crate) use self::writing::BodyWriting;
use super::problem::{Problem, Severity};
use super::raw::Section;
use super::route::SecurityMode;
use super::{Brokers, Config, Options, ReturnRoute, Route};

/// What to do about converted bodies on a route to MSMQ that does not convert them back.
pub(crate) const CONVERTED_BODY_REMEDY: &str = "set to.body of the route to MSMQ to the format that the reader \
    expects; or, if the converting route keeps a journal, send the original messages from there with mqbridge queue move";

/// How a route converts bodies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BodyConversion<Form> {
    /// The target format (`to.body`).
    pub form: Form,
    /// What to do if conversion fails (`to.body_policy`).
    pub policy: BodyPolicy,
}

/// What happens to a message whose body can't be converted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyPolicy {
    /// Forward the message with its body unchanged.
    Pass,
    /// Treat the message as refused.
    SetAside,
}

/// Reads `to.body` and `to.body_policy`. The form is `None` if bodies are not converted. `can_fail` says that another key
/// gives the policy an effect.
fn read<Form: Copy>(
    to: &Section<'_>,
    forms: &[(&'static str, Option<Form>)],
    mode: SecurityMode,
    can_fail: bool,
) -> BodyConversion<Option<Form>> {
    let body = to.choice("body", forms);
    let policy = to.choice("body_policy", &[("pass", BodyPolicy::Pass), ("set-aside", BodyPolicy::SetAside)]);
    let form = body.as_ref().and_then(|body| body.value);
    let is_misspelled = body.is_none() && to.has("body");
    if form.is_some() && mode == SecurityMode::Transparent {
        to.key_error("body", UNCHANGED.to_owned());
    }
    if let Some(policy) = policy.as_ref().filter(|policy| policy.value == BodyPolicy::SetAside)
        && form.is_none()
        && !is_misspelled
        && !can_fail
    {
        to.warning("body_policy", policy.line, "has no effect while to.body is \"as-is\"".to_owned());
    }
    BodyConversion { form, policy: policy.map_or(BodyPolicy::Pass, |policy| policy.value) }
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

/// Returns a warning for each route to MSMQ, by name, that has no `to.body` and consumes a converting route's queue.
pub(crate) fn unrestored_bodies(config: &Config, options: &Options) -> Vec<(String, Problem)> {
    let warning = |back: &ReturnRoute| {
        let feeds_it = |route: &&Route| {
            route.to.body.is_some()
                && route.known_queue(&options.route(&route.name)).is_some_and(|queue| queue == back.from.queue)
                && Brokers::of(config).is_same(&route.to.connector, &back.from.connector)
        };
        let source = config.routes.iter().find(feeds_it)?;
        let text = format!(
            "route {} converts bodies and route {} does not convert them back, so a reader of the original format may \
             fail; {CONVERTED_BODY_REMEDY}",
            source.name, back.name
        );
        let file = config.route_file(&back.name);
        let key = Some("to.body".to_owned());
        Some((back.name.clone(), Problem { severity: Severity::Warning, file, line: None, key, text }))
    };
    let keeps_bodies = |back: &&ReturnRoute| !options.return_route(&back.name).body.converts(&back.to);
    config.return_routes.iter().filter(keeps_bodies).filter_map(warning).collect()
}
