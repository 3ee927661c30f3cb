//! HTTP client and metrics parser for an in-process bridge, and the queries of the dashboard.
#![allow(clippy::float_cmp, reason = "the metrics compared are small whole numbers")]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use mqbridge::internals::admin::http::Endpoint;
use mqbridge::internals::admin::page::Page;
use msmq::net::StopSwitch;
use serde_json::Value;
use test_support::wait::TIMEOUT;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::harness::setup::RunningBridge;

pub struct HttpEndpoint {
    pub address: SocketAddr,
    _running: StopSwitch,
}

/// A parsed `/metrics` response.
pub struct ScrapedMetrics {
    pub text: String,
    /// Sample values, keyed by series name with labels.
    samples: BTreeMap<String, f64>,
}

impl HttpEndpoint {
    pub async fn of(bridge: &RunningBridge) -> Self {
        Self::with_page(bridge, None).await
    }

    pub async fn with_page(bridge: &RunningBridge, page: Option<Arc<Page>>) -> Self {
        let endpoint = Endpoint::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let address = endpoint.address();
        let (switch, stop) = StopSwitch::new();
        tokio::spawn(endpoint.run(bridge.bridge.view(), page, stop));
        Self { address, _running: switch }
    }

    /// Sends a GET request. Returns the response head and body.
    pub async fn ask(&self, path: &str) -> (String, String) {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n").as_bytes()).await.unwrap();
        let mut answer = String::new();
        timeout(TIMEOUT, stream.read_to_string(&mut answer)).await.expect("an answer to its end").unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        (head.to_owned(), body.to_owned())
    }

    pub async fn scrape(&self) -> ScrapedMetrics {
        let (head, text) = self.ask("/metrics").await;
        assert!(head.starts_with("HTTP/1.1 200 "), "{head}");
        assert!(head.contains("content-type: text/plain; version=0.0.4"), "{head}");
        ScrapedMetrics::read(text)
    }

    /// Scrapes until each series has its expected value.
    pub async fn wait_for(&self, wanted: &[(&str, f64)]) -> ScrapedMetrics {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let metrics = self.scrape().await;
            let wrong: Vec<_> = wanted.iter().filter(|(series, value)| metrics.of(series) != *value).collect();
            if wrong.is_empty() {
                return metrics;
            }
            let found: Vec<_> = wrong.iter().map(|(series, _)| (series, metrics.of(series))).collect();
            assert!(Instant::now() < deadline, "wanted {wrong:?}, found {found:?}");
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    }
}

impl ScrapedMetrics {
    pub fn read(text: String) -> Self {
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let sample = |line: &str| {
            let (series, value) = line.rsplit_once(' ').unwrap();
            (series.to_owned(), value.parse().unwrap())
        };
        let samples: BTreeMap<_, _> = lines.clone().map(sample).collect();
        assert_eq!(samples.len(), lines.count(), "no series is there twice");
        Self { text, samples }
    }

    /// Returns the value of a series. Panics if it is missing.
    pub fn of(&self, series: &str) -> f64 {
        *self.samples.get(series).unwrap_or_else(|| panic!("there is no {series} in\n{}", self.text))
    }

    pub fn series(&self) -> impl Iterator<Item = &str> {
        self.samples.keys().map(String::as_str)
    }

    /// Returns the type of each metric family, keyed by name.
    pub fn families(&self) -> BTreeMap<String, String> {
        let types = self.text.lines().filter_map(|line| line.strip_prefix("# TYPE "));
        types.map(|line| line.split_once(' ').unwrap()).map(|(name, kind)| (name.to_owned(), kind.to_owned())).collect()
    }

    /// Returns the label names of each metric family that has a sample.
    pub fn labels(&self) -> BTreeMap<String, Vec<String>> {
        let families = self.families();
        let mut labels = BTreeMap::new();
        for series in self.series() {
            let (name, rest) = series.split_once('{').unwrap_or((series, ""));
            let of_histogram = ["_bucket", "_sum", "_count"].iter().find_map(|suffix| name.strip_suffix(suffix));
            let family = of_histogram.filter(|name| families.contains_key(*name)).unwrap_or(name);
            // No label value in these tests contains `="`.
            let names = rest.split("=\"").map(|piece| piece.rsplit(['{', ',']).next().unwrap());
            let mut names: Vec<_> = names.map(str::to_owned).collect();
            names.pop();
            names.retain(|name| name != "le");
            let known = labels.entry(family.to_owned()).or_insert_with(|| names.clone());
            assert_eq!(*known, names, "all series of a family have the same labels: {series}");
        }
        labels
    }
}

/// Returns the query expressions of the Grafana dashboard.
pub fn expressions_of_dashboard() -> Vec<String> {
    let text = fs::read_to_string(test_support::root().join("config/grafana/mqbridge.json")).unwrap();
    let dashboard: Value = serde_json::from_str(&text).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    let mut ids = BTreeSet::new();
    for panel in panels {
        assert!(ids.insert(panel["id"].as_u64().unwrap()), "no two panels have one id: {}", panel["title"]);
        let grid = &panel["gridPos"];
        assert!(grid["x"].as_u64().unwrap() + grid["w"].as_u64().unwrap() <= 24, "{}", panel["title"]);
        if panel["type"] != "row" {
            assert_eq!(panel["datasource"]["uid"], "${datasource}", "{}", panel["title"]);
        }
    }
    let rows: Vec<_> = panels.iter().filter(|panel| panel["type"] == "row").map(|row| row["title"].clone()).collect();
    assert_eq!(rows.len(), 9, "{rows:?}");
    let targets = panels.iter().flat_map(|panel| panel["targets"].as_array().cloned().unwrap_or_default());
    let mut found: Vec<_> = targets.map(|target| target["expr"].as_str().unwrap().to_owned()).collect();
    for variable in dashboard["templating"]["list"].as_array().unwrap() {
        found.extend(variable["definition"].as_str().map(str::to_owned));
    }
    found
}
