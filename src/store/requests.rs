//! Request records, which let a reply from MSMQ find the AMQP client that sent the request.
//!
//! A record is committed together with its request, so no reply can arrive before it is on disk.

use bytes::{Buf, BufMut};
use msmq::wire::MessageId;
use redb::ReadableTable;

use super::{Note, Store, StoreError, schema};

/// A value that a reply can have as its MSMQ correlation id.
pub(crate) type CorrelationKey = [u8; MessageId::SIZE];

/// The AMQP properties that the reply to a request needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Requester {
    pub(crate) reply_to: Option<String>,
    pub(crate) correlation_id: Option<String>,
    /// The type that `correlation_id` is the text of, unless it is a string.
    pub(crate) id_type: Option<IdType>,
    /// The connector whose broker `reply_to` belongs to. Records of version 0.2.0 have none.
    pub(crate) connector: Option<String>,
}

/// The types that an AMQP 1.0 id can have besides string, with their bits in the flags of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IdType {
    Uuid = 0x04,
    Ulong = 0x08,
    Binary = 0x0C,
}

/// Persistent record of one request that was sent to MSMQ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RequestRecord {
    /// Record number; increases in arrival order.
    pub(crate) number: u64,
    /// The request's MSMQ id, and its MSMQ correlation id if that identifies it too. Otherwise both are the id.
    pub(crate) keys: [CorrelationKey; 2],
    /// When the record is removed, in Unix seconds.
    pub(crate) expires: u64,
    pub(crate) is_answered: bool,
    /// Whether its response queue has a route with `{reply_to}`.
    pub(crate) is_by_reply_to: bool,
    pub(crate) requester: Requester,
}

const SUBJECT: u8 = b'p';
const ANSWERED: u8 = 0x01;
const BY_REPLY_TO: u8 = 0x02;
const ID_TYPE: u8 = 0x0C;

impl IdType {
    const ALL: [Self; 3] = [Self::Uuid, Self::Ulong, Self::Binary];

    /// Returns the value of [`Requester::ID_TYPE_HEADER`].
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Uuid => "uuid",
            Self::Ulong => "ulong",
            Self::Binary => "binary",
        }
    }
}

impl Requester {
    /// The maximum length of each property in bytes: that of an AMQP short string.
    pub(crate) const MAX_LENGTH: usize = u8::MAX as usize;

    /// The header in which the AMQP 1.0 connector reports the type of a request's id, and expects that of a reply's.
    pub(crate) const ID_TYPE_HEADER: &str = "x-opt-mqbridge-id-type";

    /// Sets the type of the correlation id from a value of [`Self::ID_TYPE_HEADER`].
    pub(crate) fn with_id_type(self, name: &str) -> Self {
        Self { id_type: IdType::ALL.into_iter().find(|id_type| id_type.name() == name), ..self }
    }

    /// Returns `None` if a property is too long. Empty properties count as absent.
    pub(crate) fn new(reply_to: Option<&str>, correlation_id: Option<&str>) -> Option<Self> {
        let fits = [reply_to, correlation_id].into_iter().flatten().all(|text| text.len() <= Self::MAX_LENGTH);
        let owned = |text: Option<&str>| text.filter(|text| !text.is_empty()).map(str::to_owned);
        fits.then(|| Self {
            reply_to: owned(reply_to),
            correlation_id: owned(correlation_id),
            id_type: None,
            connector: None,
        })
    }
}

impl RequestRecord {
    /// Returns the note that writes this record.
    pub(crate) fn note(&self) -> Note {
        let mut value = Vec::with_capacity(192);
        let flag = |flag, is_set| if is_set { flag } else { 0 };
        let id_type = self.requester.id_type.map_or(0, |id_type| id_type as u8);
        value.put_u8(flag(ANSWERED, self.is_answered) | flag(BY_REPLY_TO, self.is_by_reply_to) | id_type);
        value.put_u64(self.expires);
        value.put_slice(self.keys.as_flattened());
        for text in [&self.requester.reply_to, &self.requester.correlation_id, &self.requester.connector] {
            let text = text.as_deref().unwrap_or_default();
            value.put_u8(u8::try_from(text.len()).unwrap_or(u8::MAX));
            value.put_slice(text.as_bytes());
        }
        value.put_u32(crc32fast::hash(&value));
        Note { key: key(self.number).into(), value: Some(value) }
    }

