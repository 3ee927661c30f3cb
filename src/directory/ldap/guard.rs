//! Validates an LDAP server's messages between the TLS stream and the ldap3 library.
//!
//! ldap3 parses nested elements recursively, so a message of a few hundred kilobytes can overflow the stack and abort
//! the process. It also buffers as much as a length field announces. To protect against a compromised server, only
//! complete, validated messages reach ldap3, through a socket pair.

use std::io;
use std::os::unix::net::UnixStream as StdUnixStream;
use std::sync::{Arc, OnceLock};

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::task::JoinHandle;

/// Size limit for one message. An entry holds only a few certificates, keys, group SIDs and a security descriptor, and
/// Active Directory accepts no write request above 10 MiB (`MaxReceiveBuffer`).
pub(super) const MAX_MESSAGE: usize = 16 << 20;

/// Nesting limit. An entry has five levels: message, operation, attributes, attribute, values.
const MAX_DEPTH: usize = 32;

/// Maximum elements per message; a parsed element needs far more memory than its two bytes. High enough for a user in
/// thousands of groups.
const MAX_ELEMENTS: usize = 100_000;

/// Read size: one TLS record.
const PORTION: usize = 16 << 10;

/// Why a message from the LDAP server was rejected and the connection closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum InvalidResponse {
    /// The data is not an `LDAPMessage` in the BER subset that LDAP requires (RFC 4511, 5.1).
    #[error("the server sent data that is not LDAP")]
    NoLdap,
    #[error("the server sent a message of {0} bytes; the limit is {MAX_MESSAGE}")]
    TooLarge(u64),
    #[error("the server sent a message nested more than {MAX_DEPTH} levels deep")]
    TooDeep,
    #[error("the server sent a message of more than {MAX_ELEMENTS} elements")]
    TooMany,
}

/// Owns the task that validates and relays a server connection. Dropping it closes the connection.
#[derive(Debug)]
pub(super) struct ResponseValidator {
    /// The error that ended the connection, unless the server simply closed it.
    reason: Arc<OnceLock<String>>,
    carrying: JoinHandle<()>,
}

impl ResponseValidator {
    /// Starts relaying between `server` and the returned stream, which is for ldap3, until either side closes.
    pub(super) fn new(server: impl AsyncRead + AsyncWrite + Send + 'static) -> io::Result<(Self, StdUnixStream)> {
        let (ours, library) = UnixStream::pair()?;
        let library = library.into_std()?;
        let reason = Arc::new(OnceLock::new());
        let carrying = tokio::spawn(carry(server, ours, Arc::clone(&reason)));
        Ok((Self { reason, carrying }, library))
    }

    /// Returns the error that ended the connection; `None` if it is open or was closed normally.
    pub(super) fn reason(&self) -> Option<&str> {
        self.reason.get().map(String::as_str)
    }
}

impl Drop for ResponseValidator {
    /// Aborts the relay, even if it is blocked writing to the server.
    fn drop(&mut self) {
        self.carrying.abort();
    }
}

async fn carry(server: impl AsyncRead + AsyncWrite, library: UnixStream, reason: Arc<OnceLock<String>>) {
    let (mut from_server, mut to_server) = tokio::io::split(server);
    let (mut from_library, mut to_library) = library.into_split();
    let ended = tokio::select! {
        ended = forward_validated(&mut from_server, &mut to_library) => ended,
        // ldap3 closed its end, or writing to the server failed; neither is recorded as a reason.
        _ = tokio::io::copy(&mut from_library, &mut to_server) => Ok(()),
    };
    // Set the reason before returning, which is when ldap3 sees the end. Many servers close without a TLS
    // `close_notify`, so an unexpected EOF is not an error.
    if let Err(error) = ended
        && error.kind() != io::ErrorKind::UnexpectedEof
    {
        let _ = reason.set(error.to_string());
    }
}

/// Forwards validated messages from the server to ldap3 until either side closes.
///
/// # Errors
/// Fails if the connection breaks or the server sends an invalid message.
async fn forward_validated(
    server: &mut (impl AsyncRead + Unpin),
    library: &mut (impl AsyncWrite + Unpin),
) -> io::Result<()> {
    let mut received = BytesMut::new();
    loop {
        while let Some(size) = announced(&received)?.filter(|size| *size <= received.len()) {
            let message = received.split_to(size);
            check(&message)?;
            if library.write_all(&message).await.is_err() {
                return Ok(());
            }
        }
        if received.is_empty() {
            // Release the memory of a large message.
            received = BytesMut::new();
        }
        received.reserve(PORTION);
        if server.read_buf(&mut received).await? == 0 {
            return Ok(());
        }
    }
}

