//! `mqbridge reload`, as it is typed.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Output;

use serde_json::Value;
use test_support::process::{Bridge, NO_BROKER, PATIENCE, Site, mqbridge, route, status};

pub(crate) fn site(process: &str) -> Site {
    let site = Site::new(NO_BROKER, process, &[("orders", &route("orders", "orders", "orders", "", ""))]);
    write(&site, "steady", &route("steady", "steady", "steady", "", ""));
    site
}

/// Puts a route into its place, as a whole: a bridge may be reading.
pub(crate) fn write(site: &Site, name: &str, text: &str) {
    let new = site.path().join("new");
    fs::write(&new, text).unwrap();
    fs::rename(new, site.path().join(format!("routes/{name}.toml"))).unwrap();
}

/// Puts something else into the main file.
pub(crate) fn replace(site: &Site, from: &str, to: &str) {
    let text = fs::read_to_string(site.config()).unwrap();
    assert!(text.contains(from), "{from}");
    fs::write(site.config(), text.replace(from, to)).unwrap();
}

pub(crate) fn reload(site: &Site, arguments: &[&str]) -> (i32, String, String) {
    let config = site.config();
    let fixed = ["reload", "--config", config.to_str().unwrap()];
    let Output { status, stdout, stderr } = mqbridge(&[&fixed[..], arguments].concat()).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (status.code().unwrap(), text(stdout), text(stderr))
}

/// How often this event came.
pub(crate) fn count(bridge: &Bridge, event: &str) -> usize {
    bridge.log().iter().filter(|line| line["event"] == event).count()
}

/// What only the connector knows to be wrong, `check` says as `run` does.
#[test]
fn what_a_connector_refuses_is_a_fault_of_the_configuration() {
    let site = site("");
    replace(&site, "127.0.0.1:1/%2f", "127.0.0.1:1/%2f?frame_max=4095");
    for command in ["check", "run"] {
        let output = mqbridge(&[command, "--config", site.config().to_str().unwrap()]).output().unwrap();
        let said = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(78), "{command}: {said}");
        assert!(said.contains("frame_max"), "{command}: {said}");
    }
}

