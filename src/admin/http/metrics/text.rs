//! Writes the Prometheus text exposition format.

use std::fmt::{Display, Write};

use crate::telemetry::Metric;

/// A writer for the Prometheus text format, version 0.0.4.
#[derive(Debug, Default)]
pub(super) struct PrometheusWriter(String);

/// A writer for the samples of one metric family.
pub(super) struct MetricFamily<'a> {
    text: &'a mut String,
    name: &'static str,
}

/// Names and values of labels.
pub(super) type Labels<'a> = [(&'static str, &'a str)];

impl PrometheusWriter {
    /// The `Content-Type` of the format.
    pub(super) const MEDIA_TYPE: &'static str = "text/plain; version=0.0.4; charset=utf-8";

    /// Begins a metric family: a counter if the name ends in `_total`, otherwise a gauge. Write all its samples before
    /// beginning the next.
    pub(super) fn family(&mut self, name: &'static str, help: &str) -> MetricFamily<'_> {
        self.begin(name, if name.ends_with("_total") { "counter" } else { "gauge" }, help)
    }

    /// Begins a histogram family.
    pub(super) fn histogram(&mut self, name: &'static str, help: &str) -> MetricFamily<'_> {
        self.begin(name, "histogram", help)
    }

    /// Writes a counter family with a single sample.
    pub(super) fn counter(&mut self, Metric { name, help, .. }: Metric, count: u64) {
        self.family(name, help).one(count);
    }

    fn begin(&mut self, name: &'static str, kind: &str, help: &str) -> MetricFamily<'_> {
        let help = help.replace('\\', r"\\").replace('\n', r"\n");
        put(&mut self.0, format_args!("# HELP {name} {help}\n# TYPE {name} {kind}\n"));
        MetricFamily { text: &mut self.0, name }
    }

    /// Returns the rendered text.
    pub(super) fn finish(self) -> String {
        self.0
    }
}

impl MetricFamily<'_> {
    /// Writes the family's only sample.
    pub(super) fn one(mut self, value: impl Display) {
        self.sample(&[], value);
    }

    /// Writes the family's only sample, if there is a value.
    pub(super) fn maybe(mut self, value: Option<impl Display>) {
        if let Some(value) = value {
            self.sample(&[], value);
        }
    }

    /// Writes one sample for each value of `label`.
    pub(super) fn by(
        mut self,
        label: &'static str,
        samples: impl IntoIterator<Item = (impl AsRef<str>, impl Display)>,
    ) {
        for (which, value) in samples {
            self.sample(&[(label, which.as_ref())], value);
        }
    }

    /// Writes a sample with the given labels.
    pub(super) fn sample(&mut self, labels: &Labels<'_>, value: impl Display) -> &mut Self {
        self.line("", labels, &value);
        self
    }

    /// Writes the samples of a histogram. `cumulative` has the count up to each of the `bounds`, followed by the total
    /// count.
    pub(super) fn distribution(&mut self, labels: &Labels<'_>, bounds: &[f64], cumulative: &[u64], sum: f64) {
        let bounds = bounds.iter().map(ToString::to_string).chain(["+Inf".to_owned()]);
        for (bound, count) in bounds.zip(cumulative) {
            let labels: Vec<_> = labels.iter().copied().chain([("le", bound.as_str())]).collect();
            self.line("_bucket", &labels, count);
        }
        self.line("_sum", labels, &sum);
        self.line("_count", labels, cumulative.last().unwrap_or(&0));
    }

    fn line(&mut self, suffix: &str, labels: &Labels<'_>, value: &dyn Display) {
        put(self.text, format_args!("{}{suffix}", self.name));
        for (place, (name, value)) in labels.iter().enumerate() {
            let opening = if place == 0 { '{' } else { ',' };
            put(self.text, format_args!("{opening}{name}=\"{}\"", escaped(value)));
        }
        let closing = if labels.is_empty() { "" } else { "}" };
        put(self.text, format_args!("{closing} {value}\n"));
    }
}

fn escaped(value: &str) -> String {
    value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n")
}

fn put(text: &mut String, what: std::fmt::Arguments<'_>) {
    // Writing into a string can't fail.
    let _ = text.write_fmt(what);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_follows_the_prometheus_text_format_and_escaping() {
        let mut text = PrometheusWriter::default();
        let mut family = text.family("a_total", "Of \\ and\nmore.");
        family.sample(&[], 1).sample(&[("queue", "private$\\a\"b\nc"), ("x", "")], 0.5);
        text.histogram("b_seconds", "B.").distribution(&[("r", "1")], &[0.005, 86_400.0], &[1, 1, 3], 2.25);
        let expected = r#"# HELP a_total Of \\ and\nmore.
# TYPE a_total counter
a_total 1
a_total{queue="private$\\a\"b\nc",x=""} 0.5
# HELP b_seconds B.
# TYPE b_seconds histogram
b_seconds_bucket{r="1",le="0.005"} 1
b_seconds_bucket{r="1",le="86400"} 1
b_seconds_bucket{r="1",le="+Inf"} 3
b_seconds_sum{r="1"} 2.25
b_seconds_count{r="1"} 3
"#;
        assert_eq!(text.finish(), expected);
    }
}
