//! `mqbridge send`.

pub(crate) mod client;
mod receiver_key;

use std::num::ParseIntError;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use msmq::net::Clock;
use msmq::wire::{FormatName, Guid, MAX_PACKET_SIZE, MessageClass, MessageId, Sid};
use msmq_bodies::{WriteFormat, WriteOptions};
use serde_json::json;

use self::client::{Mode, SendError, SendRequest, deliver, own_queue};
use super::context::{CommandContext, Exit, report_failure};
use super::output::CommandOutput;
use super::{files, format_name};
use crate::bridge::Credentials;
use crate::config::{ParseQuantityError, parse_time};
use crate::security::{Cipher, PublicKey};
use crate::text::{Escaped, shell_quoted};

/// Values of `send --body-as`, named as in `to.body`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum BodyAs {
    /// The bytes as they are
    AsIs,
    /// Text, as a string for COM
    ActivexString,
    /// Text, as a string for .NET's XML formatter
    XmlString,
    /// JSON, as XML
    Xml,
}

/// Arguments of `send`.
#[derive(Args, Clone, Debug)]
pub struct SendArgs {
    /// The queue, such as 'DIRECT=OS:bridge01\private$\orders'
    #[arg(long, value_name = "FORMATNAME", value_parser = format_name::parse)]
    pub to: FormatName,

    /// Connect to this machine instead of the one in the queue's name, as HOST or HOST:PORT. PUBLIC= and PRIVATE= names need it
    #[arg(long, value_name = "HOST")]
    pub host: Option<String>,

    /// The TCP port
    #[arg(long, value_name = "PORT", default_value_t = 1801)]
    pub port: u16,

    /// The label, at most 249 characters
    #[arg(long, value_name = "TEXT", default_value = "", value_parser = label)]
    pub label: String,

    /// The body as text. With --body-type 8 or 31 it is sent as UTF-16, otherwise as UTF-8
    #[arg(long, value_name = "TEXT", conflicts_with = "body_file")]
    pub body: Option<String>,

    /// A file that holds the body, or - for standard input
    #[arg(long, value_name = "FILE")]
    pub body_file: Option<PathBuf>,

    /// The body type as a number, such as 8 (text) or 0x1011 (bytes)
    #[arg(long, value_name = "NUMBER", default_value = "0", value_parser = number)]
    pub body_type: u32,

    /// Convert the body for a Windows program, and set its body type
    #[arg(long, value_enum, value_name = "FORM", conflicts_with = "body_type")]
    pub body_as: Option<BodyAs>,

    /// The delivery mode. With transactional, also use --wait-final: otherwise final acknowledgments may stay queued at
    /// the receiver after this command exits
    #[arg(long, value_enum, default_value_t = Delivery::Recoverable)]
    pub delivery: Delivery,

    /// Wait until each message is in its queue. With --delivery transactional, wait until it has been received from there
    #[arg(long)]
    pub wait_final: bool,

    /// The priority, 0 to 7. Messages with a higher one are received first
    #[arg(long, value_name = "NUMBER", default_value_t = 3, value_parser = clap::value_parser!(u8).range(0..=7))]
    pub priority: u8,

    /// The id of the message that this one answers, as GUID\NUMBER
    #[arg(long, value_name = "ID", value_parser = MessageId::from_str)]
    pub correlation_id: Option<MessageId>,

    /// The response queue
    #[arg(long, value_name = "FORMATNAME", value_parser = format_name::parse)]
    pub response_queue: Option<FormatName>,

    /// The queue for acknowledgment messages
    #[arg(long, value_name = "FORMATNAME", value_parser = format_name::parse)]
    pub admin_queue: Option<FormatName>,

    /// The application-specific number
    #[arg(long, value_name = "NUMBER", default_value = "0", value_parser = number)]
    pub app_specific: u32,

    /// How long the message may take to reach the queue, such as 4d or infinite
    #[arg(long, value_name = "TIME", default_value = "infinite")]
    pub time_to_reach_queue: Lifetime,

    /// How long the message may take until a program receives it, such as 1h or infinite
    #[arg(long, value_name = "TIME", default_value = "infinite")]
    pub time_to_be_received: Lifetime,

    /// A file that holds the extension
    #[arg(long, value_name = "FILE")]
    pub extension_file: Option<PathBuf>,

