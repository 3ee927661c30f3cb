use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use super::tap::Taps;
use super::{Latency, Skew, WordCounters};
use crate::mqqb::wire::MessageClass;

/// What a counter is called in `/metrics`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metric {
    /// The family that it belongs to.
    pub name: &'static str,
    /// What it counts.
    pub help: &'static str,
    /// The labels that tell it from others of that name.
    pub labels: &'static [(&'static str, &'static str)],
}

/// Makes counters, the enum that they are indexed by, and a reading of them with a field for each. A row is all that is said of a
/// counter: what it counts, its metric and label, its names in code, and the method that counts one more.
macro_rules! counters {
    (
        $(#[$about:meta])*
        $Counters:ident[$Counter:ident] -> $Reading:ident $({ $($(#[$also_about:meta])* $vis:vis $also:ident: $Also:ty,)* })?
        $($help:literal $metric:literal $(($label:literal, $value:literal))? $Name:ident $field:ident $(+$count:ident)?;)*
    ) => {
        $(#[$about])*
        #[derive(Debug, Default)]
        pub struct $Counters {
            counts: [AtomicU64; [$($Counter::$Name),*].len()],
            $($($(#[$also_about])* $vis $also: $Also,)*)?
        }

        #[doc = concat!("Which of the [`", stringify!($Counters), "`].")]
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $Counter {
            $(#[doc = $help] $Name,)*
        }

        #[doc = concat!("A reading of the [`", stringify!($Counters), "`].")]
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct $Reading {
            $(#[doc = $help] pub $field: u64,)*
        }

        impl $Counters {
            $($(
                #[doc = concat!("One more. ", $help)]
                pub fn $count(&self) {
                    self.add($Counter::$Name, 1);
                }
            )?)*

            fn add(&self, counter: $Counter, count: u64) {
                self.counts[counter as usize].fetch_add(count, Ordering::Relaxed);
            }

            /// All of them.
            pub fn read(&self) -> $Reading {
                $Reading { $($field: self.counts[$Counter::$Name as usize].load(Ordering::Relaxed),)* }
            }
        }

        impl $Counter {
            /// What it is called in `/metrics`.
            pub const fn metric(self) -> Metric {
                match self {
                    $(Self::$Name => Metric { name: $metric, help: $help, labels: &[$(($label, $value))?] },)*
                }
            }
        }

        impl $Reading {
            /// One of them.
            pub const fn of(&self, counter: $Counter) -> u64 {
                match counter {
                    $($Counter::$Name => self.$field,)*
                }
            }
        }
    };
}

counters! {
    /// What one route has done since the bridge started.
    RouteCounters[RouteCounter] -> RouteReading {
        /// How long messages took through the bridge.
        pub latency: Latency,
        /// Not a row below, because the public enum and reading can't grow.
        dropped: AtomicU64,
    }
    "Messages that a route has stored: from machines, or from a foreign queue."
        "mqbridge_received_messages_total" ("kind", "express") Express express;
    "The same, recoverable ones."
        "mqbridge_received_messages_total" ("kind", "recoverable") Recoverable recoverable;
    "The same, transactional ones."
        "mqbridge_received_messages_total" ("kind", "transactional") Transactional transactional;
    "Bytes of the packets of stored messages."
        "mqbridge_received_bytes_total" ReceivedBytes received_bytes;
    "Messages that came again and were known."
        "mqbridge_duplicates_total" Duplicates duplicates +duplicate;
    "Messages that could not be taken for now, so that they stayed where they came from."
        "mqbridge_held_messages_total" Held held +held;
    "Messages that the foreign system has taken responsibility for."
        "mqbridge_confirmed_messages_total" Confirmed confirmed;
    "Deliveries that failed, of messages that are delivered again."
        "mqbridge_retried_messages_total" Retried retried +retried;
    "How often the foreign system has sent a message back as unroutable."
        "mqbridge_returned_messages_total" Returned returned +returned;
    "Messages whose time was over while they waited here."
        "mqbridge_expired_total" Expired expired +expired;
    "Messages that could not be forwarded and were put into the dead letters."
        "mqbridge_dead_lettered_messages_total" DeadLettered dead_lettered +dead_lettered;
    "Messages that could not be forwarded and were put into a sub-queue."
        "mqbridge_set_aside_messages_total" SetAside set_aside +set_aside;
    "Messages whose extension could not be unpacked, and that went on with it as it came."
        "mqbridge_unparsed_headers_total" Unparsed unparsed +unparsed;
    "Messages that are handed over and not confirmed now."
        "mqbridge_inflight_messages" InFlight in_flight;
    "Messages whose body could not be converted as the route asks."
        "mqbridge_unread_bodies_total" UnreadBodies unread_bodies +unread_body;
}

counters! {
    /// What went to other machines, whatever became of the queues that it went through.
    OutwardCounters[OutwardCounter] -> OutwardReading
    "Messages that other machines have acknowledged, acknowledgments for their senders among them."
        "mqbridge_sent_messages_total" Sent sent;
    "Transactional messages that were sent again for want of an order acknowledgment."
        "mqbridge_resent_messages_total" Resent resent;
    "Messages whose time was over: when they came, while they waited here, or before they could be sent."
        "mqbridge_expired_total" Expired expired +expired;
    "Order acknowledgments that were put on their way."
        "mqbridge_order_acks_sent_total" OrderAcks order_acks +order_ack;
}

impl RouteCounters {
    /// Counts an unroutable message that was dropped.
    pub(crate) fn dropped(&self) {
        self.dropped.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn read_dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }

    /// A message of `size` bytes is on disk.
    pub fn received(&self, kind: Kind, size: usize) {
        let counter = match kind {
            Kind::Express => RouteCounter::Express,
            Kind::Recoverable => RouteCounter::Recoverable,
            Kind::Transactional => RouteCounter::Transactional,
        };
        self.add(counter, 1);
        self.add(RouteCounter::ReceivedBytes, size as u64);
    }

    /// The foreign system has confirmed `count` messages.
    pub fn confirmed(&self, count: u64) {
        self.add(RouteCounter::Confirmed, count);
    }

    /// So many messages are handed over and not confirmed now.
    pub fn in_flight(&self, count: usize) {
        self.counts[RouteCounter::InFlight as usize].store(count as u64, Ordering::Relaxed);
    }
}

impl RouteReading {
    /// All messages stored.
    pub const fn received(&self) -> u64 {
        self.express + self.recoverable + self.transactional
    }
}

impl OutwardCounters {
    /// The other side has acknowledged so many messages.
    pub fn sent(&self, count: u64) {
        self.add(OutwardCounter::Sent, count);
    }

    /// So many messages are sent again.
    pub fn resent(&self, count: u64) {
        self.add(OutwardCounter::Resent, count);
    }
}

/// What the bridge has done since it started.
#[derive(Debug)]
pub struct Counters {
    /// The count of each kind, and the advice for its latest message.
    rejected: Mutex<BTreeMap<Refusal, (u64, Option<Advice>)>>,
    /// How often the configuration was read anew and taken, and how often it was faulty.
    reloads: [AtomicU64; 2],
    /// Signatures that were looked into, by what came out.
    pub signatures: WordCounters,
    /// Encrypted bodies that were to be opened, by whether they could be.
    pub bodies: WordCounters,
    /// Transactional messages whose turn it was not, by why.
    pub out_of_sequence: WordCounters,
    /// What went to other machines.
    pub outward: OutwardCounters,
    /// How far the clocks of senders are from ours.
    pub skew: Skew,
    /// Readers of `mqbridge tap`.
    pub(crate) taps: Taps,
}

impl Default for Counters {
    fn default() -> Self {
        Self {
            rejected: Mutex::default(),
            reloads: Default::default(),
            signatures: WordCounters::new([GENUINE, "bad-signature", "untrusted", "wrong-owner"]).and_later([UNREAD]),
            bodies: WordCounters::new([OPENED, UNOPENED]),
            out_of_sequence: WordCounters::new([GAP, STALE]),
            outward: OutwardCounters::default(),
            skew: Skew::default(),
            taps: Taps::default(),
        }
    }
}

/// The signature of a message is genuine. Any other word but [`UNREAD`] is that of the refusal that a signature led to.
pub const GENUINE: &str = "genuine";
/// The form of a signature was not understood, and its message went on as one that is not signed.
pub const UNREAD: &str = "unread";
/// An encrypted body was opened.
pub const OPENED: &str = "opened";
/// An encrypted body could not be opened.
pub const UNOPENED: &str = "failed";
/// A transactional message came before its turn.
pub const GAP: &str = "gap";
/// A transactional message is of a sequence that its machine has given up.
pub const STALE: &str = "stale";

/// A kind of refusal that is counted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Refusal {
    /// The route; empty when the message was for none.
    pub route: String,
    /// The stable word.
    pub reason: &'static str,
    /// What the sender would be told.
    pub class: MessageClass,
}

/// The cause of a refusal and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Advice {
    pub(crate) cause: String,
    pub(crate) remedy: String,
}

impl Counters {
    /// A message was refused.
    pub fn rejected(&self, route: &str, reason: &'static str, class: MessageClass) {
        self.rejected_with(route, reason, class, None);
    }

    pub(crate) fn rejected_with(&self, route: &str, reason: &'static str, class: MessageClass, advice: Option<Advice>) {
        let mut rejected = self.rejected.lock().unwrap_or_else(PoisonError::into_inner);
        let entry = rejected.entry(Refusal { route: route.to_owned(), reason, class }).or_default();
        *entry = (entry.0 + 1, advice);
    }

    /// All refusals.
    pub fn refusals(&self) -> BTreeMap<Refusal, u64> {
        self.advised_refusals().into_iter().map(|(refusal, (count, _))| (refusal, count)).collect()
    }

    /// All refusals, with the advice for the latest of each kind.
    pub(crate) fn advised_refusals(&self) -> BTreeMap<Refusal, (u64, Option<Advice>)> {
        self.rejected.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The configuration was read anew, and taken as a whole or, faulty, not at all.
    pub fn reloaded(&self, is_taken: bool) {
        self.reloads[usize::from(!is_taken)].fetch_add(1, Ordering::Relaxed);
    }

    /// How often it was taken, and how often it was faulty.
    pub fn reloads(&self) -> (u64, u64) {
        self.reloads.each_ref().map(|count| count.load(Ordering::Relaxed)).into()
    }

    /// The refusals of one route.
    pub fn rejected_by(&self, route: &str) -> u64 {
        let rejected = self.rejected.lock().unwrap_or_else(PoisonError::into_inner);
        rejected.iter().filter(|(refusal, _)| refusal.route == route).map(|(_, (count, _))| count).sum()
    }
}

/// How a message was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Express.
    Express,
    /// Recoverable.
    Recoverable,
    /// Transactional.
    Transactional,
}
