//! The guide's recipe, with the schema that Mono's `xsd` exports from its classes.

use std::fs;
use std::path::Path;
use std::process::Command;

use msmq_bodies::Schema;
use testkit::Mono;

const PAGE: &str = include_str!("../../../../docs/recipes.md");

#[test]
fn the_recipe_for_json_is_true() {
    let Some(mono) = testkit::require("mono", Mono::installed()) else { return };
    let folder = tempfile::tempdir().unwrap();
    let [source, program] = ["Shop.cs", "Shop.exe"].map(|name| folder.path().join(name));
    let classes = PAGE.split("```").find_map(|block| block.strip_prefix("csharp")).unwrap();
    fs::write(
        &source,
        format!(
            "using System.Collections.Generic; namespace Shop {{ {classes} }} class P {{ static void Main() {{}} }}"
        ),
    )
    .unwrap();
    mono.compile(&source, &[], &program).unwrap();
    let mut xsd = Command::new(Path::new(mono.command(&program).get_program()).with_file_name("xsd"));
    let output = xsd.args(["Shop.exe", "/type:Shop.Order"]).current_dir(folder.path()).output().unwrap();
    assert!(output.status.success(), "{output:?}");

    let name = "schema.xsd";
    let schema = Schema::parse(&[(name.to_owned(), fs::read(folder.path().join(name)).unwrap())]).unwrap();
    let mut examples = PAGE.lines().filter_map(|line| line.strip_prefix("    "));
    let xml = examples.next().unwrap();
    let json = examples.next().unwrap();
    assert_eq!(schema.to_json(xml.as_bytes(), 0, None).unwrap().body, json.as_bytes());
    let written = schema.to_xml(json.to_lowercase().replace("tea", "Tea").as_bytes(), None, &[]).unwrap().body;
    assert!(written.ends_with(xml.strip_prefix("<Order").unwrap().as_bytes()));
    let mismatch = schema.to_xml(br#"{"Id":7,"Lines":[{"Item":"Tea"}]}"#, None, &[]).unwrap_err();
    assert!(PAGE.contains(&format!("`{mismatch}`")), "{mismatch}");
}