    /// The SID of the sending user. Receivers can verify it only with --sign
    #[arg(long, value_name = "SID", value_parser = Sid::from_str)]
    pub sender: Option<Sid>,

    /// Sign with this private key (PEM) and its certificate (DER or PEM), with SHA-512. --sender names the user who signs
    #[arg(long, value_name = "KEY,CERT", value_parser = SignWith::from_str)]
    pub sign: Option<SignWith>,

    /// Encrypt the body with aes128, aes192, aes256, rc2 or rc4 for the receiver's key. KEYFILE holds the output of
    /// "mqbridge id", a public key (PEM or PUBLICKEYBLOB) or a private key; - is standard input
    #[arg(long, value_name = "CIPHER,KEYFILE", value_parser = EncryptWith::from_str)]
    pub encrypt: Option<EncryptWith>,

    /// How many copies to send
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub count: u32,

    /// How long the command may take
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = parse_time)]
    pub timeout: Duration,

    /// Print one JSON object
    #[arg(long)]
    pub json: bool,
}

/// Values of `--delivery`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Delivery {
    /// Kept in memory. Lost if a machine on the way stops.
    Express,
    /// Kept on disk.
    Recoverable,
    /// Kept on disk, and numbered so that the receiver drops repeats and keeps the order. Each message is a transaction of its own.
    Transactional,
}

/// The value of `--sign`: the files to sign with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignWith {
    /// The private key.
    pub key: PathBuf,
    /// The certificate for that key.
    pub certificate: PathBuf,
}

impl FromStr for SignWith {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.split_once(',') {
            Some((key, certificate)) if !key.is_empty() && !certificate.is_empty() => {
                Ok(Self { key: key.into(), certificate: certificate.into() })
            }
            _ => Err("two files are expected, such as alice.pem,alice.der"),
        }
    }
}

/// The value of `--encrypt`: a cipher and the receiver's key file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncryptWith {
    /// The cipher.
    pub cipher: Cipher,
    /// The receiver's public key.
    pub key: PathBuf,
}

impl FromStr for EncryptWith {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str =
            "aes128, aes192, aes256, rc2 or rc4 and a file are expected, such as aes256,bridge01.pem";
        let (name, key) = text.split_once(',').filter(|(_, key)| !key.is_empty()).ok_or(EXPECTED)?;
        let cipher = Cipher::ALL.into_iter().find(|cipher| cipher.name().eq_ignore_ascii_case(name));
        Ok(Self { cipher: cipher.ok_or(EXPECTED)?, key: key.into() })
    }
}

/// A message's time limit, as in `--time-to-reach-queue`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lifetime {
    /// The message expires after this time.
    For(Duration),
    /// The message never expires.
    Infinite,
}

impl FromStr for Lifetime {
    type Err = ParseQuantityError;

    fn from_str(text: &str) -> Result<Self, ParseQuantityError> {
        if text == "infinite" { Ok(Self::Infinite) } else { parse_time(text).map(Self::For) }
    }
}

