//! The problems that a broker's management API shows.

use std::collections::HashSet;

use super::Problem;
use super::diagnosis::Diagnosis;
use super::observations::Observations;
use crate::bridge::operator::review::Finding;
use crate::bridge::operator::status::brokers::BrokerReview;
use crate::bridge::operator::status::route_health::Obstacle;

const KIND: &str = "broker-setting";
/// One policy can affect thousands of queues.
const MAX_FINDINGS: usize = 10;

pub(super) fn problems(connector: &str, review: &BrokerReview, seen: &Observations) -> Vec<Problem> {
    let failing: HashSet<_> =
        seen.routes.iter().filter(|it| it.obstacle == Obstacle::Forwarding).map(|it| it.route.as_str()).collect();
    let is_failing = |route: &String| failing.contains(route.as_str());
    // Once a message has been returned, the route reports the missing binding itself.
    let mut findings = review.findings.iter().filter(|it| !(it.stops_routes && it.routes.iter().all(is_failing)));
    let problem = |Finding { key, cause, effect, remedy, routes, .. }: &Finding| {
        Problem::new(KIND, cause, effect, remedy).of_routes(routes.clone()).identified_by(&[connector, key])
    };
    let mut problems: Vec<_> = findings.by_ref().take(MAX_FINDINGS).map(problem).collect();
    if let more @ 1.. = findings.count() {
        let cause = format!("the broker of connector {connector} has {more} more risky settings");
        let problem =
            Problem::new(KIND, &cause, "messages can be lost or delayed", "mqbridge check --online lists them");
        problems.push(problem.about(connector).identified_by(&[connector]));
    }
    if let Some(fault) = &review.failure {
        let Diagnosis { cause, remedy, .. } = Diagnosis::of(fault, seen.audience);
        let cause = format!("the management API of connector {connector} can't be read: {cause}");
        let problem = Problem::new("management", &cause, "messages flow, but ordered ones more slowly", &remedy);
        problems.push(problem.about(connector).identified_by(&[connector]));
    }
    problems
}
