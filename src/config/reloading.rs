//! Which keys a reload applies, and which need a restart.
//!
//! Every struct here is destructured in full, so a new field does not compile until it is classified: bind it to `_` if
//! a reload applies it, or pass it to [`Waiting::keep`]. Routes and connectors are compared as a whole and restart when
//! they differ, so all of their keys reload.

use super::{AdminConfig, Config, LogConfig, LogOptions, Options, QueueManagerConfig, StoreConfig};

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
            store: StoreConfig { quota, journal_quota, dead_letter_quota },
            keys: _,
            key_cache,
            directory,
            connectors: _,
            other_connectors: _,
            routes: _,
            return_routes: _,
            admin: AdminConfig { socket },
            http,
            log: LogConfig { format, level: _, repeat_limit },
            source_files: _,
            named_files: _,
            warnings: _,
        } = self;
        let mut waiting = Waiting::default();
        waiting.keep_queue_manager(queue_manager, &running.queue_manager);
        waiting.keep("store.quota", quota, &running.store.quota);
        waiting.keep("store.journal_quota", journal_quota, &running.store.journal_quota);
        waiting.keep("store.dead_letter_quota", dead_letter_quota, &running.store.dead_letter_quota);
        waiting.keep("key_cache", key_cache, &running.key_cache);
        waiting.keep("directory", directory, &running.directory);
        waiting.keep("admin.socket", socket, &running.admin.socket);
        waiting.keep("http", http, &running.http);
        waiting.keep("log.format", format, &running.log.format);
        waiting.keep("log.repeat_limit", repeat_limit, &running.log.repeat_limit);
        waiting.0
    }
}

impl Options {
    /// Applies the options that can change at run time. Returns the changed keys that need a restart.
    pub(crate) fn take_over(&mut self, mut next: Self) -> Vec<&'static str> {
        let Self {
            routes: _,
            return_routes: _,
            connectors: _,
            management: _,
            addresses: _,
            foreign: _,
            refused_quota,
            key_cache_memory,
            log: LogOptions { heartbeat: _, routes: _ },
        } = &mut next;
        let mut waiting = Waiting::default();
        waiting.keep("store.refused_quota", refused_quota, &self.refused_quota);
        waiting.keep("key_cache.memory", key_cache_memory, &self.key_cache_memory);
        *self = next;
        waiting.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_that_needs_a_restart_keeps_its_value_and_is_reported_each_time() {
        let log = LogOptions { heartbeat: std::time::Duration::from_secs(1), ..LogOptions::default() };
        let next = Options { refused_quota: Some(1), log: log.clone(), ..Options::default() };
        let mut running = Options::default();
        for _ in 0..2 {
            assert_eq!(running.take_over(next.clone()), ["store.refused_quota"]);
            assert_eq!((running.refused_quota, &running.log), (None, &log));
        }
    }
}