    /// Returns the note that removes a record.
    pub(crate) fn removal(number: u64) -> Note {
        Note { key: key(number).into(), value: None }
    }

    fn decode(number: u64, value: &[u8]) -> Option<Self> {
        let (mut rest, checksum) = value.split_last_chunk()?;
        if crc32fast::hash(rest) != u32::from_be_bytes(*checksum) {
            return None;
        }
        let (flags, expires) = (rest.try_get_u8().ok()?, rest.try_get_u64().ok()?);
        let (is_answered, is_by_reply_to) = (flags & ANSWERED != 0, flags & BY_REPLY_TO != 0);
        let (&id, rest) = rest.split_first_chunk()?;
        let (&correlation, rest) = rest.split_first_chunk()?;
        let (reply_to, rest) = short_string(rest)?;
        let (correlation_id, rest) = short_string(rest)?;
        let connector = short_string(rest).map(|(name, _)| name.to_owned()).filter(|name| !name.is_empty());
        let id_type = IdType::ALL.into_iter().find(|id_type| *id_type as u8 == flags & ID_TYPE);
        let requester = Requester { id_type, connector, ..Requester::new(Some(reply_to), Some(correlation_id))? };
        Some(Self { number, keys: [id, correlation], expires, is_answered, is_by_reply_to, requester })
    }
}

fn short_string(bytes: &[u8]) -> Option<(&str, &[u8])> {
    let (length, rest) = bytes.split_first()?;
    let (text, rest) = rest.split_at_checked(usize::from(*length))?;
    Some((str::from_utf8(text).ok()?, rest))
}

fn key(number: u64) -> [u8; 9] {
    let mut key = [SUBJECT; 9];
    key[1..].copy_from_slice(&number.to_be_bytes());
    key
}

impl Store {
    /// Reads all request records in order. A damaged one is returned as its number.
    pub(crate) fn requests(&self) -> Result<Vec<Result<RequestRecord, u64>>, StoreError> {
        self.writer.shared.read(|transaction| {
            let mut records = Vec::new();
            for entry in transaction.open_table(schema::NOTES)?.range(&key(0)[..]..=&key(u64::MAX)[..])? {
                let (key, value) = entry?;
                let number = key.value().last_chunk().copied().map_or(0, u64::from_be_bytes);
                records.push(RequestRecord::decode(number, value.value()).ok_or(number));
            }
            Ok(records)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_of_version_0_2_has_no_connector() {
        let mut value = [&[BY_REPLY_TO][..], &99_u64.to_be_bytes(), &[1; 40], b"\x01q\x017"].concat();
        value.put_u32(crc32fast::hash(&value));
        assert_eq!(
            RequestRecord::decode(3, &value).map(|record| record.requester),
            Requester::new(Some("q"), Some("7"))
        );
    }

    #[test]
    fn a_record_is_decoded_only_if_it_is_whole() {
        let longest = "ö".repeat(127) + "x";
        assert_eq!(Requester::new(None, Some(&format!("{longest}x"))), None);
        let untyped = [(Some("amq.gen-1"), Some(longest.as_str()), None), (None, Some("7"), None), (None, None, None)];
        let typed = IdType::ALL.map(|id_type| (None, Some("07"), Some(id_type)));
        for (reply_to, correlation_id, id_type) in untyped.into_iter().chain(typed) {
            let connector = reply_to.map(|_| "rabbit".to_owned());
            let requester = Requester { id_type, connector, ..Requester::new(reply_to, correlation_id).unwrap() };
            let record = RequestRecord {
                number: 3,
                keys: [[1; 20], [2; 20]],
                expires: 99,
                is_answered: reply_to.is_none(),
                is_by_reply_to: correlation_id.is_some(),
                requester,
            };
            let value = record.note().value.unwrap();
            assert_eq!(RequestRecord::decode(3, &value), Some(record));
            for at in 0..value.len() {
                let mut flipped = value.clone();
                flipped[at] ^= 1;
                assert_eq!(RequestRecord::decode(3, &flipped), None);
                assert_eq!(RequestRecord::decode(3, &value[..at]), None);
            }
        }
    }
}
