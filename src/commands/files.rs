//! Reads files that are named on the command line.

use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;
use zeroize::Zeroizing;

use crate::directory::file::material;
use crate::security::{Certificate, PrivateKey, PublicKey};

/// Reads a file, or standard input for `-`.
///
/// # Errors
/// A message for the user, as in all functions of this module.
pub(super) fn read(path: &Path) -> Result<Bytes, String> {
    let mut bytes = Vec::new();
    let read = if path == Path::new("-") {
        io::stdin().read_to_end(&mut bytes).map(drop)
    } else {
        std::fs::read(path).map(|read| bytes = read)
    };
    read.map(|()| bytes.into()).map_err(|error| format!("{} can't be read: {error}", path.display()))
}

/// Reads a private key in PEM format.
pub(super) fn private_key(path: &Path) -> Result<PrivateKey, String> {
    let bytes = Zeroizing::new(read(path)?.to_vec());
    PrivateKey::from_file(&bytes).map_err(|why| format!("{} is not usable: {why}", path.display()))
}

/// Reads a certificate in DER or PEM format.
pub(super) fn certificate(path: &Path) -> Result<Certificate, String> {
    let der = material::certificate(&read(path)?).map_err(|why| format!("{} {why}", path.display()))?;
    Certificate::from_der(der).map_err(|why| format!("{} is not usable: {why}", path.display()))
}

/// Decodes UTF-8 or UTF-16 text, as saved by PowerShell and Notepad, and strips the byte order mark.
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

/// Reads a public key in PEM or PUBLICKEYBLOB format.
pub(super) fn public_key(path: &Path) -> Result<PublicKey, String> {
    material::public_key(&read(path)?).map_err(|why| format!("{} {why}", path.display()))
}