/// Returns the total size of the message at the start of the buffer, or `None` if its length field is incomplete.
fn announced(received: &[u8]) -> Result<Option<usize>, InvalidResponse> {
    if received.first().is_some_and(|tag| *tag != SEQUENCE) {
        return Err(InvalidResponse::NoLdap);
    }
    let Some(head) = BerHeader::read(received)? else { return Ok(None) };
    let size = head.content.saturating_add(head.size as u64);
    match usize::try_from(size) {
        Ok(size) if size <= MAX_MESSAGE => Ok(Some(size)),
        _ => Err(InvalidResponse::TooLarge(size)),
    }
}

/// Checks in linear time that the bytes are one `LDAPMessage` (RFC 4511, 4.1.1) that is safe to parse. Does not
/// interpret the operation.
///
/// # Errors
/// Returns the rule or limit that the message violates.
fn check(message: &[u8]) -> Result<(), InvalidResponse> {
    let (envelope, content) = first(message)?;
    let (id, rest) = first(content)?;
    let is_id = id.tag == INTEGER && (1..=4).contains(&id.content);
    let (operation, _) = first(rest.get(id.content as usize..).ok_or(InvalidResponse::NoLdap)?)?;
    let is_message = envelope.tag == SEQUENCE && envelope.content == content.len() as u64;
    if !is_message || !is_id || operation.tag & CLASS != APPLICATION {
        return Err(InvalidResponse::NoLdap);
    }
    check_elements(message)
}

/// Checks that the bytes are well-formed BER elements within the depth and count limits.
///
/// # Errors
/// Returns the rule or limit that they violate.
pub(super) fn check_elements(bytes: &[u8]) -> Result<(), InvalidResponse> {
    // End offsets of the enclosing elements.
    let mut ends = Vec::with_capacity(MAX_DEPTH + 1);
    ends.push(bytes.len());
    let (mut place, mut elements) = (0, 0);
    // Terminates: each iteration closes an element or advances at least two bytes.
    while let Some(&end) = ends.last() {
        if place == end {
            ends.pop();
            continue;
        }
        let (head, content) = first(bytes.get(place..end).ok_or(InvalidResponse::NoLdap)?)?;
        let size =
            usize::try_from(head.content).ok().filter(|size| *size <= content.len()).ok_or(InvalidResponse::NoLdap)?;
        place += head.size;
        elements += 1;
        if elements > MAX_ELEMENTS {
            return Err(InvalidResponse::TooMany);
        }
        if head.tag & CONSTRUCTED == 0 {
            place += size;
        } else if ends.len() > MAX_DEPTH {
            return Err(InvalidResponse::TooDeep);
        } else {
            ends.push(place + size);
        }
    }
    Ok(())
}

const SEQUENCE: u8 = 0x30;
const INTEGER: u8 = 0x02;
/// Mask for a tag's class bits, and their value for the class APPLICATION.
const CLASS: u8 = 0xC0;
const APPLICATION: u8 = 0x40;
/// Tag bit for an element that contains other elements.
const CONSTRUCTED: u8 = 0x20;
/// Mask for the tag number. All bits set means a multi-byte tag, which LDAP does not use.
const NUMBER: u8 = 0x1F;

/// Tag and length of a BER element.
#[derive(Clone, Copy, Debug)]
struct BerHeader {
    tag: u8,
    /// Size of the tag and length fields in bytes.
    size: usize,
    /// Declared content length in bytes.
    content: u64,
}

impl BerHeader {
    /// Parses a tag and length. Returns `None` if they are incomplete.
    fn read(bytes: &[u8]) -> Result<Option<Self>, InvalidResponse> {
        /// Maximum bytes in a long-form length. Active Directory uses four.
        const MAX_DIGITS: usize = 8;
        let &[tag, length, ref rest @ ..] = bytes else { return Ok(None) };
        if tag & NUMBER == NUMBER {
            return Err(InvalidResponse::NoLdap);
        }
        if length < 0x80 {
            return Ok(Some(Self { tag, size: 2, content: u64::from(length) }));
        }
        // 0x80 is the indefinite length form, which LDAP forbids.
        let digits = usize::from(length - 0x80);
        if digits == 0 || digits > MAX_DIGITS {
            return Err(InvalidResponse::NoLdap);
        }
        let Some(digits) = rest.get(..digits) else { return Ok(None) };
        let content = digits.iter().fold(0, |content, digit| content << 8 | u64::from(*digit));
        Ok(Some(Self { tag, size: 2 + digits.len(), content }))
    }
}

/// Returns the first element's header and all bytes after it.
fn first(bytes: &[u8]) -> Result<(BerHeader, &[u8]), InvalidResponse> {
    let head = BerHeader::read(bytes)?.ok_or(InvalidResponse::NoLdap)?;
    Ok((head, bytes.get(head.size..).ok_or(InvalidResponse::NoLdap)?))
}

