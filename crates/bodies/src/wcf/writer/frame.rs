//! Writes .NET Message Framing (MC-NMF 2.2) in the two modes of MS-NMFMB 3.1.1.3.

use super::binary_xml::{BinaryWriter, push_string, push_varint};
use crate::BodyEncodeError;
use crate::wcf::frame::{END, KNOWN_ENCODING, PREAMBLE_END, SIZED_ENVELOPE, START, VIA};

const SIMPLEX: u8 = 3;
const SINGLETON_SIZED: u8 = 4;
const BINARY: u8 = 7;
const BINARY_SESSION: u8 = 8;
/// The string table before each envelope of a session (MC-NBFSE 2.1).
const NO_STRINGS: u8 = 0;
/// WCF refuses a longer via.
const LONGEST_ADDRESS: usize = 2048;

pub(super) struct Frame {
    body: Vec<u8>,
    is_session: bool,
    limit: usize,
}

impl Frame {
    pub(super) fn new(is_session: bool, limit: usize) -> Self {
        Self { body: Vec::new(), is_session, limit }
    }

    /// Returns the writer for the next envelope.
    pub(super) fn writer(&self) -> BinaryWriter {
        BinaryWriter::new(self.body.len(), self.limit)
    }

    pub(super) fn add(&mut self, envelope: &[u8], address: &str) -> Result<(), BodyEncodeError> {
        check_address(address)?;
        if self.body.is_empty() {
            self.preamble(address);
        } else if !self.is_session {
            return Err(BodyEncodeError::new("it has several WCF calls, but the service is not set to use sessions"));
        }
        if self.is_session {
            self.body.push(SIZED_ENVELOPE);
            push_varint(&mut self.body, envelope.len() + 1);
            self.body.push(NO_STRINGS);
        }
        self.body.extend_from_slice(envelope);
        Ok(())
    }

    fn preamble(&mut self, address: &str) {
        self.body.extend(START);
        self.body.extend([if self.is_session { SIMPLEX } else { SINGLETON_SIZED }, VIA]);
        push_string(&mut self.body, address);
        if self.is_session {
            self.body.extend([KNOWN_ENCODING, BINARY_SESSION, PREAMBLE_END]);
        } else {
            self.body.extend([KNOWN_ENCODING, BINARY]);
        }
    }

    pub(super) fn finish(mut self) -> Result<Vec<u8>, BodyEncodeError> {
        if self.body.is_empty() {
            return Err(BodyEncodeError::new("it has no WCF call"));
        }
        self.body.extend(self.is_session.then_some(END));
        Ok(self.body)
    }
}

/// Checks a `net.msmq` URI (MS-NMFMB 3.1.1.2).
fn check_address(address: &str) -> Result<(), BodyEncodeError> {
    let rest = address.split_once("://").filter(|(scheme, _)| scheme.eq_ignore_ascii_case("net.msmq"));
    let is_valid = rest.and_then(|(_, rest)| rest.split_once('/')).is_some_and(|(host, queue)| {
        !host.is_empty() && !host.contains(['@', ' ', '\\']) && !queue.is_empty() && !address.contains(['?', '#'])
    });
    if is_valid && address.len() <= LONGEST_ADDRESS {
        return Ok(());
    }
    // The address is not quoted, because it may come from the body.
    Err(BodyEncodeError::new("the address must be like net.msmq://host/private/queue"))
}
