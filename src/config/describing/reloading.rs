//! Which keys a reload applies, and which need a restart.
//!
//! Every struct here is destructured in full, so a new field does not compile until it is classified: bind it to `_` if
//! a reload applies it, or pass it to [`Waiting::keep`]. Routes and connectors are compared as a whole and restart when
//! they differ, so all of their keys reload.

use crate::config::main_file::process::{AdminConfig, LogConfig, QueueManagerConfig, StoreConfig};
use crate::config::validated::Config;

/// The changed keys that need a restart.
#[derive(Default)]
struct Waiting(Vec<&'static str>);

impl Waiting {
    /// Puts the running value back, and notes the key if that is a change.
    fn keep<T: Clone + PartialEq>(&mut self, key: &'static str, next: &mut T, running: &T) {
        if next != running {
            next.clone_from(running);
            self.0.push(key);
        }
    }

    fn keep_queue_manager(&mut self, next: &mut QueueManagerConfig, running: &QueueManagerConfig) {
        let QueueManagerConfig {
            accept_as: _,
            name,
            state_dir,
            listen,
            ping,
            max_sessions,
            max_message,
            clock_skew,
            handshake_timeout,
            slow_sender_timeout,
            idle_timeout,
            retry_interval,
            retry_interval_max,
            ping_first,
            connect_timeout,
            insecure_nacks,
            shutdown_timeout,
        } = next;
        self.keep("queue_manager.name", name, &running.name);
        self.keep("queue_manager.state_dir", state_dir, &running.state_dir);
        self.keep("queue_manager.listen", listen, &running.listen);
        self.keep("queue_manager.ping", ping, &running.ping);
        self.keep("queue_manager.max_sessions", max_sessions, &running.max_sessions);
        self.keep("queue_manager.max_message", max_message, &running.max_message);
        self.keep("queue_manager.clock_skew", clock_skew, &running.clock_skew);
        self.keep("queue_manager.handshake_timeout", handshake_timeout, &running.handshake_timeout);
        self.keep("queue_manager.slow_sender_timeout", slow_sender_timeout, &running.slow_sender_timeout);
        self.keep("queue_manager.idle_timeout", idle_timeout, &running.idle_timeout);
        self.keep("queue_manager.retry_interval", retry_interval, &running.retry_interval);
        self.keep("queue_manager.retry_interval_max", retry_interval_max, &running.retry_interval_max);
        self.keep("queue_manager.ping_first", ping_first, &running.ping_first);
        self.keep("queue_manager.connect_timeout", connect_timeout, &running.connect_timeout);
        self.keep("queue_manager.insecure_nacks", insecure_nacks, &running.insecure_nacks);
        self.keep("queue_manager.shutdown_timeout", shutdown_timeout, &running.shutdown_timeout);
    }
}

impl Config {
    /// Gives the keys that need a restart their `running` values. Returns those that differed.
    pub(super) fn keep_until_restart(&mut self, running: &Self) -> Vec<&'static str> {
        let Self {
            queue_manager,
            store: StoreConfig { quota, journal_quota, dead_letter_quota, given_refused_quota },
            keys: _,
            key_cache,
            directory,
            connectors: _,
            addresses: _,
            foreign: _,
            routes: _,
            return_routes: _,
            route_log_levels: _,
            admin: AdminConfig { socket },
            http,
            log: LogConfig { format, level: _, repeat_limit, heartbeat: _ },
            source_files: _,
            named_files: _,
            warnings: _,
        } = self;
        let mut waiting = Waiting::default();
        waiting.keep_queue_manager(queue_manager, &running.queue_manager);
        waiting.keep("store.quota", quota, &running.store.quota);
        waiting.keep("store.journal_quota", journal_quota, &running.store.journal_quota);
        waiting.keep("store.dead_letter_quota", dead_letter_quota, &running.store.dead_letter_quota);
        waiting.keep("store.refused_quota", given_refused_quota, &running.store.given_refused_quota);
        waiting.keep("key_cache.memory", &mut key_cache.memory, &running.key_cache.memory);
        waiting.keep("key_cache", key_cache, &running.key_cache);
        waiting.keep("directory", directory, &running.directory);
        waiting.keep("admin.socket", socket, &running.admin.socket);
        waiting.keep("http", http, &running.http);
        waiting.keep("log.format", format, &running.log.format);
        waiting.keep("log.repeat_limit", repeat_limit, &running.log.repeat_limit);
        waiting.0
    }
}
