//! The scripts of the Windows workflow that start Docker, and that run the daemon in WSL.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use super::powershell::{PowerShell, value};
use super::pulling::{PASSWORD, with_password};

#[test]
fn docker_is_started_and_awaited() {
    let Some(shell) = PowerShell::new() else { return };
    let mut calls = Vec::new();
    let (code, said) = shell.run("../.github/start-docker.ps1", |call, _| {
        let name = call["name"].as_str().unwrap();
        calls.push(
            serde_json::from_str(name)
                .map_or(name.to_owned(), |it: Value| it["words"][0].as_str().unwrap_or("sleep").to_owned()),
        );
        if call["call"] == "docker" {
            value(json!({ "code": u8::from(calls.len() == 2), "lines": [] }))
        } else {
            value(Value::Null)
        }
    });
    assert_eq!((code, calls.join(", ")), (0, "start docker, info, sleep, info, pull".to_owned()), "{said}");
}

#[test]
fn a_runner_without_wsl_2_only_warns() {
    let Some(shell) = PowerShell::new() else { return };
    for (code, release) in [(1, ""), (0, "4.4.0-20348-Microsoft")] {
        let (code, said) = shell.run("../.github/real-daemon.ps1", |call, _| {
            assert_eq!(call["call"], "wsl");
            value(json!({ "code": code, "lines": [release] }))
        });
        assert!(code == 0 && said.starts_with("::warning::"), "{said}");
    }
}

/// The fixture's bridge stands for the one in WSL.
#[test]
fn the_pilot_runs_against_the_daemon_and_the_script_cleans_up() {
    let Some(mut pilot) = with_password(PASSWORD) else { return };
    let mut changes = Vec::new();
    let (code, said) = pilot.shell.clone().run("../.github/real-daemon.ps1", |call, body| {
        let name = call["name"].as_str().unwrap();
        match call["call"].as_str().unwrap() {
            "wsl" => {
                let line = match name.split("--exec ").nth(1) {
                    Some("uname -r") => "6.6.87.2-microsoft-standard-WSL2",
                    Some("hostname -I") => "127.0.0.1 172.17.0.1 ",
                    Some("ip route show default") => "default via win01 dev eth0",
                    _ => "",
                };
                value(json!({ "code": 0, "lines": [line] }))
            }
            "user" | "change" => {
                changes.push(name.split(' ').take(2).collect::<Vec<_>>().join(" "));
                value(Value::Null)
            }
            _ => pilot.answer(call, &body),
        }
    });
    assert!(code == 0 && said.contains("pull second reader"), "{said}");
    assert!(pilot.shell.file("target/pilot/daemon-report.json").exists() && pilot.windows.is_clean());
    assert!(changes.iter().any(|change| change == "hosts 127.0.0.1"), "{changes:?}");
    assert_eq!(changes[changes.len() - 3..], ["stop 3600", "stop /opt/pilot/mqbridge.toml", "remove user"]);
}

#[test]
fn the_bridge_in_wsl_gets_a_valid_configuration_that_pulls() {
    let folder = tempfile::tempdir().unwrap();
    let (pilot, mut script) = (folder.path().join("pilot"), Command::new("sh"));
    script.args([".github/pilot-bridge.sh", env!("CARGO_BIN_EXE_mqbridge")]).arg(&pilot);
    let output =
        script.args(["192.0.2.1", r"WIN01\mqbridge-test"]).env("WINDOWS_PASSWORD", "Aa1-+/=").output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(
        output.status.success() && said.contains(r"pulls DIRECT=TCP:192.0.2.1\private$\mqbridge-pilot-pull "),
        "{said}"
    );
    assert!(!fs::read_to_string(pilot.join("mqbridge.toml")).unwrap().contains("Aa1-"));
}
