//! Certificate chain validation and its errors.

use std::fs;

use mqbridge::internals::security::{BadAuthority, ChainPosition, Trust, Untrusted};

use crate::harness::pki::{AUTHORITY, CertificateRequest, LEAF, Pki};

/// 2026-01-01.
const NOW: u64 = 1_767_225_600;
const YEAR_2020: u64 = 1_577_836_800;
const YEAR_2099: u64 = 4_070_908_800;

const ROOT: Option<(&str, &str)> = Some(("root", "qm-local-2048"));

fn with_root() -> (Pki, Trust) {
    let pki = Pki::new();
    pki.issue("root", &AUTHORITY, None);
    let trust = trusting(&pki, &["root"]);
    (pki, trust)
}

fn trusting(pki: &Pki, names: &[&str]) -> Trust {
    let mut trust = Trust::default();
    for name in names {
        trust.add_pem(&pki.pem(name)).unwrap();
    }
    trust
}

#[test]
fn a_chain_leads_to_a_root_or_says_where_it_breaks() {
    let (pki, trust) = with_root();
    let authority = |subject| CertificateRequest { subject, key: "qm-local-4096", ..AUTHORITY };
    pki.issue("between", &authority("between"), ROOT);
    pki.issue("old-between", &CertificateRequest { until: 2022, ..authority("old between") }, ROOT);
    pki.issue(
        "last",
        &CertificateRequest { extensions: "basicConstraints=critical,CA:TRUE,pathlen:0", ..authority("last") },
        ROOT,
    );
    pki.issue("stranger", &CertificateRequest { subject: "stranger", ..AUTHORITY }, None);
    pki.issue("impostor", &CertificateRequest { key: "qm-local-4096", ..AUTHORITY }, None);
    let trust_all = trusting(&pki, &["root", "between", "old-between", "last"]);
    let from = |issuer| Some((issuer, "qm-local-4096"));
    let intermediate = |until| Untrusted::Expired { whose: ChainPosition::Intermediate, until };
    let no_signatures = "basicConstraints=CA:FALSE\nkeyUsage=keyEncipherment";
    let unknown = "basicConstraints=CA:FALSE\n1.2.3.4=critical,DER:0500";
    let signing =
        CertificateRequest { subject: "a", key: "user-b-1024", extensions: "basicConstraints=CA:TRUE", ..LEAF };
    let cases = [
        ("of the root", LEAF, ROOT, Ok(())),
        ("with a short key", CertificateRequest { key: "user-b-1024", ..LEAF }, ROOT, Ok(())),
        ("for servers", CertificateRequest { extensions: "extendedKeyUsage=serverAuth", ..LEAF }, ROOT, Ok(())),
        ("through an intermediate", LEAF, from("between"), Ok(())),
        ("through an expired one", LEAF, from("old-between"), Err(intermediate(1_640_995_200))),
        ("of a stranger", LEAF, Some(("stranger", "qm-local-2048")), Err(Untrusted::UnknownIssuer)),
        ("of an impostor", LEAF, from("impostor"), Err(Untrusted::IssuerSignature)),
        ("its own", LEAF, None, Err(Untrusted::SelfIssued)),
        ("with SHA-1", CertificateRequest { hash: "sha1", ..LEAF }, ROOT, Err(Untrusted::IssuerAlgorithm)),
        ("version 1", CertificateRequest { extensions: "", ..LEAF }, ROOT, Err(Untrusted::Version)),
        ("not for signatures", CertificateRequest { extensions: no_signatures, ..LEAF }, ROOT, Err(Untrusted::Usage)),
        ("an authority", signing, ROOT, Err(Untrusted::Authority)),
        (
            "with a critical extension",
            CertificateRequest { extensions: unknown, ..LEAF },
            ROOT,
            Err(Untrusted::Other("UnsupportedCriticalExtension".to_owned())),
        ),
    ];
    for (what, request, issuer, expected) in cases {
        pki.issue("leaf", &request, issuer);
        assert_eq!(trust_all.trace(&pki.certificate("leaf"), NOW), expected, "{what}");
        // An empty trust store trusts nothing, and messages carry no intermediate certificates.
        assert!(Trust::default().trace(&pki.certificate("leaf"), NOW).is_err(), "{what}");
        if issuer == from("between") {
            assert_eq!(trust.trace(&pki.certificate("leaf"), NOW), Err(Untrusted::UnknownIssuer));
        }
    }
    // This CA may issue end-entity certificates but not CA certificates.
    pki.issue("below", &CertificateRequest { subject: "below", key: "qm-local-2048", ..AUTHORITY }, from("last"));
    pki.issue("leaf", &LEAF, Some(("below", "qm-local-2048")));
    let trust = trusting(&pki, &["root", "last", "below"]);
    assert_eq!(trust.trace(&pki.certificate("leaf"), NOW), Err(Untrusted::Constraint));
}

