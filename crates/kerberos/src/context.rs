//! The DCE-style handshake (MS-KILE 3.4.5.1): AP-REQ, the server's AP-REP, and an AP-REP of the client.

use std::fmt::Display;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use msmq::remote::{Fragment, SecurityContext, SecurityError};
use rasn_kerberos::{Checksum, EncApRepPart};
use rskrb5::ap_rep;
use rskrb5::client::{self, ApReqOptions, AsRepSession as Ticket};
use rskrb5::keytab::EncryptionKey;

use crate::errors::{self, unavailable};
use crate::kdc::nonce;
use crate::wrap::{self, Direction, Sender};

const RPC_C_AUTHN_GSS_KERBEROS: u8 = 16;
const MUTUAL_REQUIRED: u32 = 0x2000_0000;
/// The checksum type that carries the GSS flags (RFC 4121, 4.1.1).
const GSS_CHECKSUM: i32 = 0x8003;
/// Mutual authentication, replay and sequence detection, confidentiality, integrity and DCE style. No delegation.
const GSS_FLAGS: u32 = 0x02 | 0x04 | 0x08 | 0x10 | 0x20 | 0x1000;
/// The Kerberos mechanism's OID and the token id that precede a KRB-ERROR in GSS framing (RFC 4121, 4.1).
const FRAMED_ERROR: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x03\x00";

pub(crate) struct Context {
    host: String,
    request: Vec<u8>,
    /// The time in the authenticator, which the server must repeat.
    time: SystemTime,
    session_key: EncryptionKey,
    /// Connections share a ticket, but never a key.
    subkey: EncryptionKey,
    sequence: u32,
    /// Sending and receiving, once the server has proved its identity.
    directions: Option<(Direction, Direction)>,
}

