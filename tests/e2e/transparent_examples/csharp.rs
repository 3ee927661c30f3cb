//! Builds `Driver.cs` with the example's classes, and exchanges messages with it as JSON.

use std::fs;
use std::path::PathBuf;

use lapin::types::AMQPValue;
use serde_json::{Map, Value, json};
use test_support::hex;

use super::cases::{AmqpMessage, Case, consumer_files};
use super::output_of;
use crate::dotnet::DotnetProgram;

pub(super) struct Driver(DotnetProgram);

impl Driver {
    pub(super) fn build(dotnet: PathBuf) -> Self {
        Self(DotnetProgram::build(dotnet, "tests/e2e/transparent_examples", "Driver"))
    }

    pub(super) fn consume(&self, cases: &[Case]) -> String {
        let file = self.0.folder().join("deliveries");
        let lines: Vec<_> = cases.iter().map(|case| to_json(&case.message).to_string()).collect();
        fs::write(&file, lines.join("\n")).unwrap();
        output_of(self.0.command().arg("consume").arg(file).args(consumer_files()))
    }

    pub(super) fn seal(&self, arguments: &[&str]) -> AmqpMessage {
        from_json(&output_of(self.0.command().arg("publish").args(arguments)).parse().unwrap())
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
