//! The route counters that are not part of the released API. A new one is a row here: the row defines the method of
//! [`RouteCounters`] that counts, and the family in `/metrics`.

use std::sync::atomic::{AtomicU64, Ordering};

use super::RouteCounters;

/// Each row gives the help text, the metric name, the directions of the routes that have the counter, and the name of
/// the increment method.
macro_rules! counter_table {
    ($($help:literal $name:literal [$($direction:ident),+] $method:ident;)*) => {
        /// One route's values of the counters in the table.
        #[derive(Debug, Default)]
        pub(super) struct TableCounts {
            $($method: AtomicU64,)*
        }

        impl RouteCounters {
            $(
                #[doc = concat!("Increments this counter: ", $help)]
                pub(crate) fn $method(&self) {
                    self.table.$method.fetch_add(1, Ordering::Relaxed);
                }
            )*
        }

        const TABLE: &[Row] = &[$(Row {
            name: $name,
            help: $help,
            directions: &[$(Direction::$direction),+],
            count: |counts| &counts.$method,
        }),*];
    };
}

counter_table! {
    "Unroutable messages that a route dropped, as configured."
        "mqbridge_dropped_messages_total" [FromMsmq] dropped;
    "Deliveries that were sent to MSMQ although they may be repeats."
        "mqbridge_possible_duplicates_total" [ToMsmq] possible_duplicate;
}

/// The direction in which a route moves messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    FromMsmq,
    ToMsmq,
}

struct Row {
    name: &'static str,
    help: &'static str,
    directions: &'static [Direction],
    count: fn(&TableCounts) -> &AtomicU64,
}

/// A snapshot of one counter of the table, over all routes that have it.
#[derive(Debug)]
pub(crate) struct CounterFamily {
    pub(crate) name: &'static str,
    pub(crate) help: &'static str,
    pub(crate) directions: &'static [Direction],
    pub(crate) by_route: Vec<(String, u64)>,
}

/// Reads every counter of the table, for the routes with these names, directions and counters.
pub(crate) fn read(routes: &[(&str, Direction, &RouteCounters)]) -> Vec<CounterFamily> {
    let family = |&Row { name, help, directions, count }| {
        let by_route = routes
            .iter()
            .filter(|(_, direction, _)| directions.contains(direction))
            .map(|&(route, _, counters)| (route.to_owned(), count(&counters.table).load(Ordering::Relaxed)))
            .collect();
        CounterFamily { name, help, directions, by_route }
    };
    TABLE.iter().map(family).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_counter_is_read_for_the_routes_of_its_direction_even_at_zero() {
        let [orders, idle, replies]: [RouteCounters; 3] = Default::default();
        orders.dropped();
        orders.dropped();
        replies.possible_duplicate();
        let families = read(&[
            ("orders", Direction::FromMsmq, &orders),
            ("idle", Direction::FromMsmq, &idle),
            ("replies", Direction::ToMsmq, &replies),
        ]);
        let samples = |name| -> Vec<_> {
            let family = families.iter().find(|family| family.name == name).unwrap();
            family.by_route.iter().map(|(route, count)| (route.as_str(), *count)).collect()
        };
        assert_eq!(samples("mqbridge_dropped_messages_total"), [("orders", 2), ("idle", 0)]);
        assert_eq!(samples("mqbridge_possible_duplicates_total"), [("replies", 1)]);
    }

    /// `/metrics` takes the type of a family from its name.
    #[test]
    fn every_name_is_that_of_a_counter() {
        for Row { name, .. } in TABLE {
            assert!(name.starts_with("mqbridge_") && name.ends_with("_total"), "{name}");
        }
    }
}
