//! The counters behind `/metrics`, `mqbridge status` and the log summaries.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};

use msmq::wire::MessageClass;
use parking_lot::Mutex;

use super::pull::PullCounters;
use super::refusal_causes::RefusalCauses;
use super::tap::Taps;
use super::wait::RouteWait;
use super::{LabelCounters, Latency, Skew};

/// The name, help text and labels of a counter in `/metrics`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metric {
    /// The name of the metric family.
    pub name: &'static str,
    /// The help text.
    pub help: &'static str,
    /// The labels that distinguish this counter within its family.
    pub labels: &'static [(&'static str, &'static str)],
}

/// Defines a set of atomic counters, an enum that indexes them, and a snapshot struct with a field for each. Each row
/// gives the help text, the metric name, an optional label, the variant and field names, and an optional increment
/// method.
macro_rules! counters {
    (
        $(#[$about:meta])*
        $Counters:ident[$Counter:ident] -> $Reading:ident $({ $($(#[$also_about:meta])* $vis:vis $also:ident: $Also:ty,)* })?
        $($help:literal $metric:literal $(($label:literal, $value:literal))? $Name:ident $field:ident $(+$count:ident)?;)*
    ) => {
        $(#[$about])*
        #[derive(Debug, Default)]
        pub(crate) struct $Counters {
            counts: [AtomicU64; [$($Counter::$Name),*].len()],
            $($($(#[$also_about])* $vis $also: $Also,)*)?
        }

        #[doc = concat!("Identifies one of the [`", stringify!($Counters), "`].")]
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $Counter {
            $(#[doc = $help] $Name,)*
        }

        #[doc = concat!("A snapshot of the [`", stringify!($Counters), "`].")]
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct $Reading {
            $(#[doc = $help] pub $field: u64,)*
        }

        impl $Counters {
            $($(
                #[doc = concat!("Increments this counter: ", $help)]
                pub(crate) fn $count(&self) {
                    self.add($Counter::$Name, 1);
                }
            )?)*

            fn add(&self, counter: $Counter, count: u64) {
                self.counts[counter as usize].fetch_add(count, Ordering::Relaxed);
            }

            /// Returns a snapshot of all counters.
            pub(crate) fn read(&self) -> $Reading {
                $Reading { $($field: self.counts[$Counter::$Name as usize].load(Ordering::Relaxed),)* }
            }
        }

        impl $Counter {
            /// Returns the counter's name, help text and labels in `/metrics`.
            pub const fn metric(self) -> Metric {
                match self {
                    $(Self::$Name => Metric { name: $metric, help: $help, labels: &[$(($label, $value))?] },)*
                }
            }
        }

        impl $Reading {
            /// Returns the value of one counter.
            pub const fn of(&self, counter: $Counter) -> u64 {
                match counter {
                    $($Counter::$Name => self.$field,)*
                }
            }
        }
    };
}

counters! {
    /// The counters of one route since the bridge started.
    RouteCounters[RouteCounter] -> RouteReading {
        /// The histogram of forwarding latency.
        pub latency: Latency,
        pub(crate) pull: PullCounters,
        pub(crate) wait: RouteWait,
    }
    "Messages that a route has received and stored, from MSMQ or from a broker."
        "mqbridge_received_messages_total" ("kind", "express") Express express;
    "Recoverable messages that a route has received and stored."
        "mqbridge_received_messages_total" ("kind", "recoverable") Recoverable recoverable;
    "Transactional messages that a route has received and stored."
        "mqbridge_received_messages_total" ("kind", "transactional") Transactional transactional;
    "Total packet size of the messages received and stored."
        "mqbridge_received_bytes_total" ReceivedBytes received_bytes;
    "Messages that were recognised as duplicates."
        "mqbridge_duplicates_total" Duplicates duplicates +duplicate;
    "Messages that could not be accepted temporarily and stayed with their sender or broker."
        "mqbridge_held_messages_total" Held held +held;
    "Messages that the broker has confirmed."
        "mqbridge_confirmed_messages_total" Confirmed confirmed;
    "Failed publishes that are retried."
        "mqbridge_retried_messages_total" Retried retried +retried;
    "Publishes that the broker returned as unroutable."
        "mqbridge_returned_messages_total" Returned returned +returned;
    "Messages that expired while waiting in the route's queue."
        "mqbridge_expired_total" Expired expired +expired;
    "Failed messages moved to system$;deadletter, system$;deadxact or an exchange."
        "mqbridge_dead_lettered_messages_total" DeadLettered dead_lettered +dead_lettered;
    "Failed messages moved to a sub-queue."
        "mqbridge_set_aside_messages_total" SetAside set_aside +set_aside;
    "Messages whose extension could not be unpacked and was forwarded unchanged."
        "mqbridge_unparsed_headers_total" Unparsed unparsed +unparsed;
    "Messages currently published and not yet confirmed."
        "mqbridge_inflight_messages" InFlight in_flight;
    "Messages whose body could not be converted as the route specifies."
        "mqbridge_unread_bodies_total" UnreadBodies unread_bodies +unread_body;
    "Unroutable messages that a route dropped, as configured."
        "mqbridge_dropped_messages_total" Dropped dropped +dropped;
    "Deliveries that were sent to MSMQ although they may be repeats."
        "mqbridge_possible_duplicates_total" PossibleDuplicates possible_duplicates +possible_duplicate;
}

counters! {
    /// The counters of messages sent to other machines, which outlive individual outgoing queues.
    OutwardCounters[OutwardCounter] -> OutwardReading
    "Messages that other machines have acknowledged, including acknowledgment messages."
        "mqbridge_sent_messages_total" Sent sent;
    "Transactional messages that were resent for lack of an order acknowledgment."
        "mqbridge_resent_messages_total" Resent resent;
    "Messages that expired: before arrival, while waiting to be forwarded, or before they could be sent."
        "mqbridge_expired_total" Expired expired +expired;
    "Order acknowledgments that were sent or queued for sending."
        "mqbridge_order_acks_sent_total" OrderAcks order_acks +order_ack;
}

impl RouteCounters {
    /// Counts a stored message of `size` bytes.
    pub(crate) fn received(&self, kind: Kind, size: usize) {
        let counter = match kind {
            Kind::Express => RouteCounter::Express,
            Kind::Recoverable => RouteCounter::Recoverable,
            Kind::Transactional => RouteCounter::Transactional,
        };
        self.add(counter, 1);
        self.add(RouteCounter::ReceivedBytes, size as u64);
    }

    /// Counts messages that the broker has confirmed.
    pub(crate) fn confirmed(&self, count: u64) {
        self.add(RouteCounter::Confirmed, count);
    }

    /// Sets the number of messages that are published and not yet confirmed.
    pub(crate) fn in_flight(&self, count: usize) {
        self.counts[RouteCounter::InFlight as usize].store(count as u64, Ordering::Relaxed);
    }
}

impl RouteReading {
    /// Returns the number of messages stored, over all delivery modes.
    pub const fn received(&self) -> u64 {
        self.express + self.recoverable + self.transactional
    }
}

impl OutwardCounters {
    /// Counts messages that the destination has acknowledged.
    pub(crate) fn sent(&self, count: u64) {
        self.add(OutwardCounter::Sent, count);
    }

    /// Counts resent messages.
    pub(crate) fn resent(&self, count: u64) {
        self.add(OutwardCounter::Resent, count);
    }
}

/// The bridge-wide counters since startup.
#[derive(Debug)]
pub struct Counters {
    /// The count of each kind of refusal.
    rejected: Mutex<BTreeMap<Refusal, u64>>,
    pub(crate) refusal_causes: RefusalCauses,
    /// Why the last reload failed, if it did.
    reload_failure: Mutex<Option<ReloadFailure>>,
    lost_state: Mutex<Option<LostState>>,
    /// The numbers of successful and of failed reloads.
    reloads: [AtomicU64; 2],
    /// Signature checks, by result.
    pub signatures: LabelCounters,
    /// Attempts to decrypt a body, by result.
    pub bodies: LabelCounters,
    /// Transactional messages that arrived out of sequence, by reason.
    pub out_of_sequence: LabelCounters,
    /// Counters of messages sent to other machines.
    pub(crate) outward: OutwardCounters,
    /// The clock skew between senders and this machine.
    pub skew: Skew,
    /// Readers of `mqbridge tap`.
    pub(crate) taps: Taps,
}

/// The parts of the state directory that a start had to create again.
#[derive(Clone, Debug)]
pub(crate) struct LostState {
    pub(crate) parts: Vec<&'static str>,
    /// The operator accepts the loss by deleting this file.
    pub(crate) file: PathBuf,
}

impl Default for Counters {
    fn default() -> Self {
        Self {
            rejected: Mutex::default(),
            refusal_causes: RefusalCauses::default(),
            reload_failure: Mutex::default(),
            lost_state: Mutex::default(),
            reloads: Default::default(),
            signatures: LabelCounters::new([GENUINE, "bad-signature", "untrusted", "wrong-owner"]).and_later([UNREAD]),
            bodies: LabelCounters::new([OPENED, UNOPENED]),
            out_of_sequence: LabelCounters::new([GAP, STALE]),
            outward: OutwardCounters::default(),
            skew: Skew::default(),
            taps: Taps::default(),
        }
    }
}

/// The result label for a valid signature. All other labels except [`UNREAD`] name the refusal that the signature
/// caused.
pub(crate) const GENUINE: &str = "genuine";
/// The result label for a signature in an unknown format; its message is treated as unsigned.
pub(crate) const UNREAD: &str = "unread";
/// The result label for a body that was decrypted.
pub(crate) const OPENED: &str = "opened";
/// The result label for a body that could not be decrypted.
pub(crate) const UNOPENED: &str = "failed";
/// The reason label for a transactional message that arrived before its predecessor.
pub(crate) const GAP: &str = "gap";
/// The reason label for a transactional message from a sequence that its sender has abandoned.
pub(crate) const STALE: &str = "stale";

/// The key by which refusals are counted: route, reason and class.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Refusal {
    /// The route name; empty if the message matched no route.
    pub route: String,
    /// The stable reason label, as in logs and metrics.
    pub reason: &'static str,
    /// The class of the negative acknowledgment, whether or not one is sent.
    pub class: MessageClass,
}

/// The first error of a failed reload.
#[derive(Clone, Debug)]
pub(crate) struct ReloadFailure {
    /// The name of the file, and the line.
    pub(crate) place: String,
    pub(crate) reason: String,
}

impl Counters {
    /// Counts a refused message.
    pub fn rejected(&self, route: &str, reason: &'static str, class: MessageClass) {
        let mut rejected = self.rejected.lock();
        *rejected.entry(Refusal { route: route.to_owned(), reason, class }).or_default() += 1;
    }

    /// Returns the count of each kind of refusal.
    pub fn refusals(&self) -> BTreeMap<Refusal, u64> {
        self.rejected.lock().clone()
    }

    pub(crate) fn set_lost_state(&self, lost: Option<LostState>) {
        *self.lost_state.lock() = lost;
    }

    pub(crate) fn lost_state(&self) -> Option<LostState> {
        self.lost_state.lock().clone()
    }

    pub(crate) fn set_reload_failure(&self, failure: Option<ReloadFailure>) {
        *self.reload_failure.lock() = failure;
    }

    pub(crate) fn reload_failure(&self) -> Option<ReloadFailure> {
        self.reload_failure.lock().clone()
    }

    /// Counts a reload, as applied or as failed.
    pub fn reloaded(&self, is_taken: bool) {
        self.reloads[usize::from(!is_taken)].fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the numbers of successful and of failed reloads.
    pub fn reloads(&self) -> (u64, u64) {
        self.reloads.each_ref().map(|count| count.load(Ordering::Relaxed)).into()
    }

    /// Returns the number of messages that a route has refused.
    pub fn rejected_by(&self, route: &str) -> u64 {
        let rejected = self.rejected.lock();
        rejected.iter().filter(|(refusal, _)| refusal.route == route).map(|(_, count)| count).sum()
    }
}

/// The delivery mode of a message, as counted in metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Express delivery.
    Express,
    /// Recoverable delivery.
    Recoverable,
    /// Transactional delivery.
    Transactional,
}
