//! The `mqbridge reload` command.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Output;

use serde_json::Value;

use crate::harness::process::{BridgeProcess, NO_BROKER, TIMEOUT, mqbridge, route, status};
use crate::harness::setup::Setup;

pub(crate) fn setup(process: &str) -> Setup {
    let setup = Setup::with_broker(NO_BROKER, process, &[("orders", &route("orders", "orders", "orders", "", ""))]);
    write(&setup, "steady", &route("steady", "steady", "steady", "", ""));
    setup
}

/// Writes a route file atomically, because a bridge may be reading it.
pub(crate) fn write(setup: &Setup, name: &str, text: &str) {
    let new = setup.path().join("new");
    fs::write(&new, text).unwrap();
    fs::rename(new, setup.path().join(format!("routes/{name}.toml"))).unwrap();
}

/// Replaces text in the main configuration file.
pub(crate) fn reload(setup: &Setup, arguments: &[&str]) -> (i32, String, String) {
    let config = setup.config();
    let fixed = ["reload", "--config", config.to_str().unwrap()];
    let Output { status, stdout, stderr } = mqbridge(&[&fixed[..], arguments].concat()).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (status.code().unwrap(), text(stdout), text(stderr))
}

/// Returns how often the event was logged.
pub(crate) fn count(bridge: &BridgeProcess, event: &str) -> usize {
    bridge.log().iter().filter(|line| line["event"] == event).count()
}

/// `check` reports connector-specific configuration errors just as `run` does.
#[test]
fn settings_rejected_by_a_connector_are_configuration_errors() {
    let setup = setup("");
    setup.edit("127.0.0.1:1/%2f", "127.0.0.1:1/%2f?frame_max=4095");
    for command in ["check", "run"] {
        let output = mqbridge(&[command, "--config", setup.config().to_str().unwrap()]).output().unwrap();
        let said = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(78), "{command}: {said}");
        assert!(said.contains("frame_max"), "{command}: {said}");
    }
}

