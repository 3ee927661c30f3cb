//! Keys are published in the form that Windows reads.

use std::fs;
use std::path::Path;
use std::process::Command;

use mqbridge::internals::security::PrivateKey;
use sha2::{Digest, Sha256};
use test_support::hex;

#[test]
fn public_keys_are_written_as_windows_writes_them() {
    let keys = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/vectors/keys");
    let mut seen = 0;
    for entry in fs::read_dir(keys).unwrap() {
        let blob_file = entry.unwrap().path();
        let name = blob_file.file_name().unwrap().to_str().unwrap();
        let Some(stem) = name.strip_suffix(".publickeyblob.hex") else { continue };
        let pem = fs::read_to_string(blob_file.with_file_name(format!("{stem}.pem"))).unwrap();
        let key = PrivateKey::from_pem(&pem).unwrap();
        let blob = hex::encode(&key.public().to_blob());
        assert_eq!(
            key.public().fingerprint().unwrap(),
            openssl_fingerprint(&blob_file.with_file_name(format!("{stem}.pem")))
        );
        let expected = fs::read_to_string(&blob_file).unwrap();
        // Queue manager keys are for key exchange, whereas user keys have `CALG_RSA_SIGN` in bytes 4 to 7.
        let compared = if stem.starts_with("qm-") { 0 } else { 16 };
        assert_eq!(blob[compared..], expected.trim()[compared..], "{stem}");
        assert_eq!(key.public().bits(), stem.rsplit('-').next().unwrap().parse::<usize>().unwrap());
        seen += 1;
    }
    assert_eq!(seen, 11, "every key of the vectors has a blob");
}

/// Returns a prefix of the output of `openssl pkey -pubout -outform DER | sha256sum`.
fn openssl_fingerprint(private_key: &Path) -> String {
    let der =
        Command::new("openssl").args(["pkey", "-pubout", "-outform", "DER", "-in"]).arg(private_key).output().unwrap();
    assert!(der.status.success());
    hex::encode(&Sha256::digest(&der.stdout)[..8])
}
