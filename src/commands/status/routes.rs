//! The table of routes in `mqbridge status`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::{figure, oldest};
use crate::bridge::{RouteBalance, Status};
use crate::commands::layout::{Table, wrapped};
use crate::text::counted;

pub(super) struct Routes<'a>(pub(super) &'a Status);

struct Row<'a> {
    name: &'a str,
    state: &'a str,
    balance: RouteBalance,
    oldest: String,
    reason: Option<&'a str>,
    has_problem: bool,
}

impl Row<'_> {
    fn needs_attention(&self) -> bool {
        self.has_problem || self.reason.is_some() || !["forwarding", "standby", ""].contains(&self.state)
    }

    fn add_to(&self, table: &mut Table) {
        table.row(&[
            format!("{} {}", if self.needs_attention() { '!' } else { ' ' }, self.name),
            self.state.to_owned(),
            figure(self.balance.accepted),
            figure(self.balance.delivered),
            figure(self.balance.waiting),
            figure(self.balance.kept),
            figure(self.balance.discarded),
            self.oldest.clone(),
        ]);
        if let Some(reason) = self.reason {
            table.detail(reason);
        }
    }
}

/// JSON and metrics call a standby `forwarding`, because it is healthy.
fn shown_state<'a>(state: &'a str, role: Option<&'a String>) -> &'a str {
    role.filter(|role| state == "forwarding" && *role == "standby").map_or(state, String::as_str)
}

