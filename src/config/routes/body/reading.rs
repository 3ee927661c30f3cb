//! How a route from MSMQ converts bodies.

use std::sync::Arc;

use msmq_bodies::{JsonShape, OutputFormat, ReadOptions, Schema};

use super::{BodyConversion, BodyPolicy, read, read_code_page, read_lists, require_form, schema};
use crate::config::reading::raw::Section;
use crate::config::routes::route::SecurityMode;

const FORMS: [(&str, Option<OutputFormat>); 3] =
    [("as-is", None), ("text", Some(OutputFormat::Text)), ("json", Some(OutputFormat::Json))];

/// `to.body`, and the keys that refine it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BodyReading {
    /// `None` if bodies are not converted, as on every transparent route.
    pub(crate) conversion: Option<BodyConversion<OutputFormat>>,
    pub(crate) options: Arc<ReadOptions>,
    pub(crate) schema: Option<Schema>,
}

impl BodyReading {
    /// Reads all keys for bodies.
    pub(in crate::config) fn read(to: &Section<'_>, mode: SecurityMode) -> Self {
        let BodyConversion { form, policy } = read(to, &FORMS, mode);
        let shape = to.choice("shape", &[("literal", JsonShape::Literal), ("stable", JsonShape::Stable)]);
        let shape = shape.map_or_default(|shape| shape.value);
        let options = ReadOptions { shape, lists: read_lists(to), code_page: read_code_page(to) };
        let is_json = form == Some(OutputFormat::Json);
        require_form(to, "shape", is_json || options.shape == JsonShape::Literal, "\"json\"");
        require_form(to, "lists", is_json || options.lists.is_empty(), "\"json\"");
        let schema = schema::read(to, is_json, "\"json\"", &["shape", "lists"]);
        Self { conversion: form.map(|form| BodyConversion { form, policy }), options: Arc::new(options), schema }
    }

    /// Describes a conversion with these settings.
    pub(crate) fn describe(&self, conversion: BodyConversion<OutputFormat>) -> String {
        let form = match conversion.form {
            OutputFormat::Text => "text in UTF-8",
            OutputFormat::Json if let Some(schema) = &self.schema => &format!("JSON by {}", schema::describe(schema)),
            OutputFormat::Json if self.options.shape == JsonShape::Stable => "JSON of a stable shape",
            OutputFormat::Json => "JSON",
        };
        let lists = if self.options.lists.is_empty() { "" } else { ", with arrays for to.lists" };
        let code_page = self.options.code_page.map_or_default(|page| format!("; 8-bit text is read as {page}"));
        let others = match conversion.policy {
            BodyPolicy::Pass => "pass unchanged, with the header msmq-body-unread",
            BodyPolicy::SetAside => "fail, and go to on_failure.refused",
        };
        format!("bodies become {form} (to.body){lists}{code_page}; unreadable ones {others}")
    }
}
