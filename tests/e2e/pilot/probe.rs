//! The examples `pull` and `pull_probe` of the msmq crate, against the remote read server.

// Examples are shipped as self-contained programs, so they cannot move into a library.
#[path = "../../../crates/msmq/examples/pull.rs"]
#[expect(dead_code, reason = "its main is not called")]
mod pull;
#[path = "../../../crates/msmq/examples/pull_probe/main.rs"]
#[expect(dead_code, reason = "its main is not called")]
mod pull_probe;

use std::fs;

use msmq::net::RemoteMachine;
use msmq::wire::FormatName;
use test_support::queued_packet::QueueForm;
use test_support::remote_read::{CallKind, Fault, LoginRefusal, RemoteReadServer};

const USER: &str = r"WIN01\reader";
const QUEUE: &str = r"private$\mqbridge-test";

/// Runs the probe against `server`. Returns the exit code and the output.
pub(super) fn run(
    server: &RemoteReadServer,
    words: &[&str],
    environment: impl Fn(&str) -> Option<String>,
) -> (u8, String) {
    let (port, mut out) = (server.mapper_port().to_string(), Vec::new());
    let words = [&["--host", "127.0.0.1", "--mapper-port", &port], words].concat().into_iter().map(str::to_owned);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let code = runtime.block_on(pull_probe::run(words, environment, &mut out)).unwrap();
    (code, String::from_utf8(out).unwrap())
}

struct Machine {
    server: RemoteReadServer,
    folder: tempfile::TempDir,
}

impl Machine {
    fn with_three_messages() -> Self {
        let server = RemoteReadServer::running();
        server.add_account(USER, "right");
        server.create_queue(QUEUE);
        server.push(QUEUE, QueueForm::new(1, "one").build());
        server.push(QUEUE, QueueForm::new(2, "two").signed(&[1; 128], b"certificate").decrypted().build());
        server.push(QUEUE, QueueForm::new(3, "three").over_http().build());
        Self { server, folder: tempfile::tempdir().unwrap() }
    }

    fn probe(&self, queue: &str, password: &str) -> (u8, String) {
        let name = format!(r"DIRECT=OS:win01\{queue}");
        let words = ["--save", self.folder.path().to_str().unwrap(), "--test-queue", &name];
        run(&self.server, &words, |name| Some(if name == "MSMQ_USER" { USER } else { password }.to_owned()))
    }

    fn saved(&self, ending: &str) -> Vec<u8> {
        fs::read(self.folder.path().join(format!("mqbridge-test.{ending}"))).unwrap()
    }
}

#[test]
fn the_probe_answers_the_open_points_and_saves_the_packets() {
    let machine = Machine::with_three_messages();
    let queued = machine.server.remaining(QUEUE);
    let (code, said) = machine.probe(QUEUE, "right");
    assert_eq!(code, 0, "{said}");
    for start in [
        &format!("1 NTLM: accepted on port {}", machine.server.rpc_port()),
        "2 anonymous: not accepted",
        "2 local account on a sealed connection: accepted",
        "3 workgroup flag: accepted",
        "4 locks on one handle: 3 of 3 messages",
        "5 after a dropped connection (a power cut is not covered): handle free within",
        "6 mqbridge-test.00002.packet: read, label \"order 2\", body of 3 bytes, signed, authenticated by Windows, was enc",
        "a given-back message keeps its place: yes",
        "peeking beside an exclusive reader: yes",
        "a second exclusive reader is refused: yes",
        "round trip: ",
    ] {
        assert!(said.lines().any(|line| line.starts_with(start)), "{start}\n{said}");
    }
    assert_eq!(machine.server.deleted(QUEUE), queued);
    assert_eq!(
        (machine.saved("00003.packet"), machine.saved("00003.body")),
        (queued[2].packet.to_vec(), b"three".into())
    );
    assert_eq!(machine.server.violations(), [] as [String; 0]);

    // A second run must not replace the only copies.
    machine.server.push(QUEUE, QueueForm::new(4, "four").build());
    let (code, said) = machine.probe(QUEUE, "right");
    assert!(code == 1 && said.contains("give --save a new folder"), "{said}");
    assert_eq!((machine.saved("00001.body"), machine.server.remaining_count(QUEUE)), (b"one".into(), 1));
}

#[test]
fn the_probe_sends_a_refused_password_once() {
    for refusal in [LoginRefusal::Fault(5), LoginRefusal::Close] {
        let machine = Machine::with_three_messages();
        machine.server.set_login_refusal(refusal);
        let (code, said) = machine.probe(QUEUE, "s3cret");
        assert!(code == 1 && said.contains("1 NTLM: not accepted") && !said.contains("s3cret"), "{said}");
        assert_eq!((machine.server.failed_logins(), machine.server.remaining_count(QUEUE)), (1, 3));
    }
}

#[test]
fn the_probe_opens_only_test_queues() {
    let machine = Machine::with_three_messages();
    for queue in [r"private$\orders", "mqbridge-test", r"private$\mqbridge-test;journal", r"private$\mqbridge-test/.."]
    {
        let (code, said) = machine.probe(queue, "right");
        assert!(code == 2 && said.contains("is not a test queue"), "{said}");
    }
    assert_eq!(machine.server.connections(), 0);
}

#[test]
fn the_probe_reports_an_unreadable_packet_and_a_refused_second_lock() {
    let machine = Machine::with_three_messages();
    machine.server.push(QUEUE, &b"noise"[..]);
    // A signature fault has no effect on an anonymous connection, so these two only delay the third.
    machine.server.allow_anonymous(true);
    for fault in [Fault::BadSignature, Fault::BadSignature, Fault::Status(0xC00E_0027)] {
        machine.server.fail_next(CallKind::Start, fault);
    }
    let words =
        ["--save", machine.folder.path().to_str().unwrap(), "--test-queue", r"DIRECT=OS:w\private$\mqbridge-test"];
    let (code, said) = run(&machine.server, &words, |_| None);
    assert!(code == 1 && said.contains("2 anonymous: accepted") && !said.contains("NTLM"), "{said}");
    assert!(said.contains("4 locks on one handle: FAILED, 1 of 4 messages, then"), "{said}");
    assert!(said.contains("00004.packet: FAILED, unreadable") && machine.saved("00004.packet") == b"noise", "{said}");
}

#[tokio::test]
async fn the_short_example_prints_the_messages_and_leaves_them() {
    let Machine { server, .. } = Machine::with_three_messages();
    let machine = RemoteMachine::new("127.0.0.1").with_mapper_port(server.mapper_port());
    let login = pull::Password { user: USER.into(), password: "right".into(), host: "win01".into() };
    let Ok(FormatName::Direct(name)) = format!(r"DIRECT=OS:win01\{QUEUE}").parse() else { unreachable!() };
    let mut out = Vec::new();
    pull::print_first(&machine, &login, &name, &mut out).await.unwrap();
    let said = String::from_utf8(out).unwrap();
    assert!(said.lines().count() == 3 && said.ends_with("\"order 3\", 5 bytes\n"), "{said}");
    assert_eq!((server.remaining_count(QUEUE), server.locked(QUEUE).len()), (3, 0));
}
