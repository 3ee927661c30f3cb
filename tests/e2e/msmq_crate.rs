//! The package of the crate `msmq` builds outside the workspace, and its short examples work with the bridge.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use lapin::BasicProperties;
use test_support::root;
use testkit::SharedBroker;

use crate::harness::broker::{Publisher, QueueConsumer, unique};
use crate::harness::process::{RETURNING, eventually, program, return_route, route, status, until};
use crate::harness::sender::runtime;
use crate::harness::setup::Setup;

const EXAMPLES: [&str; 3] = ["send", "send_transactional", "receive"];

/// Ends an example that runs for ever.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

fn run(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}

/// Returns the folder of the compiled examples.
fn build_copy(folder: &Path) -> PathBuf {
    // It is kept, so that the next run need not compile tokio again.
    let target = program().parent().unwrap().with_file_name("msmq-copy");
    let cargo = |folder: &Path, command: &str| {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.current_dir(folder).args([command, "--offline", "--target-dir"]).arg(&target);
        cargo.env("CARGO_PROFILE_DEV_DEBUG", "false").env("CARGO_INCREMENTAL", "0");
        cargo
    };
    run(cargo(root(), "package").args(["--package", "msmq", "--no-verify", "--allow-dirty"]));
    let package = target.join(concat!("package/msmq-", env!("CARGO_PKG_VERSION"), ".crate"));
    run(Command::new("tar")
        .args(["--extract", "--touch", "--strip-components=1", "--file"])
        .arg(package)
        .current_dir(folder));
    run(cargo(folder, "build").args(EXAMPLES.map(|name| format!("--example={name}"))));
    target.join("debug/examples")
}

#[test]
fn the_examples_of_a_copy_send_to_the_bridge_and_receive_from_it() {
    let folder = tempfile::tempdir().unwrap();
    let examples = build_copy(folder.path());
    let output = folder.path().join("received");
    let printed = || fs::read_to_string(&output).unwrap();
    let receive =
        Command::new(examples.join("receive")).arg("127.0.0.1:0").stdout(File::create(&output).unwrap()).spawn();
    let _receive = Running(receive.unwrap());
    let address =
        eventually("it listens", || Some(printed().strip_prefix("listening at ")?.strip_suffix('\n')?.to_owned()));

    let uri = SharedBroker::uri().unwrap();
    let exchange = unique("orders");
    let queue = unique("answers");
    let routes = [
        ("notes", &*route("notes", &exchange, "x", "transactional = false", "body = 'text'")),
        ("orders", &route("orders", &exchange, "x", "transactional = true", "body = 'text'")),
        ("answers", &return_route(&queue, r"DIRECT=OS:linux01\private$\answers", "", "delivery = 'transactional'")),
    ];
    let setup = Setup::with_broker(&uri, RETURNING, &routes);
    setup.know(&[]);
    setup.append(&format!("[addresses]\nlinux01 = '{address}'\n"));
    let runtime = runtime();
    let application = runtime.block_on(QueueConsumer::declare(&uri, &exchange));
    let publisher = runtime.block_on(Publisher::connect(&uri));
    runtime.block_on(publisher.declare_for_one_consumer(&queue));
    let bridge = setup.spawn();
    let send = |example: &str, queue: &str| {
        let mut send = Command::new(examples.join(example));
        send.args([&bridge.address.to_string(), &format!(r"DIRECT=OS:bridge01\private$\{queue}"), "Grüße"]);
        send
    };

    run(&mut send("send", "notes"));
    run(&mut send("send_transactional", "orders"));
    for received in runtime.block_on(application.receive(2)) {
        assert_eq!(received.body(), "Grüße".as_bytes());
    }
    for (queue, class) in [("mistyped", "NACK_BAD_DST_Q"), ("notes", "NACK_NOT_TRANSACTIONAL_Q")] {
        let refused = send("send_transactional", queue).output().unwrap();
        let reason = String::from_utf8_lossy(&refused.stderr);
        assert!(!refused.status.success() && reason.contains(class), "{reason}");
    }

    let answer =
        |number: u32| (BasicProperties::default().with_message_id(number.to_string().into()), number.to_string());
    runtime.block_on(publisher.publish_all(&queue, (1..=200).map(answer)));
    until("the last answer is printed", || printed().ends_with("\"200\"\n"));
    let numbers: Vec<u32> =
        printed().lines().skip(1).map(|line| line.split('"').nth(1).unwrap().parse().unwrap()).collect();
    assert_eq!(numbers, (1..=200).collect::<Vec<_>>());
    until("the bridge has deleted them", || {
        let status = status(&setup);
        let mut queues = status["queues"].as_array().unwrap().iter();
        queues.all(|queue| !queue["name"].to_string().contains("linux01") || queue["messages"] == 0)
    });
}
