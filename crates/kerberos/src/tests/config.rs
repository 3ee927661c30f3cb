use rskrb5::Config;

use super::*;
use crate::config::ConfigFiles;

fn read(path: PathBuf) -> Result<Config, SecurityError> {
    ConfigFiles::named(vec![path]).read()
}

#[test]
fn a_file_in_the_style_of_the_distributions_is_read_with_its_includes() {
    let (folder, included) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    save(&included, "corp.conf", b"# Z\xfcrich\n[realms]\ncorp.example =\n{\n kdc = dc1 # first\n}\n");
    save(&included, "corp.conf.bak", "[realms]\nCORP.EXAMPLE = {\n kdc = old\n}\n");
    let text = format!(
        "\u{feff}includedir {}\r\n[libdefaults]\r\n\tdns_canonicalize_hostname = fallback\r\n\
         \tv4_name_convert = {{\r\n\t\thost = {{\r\n\t\t\trcmd = host\r\n\t\t}}\r\n\t}}\r\n\tdns_lookup_kdc = No\r\n\
         [realms]\r\n CORP.EXAMPLE = {{\r\n  auth_to_local_names = {{\r\n   kdc = user\r\n  }}\r\n\
         ; kdc = retired\r\n  kdc=tcp/dc2:8888\r\n }}\r\n",
        included.path().display()
    );
    let config = read(save(&folder, "krb5.conf", text)).unwrap();
    assert_eq!(config.configured_kdcs("CORP.EXAMPLE").unwrap(), ["dc1", "dc2:8888"]);
    assert!(!config.libdefaults.dns_lookup_kdc);
}

#[test]
fn dns_is_asked_by_default() {
    let folder = TempDir::new().unwrap();
    assert!(read(save(&folder, "krb5.conf", "")).unwrap().libdefaults.dns_lookup_kdc);
}

#[test]
fn a_file_in_utf_16_is_read() {
    let folder = TempDir::new().unwrap();
    let wide: Vec<_> =
        "\u{feff}[libdefaults]\r\ndns_lookup_kdc = false".encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert!(!read(save(&folder, "notepad", wide)).unwrap().libdefaults.dns_lookup_kdc);
}

#[test]
fn a_file_that_cannot_be_read_is_named() {
    let folder = TempDir::new().unwrap();
    assert_unavailable(read(folder.path().join("absent")), "absent: No such file");
    let cycle = format!("include {}", folder.path().join("cycle").display());
    assert_unavailable(read(save(&folder, "cycle", cycle)), "more than 100 files");
}
