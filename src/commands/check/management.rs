//! The part of `check --online` that reads a broker's management API.

use msmq::net::Clock;

use super::overview::Promises;
use crate::bridge::operator::review::{self, Review};
use crate::commands::context::{CommandContext, Exit, report_failure};
use crate::commands::output::write_escaped;
use crate::config::{Config, Problem, Severity};

/// Fails if the API can't be read, or a route can deliver nothing. Other settings may be intended, and are only
/// warnings.
pub(super) async fn check(
    config: &Config,
    connector: &str,
    context: &mut CommandContext<'_>,
    all_promises: &mut Promises,
) -> (Exit, Vec<Problem>) {
    let Some(management) = config.connectors.get(connector).and_then(|it| it.management.as_ref()) else {
        return (Exit::Done, Vec::new());
    };
    let topology = match review::read(management, Clock::start()).await {
        Ok(topology) => topology,
        Err(fault) => {
            let text = format!("connector {connector}: {} can't be read: {}", management.url, fault.reveal().reason);
            return (report_failure(context, &text), Vec::new());
        }
    };
    let from_msmq = config.routes.iter().filter(|route| route.to.connector == connector);
    let to_msmq = config.return_routes.iter().filter(|route| route.from.connector == connector);
    let Review { findings, unseen, waits, promises, .. } =
        Review::new(&topology, management, from_msmq.clone(), to_msmq);
    let _ = writeln!(context.out, "connector {connector}: read bindings and policies from {}", management.url);
    for route in from_msmq {
        // A route that is not announced as transactional may never get a message that waits.
        if let Some(Some(why)) = waits.get(&route.name).filter(|_| route.is_ordered(route.from.announced)) {
            let _ = write_escaped!(
                context.out,
                "route {}: waits for each confirm to keep its order, because {why}",
                route.name
            );
        }
    }
    all_promises.extend(promises);
    let warning = |text| Problem {
        severity: Severity::Warning,
        file: config.source_files.first().cloned().unwrap_or_default(),
        line: None,
        key: Some(format!("connectors.{connector}.management")),
        text,
    };
    let (mut exit, mut problems) = (Exit::Done, unseen.into_iter().map(warning).collect::<Vec<_>>());
    for finding in findings {
        let text = format!("{}, so {}; {}", finding.cause, finding.effect, finding.remedy);
        let severity = if finding.stops_routes { Severity::Error } else { Severity::Warning };
        let problem = |route: &String| Problem {
            severity,
            file: config.route_file(route),
            line: None,
            key: None,
            text: text.clone(),
        };
        problems.extend(finding.routes.iter().map(problem));
        exit = if finding.stops_routes { Exit::Failed } else { exit };
    }
    (exit, problems)
}
