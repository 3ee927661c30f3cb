//! The protocol header exchange and the SASL login (AMQP 1.0, 5.3).

use bytes::BytesMut;
use connector_api::{BrokerUri, FaultKind, Mechanism};
use fe2o3_amqp::frames::sasl::{Frame, FrameCodec};
use fe2o3_amqp::types::sasl::{SaslCode, SaslInit};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_util::codec::{Decoder, Encoder};

use crate::Settings;
use crate::error::BrokerError;
use crate::frame_stream::{Stream, frame_size, malformed, split_payload};

const SASL_HEADER: [u8; 8] = *b"AMQP\x03\x01\0\0";
const AMQP_HEADER: [u8; 8] = *b"AMQP\0\x01\0\0";
/// RabbitMQ hangs up without a reason on a longer frame. Its `initial_frame_max` applies only to AMQP 0-9-1.
const RABBITMQ_LOGIN_LIMIT: usize = 8192;

/// Returns the mechanisms that the broker offered. With a token, the login is anonymous and the token follows.
pub(crate) async fn log_in(
    stream: &mut Stream,
    uri: &BrokerUri,
    settings: &Settings,
    has_token: bool,
) -> Result<Vec<String>, BrokerError> {
    let (mechanism, response, remedy) = match (uri.mechanism(), settings.credentials(uri)) {
        _ if has_token => ("ANONYMOUS", String::new(), "this broker takes no tokens: set user and password instead"),
        (None | Some(Mechanism::Plain), Some((user, password))) => {
            ("PLAIN", format!("\0{user}\0{password}"), "check user and password")
        }
        (None | Some(Mechanism::External), _) if settings.broker.tls.client.is_some() => {
            ("EXTERNAL", String::new(), "use a tls.cert_file that names a user of the broker, or set user and password")
        }
        _ => ("ANONYMOUS", String::new(), "set user and password"),
    };
    exchange_headers(stream, SASL_HEADER).await.map_err(|error| {
        error.fault.or_remedy(if let Some(remedy) = uri.management_port_remedy() {
            remedy
        } else if uri.is_tls() {
            "check that this port serves AMQP 1.0 and that the broker accepts tls.cert_file"
        } else {
            "use a port that serves AMQP 1.0 without TLS, usually 5672, or write amqps:// if this one expects TLS"
        })
    })?;
    let Frame::Mechanisms(offer) = read(stream).await? else { return Err(malformed("no SASL mechanisms")) };
    let offered: Vec<_> = offer.sasl_server_mechanisms.0.into_iter().map(|name| name.0).collect();
    if offered.iter().all(|name| name != mechanism) {
        let cause = format!("the broker offers the SASL mechanisms {}, not {mechanism}", offered.join(", "));
        return Err(BrokerError::with_remedy(FaultKind::Connection, cause, remedy));
    }
    let is_policy = mechanism == "PLAIN" && offered.iter().any(|name| name == "MSSBCBS");
    let remedy = if is_policy { "check the name and the key of the shared access policy" } else { remedy };
    let initial_response = Some(response.into_bytes().into());
    let init = SaslInit { mechanism: mechanism.into(), initial_response, hostname: Some(uri.host().to_owned()) };
    let mut frame = BytesMut::new();
    FrameCodec {}.encode(Frame::Init(init), &mut frame).map_err(|error| BrokerError::new(error.to_string()))?;
    write(stream, &[&(frame.len() as u32 + 4).to_be_bytes(), &frame[..]].concat()).await?;
    match read(stream).await {
        Ok(Frame::Outcome(outcome)) => match outcome.code {
            SaslCode::Ok => exchange_headers(stream, AMQP_HEADER).await.map(|()| offered),
            SaslCode::Auth => Err(BrokerError::with_remedy(FaultKind::Login, "the broker refuses the login", remedy)),
            _ => {
                Err(BrokerError::with_remedy(FaultKind::Connection, "the broker can't check the login", "see its log"))
            }
        },
        Ok(_) => Err(malformed("no SASL outcome")),
        Err(error) if frame.len() + 4 > RABBITMQ_LOGIN_LIMIT => {
            let length = settings.credentials(uri).map_or(0, |(_, password)| password.len());
            let cause = format!("{error} during the login, probably because the password has {length} bytes");
            let remedy =
                format!("shorten it; RabbitMQ has a fixed limit of {RABBITMQ_LOGIN_LIMIT} bytes for an AMQP 1.0 login");
            // Not `Login`, for which the reporter would blame a token's audience or signing key.
            Err(BrokerError::with_remedy(FaultKind::Connection, cause, remedy))
        }
        Err(error) => Err(BrokerError::with_remedy(FaultKind::Login, format!("{error} during the login"), remedy)),
    }
}

async fn exchange_headers(stream: &mut Stream, ours: [u8; 8]) -> Result<(), BrokerError> {
    write(stream, &ours).await?;
    let mut theirs = [0; 8];
    stream.read_exact(&mut theirs).await?;
    match &theirs {
        _ if theirs == ours => Ok(()),
        b"AMQP\0\0\x09\x01" => Err(BrokerError::with_remedy(
            FaultKind::Connection,
            "the broker answers in AMQP 0-9-1",
            "set type = \"amqp091\"",
        )),
        &AMQP_HEADER => {
            Err(BrokerError::with_remedy(FaultKind::Connection, "the broker has SASL disabled", "enable it there"))
        }
        _ => Err(BrokerError::new("the peer answered with another protocol")),
    }
}

async fn write(stream: &mut Stream, bytes: &[u8]) -> Result<(), BrokerError> {
    stream.write_all(bytes).await?;
    Ok(stream.flush().await?)
}

async fn read(stream: &mut Stream) -> Result<Frame, BrokerError> {
    let mut frame = BytesMut::zeroed(frame_size(stream.read_u32().await?)? - 4);
    stream.read_exact(&mut frame).await?;
    drop(split_payload(&mut frame)?);
    FrameCodec {}.decode(&mut frame).map_err(malformed)?.ok_or_else(|| malformed("it is empty"))
}
