//! A bridge in the test process that answers the program's commands on its control socket.

use std::path::PathBuf;
use std::time::Duration;

use jiff::Timestamp;
use mqbridge::internals::admin::socket::{ControlHandler, ControlSocket};
use mqbridge::internals::telemetry::line::Layout;
use mqbridge::internals::telemetry::log::{self, Record, Sink};
use msmq::net::StopSwitch;
use serde_json::Value;
use tokio::task::JoinHandle;

use crate::harness::process::mqbridge;
use crate::harness::setup::{RunningBridge, Setup};

pub(crate) struct NullLogSink;

impl Sink for NullLogSink {
    fn put(&self, _: Record) -> bool {
        true
    }

    fn flush(&self, _: Duration) {}
}

pub(crate) struct ControlledBridge {
    pub(crate) running: RunningBridge,
    config: PathBuf,
    switch: StopSwitch,
    socket: JoinHandle<()>,
}

impl ControlledBridge {
    pub(crate) fn new(setup: &Setup, running: RunningBridge) -> Self {
        let config = crate::harness::bridge::config(setup.path());
        std::fs::create_dir_all(&config.queue_manager.state_dir).unwrap();
        let (_, log) = log::layer(config.log, &[], Layout::Plain, NullLogSink, Timestamp::now);
        let handler = ControlHandler::new(running.bridge.view(), tokio::sync::mpsc::channel(1).0, log);
        let (switch, stop) = StopSwitch::new();
        let socket = tokio::spawn(ControlSocket::bind(&config.admin.socket).unwrap().run(handler, stop));
        Self { running, config: setup.config(), switch, socket }
    }

    /// Runs `mqbridge queue` with arguments that spaces separate. Returns its JSON, or else its error.
    pub(crate) async fn queue(&self, arguments: &str) -> Result<Value, String> {
        let mut command = mqbridge(&["queue"]);
        command.args(arguments.split(' ')).args(["--json", "--config"]).arg(&self.config);
        let output = tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap();
        let json = serde_json::from_slice::<Value>(&output.stdout).ok().filter(|json| json.get("error").is_none());
        json.ok_or_else(|| {
            assert_eq!(output.status.code(), Some(1), "{arguments}: {output:?}");
            String::from_utf8(output.stderr).unwrap()
        })
    }

    /// Ends the socket's task too, which would keep the connectors open.
    pub(crate) async fn crash(self) {
        self.switch.stop();
        self.socket.await.unwrap();
        self.running.crash().await;
    }

    pub(crate) async fn stop(self) {
        self.switch.stop();
        self.socket.await.unwrap();
        self.running.bridge.stop().await.unwrap();
    }
}