impl<'a> Routes<'a> {
    pub(super) fn needing_attention(&self) -> Vec<&'a str> {
        self.rows().iter().flatten().filter(|row| row.needs_attention()).map(|row| row.name).collect()
    }

    /// Returns the rows of the routes from MSMQ, and of those to MSMQ.
    fn rows(&self) -> [Vec<Row<'a>>; 2] {
        let balances: BTreeMap<_, _> = self.0.balances.iter().map(|balance| (&balance.route, balance)).collect();
        // One policy of the broker can concern all routes, and would hide the one that does not work.
        let problems = self.0.problems.iter().filter(|problem| problem.kind != "broker-setting");
        let in_problems: BTreeSet<_> = problems.flat_map(|problem| &problem.routes).collect();
        let held_up: BTreeSet<_> = self.0.problems.iter().flat_map(|problem| &problem.sending_routes).collect();
        // Failed messages that went to an exchange stay in the balance, but need nothing from the bridge.
        let holds_failed =
            self.0.queues.iter().any(|it| it.messages > 0 && ["sub-queue", "dead-letter"].contains(&&*it.kind));
        let routes_of = |kind| -> BTreeSet<_> {
            self.0.problems.iter().filter(|problem| problem.kind == kind).flat_map(|problem| &problem.routes).collect()
        };
        let waits = [
            (&routes_of("connector"), "waits for broker"),
            (&held_up, "waits for Windows"),
            (&routes_of("route-stalled"), "stalled"),
        ];
        let mut rows = [self.rows_from_msmq(), self.rows_to_msmq()];
        for row in rows.iter_mut().flatten() {
            if let Some(balance) = balances.get(&row.balance.route) {
                row.balance.clone_from(balance);
            }
            row.has_problem = in_problems.contains(&row.balance.route) || holds_failed && row.balance.kept > 0;
            if let Some((_, state)) = waits.iter().find(|(routes, _)| routes.contains(&row.balance.route))
                && ["forwarding", "waiting"].contains(&row.state)
            {
                row.state = state;
            }
            if held_up.contains(&row.balance.route) {
                row.reason.get_or_insert("its destination does not take messages");
            }
        }
        rows
    }

    fn rows_from_msmq(&self) -> Vec<Row<'a>> {
        let pulls: BTreeMap<_, _> = self.0.pulls.iter().map(|pull| (&pull.route, &pull.state)).collect();
        let rows = self.0.routes.iter().map(|route| Row {
            name: &route.name,
            state: shown_state(&route.state, pulls.get(&route.name).copied()),
            balance: RouteBalance { route: route.name.clone(), ..RouteBalance::default() },
            oldest: oldest(route.queue_messages, route.queue_oldest_seconds),
            reason: route.reason.as_deref(),
            has_problem: false,
        });
        rows.chain(self.row_without_route()).collect()
    }

    fn row_without_route(&self) -> Option<Row<'a>> {
        let balance = self.0.balances.iter().find(|balance| balance.route.is_empty() && balance.accepted > 0)?.clone();
        Some(Row { name: "(no route)", state: "", balance, oldest: oldest(0, 0), reason: None, has_problem: false })
    }

    fn rows_to_msmq(&self) -> Vec<Row<'a>> {
        let outgoing: BTreeMap<_, _> = self.0.outgoing.iter().map(|it| (it.destination.to_lowercase(), it)).collect();
        let rows = self.0.return_routes.iter().map(|route| {
            let queue = outgoing.get(&route.destination.to_lowercase());
            let own_role = self.0.bridges.get(&route.name).and_then(|bridges| Some(&bridges.first()?.role));
            let waiting = queue.map_or(0, |queue| queue.queue_messages);
            Row {
                name: &route.name,
                state: shown_state(&route.state, own_role),
                balance: RouteBalance { route: route.name.clone(), ..RouteBalance::default() },
                oldest: oldest(waiting, queue.map_or(0, |queue| queue.queue_oldest_seconds)),
                reason: route.reason.as_deref(),
                has_problem: false,
            }
        });
        rows.collect()
    }

    fn pulled_queues(&self) -> Table {
        let mut table = Table::new(2);
        table.heading(&["pulled queues", "state", "pulled", "given back", "repeated", "last waited"]);
        for pull in &self.0.pulls {
            table.row(&[
                format!("  {}", pull.queue),
                pull.state.clone(),
                figure(pull.pulled_messages),
                figure(pull.given_back_messages),
                figure(pull.repeated_messages),
                oldest(pull.pulled_messages, pull.last_age_s),
            ]);
            // The reason of a failed pull is that of its route.
            if let Some(reason) = pull.reason.as_ref().filter(|_| pull.state != "failing") {
                table.detail(reason);
            }
        }
        table
    }

    /// A column would leave too little room for the names.
    fn write_modes(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let transparent = self.0.modes.iter().filter(|(_, mode)| *mode == "transparent");
        let transparent: Vec<_> = transparent.map(|(route, _)| route.as_str()).collect();
        let text = match transparent.len() {
            _ if self.0.modes.is_empty() => return Ok(()),
            0 => "all routes are non-transparent".to_owned(),
            count if count == self.0.modes.len() => "all routes are transparent".to_owned(),
            _ => format!("transparent routes: {}; the others are non-transparent", transparent.join(", ")),
        };
        write!(f, "\n{}", wrapped(&text))
    }

    /// Writes one line for all routes that have the same bridges in the same roles.
    fn write_bridges(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut groups = BTreeMap::<Vec<_>, Vec<_>>::new();
        for (route, bridges) in self.0.bridges.iter().filter(|(_, bridges)| !bridges.is_empty()) {
            let roles = bridges.iter().map(|bridge| format!("{} {}", bridge.name, bridge.role));
            groups.entry(roles.collect()).or_default().push(route.as_str());
        }
        if !groups.is_empty() {
            writeln!(f, "\nbridges of shared routes")?;
        }
        for (roles, routes) in groups {
            f.write_str(&wrapped(&format!("  {}: {}", routes.join(", "), roles.join(", "))))?;
        }
        Ok(())
    }
}

impl fmt::Display for Routes<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [from_msmq, to_msmq] = self.rows();
        let mut table = Table::new(2);
        for (title, rows) in [("routes from MSMQ", from_msmq), ("routes to MSMQ", to_msmq)] {
            if !rows.is_empty() {
                table.heading(&[title, "state", "accepted", "delivered", "waiting", "failed", "discarded", "oldest"]);
            }
            for row in rows {
                row.add_to(&mut table);
            }
        }
        write!(f, "{table}")?;
        self.write_modes(f)?;
        // Transactional messages for other machines stay with their senders, and so are in no balance.
        if self.row_without_route().is_none() && self.0.rejected_without_route > 0 {
            writeln!(f, "\n{} matched no route", counted(self.0.rejected_without_route, "message"))?;
        }
        if self.0.final_acks_owed > 0 {
            let owed = counted(self.0.final_acks_owed, "acknowledgment");
            writeln!(f, "\n{owed} of transactional messages not yet delivered to the senders")?;
        }
        write!(f, "{}", self.pulled_queues())?;
        self.write_bridges(f)
    }
}
