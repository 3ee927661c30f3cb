//! What the commands that look into queues on Windows share.

use std::path::Path;

use msmq::net::Clock;
use msmq::wire::{Guid, QueuePath};

use super::context::CommandContext;
use crate::bridge::QueueProbe;
use crate::config::main_file::machines::PullSource;
use crate::config::main_file::machines::queue::PulledQueueError;
use crate::config::reading::problem::suggestion;
use crate::config::{self, Config};
use crate::identity::Identity;
use crate::text::Quoted;

/// A pulling route, and the queue on its machine that a command looks into.
#[derive(Clone, Debug)]
pub(super) struct RemoteTarget {
    pub(super) route: String,
    pub(super) source: PullSource,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum TargetError {
    #[error("{} is not a route with from.machine{hint}", Quoted(.name))]
    NoRoute { name: String, hint: String },
    #[error("{} and --queue each name a queue; write only one of them", Quoted(.0))]
    TwoQueues(String),
    #[error(transparent)]
    Queue(#[from] PulledQueueError),
}

impl RemoteTarget {
    /// Finds a pulling route by its name, or by its queue with or without `pull:`. A suffix selects the journal or a
    /// sub-queue of that queue. `other` is any other queue of the machine.
    pub(super) fn find(config: &Config, name: &str, other: Option<&str>) -> Result<Self, TargetError> {
        let whole = name.trim();
        let with_suffix = || {
            let (name, suffix) = whole.rsplit_once(';')?;
            let target = Self::named(config, name)?;
            let queue = match &target.source.queue.queue {
                QueuePath::Private { name, .. } => format!("private$\\{name};{suffix}"),
                QueuePath::Public { name, .. } => format!("{name};{suffix}"),
                QueuePath::System(_) => format!("system$;{suffix}"),
            };
            Some(if other.is_some() {
                Err(TargetError::TwoQueues(whole.to_owned()))
            } else {
                target.with_queue(&queue)
            })
        };
        let target = Self::named(config, whole).map(Ok).or_else(with_suffix).unwrap_or_else(|| {
            let hint = suggestion(whole, config.pulling_routes().map(|(route, _)| route), "such routes are");
            Err(TargetError::NoRoute { name: whole.to_owned(), hint })
        })?;
        other.into_iter().try_fold(target, Self::with_queue)
    }

    /// Returns the section of the machine whose login the command needs. A later reading of the configuration reports
    /// its errors.
    pub(super) fn machine_in(path: &Path, name: &str, context: &CommandContext<'_>) -> Option<String> {
        let config = config::load_for(path, context.environment, &[]).ok()?;
        Some(Self::find(&config, name, None).ok()?.source.machine.name)
    }

    fn named(config: &Config, name: &str) -> Option<Self> {
        let wanted = name.to_lowercase();
        let is_it = |(route, source): &(&str, &PullSource)| {
            [(*route).to_owned(), source.queue_name(), source.origin()].iter().any(|it| it.to_lowercase() == wanted)
        };
        let (route, source) = config.pulling_routes().find(is_it)?;
        Some(Self { route: route.to_owned(), source: source.clone() })
    }

    fn with_queue(self, queue: &str) -> Result<Self, TargetError> {
        Ok(Self { source: self.source.with_queue(queue)?, ..self })
    }
}

/// Returns a probe that presents itself to Windows as the bridge does.
pub(super) fn probe_of(config: &Config) -> QueueProbe {
    let manager = &config.queue_manager;
    // Before the first start there is no identity. Windows uses the GUID only to count its clients.
    let identity = Identity::open(&manager.state_dir, config.keys.private_key_file.as_deref());
    let client = identity.map_or_else(|_| Guid::derived(Guid::NULL, &manager.name), |identity| identity.guid);
    QueueProbe::new(client, manager.connect_timeout, Clock::start())
}
