//! How a route from MSMQ converts bodies.

use std::sync::Arc;

use msmq_bodies::{JsonShape, OutputFormat, ReadOptions, Schema};

use super::{BodyConversion, BodyPolicy, read, read_code_page, read_lists, require_form, schema};
use crate::config::raw::Section;
use crate::config::route::SecurityMode;

const FORMS: [(&str, Option<OutputFormat>); 3] =
    [("as-is", None), ("text", Some(OutputFormat::Text)), ("json", Some(OutputFormat::Json))];

/// `to.schema`, `to.shape`, `to.lists` and `to.code_page`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BodyReading {
    pub(crate) options: Arc<ReadOptions>,
    pub(crate) schema: Option<Schema>,
}

impl BodyReading {
    /// Reads all keys for bodies. The conversion is `None` if bodies are not converted.
    pub(in crate::config) fn read(
        to: &Section<'_>,
        mode: SecurityMode,
    ) -> (Option<BodyConversion<OutputFormat>>, Self) {
        let BodyConversion { form, policy } = read(to, &FORMS, mode);
        let mut options = ReadOptions::default();
        let shape = to.choice("shape", &[("literal", JsonShape::Literal), ("stable", JsonShape::Stable)]);
        options.shape = shape.map_or_default(|shape| shape.value);
        (options.lists, options.code_page) = (read_lists(to), read_code_page(to));
        let is_json = form == Some(OutputFormat::Json);
        require_form(to, "shape", is_json || options.shape == JsonShape::Literal, "\"json\"");
        require_form(to, "lists", is_json || options.lists.is_empty(), "\"json\"");
        let schema = schema::read(to, is_json, "\"json\"", &["shape", "lists"]);
        (form.map(|form| BodyConversion { form, policy }), Self { options: Arc::new(options), schema })
    }

    /// Returns each key, and whether it differs from the default.
    pub(in crate::config) fn changed_keys(&self) -> [(&'static str, bool); 4] {
        [
            ("to.schema", self.schema.is_some()),
            ("to.shape", self.options.shape != JsonShape::Literal),
            ("to.lists", !self.options.lists.is_empty()),
            ("to.code_page", self.options.code_page.is_some()),
        ]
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
