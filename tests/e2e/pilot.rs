//! Runs `windows/pilot.ps1` against a simulated Windows, through RabbitMQ and a bridge with `config/examples/pilot`.

mod daemon_workflow;
mod fault;
mod inventory;
mod message;
mod network;
mod powershell;
mod probe;
mod pulled_queues;
mod pulling;
mod queue_manager;
// The example is shipped as one self-contained file, so it cannot move into a library.
#[path = "../../crates/msmq/examples/receiver.rs"]
#[expect(dead_code, reason = "its main is not called")]
mod receiver;
mod reports;
mod workflow;

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use bytes::Bytes;
use serde_json::Value;
use testkit::{PortBlock, SharedBroker};

use self::fault::{ECHO, FAULTS, InjectedFault, SILENCE};
use self::message::{BRIDGE_KEY, USER, USER_CERTIFICATE};
use self::powershell::{PowerShell, value};
use self::queue_manager::FakeQueueManager;
use crate::harness::broker::unique;
use crate::harness::process::{BridgeProcess, mqbridge, until};

const PUBLIC_QUEUE: &str = "a0c5c6a0-3c1e-4b53-9f4e-2f3c0d6f1b7a";

struct PilotFixture {
    bridge: Option<BridgeProcess>,
    shell: PowerShell,
    windows: FakeQueueManager,
    address: SocketAddr,
    /// The first two arguments of each `pktmon` call.
    pktmon: Vec<String>,
    /// The `pktmon` call that fails.
    failing_pktmon: Option<&'static str>,
    _ports: PortBlock,
}

struct PilotResult {
    code: i32,
    said: String,
    rows: Vec<Value>,
    /// The facts that `-PullAccount` adds.
    pulling: Value,
}

impl PilotFixture {
    fn without_bridge() -> Option<Self> {
        let (shell, ports) = (PowerShell::new()?, PortBlock::claim().unwrap());
        let address = SocketAddr::from(([127, 0, 0, 1], ports.port(0)));
        let windows = FakeQueueManager::start(address);
        Some(Self { bridge: None, shell, windows, address, pktmon: Vec::new(), failing_pktmon: None, _ports: ports })
    }

    /// Sets up the pilot with the user's certificate in the directory.
    fn new() -> Option<Self> {
        Self::with_users(&format!("[[user]]\nsid = '{USER}'\nname = 'CORP\\alice'\ncertificates = ['alice.der']\n"))
    }

    /// Sets up the files of `mqbridge new` with this test's port and queue names. The bridge creates the queues.
    fn with_users(users: &str) -> Option<Self> {
        Self::prepared(users, |_| {})
    }

    /// `edit` changes the files of `mqbridge new` as a user would.
    fn prepared(users: &str, edit: impl FnOnce(&Self)) -> Option<Self> {
        let mut pilot = Self::without_bridge()?;
        let (uri, queue) = (SharedBroker::uri().unwrap(), unique("pilot"));
        let file = |name| pilot.shell.file(name);
        let mut new =
            mqbridge(&["new", "--template", "pilot", "--broker", &uri, "--listen", &pilot.address.to_string()]);
        let output = new.arg(file("")).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        assert!(fs::read(file("windows/pilot.ps1")).unwrap() == fs::read("windows/pilot.ps1").unwrap());
        edit(&pilot);
        for route in fs::read_dir(file("routes")).unwrap().map(|entry| entry.unwrap().path()) {
            fs::write(&route, fs::read_to_string(&route).unwrap().replace("= \"pilot", &format!("= \"{queue}")))
                .unwrap();
        }
        let main = fs::read_to_string(file("mqbridge.toml")).unwrap();
        let main = format!("{main}[keys]\nprivate_key_file = 'key.pem'\n[log]\nformat = 'json'\n");
        fs::write(file("mqbridge.toml"), main).unwrap();
        fs::copy(BRIDGE_KEY, file("key.pem")).unwrap();
        fs::set_permissions(file("key.pem"), fs::Permissions::from_mode(0o600)).unwrap();
        fs::copy(USER_CERTIFICATE, file("alice.der")).unwrap();
        fs::write(file("win01.pem"), message::machine_key().public().to_pem().unwrap()).unwrap();
        let directory = format!(
            "{users}[[machine]]\nguid = '{}'\nname = 'win01'\naddresses = ['{}']\nkey_files = ['win01.pem']\n\
             [[queue]]\npath = 'bridge01\\pilot'\nguid = '{PUBLIC_QUEUE}'\n",
            pilot.windows.guid, pilot.windows.network.address
        );
        fs::write(file("directory.toml"), directory).unwrap();
        pilot.bridge = Some(BridgeProcess::start(&file("mqbridge.toml")));
        Some(pilot)
    }

