//! The exchanges and queues that our own files create have no finding.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use testkit::PortBlock;

use super::site::{Report, Site, Statistics};
use crate::harness::process::{BridgeProcess, mqbridge, until};

/// Any finding about a queue or a binding.
const FINDINGS: [&str; 3] = ["warning: queue", "no binding of", "can't be read"];

fn import(site: &Site, file: &Path) {
    let definitions: Value = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
    site.admin.request("POST", &format!("definitions/{}", site.admin.host), &definitions);
}

/// Runs the bridge until its routes have created what they need.
fn declare(config: &Path) {
    let routes = fs::read_dir(config.with_file_name("routes")).unwrap().count();
    let bridge = BridgeProcess::start(config);
    // With more than ten routes, the log omits their states. But only the log shows a route that cannot pull as ready.
    until("all routes are forwarding", || {
        let output = mqbridge(&["status", "--json", "--config"]).arg(config).output().unwrap();
        let status: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let all = ["routes", "return_routes"].into_iter().filter_map(|kind| status[kind].as_array()).flatten();
        all.filter(|route| route["state"] == "forwarding").count() == routes
            || bridge.count("route_forwarding") >= routes
    });
}

/// Lets the bridge log JSON and answer no pings, and points its Windows machine at a port on which nothing listens.
fn isolate(config: &Path, port: u16) {
    let text = fs::read_to_string(config).unwrap().replace("127.0.0.1:1802", &format!("127.0.0.1:{port}"));
    let text = text.replace("\nhost = \"win01.corp.example\"", &format!("\nhost = '127.0.0.1'\nport = {port}"));
    let text = text.replace("\nping = []", "\n").replace("[queue_manager]\n", "[queue_manager]\nping = []\n");
    fs::write(config, text.replace("${WIN01_PASSWORD}", "s3cret") + "[log]\nformat = 'json'\n").unwrap();
}

#[track_caller]
fn assert_no_finding(config: &Path) {
    let report = Report::of_file(config);
    report.assert(report.succeeds, &["read bindings and policies"], &FINDINGS);
}

/// Creates what the endpoint "sales" of a framework creates, with the types that need the most from our definitions.
fn start_endpoint(site: &Site, template: &str) {
    let admin = &site.admin;
    admin.queue("sales", &json!({}));
    admin.queue("error", &json!({ "x-queue-type": "quorum" }));
    admin.exchange("sales", "fanout");
    admin.bind("sales", "", "q/sales");
    match template {
        "rebus" => admin.bind("RebusDirect", "sales", "q/sales"),
        "masstransit" => admin.bind("Shop:CartClosed", "", "e/sales"),
        _ => {}
    }
}

#[test]
fn the_templates() {
    let mut checked = 0;
    for template in fs::read_dir("config/examples").unwrap().map(|entry| entry.unwrap().path()) {
        let (name, definitions) = (template.file_name().unwrap().to_str().unwrap(), template.join("definitions.json"));
        let mut routes =
            fs::read_dir(template.join("routes")).unwrap().map(|it| fs::read_to_string(it.unwrap().path()));
        // The walkthrough of docs/production.md checks that template online.
        if name == "production"
            || !definitions.exists() && !routes.any(|text| text.unwrap().contains("\ndeclare = true"))
        {
            continue;
        }
        let (site, folder, ports) =
            (Site::new(Statistics::On), tempfile::tempdir().unwrap(), PortBlock::claim().unwrap());
        let (url, listen) = (site.admin.url(), format!("127.0.0.1:{}", ports.port(0)));
        let mut new =
            mqbridge(&["new", "--template", name, "--broker", &site.uri, "--management", &url, "--listen", &listen]);
        assert!(new.arg(folder.path()).output().unwrap().status.success(), "{name}");
        let config = folder.path().join("mqbridge.toml");
        isolate(&config, ports.port(1));
        if definitions.exists() {
            import(&site, &definitions);
            if name != "cluster" {
                start_endpoint(&site, name);
            }
        } else {
            declare(&config);
        }
        assert_no_finding(&config);
        site.delete();
        checked += 1;
    }
    assert!(checked >= 11, "{checked}");
}

#[test]
fn the_definitions_for_compose() {
    let site = Site::new(Statistics::On);
    import(&site, Path::new("packaging/compose/definitions.json"));
    let routes = ["orders", "replies"]
        .map(|it| (it, fs::read_to_string(format!("packaging/compose/routes/{it}.toml")).unwrap()));
    let setup = site.setup(&routes.each_ref().map(|(name, text)| (*name, text.as_str())));
    declare(&setup.config());
    assert_no_finding(&setup.config());
    site.delete();
}