#[test]
fn the_daemon_and_the_commands_use_route_options() {
    let site = site("");
    let config = site.config();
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
    assert!(run(&["check"]).contains("unroutable ones: dropped"));
    let _bridge = site.start();
    assert!(run(&["route", "explain", "events"]).contains("dropped and counted"));
    let restarts = || run(&["reload", "--json"]).replace([' ', '\n'], "").contains(r#""changed":["events"]"#);
    assert!(!restarts());
    write("retry");
    assert!(restarts());
}

#[test]
fn the_smallest_frame_size_starts_with_a_warning() {
    let site = site("");
    replace(&site, "127.0.0.1:1/%2f", "127.0.0.1:1/%2f?frame_max=4096");
    let bridge = site.start();
    assert!(bridge.log().iter().any(|line| line["reason"].to_string().contains("frame_max is raised to 8192")));
}

/// While somebody puts another one in its place, or its disk is away.
#[test]
fn a_directory_of_routes_that_is_away_removes_none() {
    let site = site("");
    let bridge = site.start();
    let (routes, away) = (site.path().join("routes"), site.path().join("away"));
    fs::rename(&routes, &away).unwrap();
    let (code, _, err) = reload(&site, &[]);
    assert_eq!(code, 78, "{err}");
    assert!(err.contains("routes_dir: does not exist, but routes are running; to remove all of them"), "{err}");
    // Something that can't be read as a directory.
    fs::write(&routes, "").unwrap();
    let (code, _, err) = reload(&site, &[]);
    assert_eq!(code, 78, "{err}");
    fs::remove_file(&routes).unwrap();
    fs::rename(&away, &routes).unwrap();
    let (code, out, err) = reload(&site, &[]);
    assert_eq!(code, 0, "{err}");
    assert!(out.contains("no route has changed; 2 routes are unchanged\n"), "{out}");
    assert_eq!(count(&bridge, "route_removed"), 0);
}

#[test]
fn it_says_what_has_changed() {
    let site = site("");
    let bridge = site.start();
    let (code, out, err) = reload(&site, &[]);
    assert_eq!((code, err.as_str()), (0, ""));
    assert!(
        out.contains("is in effect; the log level is info\nno route has changed; 2 routes are unchanged\n"),
        "{out}"
    );

    write(&site, "orders", &route("orders", "elsewhere", "orders", "", ""));
    write(&site, "more", &route("more", "more", "more", "", ""));
    replace(&site, "[admin]", "[store]\nquota = \"1GiB\"\n[admin]");
    replace(&site, "ping = []", "ping = []\nmax_sessions = 7");
    let (code, out, err) = reload(&site, &[]);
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

    fs::remove_file(site.path().join("routes/more.toml")).unwrap();
    let (code, out, _) = reload(&site, &["--json"]);
    assert_eq!(code, 0);
    let report: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(report["taken"], true);
    assert_eq!(report["routes"]["removed"], serde_json::json!(["more"]));
    assert_eq!(report["routes"]["unchanged"], serde_json::json!(["orders", "steady"]));
    assert_eq!(report["connectors"]["unchanged"], serde_json::json!(["rabbit"]));
    assert_eq!(report["next_start"], serde_json::json!(["queue_manager.max_sessions", "store.quota"]));
    assert_eq!(status(&site)["routes"].as_array().unwrap().len(), 2);
    assert!(bridge.stop().success());
}

/// Everything at once, and nothing of it is taken: not the routes that are right, not the keys, not the level of the log.
#[test]
fn a_faulty_configuration_changes_nothing_and_all_is_said() {
    let site = site("[keys]\nformer_key_files = [\"former.pem\"]\n[directory]\nkind = \"file\"");
    fs::write(site.path().join("directory.toml"), "").unwrap();
    let former = site.path().join("former.pem");
    assert!(mqbridge(&["key", "new", former.to_str().unwrap()]).output().unwrap().status.success());
    let bridge = site.start();
    let before = status(&site);
    write(&site, "right", &route("right", "right", "right", "", ""));
    replace(&site, "level = \"info\"", "level = \"debug\"");
    fs::write(site.path().join("directory.toml"), "[[usr]]\n").unwrap();
    fs::write(former, "nonsense").unwrap();
    let said = |expected: &[&str], times: usize| {
        let (code, out, err) = reload(&site, &[]);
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
    // What is wrong with the text of files is said before the files that they name are looked at.
    write(&site, "wrong", "[from]\nqueue = 'private$\\wrong'\nquoto = 1\n[to]\nconnector = \"rabit\"\n");
    said(
        &[
            "routes/wrong.toml:3: from.quoto: ",
            "to.exchange: is missing",
            "to.connector: there is no connector \"rabit\"",
        ],
        5,
    );
    let (code, out, _) = reload(&site, &["--json"]);
    assert_eq!(code, 78);
    let report: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(report["taken"], false);
    let fault = &report["problems"][0];
    assert!(fault["file"].as_str().unwrap().ends_with("routes/wrong.toml"), "{fault}");
    assert_eq!((fault["line"].as_u64(), fault["key"].as_str()), (Some(3), Some("from.quoto")));
    fs::remove_file(site.path().join("routes/wrong.toml")).unwrap();
    fs::write(site.path().join("directory.toml"), "").unwrap();
    replace(&site, "former_key_files = [\"former.pem\"]", "");
    let after = status(&site);
    assert_eq!(before["routes"], after["routes"]);
    assert_eq!(before["key_cache"]["private_keys"], after["key_cache"]["private_keys"]);
    for event in ["config_reloaded", "keys_reloaded", "directory_reloaded", "route_added", "log_level_changed"] {
        assert_eq!(count(&bridge, event), 0, "{event}");
    }
    // Put right, it is taken as a whole.
    let (code, out, err) = reload(&site, &[]);
    assert_eq!(code, 0, "{err}");
    assert!(out.contains("route right: added") && out.contains("the log level is debug"), "{out}");
    assert!(bridge.stop().success());
}

#[test]
fn what_came_of_it_is_counted_for_the_metrics() {
    let site = site("[http]\nlisten=\"127.0.0.1:0\"");
    let bridge = site.start();
    let listening = bridge.wait_for(|line| line["event"] == "listening" && line["protocol"] == "http");
    let address = listening["address"].as_str().unwrap().to_owned();
    let counted = || {
        let mut stream = TcpStream::connect(&address).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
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
    assert_eq!(reload(&site, &[]).0, 0);
    assert_eq!(counted(), (1, 0));
    write(&site, "wrong", "nonsense");
    assert_eq!(reload(&site, &[]).0, 78);
    assert_eq!(counted(), (1, 1));
    assert!(bridge.stop().success());
}

#[test]
fn a_main_file_that_is_no_toml_says_so_without_the_bridge() {
    let site = site("");
    let bridge = site.start();
    let text = fs::read_to_string(site.config()).unwrap();
    fs::write(site.config(), text.clone() + "[[[\n").unwrap();
    let (code, out, err) = reload(&site, &[]);
    assert_eq!((code, out.as_str()), (78, ""));
    assert!(err.contains("mqbridge.toml:") && err.contains("nothing was applied"), "{err}");
    // SIGHUP has the bridge say it, too.
    bridge.signal("HUP");
    bridge.wait_for(|line| line["event"] == "config_not_reloaded");
    fs::write(site.config(), text).unwrap();
    assert_eq!(reload(&site, &[]).0, 0);
    assert!(bridge.stop().success());
    let (code, _, err) = reload(&site, &[]);
    assert!(code == 1 && err.contains("no bridge answers at"), "{err}");
}

#[test]
fn the_log_shows_more_until_the_next_reload() {
    let site = site("");
    let mut bridge = site.start();
    // That its broker is away is said once, and must not come when all is to be quiet.
    bridge.wait_for(|line| line["event"] == "connector_retry");
    let (code, out, _) = reload(&site, &["--log-level", "debug"]);
    assert_eq!((code, out.as_str()), (0, "the log level is debug until the next reload\n"));
    let line = bridge.wait_for(|line| line["event"] == "log_level_changed");
    assert_eq!((line["from"].as_str(), line["to"].as_str()), (Some("info"), Some("debug")));
    bridge.wait_for(|line| line["level"] == "debug");
    assert_eq!(count(&bridge, "reloading"), 0, "no file was read");
    let (code, out, _) = reload(&site, &["--log-level", "trace", "--json"]);
    assert_eq!((code, serde_json::from_str::<Value>(&out).unwrap()["log_level"].as_str()), (0, Some("trace")));
    assert_eq!(reload(&site, &["--log-level", "loud"]).0, 2);
    assert_eq!(reload(&site, &[]).0, 0);
    bridge.wait_for(|line| line["event"] == "log_level_changed" && line["to"] == "info");
    // The file says so from now on.
    replace(&site, "level = \"info\"", "level = \"warn\"");
    assert_eq!(reload(&site, &[]).0, 0);
    bridge.wait_for(|line| line["event"] == "log_level_changed" && line["to"] == "warn");
    let quiet = bridge.log().len();
    assert_eq!(reload(&site, &[]).0, 0);
    // To the end, so that whatever would be said has been.
    bridge.signal("TERM");
    assert!(bridge.wait().success());
    assert_eq!(bridge.log()[quiet..], [Value::Null; 0]);
}
