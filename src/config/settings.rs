//! The complete configuration. The fields of [`Config`] are public and therefore fixed; new keys go into [`Options`].

use std::collections::BTreeMap;
use std::ops::Deref;
use std::path::Path;

use super::addresses::Addresses;
use super::connector::ExposedBroker;
use super::connector::amqp10::options::ConnectorOptions;
use super::log_options::LogOptions;
use super::machines::PullSource;
use super::replies::ReplyOptions;
use super::{
    Acknowledge, AmqpProperties, BodyReading, BodyWriting, Config, ForeignComputers, ManagementConfig, PriorityRule,
    Problem, Problems, Route, Severity, SigningOptions,
};
use crate::security::KnownKeyForms;

/// A valid configuration: a [`Config`], to which it dereferences, and its [`Options`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    pub(crate) config: Config,
    pub(crate) options: Options,
}

/// The settings that [`Config`] has no field for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    pub(super) routes: BTreeMap<String, RouteOptions>,
    pub(super) return_routes: BTreeMap<String, ReturnOptions>,
    pub(super) connectors: BTreeMap<String, ConnectorOptions>,
    /// The management APIs, by the name of their connector.
    pub(crate) management: BTreeMap<String, ManagementConfig>,
    /// `[addresses]`.
    pub(crate) addresses: Addresses,
    pub(crate) foreign: ForeignComputers,
    /// `[store] refused_quota`, if it is set.
    pub(crate) refused_quota: Option<u64>,
    /// `[key_cache] memory`, unless it has its default.
    pub(crate) key_cache_memory: Option<u64>,
    pub(crate) log: LogOptions,
}

/// Options of a route from MSMQ.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is a key of the configuration")]
pub(crate) struct RouteOptions {
    /// `on_failure.unroutable = "drop"`. Read it through [`Route::unroutable_policy`].
    pub(super) drop_unroutable: bool,
    /// `to.transactional_order`: transactional messages keep their order after a negative confirm.
    pub(crate) transactional_order: bool,
    /// `declare = true`: the route creates its missing exchanges and queues in the broker.
    pub(crate) declare: bool,
    /// `to.translate_addresses`: endpoint addresses in a framework's headers are rewritten for the broker.
    pub(crate) translate_addresses: bool,
    pub(crate) body: BodyReading,
    /// `from.key_salt` and `from.rc2_effective_bits`.
    pub(crate) key_forms: KnownKeyForms,
    /// `from.machine`: the route pulls from a queue on Windows.
    pub(crate) pull: Option<PullSource>,
    pub(crate) properties: AmqpProperties,
    pub(crate) priority: Option<PriorityRule>,
    /// Present if the route may not publish a decrypted body.
    pub(crate) exposed_broker: Option<ExposedBroker>,
}

/// Options of a route to MSMQ.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is a key of the configuration")]
pub(crate) struct ReturnOptions {
    /// `from.acknowledge`: `Safe` or `Confirmed`.
    pub(crate) acknowledge: Acknowledge,
    /// `to.message_id = "keep"`.
    pub(crate) keep_message_id: bool,
    /// A message that expires on the bridge becomes a dead letter. Cleared by `to.dead_letter = false`.
    pub(crate) keep_expired: bool,
    /// `declare = true`: the route creates its missing queue in the broker.
    pub(crate) declare: bool,
    /// `to.translate_addresses`: endpoint addresses in a framework's headers are rewritten for MSMQ.
    pub(crate) translate_addresses: bool,
    pub(crate) replies: ReplyOptions,
    pub(crate) body: BodyWriting,
    /// `from.ledger`: the name of the stream that the bridges of this route share.
    pub(crate) ledger: Option<String>,
    /// `shared = true`. Read it through [`Self::expects_other_bridges`].
    pub(super) is_shared: bool,
    pub(crate) signing: SigningOptions,
    /// `security.keep_destination`: a signed message keeps the machine name that its sender wrote.
    pub(crate) keep_destination: bool,
    /// `security.encrypt = "none"`: a body that was once encrypted may be sent as plaintext.
    pub(crate) permits_plaintext: bool,
    /// A message whose signature the route may have invalidated is copied to the journal. Cleared by `to.journal = false`.
    pub(crate) journals_at_risk: bool,
    /// `to.label`.
    pub(crate) label: Option<String>,
    pub(crate) priority: Option<PriorityRule>,
}