#[test]
fn the_daemon_and_the_commands_use_route_options() {
    let setup = setup("");
    let config = setup.config();
    let write = |unroutable: &str| {
        let route = "[from]\nqueue = 'events'\n[to]\nconnector = 'rabbit'\nexchange = 'events'\n[on_failure]";
        fs::write(config.with_file_name("routes/events.toml"), format!("{route}\nunroutable = '{unroutable}'"))
            .unwrap();
    };
    let run = |command: &[&str]| {
        let output = mqbridge(command).arg("--config").arg(&config).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    write("drop");
    assert!(run(&["check", "--verbose"]).contains("unroutable messages: dropped"));
    let _bridge = setup.spawn();
    assert!(run(&["route", "explain", "events"]).contains("dropped and counted"));
    let restarts = || run(&["reload", "--json"]).replace([' ', '\n'], "").contains(r#""changed":["events"]"#);
    assert!(!restarts());
    write("retry");
    assert!(restarts());
}

#[test]
fn the_smallest_frame_size_starts_with_a_warning() {
    let setup = setup("");
    setup.edit("127.0.0.1:1/%2f", "127.0.0.1:1/%2f?frame_max=4096");
    let bridge = setup.spawn();
    assert!(bridge.log().iter().any(|line| line["reason"].to_string().contains("frame_max is raised to 8192")));
}

/// The routes directory can be missing while it is being replaced, or while its volume is unmounted.
#[test]
fn a_missing_routes_directory_removes_no_route() {
    let setup = setup("");
    let bridge = setup.spawn();
    let (routes, away) = (setup.path().join("routes"), setup.path().join("away"));
    fs::rename(&routes, &away).unwrap();
    let (code, _, err) = reload(&setup, &[]);
    assert_eq!(code, 78, "{err}");
    assert!(err.contains("routes_dir: does not exist, but routes are running; to remove all of them"), "{err}");
    // Put a regular file in place of the directory.
    fs::write(&routes, "").unwrap();
    let (code, _, err) = reload(&setup, &[]);
    assert_eq!(code, 78, "{err}");
    fs::remove_file(&routes).unwrap();
    fs::rename(&away, &routes).unwrap();
    let (code, out, err) = reload(&setup, &[]);
    assert_eq!(code, 0, "{err}");
    assert!(out.contains("no route has changed; 2 routes are unchanged\n"), "{out}");
    assert_eq!(count(&bridge, "route_removed"), 0);
}

#[test]
fn reload_reports_the_changes() {
    let setup = setup("");
    let bridge = setup.spawn();
    let (code, out, err) = reload(&setup, &[]);
    assert_eq!((code, err.as_str()), (0, ""));
    assert!(
        out.contains("is in effect; the log level is info\nno route has changed; 2 routes are unchanged\n"),
        "{out}"
    );

    write(&setup, "orders", &route("orders", "elsewhere", "orders", "", ""));
    write(&setup, "more", &route("more", "more", "more", "", ""));
    setup.edit("[admin]", "[store]\nquota = \"1GiB\"\n[admin]");
    setup.edit("ping = []", "ping = []\nmax_sessions = 7");
    let (code, out, err) = reload(&setup, &[]);
    assert_eq!((code, err.as_str()), (0, ""));
    for line in [
        "route orders: changed",
        "route more: added",
        "1 route is unchanged",
        "queue_manager.max_sessions has changed and takes effect at the next start",
        "store.quota has changed and takes effect at the next start",
    ] {
        assert!(out.lines().any(|said| said == line), "{line}: {out}");
    }

    fs::remove_file(setup.path().join("routes/more.toml")).unwrap();
    let (code, out, _) = reload(&setup, &["--json"]);
    assert_eq!(code, 0);
    let report: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(report["taken"], true);
    assert_eq!(report["routes"]["removed"], serde_json::json!(["more"]));
    assert_eq!(report["routes"]["unchanged"], serde_json::json!(["orders", "steady"]));
    assert_eq!(report["connectors"]["unchanged"], serde_json::json!(["rabbit"]));
    assert_eq!(report["next_start"], serde_json::json!(["queue_manager.max_sessions", "store.quota"]));
    assert_eq!(status(&setup)["routes"].as_array().unwrap().len(), 2);
    assert!(bridge.stop().success());
}

/// All errors are reported together and nothing is applied, not even valid routes, keys or the log level.
#[test]
fn an_invalid_configuration_changes_nothing_and_all_errors_are_reported() {
    let setup = setup("[keys]\nformer_key_files = [\"former.pem\"]\n[directory]\nkind = \"file\"");
    fs::write(setup.path().join("directory.toml"), "").unwrap();
    let former = setup.path().join("former.pem");
    assert!(mqbridge(&["key", "new", former.to_str().unwrap()]).output().unwrap().status.success());
    let bridge = setup.spawn();
    let before = status(&setup);
    write(&setup, "right", &route("right", "right", "right", "", ""));
    setup.edit("level = \"info\"", "level = \"debug\"");
    fs::write(setup.path().join("directory.toml"), "[[usr]]\n").unwrap();
    fs::write(former, "nonsense").unwrap();
    let said = |expected: &[&str], times: usize| {
        let (code, out, err) = reload(&setup, &[]);
        assert_eq!((code, out.as_str()), (78, ""), "{err}");
        for part in expected {
            assert!(err.contains(part), "{part}: {err}");
        }
        assert!(err.contains("nothing was applied, and the previous configuration stays in effect"), "{err}");
        let lines = bridge.wait_for_count(times, |line| line["event"] == "config_not_reloaded");
        for part in expected {
            let is_it = |line: &&Value| line["reason"].as_str().unwrap().contains(part);
            assert!(lines.iter().any(|line| is_it(&line) && line["level"] == "error"), "{part}: {lines:?}");
        }
    };
    said(&["directory.toml:1: ", "usr", "keys.former_key_files: ", "former.pem is not usable"], 2);
    // Errors in the configuration files are reported before the files that they reference are read.
    write(&setup, "wrong", "[from]\nqueue = 'private$\\wrong'\nquoto = 1\n[to]\nconnector = \"rabit\"\n");
    said(
        &[
            "routes/wrong.toml:3: from.quoto: ",
            "to.exchange: is missing",
            "to.connector: there is no connector \"rabit\"",
        ],
        5,
    );
    let (code, out, _) = reload(&setup, &["--json"]);
    assert_eq!(code, 78);
    let report: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(report["taken"], false);
    let fault = &report["problems"][0];
    assert!(fault["file"].as_str().unwrap().ends_with("routes/wrong.toml"), "{fault}");
    assert_eq!((fault["line"].as_u64(), fault["key"].as_str()), (Some(3), Some("from.quoto")));
    fs::remove_file(setup.path().join("routes/wrong.toml")).unwrap();
    fs::write(setup.path().join("directory.toml"), "").unwrap();
    setup.edit("former_key_files = [\"former.pem\"]", "");
    let after = status(&setup);
    assert_eq!(before["routes"], after["routes"]);
    assert_eq!(before["key_cache"]["private_keys"], after["key_cache"]["private_keys"]);
    for event in ["config_reloaded", "keys_reloaded", "directory_reloaded", "route_added", "log_level_changed"] {
        assert_eq!(count(&bridge, event), 0, "{event}");
    }
    // Once corrected, the whole configuration is applied.
    let (code, out, err) = reload(&setup, &[]);
    assert_eq!(code, 0, "{err}");
    assert!(out.contains("route right: added") && out.contains("the log level is debug"), "{out}");
    assert!(bridge.stop().success());
}

#[test]
fn reload_results_are_counted_in_the_metrics() {
    let setup = setup("[http]\nlisten=\"127.0.0.1:0\"");
    let bridge = setup.spawn();
    let listening = bridge.wait_for(|line| line["event"] == "listening" && line["protocol"] == "http");
    let address = listening["address"].as_str().unwrap().to_owned();
    let counted = || {
        let mut stream = TcpStream::connect(&address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
        let mut page = String::new();
        stream.read_to_string(&mut page).unwrap();
        let of = |result| {
            let series = format!("mqbridge_config_reloads_total{{result=\"{result}\"}} ");
            page.lines().find_map(|line| line.strip_prefix(&series)).unwrap().parse::<u64>().unwrap()
        };
        (of("ok"), of("failed"))
    };
    assert_eq!(counted(), (0, 0));
    assert_eq!(reload(&setup, &[]).0, 0);
    assert_eq!(counted(), (1, 0));
    write(&setup, "wrong", "nonsense");
    assert_eq!(reload(&setup, &[]).0, 78);
    assert_eq!(counted(), (1, 1));
    assert!(bridge.stop().success());
}

#[test]
fn invalid_toml_in_the_main_file_is_reported_by_the_command_itself() {
    let setup = setup("");
    let bridge = setup.spawn();
    let text = fs::read_to_string(setup.config()).unwrap();
    fs::write(setup.config(), text.clone() + "[[[\n").unwrap();
    let (code, out, err) = reload(&setup, &[]);
    assert_eq!((code, out.as_str()), (78, ""));
    assert!(err.contains("mqbridge.toml:") && err.contains("nothing was applied"), "{err}");
    // After SIGHUP the bridge logs the error too.
    bridge.signal("HUP");
    bridge.wait_for(|line| line["event"] == "config_not_reloaded");
    fs::write(setup.config(), text).unwrap();
    assert_eq!(reload(&setup, &[]).0, 0);
    assert!(bridge.stop().success());
    let (code, _, err) = reload(&setup, &[]);
    assert!(code == 1 && err.contains("no bridge answers at"), "{err}");
}

#[test]
fn a_log_level_override_lasts_until_the_next_reload() {
    let setup = setup("");
    let mut bridge = setup.spawn();
    // Wait for the one-time broker warning, so that it does not appear later when the log must be empty.
    bridge.wait_for(|line| line["event"] == "connector_retry");
    let (code, out, _) = reload(&setup, &["--log-level", "debug"]);
    assert_eq!((code, out.as_str()), (0, "the log level is debug until the next reload\n"));
    let line = bridge.wait_for(|line| line["event"] == "log_level_changed");
    assert_eq!((line["from"].as_str(), line["to"].as_str()), (Some("info"), Some("debug")));
    bridge.wait_for(|line| line["level"] == "debug");
    assert_eq!(count(&bridge, "reloading"), 0, "no file was read");
    let (code, out, _) = reload(&setup, &["--log-level", "trace", "--json"]);
    assert_eq!((code, serde_json::from_str::<Value>(&out).unwrap()["log_level"].as_str()), (0, Some("trace")));
    assert_eq!(reload(&setup, &["--log-level", "loud"]).0, 2);
    assert_eq!(reload(&setup, &[]).0, 0);
    bridge.wait_for(|line| line["event"] == "log_level_changed" && line["to"] == "info");
    // Now set the level in the configuration file.
    setup.edit("level = \"info\"", "level = \"warn\"");
    assert_eq!(reload(&setup, &[]).0, 0);
    bridge.wait_for(|line| line["event"] == "log_level_changed" && line["to"] == "warn");
    let quiet = bridge.log().len();
    assert_eq!(reload(&setup, &[]).0, 0);
    // Stop the bridge, so that the log is complete.
    bridge.signal("TERM");
    assert!(bridge.wait().success());
    // The problem of the absent broker may open at any time.
    assert_eq!(bridge.log()[quiet..].iter().find(|line| line["level"] != "warn"), None);
}
