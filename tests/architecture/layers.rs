//! The layers of ARCHITECTURE.md. A module may import only lower layers, so there can be no cycle.

use std::collections::BTreeSet;

use crate::source;

/// The modules of the crate, lowest layer first.
const CRATE: &[&[&str]] = &[
    &["version", "features", "text"],
    &["security"],
    &["config"],
    &["protected_packet"],
    &["store"],
    &["telemetry"],
    &["directory"],
    &["identity"],
    &["bridge"],
    &["admin"],
    &["daemon"],
    &["commands"],
    &["internals"],
];

/// The modules of `src/bridge`, lowest layer first.
const BRIDGE: &[&[&str]] = &[
    &["services"],
    &["encryption"],
    &["routes"],
    &["translate", "security_checks", "tracking"],
    &["from_msmq", "to_msmq"],
    &["operator"],
    &["runtime"],
];

/// The modules of `src/config`, lowest layer first.
const CONFIG: &[&[&str]] = &[
    &["reading"],
    &["names"],
    &["main_file"],
    &["connector"],
    &["routes"],
    &["validated"],
    &["describing"],
    &["loading"],
];

/// The folders of `src/bridge` that have layers of their own.
const GROUPS: &[(&str, &[&[&str]])] = &[
    ("tracking", &[&["deliveries", "ids"], &["queues", "requests"], &["acks"]]),
    ("from_msmq", &[&["receiving", "pulling", "publishing"]]),
    ("to_msmq", &[&["preparing"], &["consuming", "sending"]]),
    ("operator", &[&["queue_admin", "explain", "review"], &["status"]]),
];

/// Returns each import between the children of `parent` that does not point to a lower layer. A name that is in no layer,
/// such as a re-export of `parent`, is reported too: it would hide the real dependency.
fn violations(parent: &[&str], layers: &[&[&str]]) -> BTreeSet<String> {
    let child = |path: &[String]| path.get(parent.len()).filter(|_| path[..parent.len()] == *parent).cloned();
    let layer = |name: &str| layers.iter().position(|layer| layer.contains(&name));
    let (mut found, mut checked) = (BTreeSet::new(), 0);
    for source in source::read("src") {
        for path in source.paths.iter().filter_map(|path| path.strip_prefix(&["crate".to_owned()])) {
            let (Some(from), Some(to)) = (child(&source.module), child(path)) else { continue };
            checked += 1;
            let points_down = layer(&from).zip(layer(&to)).is_some_and(|(from, to)| to < from);
            if from != to && !points_down {
                found.insert(format!("{} imports {}", source.file.display(), path.join("::")));
            }
        }
    }
    assert!(checked > 20, "only {checked} imports were found");
    found
}

#[test]
fn the_modules_of_the_crate_import_only_lower_layers() {
    assert_eq!(violations(&[], CRATE), BTreeSet::new());
}

#[test]
fn the_modules_of_the_bridge_import_only_lower_layers() {
    assert_eq!(violations(&["bridge"], BRIDGE), BTreeSet::new());
    for (group, layers) in GROUPS {
        assert_eq!(violations(&["bridge", group], layers), BTreeSet::new());
    }
}

#[test]
fn the_modules_of_the_configuration_import_only_lower_layers() {
    assert_eq!(violations(&["config"], CONFIG), BTreeSet::new());
}

#[test]
fn the_files_of_the_connector_for_amqp_0_9_1_do_not_import_each_other_in_a_circle() {
    let mut imports = BTreeSet::new();
    for source in source::read("connectors/amqp091") {
        let imported = source.paths.iter().filter(|path| path[0] == "crate").filter_map(|path| path.get(1));
        imports.extend(imported.filter_map(|to| Some((source.module.first()?, to))).filter(|(from, to)| from != to));
    }
    assert!(imports.len() > 50, "only {} imports were found", imports.len());
    // An import of a file that imports nothing is in no circle.
    while let Some(last) = imports.iter().find(|(_, to)| imports.iter().all(|(from, _)| from != to)).copied() {
        imports.remove(&last);
    }
    assert_eq!(imports, BTreeSet::new());
}

#[test]
fn an_import_from_a_higher_layer_is_reported() {
    let reversed: Vec<_> = BRIDGE.iter().rev().copied().collect();
    assert!(
        violations(&["bridge"], &reversed)
            .contains("src/bridge/tracking/acks/mod.rs imports bridge::routes::admission::Admission")
    );
}
