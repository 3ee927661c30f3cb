//! `from.trust`: files of trusted CA certificates.

use std::fs;

use super::{ConfigFiles, MAIN, NOTHING, route_from, wrong_in_route};
use crate::harness::pki::{AUTHORITY, CertificateRequest, Pki};

#[test]
fn trust_files_must_contain_valid_authorities() {
    let route = route_from("trust = [\"ca.pem\",\n  \"more.pem\"]\nauthenticate = \"required\"");
    let files = ConfigFiles::new(MAIN).with("routes/orders.toml", &route);
    assert_eq!(
        files.inspected(),
        [
            "routes/orders.toml:3: from.trust: ca.pem does not exist",
            "routes/orders.toml:4: from.trust: more.pem does not exist",
        ]
    );
    let write = |name: &str, bytes: &[u8]| fs::write(files.dir.path().join(name), bytes).unwrap();
    let vector = |name: &str| fs::read(format!("tests/fixtures/vectors/keys/{name}")).unwrap();
    let pki = Pki::new();
    pki.adopt("ca-2048");
    pki.issue("root", &AUTHORITY, None);
    pki.issue("between", &CertificateRequest { subject: "between", ..AUTHORITY }, Some(("root", "qm-local-2048")));
    let ca = pki.pem("ca-2048");
    write("ca.pem", &vector("ca-2048.der"));
    write("more.pem", &ca);
    assert_eq!(files.inspected(), [""; 0]);
    write("ca.pem", b"no certificate");
    let expected = "routes/orders.toml:3: from.trust: ca.pem contains no PEM certificate (BEGIN CERTIFICATE), and is no certificate in DER";
    assert_eq!(files.inspected(), [expected]);
    write("ca.pem", &vector("user-a-1024.pem"));
    assert_eq!(
        files.inspected(),
        [
            "routes/orders.toml:3: from.trust: ca.pem contains a private key; use the authority's certificate instead (BEGIN \
             CERTIFICATE), and keep the key secret",
        ]
    );
    write("ca.pem", &pki.pem("between"));
    write("more.pem", &pki.pem("between"));
    assert_eq!(
        files.inspected(),
        [
            "routes/orders.toml:3: from.trust: these files hold no self-signed root certificate; certificate chains must end in \
             one"
        ]
    );
    write("more.pem", &pki.pem("root"));
    // No warning is expected, because senders without a sender ID can be verified.
    write("ca.pem", &[b"# ours\n", &ca[..], &ca].concat());
    assert_eq!(files.inspected(), NOTHING);
    let config = files.load().unwrap();
    assert_eq!(config.routes[0].from.trust.len(), 2);
    let prefix = format!("{}/", files.dir.path().display());
    let shown = config.summary().to_string().replace(&prefix, "");
    let line = "  accepts signatures with external certificates only from the authorities in ca.pem, more.pem\n";
    assert!(shown.contains(line), "{shown}");
    for (trust, expected) in [
        (
            "[]",
            "the list is empty, so no signer is trusted; list files with CA certificates, or remove the key to accept any issuer",
        ),
        ("[\"\"]", "the path is empty"),
        ("\"ca.pem\"", "a list of strings is expected, not a string"),
    ] {
        let found = wrong_in_route(&route_from(&format!("trust = {trust}")));
        assert_eq!(found, [format!("routes/orders.toml:3: from.trust: {expected}")]);
    }
}