    fn run(&mut self, arguments: &str) -> PilotResult {
        if arguments.contains("-PublicQueue") {
            fs::copy(self.shell.file("state/qm-cert.der"), self.shell.file("bridge.der")).unwrap();
            self.shell_command(
                "directory add-cert S-1-5-21-1-2-3-2001 bridge.der --name bridge01 --config mqbridge.toml",
            );
            self.shell_command("reload --config mqbridge.toml");
        }
        let (code, said) =
            self.shell.clone().run(&format!("pilot.ps1 {arguments}"), |call, body| self.answer(call, &body));
        eprintln!("{said}");
        assert!(self.windows.is_clean(), "the pilot has left something behind");
        let report: Value = serde_json::from_slice(&fs::read(self.shell.file("pilot-report.json")).unwrap()).unwrap();
        let rows = report["rows"].as_array().unwrap().clone();
        if !arguments.contains("-PullAccount") {
            assert_eq!((rows.len(), report.get("pulling")), (FAULTS.len() + 1, None));
        }
        PilotResult { code, said, rows, pulling: report["pulling"].clone() }
    }

    /// Plays Windows, and the user at the script's prompts.
    fn answer(&mut self, call: &Value, body: &Bytes) -> (Value, Bytes) {
        let text = call["name"].as_str().unwrap();
        match call["call"].as_str().unwrap() {
            "prompt" if let Some((_, rest)) = text.split_once("run: mqbridge ") => {
                let output = self.shell_command(rest.split_once(". How").unwrap().0);
                return value(output.lines().find_map(|line| line.strip_prefix("would be forwarded: ")));
            }
            "prompt" if text.starts_with("Stop") => {
                assert!(self.bridge.take().unwrap().stop().success());
                fs::rename(self.shell.file("state"), self.shell.file("state.old")).unwrap();
            }
            "prompt" => self.bridge = Some(BridgeProcess::start(&self.shell.file("mqbridge.toml"))),
            "pktmon" => {
                self.pktmon.push(text.split(' ').take(2).collect::<Vec<_>>().join(" "));
                return value(u8::from(self.failing_pktmon.is_some_and(|failing| text.starts_with(failing))));
            }
            _ => return self.windows.answer(call, body),
        }
        value("")
    }

    /// Runs `mqbridge` in the pilot's folder with arguments as a shell splits them, and returns its output.
    fn shell_command(&self, arguments: &str) -> String {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("\"$0\" {arguments}"), env!("CARGO_BIN_EXE_mqbridge")]);
        let output = shell.current_dir(self.shell.file("")).output().unwrap();
        assert!(output.status.success(), "{arguments}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }
}

impl PilotResult {
    fn with(&self, result: &str) -> Vec<&str> {
        self.rows.iter().filter(|row| row["result"] == result).map(|row| row["what"].as_str().unwrap()).collect()
    }
}

