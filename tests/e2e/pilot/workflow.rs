//! `.github/real-pull.ps1` with the real probe, against the simulated Windows machine.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use bytes::Bytes;
use serde_json::{Value, json};
use test_support::queued_packet::QueueForm;
use test_support::remote_read::{Access, Handle, Share};

use super::powershell::{PowerShell, error, value};
use super::probe;
use super::pulled_queues::{ACCOUNTS, path};
use super::queue_manager::FakeQueueManager;
use crate::harness::process::mqbridge;

const PLAIN: &str = r"private$\mqbridge-test-plain";

struct Runner {
    windows: FakeQueueManager,
    results: PathBuf,
    password: String,
    /// What the script has done to the account, the registry and the service.
    changes: Vec<String>,
    /// The handles of the script's own peeks.
    handles: BTreeMap<String, Handle>,
    /// Runs after the probe has emptied the queues.
    spoil: fn(&Self),
}

impl Runner {
    /// Returns the exit code and the output.
    fn run(shell: &PowerShell, spoil: fn(&Self)) -> (Self, i32, String) {
        fs::create_dir_all(shell.file("target/debug/examples")).unwrap();
        // The script sends nothing to the peer.
        let peer = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let mut runner = Self {
            windows: FakeQueueManager::start(peer.local_addr().unwrap()),
            results: shell.file("target/pilot/pull"),
            password: String::new(),
            changes: Vec::new(),
            handles: BTreeMap::new(),
            spoil,
        };
        let (code, said) = shell.run("../.github/real-pull.ps1", |call, body| runner.answer(call, &body));
        eprintln!("{said}");
        assert!(runner.windows.is_clean() && runner.changes.last().unwrap() == "remove user mqbridge-test");
        assert!(runner.password.len() > 30 && !said.contains(&runner.password));
        (runner, code, said)
    }

    fn answer(&mut self, call: &Value, body: &Bytes) -> (Value, Bytes) {
        let (name, server) = (call["name"].as_str().unwrap(), &self.windows.pulled.server);
        match call["call"].as_str().unwrap() {
            "user" => {
                name.strip_prefix("mqbridge-test ").unwrap().clone_into(&mut self.password);
                server.add_account(ACCOUNTS[1], &self.password);
            }
            "change" => {
                if name == "set AllowNonauthenticatedRpc 1" {
                    server.allow_anonymous(true);
                }
                self.changes.push(name.to_owned());
            }
            "peek" => {
                let open = || server.queues(|queues| queues.open(&path(name), Access::Receive, Share::Shared));
                self.handles.entry(path(name)).or_insert_with(|| open().unwrap());
            }
            "close" => server.release(self.handles.remove(&path(name)).unwrap()),
            "count" => return value(server.remaining_count(&path(name))),
            "docker" => return self.docker(&serde_json::from_str(name).unwrap()),
            // As in a workgroup.
            "send" if call["UseEncryption"] == true => return error("UnsupportedOperation"),
            _ => return self.windows.answer(call, body),
        }
        value(Value::Null)
    }

    fn docker(&self, call: &Value) -> (Value, Bytes) {
        let server = &self.windows.pulled.server;
        let words: Vec<_> = call["words"].as_array().unwrap().iter().map(|word| word.as_str().unwrap()).collect();
        assert!(words.iter().all(|word| !word.contains(&self.password)));
        let (code, said) = match words[..] {
            ["run" | "rm", ..] => (0, String::new()),
            ["inspect", ..] => (0, "127.0.0.1".to_owned()),
            ["exec", "reader", r"C:\examples\send.exe", _, queue, text] => {
                let body: Vec<_> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
                server.push(&path(queue), QueueForm::new(1, body).build());
                (0, String::new())
            }
            _ => {
                let program = words.iter().position(|word| *word == r"C:\examples\pull_probe.exe").unwrap();
                let mounted = format!("{}/", self.results.display());
                let rest: Vec<_> = words[program + 1..].iter().map(|it| it.replace(r"C:\results\", &mounted)).collect();
                let environment = |name: &str| {
                    words[..program].contains(&name).then(|| call["variables"][name].as_str().unwrap().to_owned())
                };
                let result = probe::run(server, &rest.iter().map(String::as_str).collect::<Vec<_>>(), environment);
                if words.contains(&"--save") {
                    (self.spoil)(self);
                }
                result
            }
        };
        value(json!({ "code": code, "lines": said.lines().collect::<Vec<_>>() }))
    }

    fn saved(&self, name: &str) -> PathBuf {
        self.results.join(format!("account/mqbridge-test-{name}"))
    }
}

#[test]
fn the_workflow_pulls_both_queues_and_its_packets_can_be_decoded() {
    let Some(shell) = PowerShell::new() else { return };
    let (runner, code, said) = Runner::run(&shell, |_| {});
    assert!(code == 0 && said.contains("All 87 messages were pulled unchanged and in order."));
    let report = fs::read_to_string(runner.results.join("report.txt")).unwrap();
    for (text, count) in [
        ("6 encrypted: not sent", 1),
        (", signed, authenticated by Windows", 1),
        (", transactional", 42),
        ("2 local account on a sealed connection: accepted", 2),
        ("2 anonymous: not accepted", 2),
        ("2 anonymous: accepted", 1),
        ("firewall rules", 1),
    ] {
        assert_eq!(report.matches(text).count(), count, "{text}");
    }
    let settings: Vec<_> = runner.changes.iter().filter(|change| change.contains("Deny")).collect();
    assert_eq!(
        settings,
        ["set NewRemoteReadServerDenyWorkgroupClient 1", "remove NewRemoteReadServerDenyWorkgroupClient"]
    );
    for packet in ["plain.00044.packet", "transactional.00042.packet"] {
        let output = mqbridge(&["decode"]).arg(runner.saved(packet)).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    }
}

#[test]
fn the_workflow_fails_if_messages_are_lost_out_of_order_or_left_over() {
    let Some(shell) = PowerShell::new() else { return };
    let (_, code, said) = Runner::run(&shell, |runner| {
        fs::remove_file(runner.saved("plain.00007.body")).unwrap();
        fs::rename(runner.saved("transactional.00001.body"), runner.saved("transactional.00099.body")).unwrap();
        runner.windows.pulled.server.push(PLAIN, QueueForm::new(2, "left").build());
    });
    assert_eq!(code, 1);
    for text in
        ["plain: 1 of 45 messages are missing", "transactional: messages are out of order", "1 messages are left"]
    {
        assert!(said.contains(text), "{text}");
    }
}