impl Settings {
    /// Reads the main file and the route files beside it.
    ///
    /// Relative paths in them start at the directory of the main file. `environment` gives the values for `${NAME}`.
    ///
    /// # Errors
    /// All errors and warnings.
    pub fn load(path: &Path, environment: impl Fn(&str) -> Option<String>) -> Result<Self, Problems> {
        super::read_files(path, &environment)
    }

    /// Splits the settings for [`crate::bridge::Bridge::start_with`] and [`crate::bridge::Reloader::plan_with`].
    pub fn split(self) -> (Config, Options) {
        (self.config, self.options)
    }

    /// For entry points that return a bare [`Config`]. Fails if a key of the files would lose its effect.
    pub(crate) fn into_config(self) -> Result<Config, Problems> {
        let Self { mut config, options } = self;
        // Destructure fully, so that a new option must be checked here.
        let Options {
            routes,
            return_routes,
            connectors,
            management,
            addresses,
            foreign,
            refused_quota,
            key_cache_memory,
            log,
        } = &options;
        let from_msmq = routes.iter().map(|(route, options)| (route, options.changed_keys()));
        let to_msmq = return_routes.iter().map(|(route, options)| (route, options.changed_keys()));
        let levels = log.routes.keys().map(|route| (route, vec!["log_level"]));
        let of_routes = from_msmq.chain(to_msmq).chain(levels).map(|(route, keys)| (config.route_file(route), keys));
        let main_file = config.source_files.first().cloned().unwrap_or_default();
        let keys = [
            ("addresses", !addresses.is_empty()),
            ("foreign_computers", foreign.iter().next().is_some()),
            ("store.refused_quota", refused_quota.is_some()),
            ("key_cache.memory", key_cache_memory.is_some()),
        ];
        let of_process = (main_file, selected(&[&keys[..], &log.changed_keys()].concat()));
        let problem = |file: &Path, key: String| Problem {
            severity: Severity::Error,
            file: file.to_owned(),
            line: None,
            key: Some(key),
            text: "this program can't apply the value; it must read its files with config::Settings::load".to_owned(),
        };
        let mut lost = Vec::new();
        for (name, connector) in connectors {
            let keys = connector.changed_keys().into_iter();
            lost.extend(keys.map(|key| problem(&of_process.0, format!("connectors.{name}.{key}"))));
        }
        lost.extend(management.keys().map(|name| problem(&of_process.0, format!("connectors.{name}.management"))));
        for (file, keys) in of_routes.chain([of_process]) {
            lost.extend(keys.into_iter().map(|key| problem(&file, key.to_owned())));
        }
        if lost.is_empty() {
            config.warnings.extend(options.undeclared(&config));
            return Ok(config);
        }
        Err(Problems::sorted(lost, &config.source_files))
    }
}

impl From<Config> for Settings {
    fn from(config: Config) -> Self {
        Self { config, options: Options::default() }
    }
}

impl Deref for Settings {
    type Target = Config;

    fn deref(&self) -> &Config {
        &self.config
    }
}

impl Options {
    /// Warns that `declare` has no effect. This is not an error, because files from `route import` have always loaded;
    /// the route waits for its exchange or queue and loses nothing.
    fn undeclared(&self, config: &Config) -> Vec<Problem> {
        let from_msmq = self.routes.iter().filter(|(_, options)| options.declare).map(|(route, _)| route);
        let to_msmq = self.return_routes.iter().filter(|(_, options)| options.declare).map(|(route, _)| route);
        let warning = |route: &String| Problem {
            severity: Severity::Warning,
            file: config.route_file(route),
            line: None,
            key: Some("declare".to_owned()),
            text: "this program creates nothing in the broker; it must read its files with config::Settings::load"
                .to_owned(),
        };
        from_msmq.chain(to_msmq).map(warning).collect()
    }

    /// Returns the size limit of each queue for refused messages. 0 means that none are kept.
    pub(crate) fn refused_quota(&self, store_quota: u64) -> u64 {
        self.refused_quota.unwrap_or((store_quota / 10).min(1 << 30))
    }

    pub(crate) fn connector(&self, name: &str) -> ConnectorOptions {
        self.connectors.get(name).cloned().unwrap_or_default()
    }

    pub(crate) fn route(&self, name: &str) -> RouteOptions {
        self.routes.get(name).cloned().unwrap_or_default()
    }

    /// Returns the source of a pulling route.
    pub(crate) fn pull(&self, route: &str) -> Option<&PullSource> {
        self.routes.get(route)?.pull.as_ref()
    }