#[test]
fn every_row_passes() {
    let Some(mut pilot) = PilotFixture::new() else { return };
    let outcome = pilot.run(&format!("-Bridge bridge01 -PublicQueue {PUBLIC_QUEUE} -Capture"));
    assert_eq!(outcome.code, 0);
    assert!(outcome.said.contains("43 ok, 0 failed, 0 skipped"));
    for (what, used) in [
        ("transparent route", ""),
        ("signed with SHA-1", "SHA-1"),
        ("encrypted with RC2", "AES-256"),
        ("encrypted with RC4", "RC4"),
        ("signed and encrypted", "SHA-512, AES-256"),
        ("signed 1.0 to Windows", "SHA-512"),
        ("signed by the account", "SHA-512, AES-256"),
    ] {
        let row = outcome.rows.iter().find(|row| row["what"] == what).unwrap();
        let reported: Vec<_> = ["hash", "cipher"].iter().filter_map(|field| row[field].as_str()).collect();
        assert_eq!(reported.join(", "), used, "{what}");
        assert!(outcome.said.lines().any(|line| line.starts_with(what) && line.ends_with(used)), "{what}");
    }
    pilot.bridge.as_ref().unwrap().wait_for_event("sequence_resumed");
    assert_eq!(pilot.pktmon[..5], ["filter list", "filter add", "start --capture", "stop", "filter remove"]);
    assert!(pilot.shell.file("pilot-report.pcapng").exists() && !pilot.shell.file("pilot-report.etl").exists());
    assert_eq!(pilot.windows.sent.iter().filter(|message| !message.is_recoverable()).count(), 2);
    // Check the bodies, because an empty body would also pass the echo test.
    for (row, body_type, text) in [
        ("XML formatter", 0, "äß".as_bytes()),
        ("ActiveX formatter", 31, b"\xE4\0\xDF\0".as_slice()),
        ("binary formatter", 0x300, "äß".as_bytes()),
    ] {
        let sent = &pilot.windows.sent.iter().find(|sent| queue_manager::row(sent) == row).unwrap().properties;
        assert!(sent.body.windows(text.len()).any(|part| part == text), "{row} has sent {:?}", sent.body);
        assert_eq!(sent.body_type, body_type, "{row}");
    }
}

#[test]
fn a_domain_user_gets_the_commands_that_make_the_signed_rows_pass() {
    let Some(mut pilot) = PilotFixture::with_users("") else { return };
    let signed: Vec<_> = FAULTS
        .iter()
        .map(|fault| fault.0)
        .filter(|row| row.starts_with("signed with") || row.starts_with("signed via"))
        .collect();
    let arguments = "-Bridge bridge01 -SkipRestart -Skip 'body*'";
    let outcome = pilot.run(&format!("{arguments} -CertificateAdded"));
    assert_eq!((outcome.code, outcome.with("failed")), (1, signed.clone()));

    let outcome = pilot.run(arguments);
    assert_eq!(outcome.code, 0);
    assert!(signed.iter().all(|row| outcome.with("skipped").contains(row)));
    let commands: Vec<_> = outcome.said.lines().filter_map(|line| line.strip_prefix("    mqbridge ")).collect();
    assert_eq!(commands.len(), 2);
    for command in commands {
        pilot.shell_command(command);
    }

    let outcome = pilot.run(&format!("{arguments} -CertificateAdded"));
    assert!(outcome.code == 0 && signed.iter().all(|row| outcome.with("ok").contains(row)));
}

#[test]
fn a_hash_that_windows_has_switched_off_is_skipped() {
    let Some(mut pilot) = PilotFixture::new() else { return };
    let refusal = InjectedFault::Error("CorruptedSecurityData");
    pilot.windows.faults = [("signed with SHA-512", refusal), ("signed with MD5", refusal)].into();
    let outcome = pilot.run("-Bridge bridge01 -SkipRestart -Skip 'body*'");
    assert_eq!(outcome.with("failed"), ["signed with SHA-512"]);
    assert!(outcome.with("skipped").contains(&"signed with MD5"));
}

