//! Builds `Driver.cs` with the example's classes, and exchanges messages with it as JSON.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use lapin::types::AMQPValue;
use serde_json::{Map, Value, json};
use tempfile::TempDir;
use test_support::hex;

use super::cases::{AmqpMessage, Case, consumer_files};
use super::output_of;

pub(super) struct Driver {
    dotnet: PathBuf,
    folder: TempDir,
}

impl Driver {
    pub(super) fn build(dotnet: PathBuf) -> Self {
        let driver = Self { dotnet, folder: TempDir::new().unwrap() };
        let mut build = driver.dotnet();
        build.args(["build", "tests/e2e/transparent_examples", "--disable-build-servers"]);
        // An empty package source keeps the build off the network.
        output_of(build.arg("--source").arg(driver.folder.path()).arg("--artifacts-path").arg(driver.folder.path()));
        driver
    }

    pub(super) fn consume(&self, cases: &[Case]) -> String {
        let file = self.folder.path().join("deliveries");
        let lines: Vec<_> = cases.iter().map(|case| to_json(&case.message).to_string()).collect();
        fs::write(&file, lines.join("\n")).unwrap();
        output_of(self.command("consume").arg(file).args(consumer_files()))
    }

    pub(super) fn seal(&self, arguments: &[&str]) -> AmqpMessage {
        from_json(&output_of(self.command("publish").args(arguments)).parse().unwrap())
    }

    fn command(&self, name: &str) -> Command {
        let mut command = self.dotnet();
        command.arg(self.folder.path().join("bin/Driver/debug/Driver.dll")).arg(name);
        command
    }

    fn dotnet(&self) -> Command {
        let settings = [
            "DOTNET_CLI_TELEMETRY_OPTOUT",
            "DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE",
            "DOTNET_NOLOGO",
            "DOTNET_SYSTEM_GLOBALIZATION_INVARIANT",
        ];
        let mut command = Command::new(&self.dotnet);
        command.envs(settings.map(|name| (name, "true")));
        command
    }
}

fn to_json(message: &AmqpMessage) -> Value {
    let bytes = |bytes: &[u8]| json!({ "hex": hex::encode(bytes) });
    let convert = |value: &AMQPValue| match value {
        AMQPValue::ByteArray(array) => bytes(array.as_slice()),
        AMQPValue::LongString(text) => bytes(text.as_bytes()),
        AMQPValue::Boolean(flag) => json!(flag),
        AMQPValue::LongInt(number) => json!(number),
        AMQPValue::LongLongInt(number) => json!(number),
        _ => Value::Null,
    };
    let headers: Map<_, _> = message.headers.iter().map(|(name, value)| (name.to_string(), convert(value))).collect();
    json!({ "headers": headers, "body": bytes(&message.body) })
}

fn from_json(message: &Value) -> AmqpMessage {
    let bytes = |value: &Value| hex::decode(value["hex"].as_str().unwrap()).to_vec();
    let convert = |value: &Value| match value {
        Value::String(text) => AMQPValue::LongString(text.as_str().into()),
        Value::Bool(flag) => AMQPValue::Boolean(*flag),
        Value::Number(number) => AMQPValue::LongInt(number.as_i64().unwrap().try_into().unwrap()),
        _ => AMQPValue::ByteArray(bytes(value).into()),
    };
    let headers = message["headers"].as_object().unwrap();
    AmqpMessage {
        headers: headers.iter().map(|(name, value)| (name.as_str().into(), convert(value))).collect(),
        body: bytes(&message["body"]),
    }
}
