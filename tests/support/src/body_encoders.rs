//! Encodes bodies according to MS-NRBF, MC-NMF and MC-NBFX, for tests and the benchmark.

pub fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// Prefixes `bytes` with their length, encoded with seven bits per byte.
pub fn sized(bytes: impl AsRef<[u8]>) -> Vec<u8> {
    let (mut length, mut sized) = (bytes.as_ref().len(), Vec::new());
    while length >= 0x80 {
        sized.push(length as u8 | 0x80);
        length >>= 7;
    }
    sized.push(length as u8);
    sized.extend_from_slice(bytes.as_ref());
    sized
}

/// Encodes an MS-NRBF record that consists only of integers.
pub fn record(kind: u8, integers: &[u32]) -> Vec<u8> {
    std::iter::once(kind).chain(integers.iter().flat_map(|integer| integer.to_le_bytes())).collect()
}

/// Encodes a system class record. The values of its members must follow as separate records.
pub fn class(id: u32, name: &str, members: &[&str]) -> Vec<u8> {
    let names = members.iter().flat_map(sized).collect();
    [record(2, &[id]), sized(name), (members.len() as u32).to_le_bytes().into(), names].concat()
}

pub fn boxed(integer: u32) -> Vec<u8> {
    [vec![8], record(8, &[integer])].concat()
}

/// Encodes an MS-NRBF stream whose root is object 1.
pub fn nrbf(records: &[Vec<u8>]) -> Vec<u8> {
    [record(0, &[1, u32::MAX, 1, 0]), records.concat(), vec![11]].concat()
}

/// Encodes an MC-NMF preamble up to the encoding record, followed by `rest`.
pub fn frame(mode: u8, rest: &[u8]) -> Vec<u8> {
    [&[0, 1, 0, 1, mode, 2], sized("net.msmq://bridge01/private/orders").as_slice(), rest].concat()
}

/// Encodes a message as `netMsmqBinding` sends it without a session.
pub fn datagram(encoding: u8, envelope: &[u8]) -> Vec<u8> {
    frame(4, &[&[3, encoding], envelope].concat())
}

/// Encodes a SOAP 1.2 envelope in binary XML with `records` as its body.
pub fn envelope(records: &[u8]) -> Vec<u8> {
    [b"\x56\x02\x0b\x01s\x04\x56\x0e", records, &[1, 1]].concat()
}

/// Returns a sample order of about `size` bytes in each body format, with the format's name and body type.
pub fn orders(size: usize) -> [(&'static str, u32, Vec<u8>); 4] {
    let fill = |piece: &[u8]| piece.repeat(size / piece.len());
    let lines = fill(b"<Line><Article>Green tea</Article><Count>2</Count></Line>");
    let binary_lines = fill(b"\x40\x04Line\x40\x07Article\x99\x09Green tea\x40\x05Count\x89\x02\x01");
    let count = size as u32 / 35;
    let mut records = vec![record(16, &[1, count])];
    records.extend((1..=count).map(|line| record(9, &[2 * line])));
    for line in 1..=count {
        let header = if line == 1 { class(2, "Shop.Line", &["Article", "Count"]) } else { record(1, &[2 * line, 2]) };
        records.extend([header, record(6, &[2 * line + 1]), sized("Green tea"), boxed(2)]);
    }
    [
        ("activex", 8, fill(&utf16("Green tea for Zoë. "))),
        ("xml", 0, [b"<Order>", lines.as_slice(), b"</Order>"].concat()),
        ("dotnet-binary", 768, nrbf(&records)),
        ("wcf", 0, datagram(7, &envelope(&binary_lines))),
    ]
}
