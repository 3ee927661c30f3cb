//! The two headers of a queued message that was sent over HTTP (MS-MQRR 2.2.5.1.2).

use bytes::Bytes;

use crate::wire::Malformed;
use crate::wire::reader::Reader;

/// Reads `SRMPEnvelopeHeader` and `CompoundMessageHeader`, and returns the message body from the second.
pub(in crate::wire) fn read_http_body(reader: &mut Reader<'_>) -> Result<Bytes, Malformed> {
    // The specification gives `DataLength` no unit: characters as in a `SoapHeader`, or else bytes.
    let start = reader.clone();
    read_with_unit(reader, 2).or_else(|error| {
        *reader = start;
        read_with_unit(reader, 1).map_err(|_| error)
    })
}

fn read_with_unit(reader: &mut Reader<'_>, unit: u64) -> Result<Bytes, Malformed> {
    const DATA_LENGTH: &str = "SRMPEnvelopeHeader.DataLength";
    const HTTP_BODY_SIZE: &str = "CompoundMessageHeader.HTTPBodySize";
    const BODY_SIZE: &str = "CompoundMessageHeader.MsgBodySize";
    const BODY_OFFSET: &str = "CompoundMessageHeader.MsgBodyOffset";
    let start = reader.at();
    // The specification assigns no values to `HeaderId`.
    reader.u16("SRMPEnvelopeHeader.HeaderId")?;
    reader.u16("SRMPEnvelopeHeader.Reserved")?;
    let length = u64::from(reader.u32(DATA_LENGTH)?);
    reader.text(length * unit, DATA_LENGTH, "SRMPEnvelopeHeader.Data")?;
    reader.padding(start, "SRMPEnvelopeHeader.Data")?;

    reader.u16("CompoundMessageHeader.HeaderId")?;
    reader.u16("CompoundMessageHeader.Reserved")?;
    let data_size = reader.u32(HTTP_BODY_SIZE)?;
    let body_size = reader.u32(BODY_SIZE)?;
    let body_offset = reader.u32(BODY_OFFSET)?;
    let mut data = reader.split(data_size.into(), HTTP_BODY_SIZE)?;
    reader.padding_if_any(start);
    if body_size == 0 {
        return Ok(Bytes::new());
    }
    data.split(body_offset.into(), BODY_OFFSET)?;
    data.bytes(body_size.into(), BODY_SIZE)
}