#[test]
fn the_dates_count_to_the_second() {
    let (pki, trust) = with_root();
    pki.issue("leaf", &LEAF, ROOT);
    let leaf = pki.certificate("leaf");
    let (whose, from, until) = (ChainPosition::Senders, YEAR_2020, YEAR_2099);
    for (now, expected) in [
        (0, Err(Untrusted::NotYetValid { whose, from })),
        (from - 1, Err(Untrusted::NotYetValid { whose, from })),
        (from, Ok(())),
        (until, Ok(())),
        (until + 1, Err(Untrusted::Expired { whose, until })),
        (u64::MAX, Err(Untrusted::Expired { whose, until })),
    ] {
        assert_eq!(trust.trace(&leaf, now), expected, "{now}");
    }
    let said = Untrusted::Expired { whose, until }.to_string();
    assert_eq!(said, "the certificate has expired: it was valid until 2099-01-01T00:00:00Z");
    // A root is trusted because it is configured, so its own validity period is ignored.
    pki.issue("root", &CertificateRequest { until: 2022, ..AUTHORITY }, None);
    assert_eq!(trusting(&pki, &["root"]).trace(&leaf, NOW), Ok(()));
}

#[test]
fn an_invalid_trust_file_is_refused_with_a_reason() {
    let (pki, trust) = with_root();
    pki.issue("leaf", &LEAF, ROOT);
    pki.issue("short", &CertificateRequest { subject: "short", key: "user-b-1024", ..AUTHORITY }, None);
    pki.issue("between", &CertificateRequest { subject: "between", key: "qm-local-4096", ..AUTHORITY }, ROOT);
    pki.issue("old", &CertificateRequest { subject: "old", extensions: "", ..AUTHORITY }, None);
    assert!(trust.has_root() && !Trust::default().has_root());
    let read = |bytes: &[u8]| {
        let mut trust = Trust::default();
        trust.add_pem(bytes).map(|()| format!("{trust:?}"))
    };
    let several = [b"# ours\n", &pki.pem("root")[..], b"\nand those between\n", &pki.pem("between")].concat();
    assert_eq!(read(&several).unwrap(), "Trust(1 roots, 1 intermediates)");
    assert_eq!(read(&pki.pem("between")).unwrap(), "Trust(0 roots, 1 intermediates)");
    // An old root without the basic constraints extension.
    assert_eq!(read(&pki.pem("old")).unwrap(), "Trust(1 roots, 0 intermediates)");
    let key = fs::read("tests/fixtures/vectors/keys/qm-local-2048.pem").unwrap();
    let cut = &pki.pem("root")[..500];
    let nonsense = b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    for (bytes, expected) in [
        (&b""[..], BadAuthority::NoCertificate),
        (&key, BadAuthority::PrivateKey),
        (cut, BadAuthority::NotPem),
        (nonsense, BadAuthority::NotX509(1)),
        (&[&pki.pem("root")[..], &pki.pem("leaf")].concat(), BadAuthority::NoAuthority(2)),
        (&pki.pem("short"), BadAuthority::ShortKey { at: 1, bits: 1024 }),
    ] {
        assert_eq!(read(bytes).unwrap_err(), expected);
    }
    // A file with an error adds none of its certificates.
    let mut trust = Trust::default();
    assert!(trust.add_pem(&[&pki.pem("root")[..], &pki.pem("leaf")].concat()).is_err());
    assert!(!trust.has_root());
}

