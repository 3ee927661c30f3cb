//! The keys of AMQP 1.0 connectors.

use mqbridge::internals::config::Config;

use super::{ConfigFiles, MAIN, ROUTE};

pub(super) const URIS: &str = "uris = ['amqps://bus.example']";

/// Returns a configuration whose connector `bus` has these `keys`.
pub(super) fn with_connector(keys: &str) -> ConfigFiles {
    ConfigFiles::new(&format!("{MAIN}[connectors.bus]\ntype = 'amqp10'\n{keys}\n")).with("routes/orders.toml", ROUTE)
}

impl ConfigFiles {
    pub(super) fn settings(&self) -> Result<Config, String> {
        let environment = |name: &str| self.environment.get(name).map(|value| (*value).to_owned());
        mqbridge::internals::config::load(&self.dir.path().join("mqbridge.toml"), environment)
            .map_err(|problems| problems.to_string())
    }

    /// Returns the problems, including those of the files that are referred to, and the summary if there is one.
    pub(super) fn checked(&self) -> String {
        self.settings().map_or_else(|problems| problems, |it| format!("{}\n{}", it.inspect(), it.summary()))
    }
}

#[test]
fn the_dialect_and_the_jms_options_are_checked_and_shown() {
    for (line, expected) in [
        ("dialect = 'auto'", "heartbeat 20s\nconnector rabbit"),
        ("dialect = 'service-bus'", "speaks the dialect \"service-bus\""),
        ("dialect = 'servicebus'", "did you mean \"service-bus\"?"),
        ("jms_property_names = true", "names that JMS allows"),
        ("jms_text_messages = true", "TextMessage"),
        ("backout_queue = 'APP.BOQ'", "failed messages of IBM MQ to APP.BOQ"),
        ("backout_queue = 'APP BOQ'", "1 to 48 letters"),
    ] {
        let shown = with_connector(&format!("{URIS}\n{line}")).checked();
        assert!(shown.contains(expected), "{line}\n{shown}");
    }
}
