//! The entry points that take no options must not run a pulling route as a listening one.

mod moved_names;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use connector_api::Connector;
use connector_api::memory::MemoryBroker;
use msmq::net::{Clock, SessionLimits};
use msmq::wire::Guid;

use super::reload::ReloadInput;
use super::{Bridge, BridgeParts};
use crate::config::Config;
use crate::security::Keyring;
use crate::store::{Store, StoreOptions};

const MAIN: &str = "[queue_manager]\nname = 'bridge01'\nstate_dir = 'state'\nlisten = ['127.0.0.1:0']\nping = []\n\
                    [connectors.memory]\ntype = 'amqp091'\nuris = ['amqp://127.0.0.1:1']\n\
                    [machines.win01]\nhost = '127.0.0.1'\nport = 1\nlogin = 'none'\n";
const PULLING: &str = "machine = 'win01'";
/// The values that a pulling route has in a [`Config`].
const LISTENING: &str = "transactional = 'both'\nin_directory = false";

/// Loads a route with these keys in `[from]`, and drops the options.
fn config(folder: &Path, from: &str) -> Config {
    let route = format!("[from]\nqueue = 'private$\\orders'\n{from}\n[to]\nconnector = 'memory'\nexchange = ''\n");
    fs::create_dir_all(folder.join("routes")).unwrap();
    fs::write(folder.join("routes/orders.toml"), route).unwrap();
    fs::write(folder.join("mqbridge.toml"), MAIN).unwrap();
    crate::config::load(&folder.join("mqbridge.toml"), |_| None).unwrap()
}

fn parts(folder: &Path, from: &str) -> BridgeParts {
    let options = StoreOptions { quota: 1 << 30, history_lifetime: Duration::from_mins(30), history_rows: 1000 };
    let connector: Arc<dyn Connector> = Arc::new(MemoryBroker::new().connector("memory"));
    BridgeParts {
        config: config(folder, from),
        guid: Guid::from_random([1; 16]),
        store: Store::open(&folder.join("store.redb"), options).unwrap(),
        connectors: BTreeMap::from([("memory".to_owned(), connector)]),
        session_limits: SessionLimits::new(10),
        keyring: Keyring::default(),
        credentials: None,
        directory: None,
        clock: Clock::start(),
        chance: || 0.0,
    }
}

#[tokio::test]
async fn a_start_without_options_refuses_a_pulling_route() {
    let folder = tempfile::tempdir().unwrap();
    let error = Bridge::start(parts(folder.path(), PULLING)).await.err().unwrap().to_string();
    assert!(error.contains("route orders pulls from Windows") && error.contains("Bridge::start_with"), "{error}");
}

#[tokio::test]
async fn a_reload_without_options_refuses_a_route_that_now_pulls() {
    let folder = tempfile::tempdir().unwrap();
    let bridge = Bridge::start(parts(folder.path(), LISTENING)).await.unwrap();
    let config = config(folder.path(), PULLING);
    let input = ReloadInput { config: &config, connectors: BTreeMap::new(), routes: BTreeSet::new(), directory: None };
    let problems = bridge.reloader().plan(input).await.err().unwrap();
    let [problem] = &problems[..] else { panic!("{problems:?}") };
    assert!(problem.file.ends_with("orders.toml"), "{problem}");
    assert_eq!(problem.key.as_deref(), Some("from.machine"));
}
