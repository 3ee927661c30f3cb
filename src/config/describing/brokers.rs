//! Which connectors lead to the same broker. A queue's name means the same only among those.

use std::collections::HashMap;
use std::sync::Arc;

use crate::config::validated::Config;

/// Groups the connectors that have a node and virtual host in common. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Brokers {
    /// The first connector of each connector's group.
    first: Arc<HashMap<String, String>>,
}

impl Brokers {
    /// Reads the files of URIs. A connector whose file can't be read is in a group of its own.
    pub(crate) fn of(config: &Config) -> Self {
        let (mut first, mut by_node) = (HashMap::new(), HashMap::new());
        for (name, connector) in &config.connectors {
            let uris = connector.broker.uris.brokers().unwrap_or_default();
            let nodes: Vec<_> =
                uris.iter().map(|uri| (uri.endpoint().to_lowercase(), uri.virtual_host().to_owned())).collect();
            let group: String = nodes.iter().find_map(|node| by_node.get(node)).unwrap_or(name).clone();
            by_node.extend(nodes.into_iter().map(|node| (node, group.clone())));
            first.insert(name.clone(), group);
        }
        Self { first: Arc::new(first) }
    }

    pub(crate) fn is_same(&self, one: &str, other: &str) -> bool {
        one == other || self.first.get(one).is_some_and(|group| self.first.get(other) == Some(group))
    }
}
