//! Checks that the exported metrics match the documentation, the dashboard and the alert rules.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use mqbridge::internals::bridge::RefusalCode;
use test_support::machine::FakeQueueManager;

use crate::harness::metrics::{HttpEndpoint, ScrapedMetrics, expressions_of_dashboard};
use crate::harness::pulled_orders::{pulling, windows};
use crate::harness::setup::{Setup, inward, route};

/// Returns the metrics of a newly started bridge with a directory, a route in each direction and a pulling route.
async fn fresh() -> ScrapedMetrics {
    let machine = FakeQueueManager::new("win01");
    let back = route(&machine.queue("replies"), "", "");
    let (_windows, section) = windows();
    let setup = Setup::new(&section, &[("in", inward("orders", "x", "")), ("back", back), pulling()]);
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    HttpEndpoint::of(&bridge).await.scrape().await
}

fn file(name: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(name)).unwrap()
}

/// Returns the cells of the table in `docs/monitoring.md` whose header row starts with `head`.
fn table(head: &str) -> Vec<Vec<String>> {
    let text = file("docs/monitoring.md");
    let rows = text.lines().skip_while(|line| !line.starts_with(head)).skip(2).take_while(|line| line.starts_with('|'));
    rows.map(|row| row.split('|').map(|cell| cell.trim().to_owned()).collect()).collect()
}