impl From<InvalidResponse> for io::Error {
    fn from(refused: InvalidResponse) -> Self {
        Self::new(io::ErrorKind::InvalidData, refused)
    }
}

#[cfg(test)]
mod tests {
    use ldap3::asn1::parse_tag;
    use proptest::prelude::*;

    use super::*;

    fn element(tag: u8, content: &[u8]) -> Vec<u8> {
        [&[tag, 0x84][..], &u32::try_from(content.len()).unwrap().to_be_bytes(), content].concat()
    }

    fn message(operation: &[u8]) -> Vec<u8> {
        element(SEQUENCE, &[&[0x02, 1, 7], operation].concat())
    }

    /// Builds a message with a total nesting depth of `depth`.
    fn nested(depth: usize) -> Vec<u8> {
        // Build it in reverse, starting with the innermost element.
        let mut reversed = Vec::new();
        for level in 1..depth {
            let tag = if level + 1 == depth { 0x64 } else { SEQUENCE };
            let length = u32::try_from(reversed.len()).unwrap();
            reversed.extend(length.to_le_bytes());
            reversed.extend([0x84, tag]);
        }
        reversed.reverse();
        message(&reversed)
    }

    #[test]
    fn valid_server_messages_are_accepted() {
        // { messageID 1, bindResponse { success, "", "" } }, in the short form and in the one of Active Directory.
        let result = [0x0A, 1, 0, 0x04, 0, 0x04, 0];
        assert_eq!(check(&[&[SEQUENCE, 12, 0x02, 1, 1, 0x61, 7][..], &result].concat()), Ok(()));
        assert_eq!(check(&message(&element(0x61, &result))), Ok(()));
        // With controls, and with a primitive operation.
        assert_eq!(check(&message(&[element(0x65, &result), element(0xA0, &[])].concat())), Ok(()));
        assert_eq!(check(&message(&[0x42, 0])), Ok(()));
    }

    #[test]
    fn depth_and_number_of_elements_have_a_limit() {
        assert_eq!(check(&nested(MAX_DEPTH)), Ok(()));
        assert_eq!(check(&nested(MAX_DEPTH + 1)), Err(InvalidResponse::TooDeep));
        assert_eq!(check(&nested(1_000_000)), Err(InvalidResponse::TooDeep));
        // The envelope, message id and operation count as three elements.
        let nulls = |count: usize| message(&element(0x64, &[0x05, 0].repeat(count)));
        assert_eq!(check(&nulls(MAX_ELEMENTS - 3)), Ok(()));
        assert_eq!(check(&nulls(MAX_ELEMENTS - 2)), Err(InvalidResponse::TooMany));
    }

    #[test]
    fn an_oversized_message_is_refused_by_its_declared_length() {
        let head = |length: u32| [&[SEQUENCE, 0x84][..], &length.to_be_bytes()].concat();
        let most = u32::try_from(MAX_MESSAGE).unwrap() - 6;
        assert_eq!(announced(&head(most)), Ok(Some(MAX_MESSAGE)));
        assert_eq!(announced(&head(most + 1)), Err(InvalidResponse::TooLarge(MAX_MESSAGE as u64 + 1)));
        assert_eq!(announced(&[&[SEQUENCE, 0x88][..], &[0xFF; 8]].concat()), Err(InvalidResponse::TooLarge(u64::MAX)));
        for incomplete in [&[][..], &[SEQUENCE], &[SEQUENCE, 0x84, 0, 0, 0]] {
            assert_eq!(announced(incomplete), Ok(None));
        }
        for other in [&[0x61][..], &[0xFF; 64], &[SEQUENCE, 0x80], &[SEQUENCE, 0x89], b"HTTP/1.1"] {
            assert_eq!(announced(other), Err(InvalidResponse::NoLdap), "{other:?}");
        }
    }

    #[test]
    fn malformed_messages_are_refused() {
        for (other, why) in [
            (vec![], "nothing"),
            (vec![SEQUENCE, 0], "empty"),
            (element(SEQUENCE, &[0x02, 1, 7]), "no operation"),
            (element(SEQUENCE, &[0x61, 0, 0x02, 1, 7]), "another order"),
            (element(SEQUENCE, &[0x02, 0, 0x61, 0]), "no number"),
            (element(SEQUENCE, &[0x02, 5, 0, 0, 0, 0, 1, 0x61, 0]), "a number of five bytes"),
            (element(SEQUENCE, &[0x02, 4, 7]), "a number cut off"),
            (element(0x31, &[0x02, 1, 7, 0x61, 0]), "no sequence"),
            (message(&[0x30, 0]), "an operation of another class"),
            (message(&[0x61, 1]), "an element longer than what it is in"),
            (message(&[0x61, 0x80, 0, 0]), "a content whose end is marked"),
            (message(&[0x61, 2, 0x04, 1]), "an inner element longer than what it is in"),
            (message(&[0x61, 3, 0x1F, 0x81, 0]), "a tag of several bytes"),
            (message(&[0x61, 1, 0x04]), "an element without a length"),
            ([message(&[0x61, 0]), vec![0]].concat(), "more than a message"),
        ] {
            assert_eq!(check(&other), Err(InvalidResponse::NoLdap), "{why}");
        }
    }