impl Context {
    pub(crate) fn new(ticket: &Ticket, host: String, now: SystemTime) -> Result<Self, SecurityError> {
        let session_key = ticket.session_key.clone();
        let mut subkey =
            EncryptionKey { etype: session_key.etype, value: vec![0; wrap::cipher(&session_key)?.key_len()] };
        rand::fill(subkey.value.as_mut_slice());
        let sequence = nonce();
        // No channel bindings: a length of 16, and 16 zeros.
        let checksum = [&16_u32.to_le_bytes()[..], &[0; 16], &GSS_FLAGS.to_le_bytes()].concat();
        let options = ApReqOptions::new()
            .with_ap_option_bits(MUTUAL_REQUIRED)
            .with_checksum(Some(Checksum { r#type: GSS_CHECKSUM, checksum: checksum.into() }))
            .with_subkey(Some(subkey.clone()))
            .with_sequence_number(Some(sequence));
        let since_epoch = now.duration_since(UNIX_EPOCH).unwrap_or_default();
        let second = UNIX_EPOCH + Duration::from_secs(since_epoch.as_secs());
        let confounder: [u8; 16] = rand::random();
        let built =
            client::build_ap_req_with_confounder(ticket, options, second, since_epoch.subsec_micros(), &confounder)
                .map_err(|error| unavailable(format_args!("cannot use the ticket for host/{host}: {error}")))?;
        let time = built.authenticator_time;
        Ok(Self { host, request: built.der, time, session_key, subkey, sequence, directions: None })
    }

    /// Checks that the server could decrypt this connection's authenticator (RFC 4120, 3.2.5).
    fn verify(&self, answer: &[u8]) -> Result<EncApRepPart, SecurityError> {
        if answer.is_empty() {
            return Err(unavailable(format_args!("{} does not offer mutual authentication", self.host)));
        }
        let framing = answer.windows(FRAMED_ERROR.len()).take(6).position(|bytes| bytes == FRAMED_ERROR);
        let bare = framing.and_then(|start| answer.get(start + FRAMED_ERROR.len()..)).unwrap_or(answer);
        if let Ok(error) = client::process_kdc_error(bare) {
            return Err(errors::of_machine(&error, &self.host, self.time));
        }
        let unproven = |reason: &dyn Display| {
            SecurityError::Signature(format!("{} has not proved its identity: {reason}", self.host))
        };
        let reply = ap_rep::decode_ap_rep(answer).map_err(|_| unproven(&"its answer is not a Kerberos AP-REP"))?;
        let part = ap_rep::decrypt_ap_rep_enc_part(&reply, &self.session_key).map_err(|error| unproven(&error))?;
        let microseconds = u32::try_from(&part.cusec).ok().map(|count| Duration::from_micros(count.into()));
        if microseconds.and_then(|fraction| SystemTime::from(part.ctime.0).checked_add(fraction)) != Some(self.time) {
            return Err(unproven(&"its answer belongs to another login"));
        }
        Ok(part)
    }

    fn directions(&mut self) -> Result<&mut (Direction, Direction), SecurityError> {
        self.directions.as_mut().ok_or_else(|| unavailable("the Kerberos login is not complete"))
    }
}

impl SecurityContext for Context {
    fn auth_type(&self) -> u8 {
        RPC_C_AUTHN_GSS_KERBEROS
    }

    fn first_token(&mut self) -> Result<Vec<u8>, SecurityError> {
        // A ticket can have 64 KiB, and is not needed again.
        Ok(std::mem::take(&mut self.request))
    }

    fn last_token(&mut self, answer: &[u8]) -> Result<Vec<u8>, SecurityError> {
        if self.directions.is_some() {
            return Err(unavailable("the Kerberos login is already complete"));
        }
        let mut part = self.verify(answer)?;
        let servers_key = part.subkey.take().map(|key| EncryptionKey { etype: key.r#type, value: key.value.to_vec() });
        let (key, is_servers) = (servers_key.as_ref().unwrap_or(&self.subkey), servers_key.is_some());
        let sending = Direction::new(Sender::Initiator, key, is_servers, self.sequence)?;
        let receiving = Direction::new(Sender::Acceptor, key, is_servers, *part.seq_number.get_or_insert(0))?;
        // The server checks that its sequence number comes back.
        let token = ap_rep::encode_build_ap_rep(&part, &self.session_key, None)
            .map_err(|error| unavailable(format_args!("cannot complete the Kerberos login: {error}")))?;
        self.directions = Some((sending, receiving));
        Ok(token)
    }

    fn signature_len(&self) -> usize {
        wrap::SIGNATURE_LEN
    }

    fn seal(&mut self, fragment: Fragment<'_>) -> Result<Vec<u8>, SecurityError> {
        self.directions()?.0.seal(fragment, rand::random())
    }

    fn unseal(&mut self, fragment: Fragment<'_>, signature: &[u8]) -> Result<(), SecurityError> {
        self.directions()?.1.unseal(fragment, signature)
    }
}

/// The fuzzing entry point. Returns whether the bytes pass as a server's login token or as a sealed fragment, which none
/// can without the key. The first byte is the length of the signature.
#[doc(hidden)]
pub fn accepts(input: &[u8]) -> bool {
    const AES256: i32 = 18;
    let key = EncryptionKey { etype: AES256, value: vec![1; 32] };
    let (session_key, subkey, time) = (key.clone(), key.clone(), UNIX_EPOCH);
    let mut context =
        Context { host: String::new(), request: Vec::new(), time, session_key, subkey, sequence: 0, directions: None };
    let is_fragment = || {
        let (length, rest) = input.split_first()?;
        let (signature, body) = rest.split_at_checked(usize::from(*length))?;
        let fragment = Fragment { header: &[], body: &mut body.to_vec(), trailer: &[], signs_header: true };
        Direction::new(Sender::Acceptor, &key, false, 0).ok()?.unseal(fragment, signature).ok()
    };
    context.last_token(input).is_ok() || is_fragment().is_some()
}