fn quoted(cell: &str) -> Vec<String> {
    cell.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

/// Metrics that are exported only when a remote directory is configured.
const NEED_A_REMOTE_DIRECTORY: [&str; 2] = ["mqbridge_directory_cache_hits_total", "mqbridge_directory_lookups_total"];

#[tokio::test(flavor = "multi_thread")]
async fn every_metric_is_documented_with_its_type_and_labels_and_every_documented_one_exists() {
    let metrics = fresh().await;
    let labels = metrics.labels();
    let found: BTreeMap<_, _> = metrics
        .families()
        .into_iter()
        .map(|(name, kind)| {
            let labels = labels.get(&name).cloned();
            assert!(labels.is_some() || NEED_A_REMOTE_DIRECTORY.contains(&name.as_str()), "{name} has no series");
            (name, (kind, labels.unwrap_or_default()))
        })
        .collect();
    let documented: BTreeMap<_, _> = table("| Metric |")
        .into_iter()
        .map(|cells| (quoted(&cells[1]).remove(0), (cells[2].clone(), quoted(&cells[3]))))
        .collect();
    assert_eq!(found, documented);
    assert!(metrics.text.lines().filter(|line| line.starts_with("# HELP ")).all(|line| line.ends_with('.')));
}

/// Metric names and labels are a stable interface.
#[tokio::test(flavor = "multi_thread")]
async fn released_metric_names_and_labels_are_stable() {
    let labels = fresh().await.labels();
    for promised in [
        "received_messages_total{route,kind}",
        "confirmed_messages_total{route}",
        "rejected_messages_total{route,reason,class}",
        "queue_messages{queue}",
        "queue_oldest_seconds{queue}",
        "key_cache_hits_total{}",
        "key_cache_misses_total{}",
        "key_cache_evictions_total{}",
        "rsa_operations_total{}",
        "signature_checks_total{result}",
        "final_acks_owed{}",
        "duplicates_total{}",
        "expired_total{}",
        "sessions{role}",
        "connector_up{connector}",
        "connector_blocked{connector}",
        "config_reloads_total{result}",
        "build_info{version,commit}",
    ] {
        let (name, rest) = promised.split_once('{').unwrap();
        let names: Vec<_> = rest.trim_end_matches('}').split(',').filter(|name| !name.is_empty()).collect();
        assert_eq!(labels[&format!("mqbridge_{name}")], names, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn all_counters_are_exported_as_zero_at_startup() {
    let metrics = fresh().await;
    for RefusalCode { reason, class } in RefusalCode::ALL {
        for route in ["", "in"] {
            let series =
                format!("mqbridge_rejected_messages_total{{route=\"{route}\",reason=\"{reason}\",class=\"{class}\"}}");
            assert_eq!(metrics.of(&series), 0.0, "{series}");
        }
    }
    for series in [
        r#"mqbridge_rejected_messages_total{route="back",reason="unsendable",class="NACK_RECEIVE_REJECTED"}"#,
        r#"mqbridge_received_messages_total{route="back",kind="transactional"}"#,
        r#"mqbridge_config_reloads_total{result="failed"}"#,
        r#"mqbridge_signature_checks_total{result="bad-signature"}"#,
        r#"mqbridge_decrypt_total{result="failed"}"#,
        r#"mqbridge_session_closes_total{cause="ack-timeout"}"#,
        r#"mqbridge_session_closes_total{cause="evicted"}"#,
        r#"mqbridge_parse_errors_total{header="TransactionHeader"}"#,
        r#"mqbridge_queue_messages{queue="private$\\orders"}"#,
        r#"mqbridge_queue_messages{queue="system$;deadxact"}"#,
        r#"mqbridge_queue_messages{queue="outgoing:DIRECT=OS:win01\\private$\\replies"}"#,
        r#"mqbridge_queue_messages{queue="outgoing:*"}"#,
        r#"mqbridge_queue_messages{queue="sent:*"}"#,
        r#"mqbridge_destinations{state="failing"}"#,
        r#"mqbridge_pulled_messages_total{route="orders"}"#,
        r#"mqbridge_pull_given_back_total{route="orders"}"#,
        r#"mqbridge_pull_repeated_total{route="orders"}"#,
        r#"mqbridge_queue_messages{queue="pull:win01\\private$\\orders"}"#,
    ] {
        assert_eq!(metrics.of(series), 0.0, "{series}");
    }
    assert_eq!(metrics.of("mqbridge_directory_up"), 1.0);
    assert!(metrics.text.contains("mqbridge_build_info{version=\""));
}

fn expressions_of_alerts() -> Vec<String> {
    let text = file("config/prometheus/alerts.yml");
    text.lines().filter_map(|line| line.trim().strip_prefix("expr: ")).map(str::to_owned).collect()
}

/// Returns each metric name in an expression, with its label selectors as name and value pairs.
fn metrics_in(expression: &str) -> Vec<(String, Vec<(String, String)>)> {
    let pieces = expression.match_indices("mqbridge_").map(|(at, _)| &expression[at..]);
    let metric = |piece: &str| {
        let end = piece.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(piece.len());
        let (name, rest) = piece.split_at(end);
        let selected = rest.strip_prefix('{').and_then(|rest| rest.split_once('}')).map_or("", |(inside, _)| inside);
        let labels = selected.split(", ").filter_map(|label| label.split_once(['=', '!']));
        let labels = labels.map(|(label, value)| {
            let value = value.trim_start_matches(['=', '~']).trim_matches('"');
            (label.to_owned(), value.to_owned())
        });
        (name.to_owned(), labels.collect())
    };
    pieces.map(metric).collect()
}

/// Labels with a fixed set of values, as opposed to values from the configuration.
const FIXED_VALUE_LABELS: [&str; 8] = ["cause", "class", "direction", "kind", "reason", "result", "role", "state"];

#[tokio::test(flavor = "multi_thread")]
async fn dashboard_and_alerts_use_metrics_and_labels_that_exist_and_the_dashboard_shows_all() {
    let metrics = fresh().await;
    let (families, labels) = (metrics.families(), metrics.labels());
    let family = |name: &str| {
        let of_histogram = ["_bucket", "_sum", "_count"].iter().find_map(|suffix| name.strip_suffix(suffix));
        of_histogram.filter(|name| families.contains_key(*name)).unwrap_or(name).to_owned()
    };
    let (dashboard, alerts) = (expressions_of_dashboard(), expressions_of_alerts());
    assert!(dashboard.len() > 50 && alerts.len() > 20);
    let mut shown = BTreeSet::new();
    let mut words = 0;
    for expression in dashboard.iter().chain(&alerts) {
        for (name, selected) in metrics_in(expression) {
            let family = family(&name);
            assert!(families.contains_key(&family), "{name} in {expression}");
            // Prometheus adds these labels to every series.
            let own = ["instance".to_owned(), "job".to_owned()];
            let known = labels.get(&family).cloned().unwrap_or_default();
            let unknown = selected.iter().find(|(label, _)| !known.contains(label) && !own.contains(label));
            assert_eq!(unknown, None, "{expression}");
            // A misspelled value of a fixed label would silently select nothing.
            for (label, value) in selected.iter().filter(|(label, _)| FIXED_VALUE_LABELS.contains(&label.as_str())) {
                for word in value.split('|') {
                    let sample = format!("{label}=\"{word}\"");
                    let mut series = metrics.series().filter(|series| series.starts_with(&format!("{family}{{")));
                    assert!(series.any(|series| series.contains(&sample)), "{sample} in {expression}");
                    words += 1;
                }
            }
            shown.insert(family);
        }
    }
    assert!(words > 6, "{words}");
    let all: BTreeSet<_> = families.into_keys().collect();
    assert_eq!(all.difference(&shown).collect::<Vec<_>>(), Vec::<&String>::new(), "nobody would see these");
}

#[test]
fn every_alert_has_a_description_a_remedy_and_tests() {
    let text = file("config/prometheus/alerts.yml");
    let alerts: Vec<_> = text.split("      - alert: ").skip(1).collect();
    let names: Vec<_> = alerts.iter().map(|alert| alert.lines().next().unwrap()).collect();
    let tests = file("config/prometheus/alerts.test.yml");
    let cases: Vec<_> = tests.split("  - name: ").skip(1).collect();
    for (name, alert) in names.iter().zip(&alerts) {
        for wanted in ["severity: ", "summary: '", "description: >-", "runbook_url: docs/"] {
            assert!(alert.contains(wanted), "{name}: {wanted}");
        }
        let own = || cases.iter().filter(|case| case.contains(&format!("alertname: {name}\n")));
        assert!(own().any(|case| case.contains("exp_alerts:\n")), "{name} fires in no test");
        assert!(own().any(|case| case.contains("exp_alerts: []")), "{name} is quiet in no test");
    }
}
