//! The pilot with `-PullAccount`: a real bridge pulls what the script sends.

use std::fs;

use serde_json::json;

use super::PilotFixture;
use super::fault::{FAULTS, InjectedFault};
use super::powershell::PowerShell;
use super::pulled_queues::{ACCOUNTS, PulledQueues};

pub(super) const PASSWORD: &str = "right";
const PLAIN: &str = r"private$\mqbridge-pilot-pull";
const TRANSACTIONAL: &str = r"private$\mqbridge-pilot-pull-transactional";

/// Follows the steps at the end of the template's main file.
pub(super) fn with_password(password: &str) -> Option<PilotFixture> {
    PilotFixture::prepared("", |pilot| {
        let server = &pilot.windows.pulled.server;
        server.add_account(ACCOUNTS[0], PASSWORD);
        let text = fs::read_to_string(pilot.shell.file("mqbridge.toml")).unwrap();
        let (before, section) = text.split_once("\n#[machines").unwrap();
        let before = before.replace("[queue_manager]", "[queue_manager]\nretry_interval = '200ms'");
        let section = section.replace("\n#", "\n").replace("win01.corp.example", "127.0.0.1");
        let section = section.replace("${WINDOWS_PASSWORD}", password);
        let text = format!("{before}\n[machines{section}mapper_port = {}\n", server.mapper_port());
        fs::write(pilot.shell.file("mqbridge.toml"), text).unwrap();
        for route in fs::read_dir(pilot.shell.file("pull")).unwrap().map(Result::unwrap) {
            fs::copy(route.path(), pilot.shell.file("routes").join(route.file_name())).unwrap();
        }
    })
}

/// Skips the rows that do not pull, and those that match `skipped`.
fn arguments(skipped: &[&str]) -> String {
    let rows: Vec<_> = FAULTS.iter().map(|fault| fault.0).chain(skipped.iter().copied()).collect();
    format!("-Bridge bridge01 -PullAccount mqbridge@corp.example -Skip \"{}\"", rows.join(","))
}

#[test]
fn the_bridge_pulls_every_kind_of_message() {
    let Some(mut pilot) = with_password(PASSWORD) else { return };
    let outcome = pilot.run(&arguments(&[]));
    assert_eq!((outcome.code, outcome.with("ok").iter().filter(|row| row.starts_with("pull ")).count()), (0, 20));
    let server = &pilot.windows.pulled.server;
    assert_eq!((server.deleted(PLAIN).len(), server.deleted(TRANSACTIONAL).len()), (72, 71));
    assert_eq!((server.remaining_count(PLAIN), server.remaining_count(TRANSACTIONAL)), (0, 0));
    assert!(outcome.pulling["time to be received"].as_str().unwrap().contains(" s of 600 s with 300 s to reach"));
    for (name, fact) in [
        ("member of", "domain"),
        ("account", "domain"),
        ("RpcCancelTimeout", "2"),
        ("NewRemoteReadServerDenyWorkgroupClient", "not set"),
        ("RestrictRemoteClients", "not set"),
        ("RestrictReceivingNTLMTraffic", "unknown: Requested registry access is not allowed."),
        ("RPC ports", "2103, 2105"),
        ("RPC port in use", "2105"),
        ("firewall rules", "Mapper [Allow; Any], Ports [Allow; Any], Program [Allow; Any]"),
        ("pulled from", &format!("{PLAIN}, {TRANSACTIONAL}")),
        ("latest failed login", "none"),
        ("1 NTLM in a domain", "works"),
        ("2 local account in a workgroup", "not shown by this run"),
        ("3 with workgroup clients denied", "not shown by this run"),
    ] {
        assert_eq!(outcome.pulling[name], json!(fact), "{name}");
        assert!(outcome.said.lines().any(|line| line.starts_with(name) && line.ends_with(fact)), "{name}");
    }
}

#[test]
fn the_right_is_granted_before_anything_else_happens_to_a_new_queue() {
    let Some(mut pilot) = with_password(PASSWORD) else { return };
    let mut calls = Vec::new();
    let line = format!("pilot.ps1 {}", arguments(&["pull [c-z0-9a]*", "pull b[io]*"]));
    pilot.shell.clone().run(&line, |call, body| {
        if PulledQueues::has(call["name"].as_str().unwrap()) {
            calls.push(call["call"].as_str().unwrap().to_owned());
        }
        pilot.answer(call, &body)
    });
    assert_eq!(calls[..3], ["create", "allow", "send"]);
}

#[test]
fn with_a_wrong_password_the_script_says_what_to_check() {
    let Some(mut pilot) = with_password("wrong") else { return };
    let outcome = pilot.run(&arguments(&[]));
    assert_eq!(
        (outcome.code, outcome.with("failed"), outcome.with("ok")),
        (1, vec!["pull backlog"], vec!["connection"])
    );
    assert!(["pull_failed", "its password", "TCP 135"].iter().all(|word| outcome.said.contains(word)));
    assert_eq!(outcome.pulling["pulled from"], "none");
    assert_eq!(outcome.pulling["failing step"], "logging in 0xc000006d/0xc000006a");
    let row = outcome.rows.iter().find(|row| row["what"] == "pull backlog").unwrap();
    assert_eq!((&row["step"], &row["code"]), (&json!("logging in"), &json!("0xc000006d/0xc000006a")));
    assert_eq!(outcome.pulling["1 NTLM in a domain"], "did not work in this run");
    pilot.bridge.as_ref().unwrap().wait_for_event("pull_failed");
    assert_eq!(pilot.windows.pulled.server.failed_logins(), 1);
}

#[test]
fn faults_show_in_their_rows_and_an_existing_queue_is_left_alone() {
    let Some(mut pilot) = with_password(PASSWORD) else { return };
    pilot.windows.pulled.existing = Some(TRANSACTIONAL);
    pilot.windows.is_privileged = false;
    pilot.windows.faults =
        [("pull priorities 0 to 7", InjectedFault::Altered(|it| it.properties.app_specific = 0))].into();
    let outcome = pilot.run(&arguments(&["pull body*"]));
    assert_eq!(outcome.with("failed"), ["pull second reader", "pull transactional backlog", "pull priorities 0 to 7"]);
    assert!(["pull 20 in one transaction", "pull signed"].iter().all(|row| outcome.with("skipped").contains(row)));
    assert!(outcome.said.contains("exists already") && outcome.said.contains("changed: application value"));
}

#[test]
fn an_unknown_account_stops_the_script_before_it_creates_anything() {
    let Some(shell) = PowerShell::new() else { return };
    let (code, said) = shell.run(r"pilot.ps1 bridge01 -PullAccount CORP\nobody", |call, _| panic!("{call}"));
    assert!(code == 2 && said.contains(r"does not know the account 'CORP\nobody'"), "{said}");
}
