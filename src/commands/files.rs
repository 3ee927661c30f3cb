//! Files that the command line names.

use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;
use zeroize::Zeroizing;

use crate::directory::file::material;
use crate::security::{Certificate, PrivateKey, PublicKey};

/// A file, or standard input for `-`.
///
/// # Errors
/// A sentence, as of all these.
pub(super) fn read(path: &Path) -> Result<Bytes, String> {
    let mut bytes = Vec::new();
    let read = if path == Path::new("-") {
        io::stdin().read_to_end(&mut bytes).map(drop)
    } else {
        std::fs::read(path).map(|read| bytes = read)
    };
    read.map(|()| bytes.into()).map_err(|error| format!("{} can't be read: {error}", path.display()))
}

/// A private key, PEM.
pub(super) fn private_key(path: &Path) -> Result<PrivateKey, String> {
    let bytes = Zeroizing::new(read(path)?.to_vec());
    PrivateKey::from_file(&bytes).map_err(|why| format!("{} is of no use: {why}", path.display()))
}

/// A certificate, DER or PEM.
pub(super) fn certificate(path: &Path) -> Result<Certificate, String> {
    let der = material::certificate(&read(path)?).map_err(|why| format!("{} {why}", path.display()))?;
    Certificate::from_der(der).map_err(|why| format!("{} is of no use: {why}", path.display()))
}

/// Text in UTF-8 or UTF-16, as PowerShell and Notepad save it, without its byte order mark.
pub(super) fn text(bytes: &[u8]) -> Option<String> {
    // The texts read here begin with ASCII, so a NUL shows the byte order even without a mark.
    let unit = match bytes {
        [0xFF, 0xFE, ..] | [_, 0, ..] => u16::from_le_bytes,
        [0xFE, 0xFF, ..] | [0, ..] => u16::from_be_bytes,
        _ => return str::from_utf8(bytes).ok().map(|text| text.trim_start_matches('\u{FEFF}').to_owned()),
    };
    let (pairs, []) = bytes.as_chunks() else { return None };
    let units = pairs.iter().copied().map(unit).skip_while(|unit| *unit == 0xFEFF);
    char::decode_utf16(units).map(Result::ok).collect()
}

/// A public key, PEM or PUBLICKEYBLOB.
pub(super) fn public_key(path: &Path) -> Result<PublicKey, String> {
    material::public_key(&read(path)?).map_err(|why| format!("{} {why}", path.display()))
}
