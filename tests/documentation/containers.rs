//! The container image and compose file match `docs/deployment.md`. These tests only read the files;
//! `packaging/tests/container.sh` runs the container.

use std::fs;

/// User and group of the image.
const USER: &str = "10001:10001";

#[test]
fn the_image_has_no_root_keeps_its_state_on_a_volume_and_makes_no_identity() {
    let image = last_stage(&fs::read_to_string("packaging/Dockerfile").unwrap());
    let only = |instruction: &str| {
        let mut all = image.iter().filter(|(name, _)| name == instruction);
        let one = all.next().unwrap_or_else(|| panic!("no {instruction}"));
        assert!(all.next().is_none(), "two of {instruction}");
        one.1.as_str()
    };
    assert_eq!(only("USER"), USER);
    assert_eq!(only("VOLUME"), "/var/lib/mqbridge");
    assert_eq!(only("ENTRYPOINT"), r#"["mqbridge"]"#);
    assert_eq!(only("CMD"), r#"["run", "--require-state"]"#);
    assert_eq!(only("STOPSIGNAL"), "SIGTERM");
    assert!(only("HEALTHCHECK").ends_with(r#"CMD ["mqbridge", "status"]"#));
    assert!(fs::read_to_string("docs/deployment.md").unwrap().contains(&format!("It runs as {USER}")));
}

#[test]
fn the_image_carries_the_licences_of_everything_in_it() {
    let file = fs::read_to_string("packaging/Dockerfile").unwrap();
    assert!(file.contains("-- third-party target/THIRD-PARTY") && file.contains("sh packaging/image-root.sh"));
    let script = fs::read_to_string("packaging/image-root.sh").unwrap();
    for part in ["LICENSE-MIT", "LICENSE-APACHE", "/usr/share/doc/mqbridge/THIRD-PARTY"] {
        assert!(script.contains(part), "no {part}");
    }
    assert!(last_stage(&file).contains(&("COPY".to_owned(), "--from=build /image /".to_owned())));
}

#[test]
fn the_compose_file_and_the_document_give_the_bridge_no_more_than_it_needs() {
    let file = fs::read_to_string("packaging/compose.yaml").unwrap();
    let service: Vec<&str> = block(&file, "  mqbridge:").into_iter().map(str::trim).collect();
    for line in [
        "read_only: true",
        "cap_drop: [ALL]",
        "- no-new-privileges:true",
        "- /run/mqbridge:mode=1777",
        "- mqbridge-state:/var/lib/mqbridge",
        "- ./compose/mqbridge.toml:/etc/mqbridge/mqbridge.toml:ro",
        "- ./compose/routes:/etc/mqbridge/routes:ro",
        "nofile: 65536",
        "core: 0",
        "stop_grace_period: 1m",
    ] {
        assert!(service.contains(&line), "compose.yaml has no {line} for the bridge");
    }
    for key in ["privileged:", "cap_add:", "user:", "entrypoint:", "command:", "network_mode:", "pid:"] {
        assert!(!service.iter().any(|line| line.starts_with(key)), "compose.yaml has {key}");
    }
    assert!(block(&file, "volumes:").contains(&"  mqbridge-state:"), "the volume has no name of its own");

    let document = fs::read_to_string("docs/deployment.md").unwrap();
    let command = document.split("docker run -d ").nth(1).unwrap().split("\n    docker exec").next().unwrap();
    for option in [
        "--read-only",
        "--cap-drop ALL",
        "--security-opt no-new-privileges",
        "--tmpfs /run/mqbridge:mode=1777",
        "-v mqbridge-state:/var/lib/mqbridge",
        "--ulimit nofile=65536 --ulimit core=0",
        "--stop-timeout 60",
    ] {
        assert!(command.contains(option), "docs/deployment.md has no {option}");
    }
}

#[test]
fn the_files_that_name_a_version_name_this_one() {
    let version = env!("CARGO_PKG_VERSION");
    for file in ["packaging/compose.yaml", "packaging/kubernetes/mqbridge.yaml"] {
        let text = fs::read_to_string(file).unwrap();
        let tags: Vec<_> = text.lines().filter_map(|line| line.trim().strip_prefix("image: mqbridge:")).collect();
        assert_eq!(tags, [version; 2], "{file}");
    }
    for (file, part) in [
        ("packaging/debian/changelog", format!("mqbridge ({version}-1)")),
        ("CHANGELOG.md", format!("\n## {version}\n")),
        ("docs/installing.md", format!("mqbridge_{version}-1_amd64.deb")),
        ("docs/upgrading.md", format!("mqbridge_{version}-1_amd64.deb")),
        ("docs/deployment.md", format!(" mqbridge:{version}")),
    ] {
        assert!(fs::read_to_string(file).unwrap().contains(&part), "{file} has no {part}");
    }
}

/// `tests/e2e/kubernetes.rs` runs the example's configuration.
#[test]
fn the_kubernetes_example_has_the_settings_that_the_bridge_needs() {
    let manifest = fs::read_to_string("packaging/kubernetes/mqbridge.yaml").unwrap();
    for setting in [
        "replicas: 1",
        "fsGroup: 10001",
        "defaultMode: 0440",
        "publishNotReadyAddresses: true",
        "externalTrafficPolicy: Local",
    ] {
        assert!(manifest.lines().any(|line| line.trim() == setting), "the example has no {setting}");
    }
    assert!(manifest.contains("No Kubernetes cluster has run"));
}

/// Returns the instructions of the final build stage with their arguments, with continuation lines joined.
fn last_stage(file: &str) -> Vec<(String, String)> {
    let lines: Vec<&str> = file.lines().filter(|line| !line.trim_start().starts_with('#')).collect();
    let text = lines.join("\n").replace("\\\n", "");
    let instructions = text.lines().filter_map(|line| line.split_once(' '));
    let all: Vec<_> = instructions.map(|(name, rest)| (name.to_owned(), rest.to_owned())).collect();
    let first = all.iter().rposition(|(name, _)| name == "FROM").unwrap();
    all[first..].to_vec()
}

/// Returns the lines indented below `head`, without comments.
fn block<'a>(file: &'a str, head: &str) -> Vec<&'a str> {
    let depth = |line: &str| line.len() - line.trim_start().len();
    let lines = file.lines().skip_while(|line| *line != head).skip(1);
    let lines = lines.filter(|line| !line.trim_start().starts_with('#') && !line.trim().is_empty());
    let block: Vec<_> = lines.take_while(|line| depth(line) > depth(head)).collect();
    assert!(!block.is_empty(), "no {head}");
    block
}