/// Missing key usages and unsupported constraints of a CA are reported when its file is read.
#[test]
fn an_authority_needs_the_signing_usage_and_no_unsupported_constraints() {
    let (pki, _) = with_root();
    let read = |request: &CertificateRequest<'_>, issuer| {
        pki.issue("some", request, issuer);
        let mut trust = Trust::default();
        trust.add_pem(&[&pki.pem("root")[..], &pki.pem("some")].concat()).map(|()| format!("{trust:?}"))
    };
    let with = |line: &str| format!("basicConstraints=critical,CA:TRUE\n{line}");
    let signer = Err(BadAuthority::MayNotSign(2));
    let constrained = Err(BadAuthority::NameConstraints(2));
    let fine = Ok("Trust(1 roots, 1 intermediates)".to_owned());
    let directory = "nameConstraints=critical,permitted;dirName:good\n[good]\nO=Good";
    let mixed = "nameConstraints=critical,permitted;DNS:good.example,excluded;email:evil.example";
    for (line, expected) in [
        ("keyUsage=critical,digitalSignature,cRLSign", &signer),
        ("keyUsage=keyCertSign,cRLSign", &fine),
        ("subjectKeyIdentifier=hash", &fine),
        (directory, &constrained),
        (mixed, &constrained),
        ("nameConstraints=permitted;email:good.example", &constrained),
        ("nameConstraints=critical,excluded;URI:evil.example", &constrained),
        ("nameConstraints=critical,permitted;DNS:good.example,excluded;IP:10.0.0.0/255.0.0.0", &fine),
    ] {
        let extensions = with(line);
        let request =
            CertificateRequest { subject: "some", key: "qm-local-4096", extensions: &extensions, ..AUTHORITY };
        assert_eq!(read(&request, ROOT), *expected, "{line}");
        let as_root = expected.clone().map(|_| "Trust(2 roots, 0 intermediates)".to_owned());
        assert_eq!(read(&request, None), as_root, "{line}");
    }
}

/// Equal subject and issuer names are not enough: a CA's key rollover certificate has them too.
#[test]
fn a_root_is_signed_with_its_own_key() {
    let (pki, _) = with_root();
    let renewed = CertificateRequest { key: "qm-local-4096", ..AUTHORITY };
    pki.issue("renewed", &renewed, ROOT);
    pki.issue("leaf", &LEAF, Some(("renewed", "qm-local-4096")));
    let leaf = pki.certificate("leaf");
    let trust = trusting(&pki, &["renewed"]);
    assert!(!trust.has_root());
    assert_eq!(trust.trace(&leaf, NOW), Err(Untrusted::UnknownIssuer));
    assert_eq!(trusting(&pki, &["root", "renewed"]).trace(&leaf, NOW), Ok(()));
    // A root's hash algorithm is irrelevant as long as its signer can be determined.
    for (hash, extensions, expected) in [
        ("sha1", AUTHORITY.extensions, Ok(true)),
        ("sha1", "", Ok(true)),
        ("sha512", AUTHORITY.extensions, Ok(true)),
        ("md5", AUTHORITY.extensions, Err(BadAuthority::UnknownSignature(1))),
    ] {
        pki.issue("own", &CertificateRequest { extensions, hash, ..AUTHORITY }, None);
        let mut trust = Trust::default();
        assert_eq!(trust.add_pem(&pki.pem("own")).map(|()| trust.has_root()), expected, "{hash}");
    }
    pki.issue("renewed", &CertificateRequest { hash: "sha1", ..renewed }, ROOT);
    assert!(!trusting(&pki, &["renewed"]).has_root());
}
