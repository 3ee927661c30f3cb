//! `to.schema`, and the files that it names.

use std::fs;

use mqbridge::internals::config::Config;

use super::{ConfigFiles, MAIN, ROUTE};

const BACK: &str = "[from]\nconnector = 'rabbit'\nqueue = 'q'\n[to]\nqueue = 'DIRECT=OS:win01\\private$\\q'\n";
const JSON: &str = "body = 'json'\nschema = 'order.xsd'";
const WCF: &str = "body = 'wcf'\nschema = 'service.xsd'";
const SERVICE: &str = r#"<schema xmlns="http://www.w3.org/2001/XMLSchema" targetNamespace="http://tempuri.org/">
  <element name="Ping"><complexType/></element>
</schema>"#;
const ORDER: &str = r#"<xs:schema xmlns:xs="http://www.w3.org/2001/XMLSchema" xmlns:p="urn:people">
  <xs:import namespace="urn:people"/>
  <xs:element name="Order" type="p:Address"/>
</xs:schema>"#;
const PEOPLE: &str = r#"<schema xmlns="http://www.w3.org/2001/XMLSchema" targetNamespace="urn:people">
  <complexType name="Address"/>
</schema>"#;

fn files(route: &str, keys: &str) -> ConfigFiles {
    let files = ConfigFiles::new(MAIN).with("routes/r.toml", &format!("{route}{keys}\n"));
    files
        .with("order.xsd", ORDER)
        .with("People.XSD", PEOPLE)
        .with("service.xsd", SERVICE)
        .with("unrelated.xsd", "no schema")
}

fn load(files: &ConfigFiles) -> Result<Config, String> {
    mqbridge::internals::config::load(&files.dir.path().join("mqbridge.toml"), |_| None)
        .map_err(|problems| problems.to_string())
}

#[test]
fn the_summary_names_the_classes_and_a_backup_gets_the_imported_files() {
    for files in [files(ROUTE, JSON), files(BACK, "body = 'xml'\nschema = 'order.xsd'")] {
        let settings = load(&files).unwrap();
        assert!(settings.summary().to_string().contains("by the schema order.xsd (Address)"), "{}", settings.summary());
        let named: Vec<_> = settings.named_files.iter().map(|file| file.path.clone()).collect();
        assert_eq!(named, ["order.xsd", "People.XSD"].map(|name| files.dir.path().join(name)));
    }
}

#[test]
fn the_summary_says_which_reader_a_schema_is_for() {
    let contract = r#"<schema xmlns="http://www.w3.org/2001/XMLSchema" xmlns:s="http://schemas.datacontract.org/2004/07/Shop"
        targetNamespace="http://schemas.datacontract.org/2004/07/Shop">
      <complexType name="Order"/><element name="Order" nillable="true" type="s:Order"/>
    </schema>"#;
    let summary = |files: &ConfigFiles| load(files).unwrap().summary().to_string();
    let xml = files(BACK, "body = 'xml'\nschema = 'order.xsd'");
    assert!(!summary(&xml).contains("xsd.exe"));
    assert!(
        summary(&xml.with("order.xsd", contract)).contains("for XmlMessageFormatter export the schema with xsd.exe")
    );
    assert!(summary(&files(BACK, WCF)).contains("a call of a WCF service by the schema service.xsd (Ping)"));
}

/// A reload restarts the routes whose options differ.
#[test]
fn a_change_in_an_imported_file_changes_the_options() {
    let files = files(ROUTE, JSON);
    let before = load(&files).unwrap();
    assert_eq!(load(&files).unwrap(), before);
    let attribute = r#""Address"><attribute name="Town" type="string"/></complexType>"#;
    assert_ne!(load(&files.with("People.XSD", &PEOPLE.replace(r#""Address"/>"#, attribute))).unwrap(), before);
}

#[test]
fn each_mistake_is_named() {
    let without = |name: &str| {
        let files = files(ROUTE, JSON);
        fs::remove_file(files.dir.path().join(name)).unwrap();
        files
    };
    for (files, expected) in [
        (files(ROUTE, "schema = 'order.xsd'"), "to.schema: needs to.body = \"json\""),
        (files(BACK, "body = 'wcf'\nschema = 'order.xsd'"), "to.schema: it has no operation of a service; export"),
        (files(BACK, "body = 'xml-string'\nschema = 'order.xsd'"), "to.schema: needs to.body = \"xml\" or \"wcf\""),
        (files(BACK, &format!("{WCF}\nwcf.data_namespace = 'Shop'")), "to.wcf.data_namespace: to.schema decides"),
        (files(ROUTE, &format!("{JSON}\nlists = ['a/b']")), "to.lists: to.schema decides"),
        (files(ROUTE, "type = '{body_class}'"), "to.type: {body_class} needs to.schema"),
        (files(ROUTE, "routing_key = '{body_class}'"), "to.routing_key: {body_class} needs to.schema"),
        (without("order.xsd"), "order.xsd does not exist"),
        (without("People.XSD"), "order.xsd, line 2: no .xsd file in the same folder has the imported namespace"),
        (
            files(ROUTE, JSON).with("People.XSD", &PEOPLE.replace("complexType", "notation")),
            "People.XSD, line 2: xs:notation",
        ),
        (files(ROUTE, JSON).with("order.xsd", &" ".repeat(5 << 20)), "is larger than the limit of 4 MiB"),
    ] {
        let problems = load(&files).unwrap_err();
        assert!(problems.contains(expected), "{expected}: {problems}");
    }
}
