//! Signed messages in both directions, beside clear ones and the RSA operation of OpenSSL.

use std::path::Path;
use std::process::Command;

use mqbridge::internals::security::{HashAlgorithm, SignatureForm, SignatureVersion, Signer};
use msmq::wire::{SecurityHeader, UserMessage};

use super::back;
use super::program::Program;
use super::queues::Queue;
use super::stats::{Cells, Stats, Table};
use super::trial::Trial;
use crate::harness::vectors::{certificate, key};

const USER: &str = "S-1-5-21-1-2-3-1104";
const CERTIFICATE: &str = "user-a-2048-internal";

pub(super) async fn to_rabbitmq(queue: &Queue<'_>, messages: usize, table: &mut Table) {
    let clear = Trial::of(messages).run(queue).await;
    let (_, verifying) = openssl();
    table.add("clear", row(clear, clear, verifying));
    for (name, is_sealed) in [("signed", false), ("signed and encrypted", true)] {
        for program in Program::all() {
            let trial = Trial { is_signed: true, is_sealed, ..Trial::of(messages) };
            let (stats, _) = trial.run_with(&program, queue).await;
            table.add(format!("{name}{}", program.suffix), row(stats, clear, verifying));
        }
    }
}

pub(super) async fn to_msmq(queue: &Queue<'_>, messages: usize, table: &mut Table) {
    let clear = back::secured(&Program::under_test(), queue, messages, "").await;
    let (signing, _) = openssl();
    table.add("clear", row(clear, clear, signing));
    for (name, security) in [("signed", "sign = true"), ("signed and encrypted", "sign = true\nencrypt = 'aes256'")] {
        for program in Program::all() {
            let stats = back::secured(&program, queue, messages, security).await;
            table.add(format!("{name}{}", program.suffix), row(stats, clear, signing));
        }
    }
}

fn row(stats: Stats, clear: Stats, openssl: f64) -> Cells {
    let added = (stats.client_cpu - clear.client_cpu) / openssl;
    [stats.beside(clear), vec![("OpenSSL µs", openssl), ("added/OpenSSL", added)]].concat()
}

/// Returns the CPU time that OpenSSL takes to sign and to verify with RSA-2048, in microseconds.
fn openssl() -> (f64, f64) {
    let output = Command::new("openssl").args(["speed", "-mr", "-seconds", "2", "rsa2048"]).output();
    let text = String::from_utf8(output.expect("openssl is installed").stdout).unwrap();
    let line = text.lines().find(|line| line.starts_with("+F2:")).unwrap();
    let time = |field| 1e6 / line.split(':').nth(field).unwrap().parse::<f64>().unwrap();
    (time(3), time(4))
}

/// Writes a directory with the sender's certificate, and returns its section of the main file.
pub(super) fn register_user(folder: &Path) -> &'static str {
    std::fs::write(folder.join("user.der"), certificate(CERTIFICATE).der()).unwrap();
    let user = format!("[[user]]\nsid = '{USER}'\nname = 'alice'\ncertificates = ['user.der']\n");
    std::fs::write(folder.join("directory.toml"), user).unwrap();
    "[directory]\nkind = 'file'\n"
}

/// Signs with the version and hash that Windows uses by default.
pub(super) fn header(mut message: UserMessage) -> SecurityHeader {
    message.security.get_or_insert_default().set_user(&USER.parse().unwrap());
    let signer = Signer {
        key: &key("user-a-2048"),
        certificate: &certificate(CERTIFICATE),
        hash: HashAlgorithm::Sha512,
        form: SignatureForm::Property,
    };
    signer.sign(&mut message, SignatureVersion::V1, &mut rand::rng()).unwrap();
    message.security.unwrap()
}