#[test]
fn a_machine_that_drops_its_own_ids_is_recognized() {
    let Some(mut pilot) = PilotFixture::new() else { return };
    pilot.windows.faults = FAULTS[1..].iter().map(|(row, ..)| (*row, InjectedFault::Lost(&[ECHO]))).collect();
    let outcome = pilot.run("-Bridge bridge01");
    assert_eq!((outcome.with("ok"), outcome.with("failed").len()), (vec!["connection", FAULTS[0].0], 2));
    assert_eq!(outcome.said.matches(r#"message_id = "new""#).count(), 2);
}

/// Injects a fault into every second row, so that the rows between show that failures are isolated.
#[test]
fn a_fault_shows_in_its_own_row_with_its_cause() {
    for first in 0..2 {
        let Some(mut pilot) = PilotFixture::new() else { return };
        let faults = || FAULTS.into_iter().skip(first).step_by(2);
        pilot.windows.faults = faults().map(|(row, fault, ..)| (row, fault)).collect();
        let outcome = pilot.run(&format!("-Bridge bridge01 -PublicQueue {PUBLIC_QUEUE}"));
        assert_eq!((outcome.code, outcome.with("skipped")), (1, vec![]));
        assert_eq!(outcome.with("failed"), faults().map(|(row, ..)| row).collect::<Vec<_>>());
        for (what, _, ending, word) in faults() {
            let row = outcome.rows.iter().find(|row| row["what"] == what).unwrap();
            let [detail, cause, page] = ["detail", "cause", "page"].map(|field| row[field].as_str().unwrap());
            assert!(detail.ends_with(ending) && cause.contains(word), "{row}");
            assert!([detail, cause, page].iter().all(|text| outcome.said.contains(text)), "{row}");
            let has_code = detail.starts_with("refused: ") || cause.starts_with("Windows refused the call");
            assert!(
                row["step"].is_string() && row["code"].as_str().is_some_and(|it| it.starts_with("0x")) == has_code,
                "{row}"
            );
        }
    }
}

#[test]
fn a_failure_of_pktmon_does_not_end_the_pilot() {
    for failing in ["filter list", "start", "etl2pcap"] {
        let Some(mut pilot) = PilotFixture::without_bridge() else { return };
        pilot.failing_pktmon = Some(failing);
        let outcome = pilot.run("-Bridge bridge01 -Capture");
        assert_eq!((outcome.code, outcome.with("failed")), (1, vec!["connection"]));
        assert!(outcome.said.contains(&format!("No capture: pktmon {failing}")));
        assert!(fs::read_to_string(pilot.shell.file("pilot-report.json")).unwrap().contains("capture_failure"));
        let count = |call: &str| pilot.pktmon.iter().filter(|it| *it == call).count();
        assert_eq!(count("filter add"), count("filter remove"));
    }
}

#[test]
fn without_a_connection_nothing_is_sent() {
    let Some(mut pilot) = PilotFixture::without_bridge() else { return };
    let outcome = pilot.run("-Bridge bridge01");
    assert_eq!((outcome.code, outcome.with("failed"), pilot.windows.sent.len()), (1, vec!["connection"], 0));
}

#[test]
fn without_a_return_path_the_pilot_aborts_after_two_rows() {
    let Some(mut pilot) = PilotFixture::new() else { return };
    pilot.windows.faults = FAULTS.map(|(row, ..)| (row, SILENCE)).into();
    let outcome = pilot.run("-Bridge bridge01");
    assert_eq!((outcome.code, outcome.with("failed").len(), pilot.windows.sent.len()), (1, 2, 2));
}

#[test]
fn rows_that_an_ordinary_user_cannot_run_are_skipped() {
    let Some(mut pilot) = PilotFixture::new() else { return };
    pilot.windows.is_privileged = false;
    let outcome = pilot.run("-Bridge 127.0.0.1 -SkipRestart -Skip 'body*, 20*'");
    let skipped = ["=OS", "20", "body", "journal", "dead letter", "signed", "encrypted", "empty state"];
    let skipped = FAULTS.iter().map(|fault| fault.0).filter(|row| skipped.iter().any(|word| row.contains(word)));
    let skipped = skipped.filter(|row| !row.ends_with(".0 to Windows"));
    assert_eq!((outcome.code, outcome.with("skipped")), (0, skipped.collect()));
}

/// The Windows CI workflow runs the pilot this way, without a bridge.
#[test]
fn the_example_receiver_answers_the_pilot() {
    let Some(mut pilot) = PilotFixture::without_bridge() else { return };
    let words = [&pilot.address.to_string(), "--echo", r"private$\pilot"].map(str::to_owned);
    let arguments = receiver::parse(words.into_iter()).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.spawn(async move { receiver::receive(&arguments).await.unwrap() });
    until("the receiver listens", || TcpStream::connect(pilot.address).is_ok());
    let outcome = pilot.run("-Bridge bridge01 -SkipRestart -Skip 'signed*'");
    assert_eq!((outcome.code, outcome.with("ok").len()), (0, 27));
    assert_eq!(outcome.said.matches("the answer asks for no acknowledgment").count(), 2);
}

#[test]
fn the_workflow_keeps_both_outputs_of_the_receiver() {
    let Some(shell) = PowerShell::new() else { return };
    fs::write(shell.file("docker"), "#!/bin/sh\necho \"$2 listens\"; echo an answer is lost >&2\n").unwrap();
    let line = "$ErrorActionPreference = 'Stop'; function docker { sh ./docker @args }; \
                $script = [scriptblock]::Create((Get-Content -Raw $env:PROJECT/.github/real-msmq.ps1)); \
                Invoke-Expression ($script.Ast.EndBlock.Statements | Where-Object Name -eq Save-ContainerLog); \
                Save-ContainerLog peer receiver.log";
    let output = shell.command(line).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let log = fs::read_to_string(shell.file("receiver.log")).unwrap();
    assert!(log.contains("peer listens") && log.contains("an answer is lost"), "{log}");
}

#[test]
fn the_workflow_reads_the_example_s_text_as_utf16() {
    let Some(shell) = PowerShell::new() else { return };
    let line = "$script = [scriptblock]::Create((Get-Content -Raw $env:PROJECT/.github/real-msmq.ps1)); \
                Invoke-Expression ($script.Ast.EndBlock.Statements | Where-Object Name -eq Read-Text); \
                Read-Text ([IO.MemoryStream]::new([byte[]] (111, 0, 107, 0)))";
    assert_eq!(shell.command(line).output().unwrap().stdout, b"ok\n");
}

#[test]
fn a_wrong_name_or_powershell_is_explained() {
    let Some(shell) = PowerShell::new() else { return };
    let line = r"Set-Location $env:PROJECT/windows; ./pilot.ps1 'b\private$\q'; $LASTEXITCODE; ./pilot.ps1 b; $LASTEXITCODE; ./inventory.ps1; $LASTEXITCODE";
    let output = shell.command(line).output().unwrap();
    let [codes, said] = [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
    assert_eq!(codes, "2\n2\n2\n", "{said}");
    assert!(said.contains("neither a computer name") && said.matches("powershell.exe").count() == 2, "{said}");
}

#[test]
fn the_scripts_have_no_syntax_of_later_powershells() {
    let Some(shell) = PowerShell::new() else { return };
    fs::write(shell.file("later.ps1"), "$a ?? 1\n'ä'\ncertutil -ca.cert ca.cer\n").unwrap();
    let line = "$files = (Get-Item $env:PROJECT/windows/*.ps1, $env:PROJECT/.github/*.ps1, later.ps1).FullName; \
                & $env:PROJECT/tests/e2e/pilot/syntax.ps1 @files";
    let output = shell.command(line).output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(said.lines().map(|line| line.contains("later.ps1: ")).collect::<Vec<_>>(), [true; 3], "{said}");
}