    #[tokio::test]
    async fn the_failure_reason_is_available_when_the_stream_ends() {
        for (sent, reason) in [
            (nested(100_000), Some("the server sent a message nested more than 32 levels deep")),
            (vec![SEQUENCE, 0x84, 0x7F, 0xFF, 0xFF, 0xFF], Some("the server sent a message of 2147483653 bytes")),
            (b"HTTP/1.1 400".to_vec(), Some("the server sent data that is not LDAP")),
            (message(&[0x61, 0]), None),
        ] {
            let (mut server, ours) = tokio::io::duplex(7);
            let (guard, library) = ResponseValidator::new(ours).unwrap();
            let mut library = UnixStream::from_std(library).unwrap();
            // The write may fail: the guard stops reading after it rejects a message.
            let _ = server.write_all(&sent).await;
            if reason.is_none() {
                server.shutdown().await.unwrap();
            }
            let mut received = Vec::new();
            library.read_to_end(&mut received).await.unwrap();
            match reason {
                Some(reason) => assert!(guard.reason().is_some_and(|why| why.starts_with(reason)), "{guard:?}"),
                None => assert_eq!((guard.reason(), received), (None, sent)),
            }
        }
    }

    #[tokio::test]
    async fn closing_either_side_or_dropping_the_validator_closes_the_stream() {
        let (mut server, ours) = tokio::io::duplex(64);
        let (_guard, library) = ResponseValidator::new(ours).unwrap();
        let mut library = UnixStream::from_std(library).unwrap();
        library.write_all(b"a question").await.unwrap();
        let mut question = [0; 10];
        server.read_exact(&mut question).await.unwrap();
        assert_eq!(&question, b"a question");
        drop(library);
        assert_eq!(server.read(&mut question).await.unwrap(), 0);

        // The server does not read, and the library writes more than the buffers hold.
        let (mut server, ours) = tokio::io::duplex(64);
        let (guard, library) = ResponseValidator::new(ours).unwrap();
        let mut library = UnixStream::from_std(library).unwrap();
        let speaking = tokio::spawn(async move { library.write_all(&vec![0; 16 << 20]).await });
        server.read_exact(&mut question).await.unwrap();
        drop(guard);
        speaking.await.unwrap().unwrap_err();
    }

    /// Generates valid BER elements with every length encoding.
    fn elements() -> impl Strategy<Value = Vec<u8>> {
        let encoded = |tag: u8, form: usize, content: &[u8]| {
            let length = content.len() as u64;
            let head = match form {
                0 if length < 0x80 => vec![length as u8],
                form => {
                    let digits = form.clamp(2, 8);
                    [&[0x80 | digits as u8][..], &length.to_be_bytes()[8 - digits..]].concat()
                }
            };
            [&[tag][..], &head, content].concat()
        };
        let leaf = (0_u8..31, 0..9_usize, prop::collection::vec(any::<u8>(), 0..40))
            .prop_map(move |(tag, form, content)| encoded(tag, form, &content));
        leaf.prop_recursive(40, 200, 4, move |inner| {
            (0_u8..31, 0..9_usize, prop::collection::vec(inner, 0..4))
                .prop_map(move |(tag, form, inner)| encoded(CONSTRUCTED | tag, form, &inner.concat()))
        })
    }

    proptest! {
        #![proptest_config(test_support::seeds::properties(256))]

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..2000)) {
            let _ = (announced(&bytes), check(&bytes), check_elements(&bytes));
        }

        /// ldap3 can parse everything that the check accepts.
        #[test]
        fn input_that_passes_validation_is_parsed_by_the_library(elements in elements(), damage in prop::option::of((any::<prop::sample::Index>(), any::<u8>()))) {
            let mut bytes = elements;
            if let Some((place, byte)) = damage {
                let place = place.index(bytes.len());
                bytes[place] = byte;
            } else {
                prop_assert!(matches!(check_elements(&bytes), Ok(()) | Err(InvalidResponse::TooDeep)));
            }
            if check_elements(&bytes).is_ok() {
                let mut rest = &bytes[..];
                while !rest.is_empty() {
                    rest = parse_tag(rest).expect("the library can't read it").0;
                }
            }
        }
    }
}