    /// Returns the pulling routes by name.
    pub(crate) fn pulling_routes(&self) -> impl Iterator<Item = (&str, &PullSource)> {
        self.routes.iter().filter_map(|(name, options)| Some((name.as_str(), options.pull.as_ref()?)))
    }

    /// Returns a route's queue as operators name it: `private$\orders`, `warehouse\private$\orders` on a foreign
    /// computer, or `pull:win01\private$\orders`.
    pub(crate) fn queue_name(&self, route: &Route) -> String {
        self.pull(&route.name).map_or_else(|| self.foreign.queue_name(route), PullSource::queue_name)
    }

    /// Returns the machine that senders address for a route's queue; `own` is the bridge's name.
    pub(crate) fn machine_of<'a>(&'a self, route: &str, own: &'a str) -> &'a str {
        self.pull(route).map_or_else(|| self.foreign.machine_of(route, own), |source| &source.queue.address)
    }

    /// Returns the name of a route's shared ledger.
    pub(crate) fn ledger(&self, route: &str) -> Option<&str> {
        self.return_routes.get(route)?.ledger.as_deref()
    }

    pub(crate) fn return_route(&self, name: &str) -> ReturnOptions {
        self.return_routes.get(name).cloned().unwrap_or_default()
    }
}

impl Default for RouteOptions {
    fn default() -> Self {
        Self {
            drop_unroutable: false,
            transactional_order: true,
            declare: false,
            translate_addresses: false,
            body: BodyReading::default(),
            key_forms: KnownKeyForms::default(),
            pull: None,
            properties: AmqpProperties::default(),
            priority: None,
            exposed_broker: None,
        }
    }
}

impl RouteOptions {
    /// Returns the keys that differ from the default.
    fn changed_keys(&self) -> Vec<&'static str> {
        let Self {
            drop_unroutable,
            transactional_order,
            declare: _,
            translate_addresses,
            ref body,
            key_forms,
            ref pull,
            ref properties,
            ref priority,
            exposed_broker: _,
        } = *self;
        let own = [
            ("on_failure.unroutable", drop_unroutable),
            ("from.key_salt", key_forms.of_40_bits.is_some()),
            ("from.rc2_effective_bits", key_forms.of_128_bits.is_some()),
            ("to.priority", priority.is_some()),
            ("to.transactional_order", !transactional_order),
            ("to.translate_addresses", translate_addresses),
        ];
        selected(
            &[&own[..], &body.changed_keys(), &properties.changed_keys(), &[("from.machine", pull.is_some())]].concat(),
        )
    }
}

impl Default for ReturnOptions {
    fn default() -> Self {
        Self {
            acknowledge: Acknowledge::Safe,
            keep_message_id: true,
            keep_expired: false,
            declare: false,
            translate_addresses: false,
            replies: ReplyOptions::default(),
            body: BodyWriting::default(),
            ledger: None,
            is_shared: false,
            signing: SigningOptions::default(),
            keep_destination: false,
            permits_plaintext: false,
            journals_at_risk: true,
            label: None,
            priority: None,
        }
    }
}

impl ReturnOptions {
    /// Returns whether the route's file says that other bridges may consume its queue.
    pub(crate) const fn expects_other_bridges(&self) -> bool {
        self.is_shared || self.ledger.is_some()
    }

    /// Returns the keys that differ from the default.
    fn changed_keys(&self) -> Vec<&'static str> {
        // `keep_expired` follows from an absent key, and such files have always loaded.
        let Self {
            acknowledge,
            keep_message_id,
            keep_expired: _,
            declare: _,
            translate_addresses,
            ref replies,
            ref body,
            ref ledger,
            is_shared,
            signing,
            keep_destination,
            permits_plaintext,
            journals_at_risk: _,
            ref label,
            ref priority,
        } = *self;
        let is_safe = acknowledge == Acknowledge::Safe;
        let own = [
            ("shared", is_shared),
            ("from.acknowledge", !is_safe && !is_shared),
            ("from.ledger", ledger.is_some() && !is_shared),
            ("security.keep_destination", keep_destination),
            ("security.encrypt", permits_plaintext),
            ("to.label", label.is_some()),
            ("to.priority", priority.is_some()),
            ("to.message_id", is_safe && !keep_message_id),
            ("to.translate_addresses", translate_addresses),
        ];
        selected(&[&own[..], &replies.changed_keys(), &body.changed_keys(), &signing.changed_keys()].concat())
    }
}

pub(super) fn selected(keys: &[(&'static str, bool)]) -> Vec<&'static str> {
    keys.iter().filter_map(|(key, is_selected)| is_selected.then_some(*key)).collect()
}
