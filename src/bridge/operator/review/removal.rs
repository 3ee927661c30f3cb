//! The commands with which an operator removes a queue or binding from RabbitMQ.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::config::{ManagementConfig, UriSource};
use crate::text::shell_quoted;

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

pub(super) struct RemovalCommands {
    api: String,
    pub(super) virtual_host: String,
}

impl RemovalCommands {
    /// Returns `None` if the connector's file of URIs can't be read.
    pub(super) fn new(uris: &UriSource, management: Option<&ManagementConfig>) -> Option<Self> {
        let uri = uris.brokers().ok()?.into_iter().next()?;
        let usual_api = format!("http://{}:15672", uri.endpoint().rsplit_once(':')?.0);
        Some(Self {
            api: management.map_or(usual_api, |management| management.url.to_string()),
            virtual_host: if uri.virtual_host().is_empty() { "/" } else { uri.virtual_host() }.to_owned(),
        })
    }

    pub(super) fn delete_queue(&self, queue: &str) -> String {
        format!("rabbitmqctl delete_queue -p {} -- {}", shell_quoted(&self.virtual_host), shell_quoted(queue))
    }

    /// `rabbitmqctl` has no command for this.
    pub(super) fn unbind(&self, exchange: &str, key: &str, queue: &str) -> String {
        // The API names a binding by its encoded key, or by a tilde if that is empty.
        let binding = if key.is_empty() { "~".to_owned() } else { encoded(key) };
        let [host, exchange, queue, binding] = [&self.virtual_host, exchange, queue, &binding].map(encoded);
        let url = format!("{}/api/bindings/{host}/e/{exchange}/q/{queue}/{binding}", self.api);
        format!("curl -f -u ADMINISTRATOR -X DELETE {}", shell_quoted(&url))
    }
}

fn encoded(part: &str) -> String {
    utf8_percent_encode(part, RESERVED).collect()
}