/// Why the value of a message option is invalid.
#[derive(Debug, thiserror::Error)]
pub(super) enum OptionError {
    #[error("a label has at most {MAX_LABEL_UNITS} characters, not {0}")]
    LabelTooLong(usize),
    #[error("a number of 32 bits is expected, decimal or hexadecimal with 0x")]
    NotANumber(#[from] ParseIntError),
}

const MAX_LABEL_UNITS: usize = 249;

/// Parses a label, which has at most 249 UTF-16 code units and a NUL.
pub(super) fn label(text: &str) -> Result<String, OptionError> {
    match text.encode_utf16().count() {
        0..=MAX_LABEL_UNITS => Ok(text.to_owned()),
        units => Err(OptionError::LabelTooLong(units)),
    }
}

/// Parses a decimal number, or a hexadecimal one after `0x`.
pub(super) fn number(text: &str) -> Result<u32, OptionError> {
    let hexadecimal = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X"));
    Ok(hexadecimal.map_or_else(|| text.parse(), |digits| u32::from_str_radix(digits, 16))?)
}

/// Runs `mqbridge send`.
pub async fn run(args: SendArgs, context: &mut CommandContext<'_>) -> Exit {
    let (as_json, waits, is_transactional) = (args.json, args.wait_final, args.delivery == Delivery::Transactional);
    if waits && !is_transactional && args.admin_queue.is_some() {
        report_failure(
            context,
            &"--wait-final reads the acknowledgments itself: leave out --admin-queue, or use --delivery transactional",
        );
        return Exit::Usage;
    }
    if readers_of_stdin(&args) > 1 {
        report_failure(context, &"only one option can read standard input (-); name a file for the others");
        return Exit::Usage;
    }
    let request = match request(args) {
        Ok(request) => request,
        Err(why) => return report_failure(context, &why),
    };
    let (sent, have_arrived) = match deliver(&request, Clock::start()).await {
        Ok(delivered) => delivered,
        Err(error @ (SendError::Destination { .. } | SendError::Queue(_))) => {
            report_failure(context, &error);
            return Exit::Usage;
        }
        Err(error) => return report_failure(context, &error),
    };
    let what = match sent.count {
        1 => sent.first.to_string(),
        count => format!("{count} messages from {} on", sent.first),
    };
    if waits && !have_arrived {
        let _ = writeln!(context.err, "mqbridge: {}", silence(sent.taken_by, &what, &request.to));
        return Exit::Failed;
    }
    let class = if is_transactional { MessageClass::ACK_RECEIVE } else { MessageClass::ACK_REACH_QUEUE };
    let json = json!({
        "first": sent.first.to_string(),
        "messages": sent.count,
        "taken_by": sent.taken_by.to_string(),
        "final_acknowledgment": waits.then(|| class.to_string()),
    });
    let in_order = if is_transactional { " in order" } else { "" };
    let meaning = match (waits, have_arrived) {
        (true, _) => format!("\nfinal acknowledgment {class}: {}", class.meaning()),
        (false, true) => String::new(),
        // The protocol acknowledges refused messages too.
        (false, false) => " (stored or refused)".to_owned(),
    };
    let text = format!("sent {what}: acknowledged{in_order} by queue manager {}{meaning}\n", sent.taken_by);
    CommandOutput::new(text, json).print(as_json, context.out);
    Exit::Done
}

fn readers_of_stdin(args: &SendArgs) -> usize {
    let signing = args.sign.iter().flat_map(|sign| [&sign.key, &sign.certificate]);
    let files = args.body_file.iter().chain(&args.extension_file).chain(args.encrypt.iter().map(|with| &with.key));
    files.chain(signing).filter(|file| *file == Path::new("-")).count()
}

/// Returns the error message for a requested arrival acknowledgment that did not come.
fn silence(taken_by: Guid, what: &str, to: &FormatName) -> String {
    let to = Escaped(&shell_quoted(&to.to_text())).to_string();
    format!(
        "queue manager {taken_by} has received {what}, but does not confirm the arrival in the queue.\nIf it is \
         a bridge, the message has failed. The reason is in its log (message_refused), or run there:\n  \
         mqbridge route explain {to}\nIf it is a Windows machine, it may not know where to send the \
         confirmation: check the queue."
    )
}

/// Builds the request from the arguments and the files that they name.
fn request(args: SendArgs) -> Result<SendRequest, String> {
    let source = Guid::from_random(rand::random());
    let (delivery, asks_itself) = match args.delivery {
        Delivery::Transactional => (Mode::Transactional { wait_final: args.wait_final }, false),
        Delivery::Recoverable => (Mode::Recoverable, args.wait_final),
        Delivery::Express => (Mode::Express, args.wait_final),
    };
    let (body, body_type) = typed_body(&args)?;
    Ok(SendRequest {
        body,
        extension: args
            .extension_file
            .as_deref()
            .map_or(Ok(Bytes::new()), |path| files::read(path, MAX_PACKET_SIZE.into()))
            .map_err(|error| error.to_string())?,
        sign: credentials(&args)?,
        encrypt: receiver(&args)?,
        to: args.to,
        host: args.host,
        port: args.port,
        label: Some(args.label).filter(|label| !label.is_empty()),
        body_type,
        delivery,
        priority: args.priority,
        correlation_id: args.correlation_id,
        response_queue: args.response_queue,
        admin_queue: if asks_itself { Some(own_queue(source)) } else { args.admin_queue },
        app_specific: args.app_specific,
        time_to_reach_queue: seconds(args.time_to_reach_queue),
        time_to_be_received: seconds(args.time_to_be_received),
        sender: args.sender,
        count: args.count,
        timeout: args.timeout,
        source,
    })
}

fn typed_body(args: &SendArgs) -> Result<(Bytes, u32), String> {
    let body = read_body(args)?;
    let target = match args.body_as {
        None | Some(BodyAs::AsIs) => return Ok((body, args.body_type)),
        Some(BodyAs::ActivexString) => WriteFormat::ActiveXString,
        Some(BodyAs::XmlString) => WriteFormat::XmlString,
        Some(BodyAs::Xml) => WriteFormat::Xml,
    };
    let written = msmq_bodies::encode_body(&body, "text/plain", &WriteOptions::new(target))
        .map_err(|why| format!("--body-as can't convert the body: {why}"))?;
    Ok((written.body.into(), written.body_type))
}

fn read_body(args: &SendArgs) -> Result<Bytes, String> {
    // A conversion can shrink the body until it fits into a packet.
    let factor = if args.body_as.is_some() { 16 } else { 1 };
    let most = factor * u64::from(MAX_PACKET_SIZE);
    match (&args.body, &args.body_file) {
        (Some(text), _) => encoded(text, args.body_type),
        (None, Some(path)) => files::read(path, most).map_err(|error| error.to_string()),
        (None, None) => Ok(Bytes::new()),
    }
}

/// Encodes text as readers of the body type expect it (MS-MQMQ 2.2.18.1.5, the OLE types).
fn encoded(text: &str, body_type: u32) -> Result<Bytes, String> {
    const BSTR: u32 = 8;
    const LPSTR: u32 = 30;
    const LPWSTR: u32 = 31;
    match body_type {
        BSTR | LPWSTR => Ok(text.encode_utf16().flat_map(u16::to_le_bytes).collect()),
        LPSTR if !text.is_ascii() => {
            Err("body type 30 is text in the code page of the reader: write such a body into a file, and name it with --body-file".to_owned())
        }
        _ => Ok(Bytes::copy_from_slice(text.as_bytes())),
    }
}

/// Loads the key and certificate of `--sign`.
fn credentials(args: &SendArgs) -> Result<Option<Credentials>, String> {
    let Some(SignWith { key: key_file, certificate: file }) = &args.sign else { return Ok(None) };
    let key = files::private_key(key_file).map_err(|error| error.to_string())?;
    let certificate = files::certificate(file).map_err(|error| error.to_string())?;
    if certificate.key() != key.public() {
        return Err(format!("the certificate {} does not match the key {}", file.display(), key_file.display()));
    }
    Ok(Some(Credentials { key, certificate }))
}

/// Loads the cipher and public key of `--encrypt`.
fn receiver(args: &SendArgs) -> Result<Option<(Cipher, PublicKey)>, String> {
    let Some(EncryptWith { cipher, key: file }) = &args.encrypt else { return Ok(None) };
    let name = if file == Path::new("-") { "standard input".to_owned() } else { file.display().to_string() };
    Ok(Some((
        *cipher,
        receiver_key::read(file, *cipher).map_err(|why| match why {
            receiver_key::KeyFileError::Format(error) => error.to_string(),
            why => format!("{name} {why}"),
        })?,
    )))
}

/// Converts to whole seconds, rounded up. A time too long for the protocol means no limit.
fn seconds(lifetime: Lifetime) -> Option<u32> {
    match lifetime {
        Lifetime::Infinite => None,
        Lifetime::For(time) => {
            let seconds = time.as_secs() + u64::from(time.subsec_nanos() > 0);
            u32::try_from(seconds).ok().filter(|&seconds| seconds != u32::MAX)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::encoded;

    #[test]
    fn a_text_is_encoded_for_its_body_type() {
        let as_is = |text: &str, body_type| encoded(text, body_type).map(|body| body.to_vec());
        assert_eq!(as_is("é", 0), Ok("é".as_bytes().to_vec()));
        assert_eq!(as_is("é", 8), Ok(vec![0xE9, 0]));
        assert_eq!(as_is("a", 31), Ok(vec![b'a', 0]));
        assert_eq!(as_is("a", 30), Ok(vec![b'a']));
        assert!(as_is("é", 30).is_err_and(|why| why.contains("--body-file")));
    }
}
