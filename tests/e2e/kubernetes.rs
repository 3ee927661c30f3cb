//! The example in `packaging/kubernetes`, without a cluster: its configuration, user and volumes in a temporary directory.

use std::fs::{self, Permissions};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use test_support::projected_volume::{ProjectedVolume, create_public_dir};
use testkit::{SharedBroker, skip};

use crate::harness::pki::{AUTHORITY, Pki};
use crate::harness::process::{BridgeProcess, NO_BROKER, mqbridge, until};
use crate::volume::Volume;

const MANIFEST: &str = include_str!("../../packaging/kubernetes/mqbridge.yaml");
const USER: u32 = 10001;
const STATE: &str = "/var/lib/mqbridge";
const CONFIG: &str = "/etc/mqbridge";
const SECRET: &str = "/run/secrets/mqbridge";
const RUN: &str = "/run/mqbridge";
const KEY: &str = include_str!("../fixtures/vectors/keys/qm-local-2048.pem");

/// Returns the trimmed manifest lines that are indented below the first line equal to `head`.
fn block(head: &str) -> Vec<&'static str> {
    let depth = |line: &str| line.len() - line.trim_start().len();
    let mut lines = MANIFEST.lines().skip_while(|line| line.trim() != head);
    let outer = depth(lines.next().unwrap_or_else(|| panic!("no {head}")));
    lines.take_while(|line| line.is_empty() || depth(line) > outer).map(str::trim).collect()
}

fn value(head: &str, key: &str) -> &'static str {
    block(head).iter().find_map(|line| line.strip_prefix(key)).unwrap_or_else(|| panic!("no {key} in {head}")).trim()
}

fn probe_path(probe: &str) -> &'static str {
    value(probe, "httpGet: {path:").strip_suffix(", port: http}").unwrap()
}

fn is_root() -> bool {
    fs::metadata("/proc/self").unwrap().uid() == 0
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().mode() & 0o7777
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

#[track_caller]
fn assert_output(mut command: Command, code: i32, words: &[&str]) -> String {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{text}");
    assert!(words.iter().all(|word| text.contains(word)), "{words:?}: {text}");
    text
}

struct SimulatedPod {
    root: tempfile::TempDir,
    config: ProjectedVolume,
    secret: ProjectedVolume,
}

impl SimulatedPod {
    /// Creates the config map and the secret, readable by the current user.
    fn unprivileged() -> Self {
        let root = tempfile::tempdir().unwrap();
        for mount in [STATE, CONFIG, SECRET, RUN] {
            for path in Path::new(&mount[1..]).ancestors() {
                create_public_dir(&root.path().join(path));
            }
        }
        let [config, secret] = [CONFIG, SECRET].map(|mount| ProjectedVolume::at(&root.path().join(&mount[1..])));
        let mut pod = Self { root, config, secret };
        pod.config.mode = 0o644;
        pod.configure(str::to_owned);
        pod.secret.publish(&[("rabbit.uri", NO_BROKER)]);
        pod
    }

    /// Creates a pod with loopback ports, and with the file owners and modes of a newly scheduled pod.
    fn new() -> Option<Self> {
        if !is_root() {
            skip("root", &"only root can run the bridge as another user");
            return None;
        }
        let mut pod = Self::unprivileged();
        pod.add_to_config("");
        pod.secret.mode = u32::from_str_radix(value("secret:", "defaultMode:"), 8).unwrap();
        pod.secret.group = Some(USER);
        pod.secret.publish(&[("rabbit.uri", NO_BROKER)]);
        fs::create_dir(pod.state("lost+found")).unwrap();
        pod.apply_fs_group();
        Some(pod)
    }

    fn path(&self, mount: &str) -> PathBuf {
        self.root.path().join(&mount[1..])
    }

    fn state(&self, name: &str) -> PathBuf {
        self.path(STATE).join(name)
    }

    fn config_file(&self) -> PathBuf {
        self.path(CONFIG).join("mqbridge.toml")
    }

    fn relocate(&self, text: &str) -> String {
        let relocate = |text: String, mount| text.replace(mount, self.path(mount).to_str().unwrap());
        [STATE, SECRET, RUN].into_iter().fold(text.to_owned(), relocate)
    }

    fn configure(&mut self, edit: impl Fn(&str) -> String) {
        let main = self.relocate(&edit(&block("mqbridge.toml: |").join("\n")));
        self.config.publish(&[("mqbridge.toml", &main), ("routes/orders.toml", &block("orders.toml: |").join("\n"))]);
    }

    fn add_to_config(&mut self, more: &str) {
        let on_loopback =
            |text: &str| text.replace("0.0.0.0:1801", "127.0.0.1:0").replace("0.0.0.0:9180", "127.0.0.1:0");
        self.configure(|text| format!("{}\n{more}\n", on_loopback(text)));
    }

    /// Applies `fsGroup` to the writable volumes, as the kubelet does before it starts a pod.
    fn apply_fs_group(&self) {
        let script =
            format!(r#"chgrp -hR {USER} "$@" && chmod -R g+rwX "$@" && find "$@" -type d -exec chmod g+s {{}} +"#);
        let mut command = Command::new("sh");
        command.args(["-c", &script, "sh"]).args([self.path(STATE), self.path(RUN)]);
        assert_output(command, 0, &[]);
    }

    /// Returns a command that runs as the pod's user. It starts in the executable's directory, whose parents that user
    /// may be unable to enter.
    fn as_user(program: &str) -> Command {
        let mut command = Command::new("setpriv");
        command.args([format!("--reuid={USER}"), format!("--regid={USER}")]);
        command.args(["--clear-groups", "--no-new-privs", "--", program]).stdin(Stdio::null());
        command.current_dir(Path::new(env!("CARGO_BIN_EXE_mqbridge")).parent().unwrap());
        command
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Self::as_user("./mqbridge");
        command.args(arguments).arg("--config").arg(self.config_file());
        command
    }

    fn command_as_caller(&self, arguments: &[&str]) -> Command {
        let mut command = mqbridge(arguments);
        command.arg("--config").arg(self.config_file());
        command
    }

    fn run_init_container(&self) {
        let arguments: Vec<&str> = serde_json::from_str(value("- name: init", "args:")).unwrap();
        assert_output(self.command(&arguments), 0, &[]);
    }

    fn main_container(&self) -> Command {
        self.command(&serde_json::from_str::<Vec<&str>>(value("containers:", "args:")).unwrap())
    }

    /// Starts and stops the bridge. Returns its log lines for `event`.
    fn run_once(&self, event: &str) -> Vec<serde_json::Value> {
        let mut bridge = BridgeProcess::follow(self.main_container());
        bridge.signal("TERM");
        assert!(bridge.wait().success());
        bridge.log().into_iter().filter(|line| line["event"] == event).collect()
    }
}

#[test]
fn the_manifest_agrees_with_its_configuration() {
    let pod = SimulatedPod::unprivileged();
    let text = assert_output(pod.command_as_caller(&["check", "--verbose"]), 0, &["orders"]);
    assert!(!text.contains("warning"), "{text}");
    let settings = mqbridge::internals::config::load(&pod.config_file(), |_| None).unwrap();
    let (manager, container) = (&settings.queue_manager, block("containers:"));
    for (name, address) in [("msmq", manager.listen[0]), ("http", settings.http.as_ref().unwrap().listen)] {
        let port = address.port();
        assert!(address.ip().is_unspecified(), "{address}");
        assert!(container.contains(&format!("- {{name: {name}, containerPort: {port}}}").as_str()), "{name}");
        assert!(MANIFEST.contains(&format!("port: {port}\n      targetPort: {name}\n")), "{name}");
    }
    assert_eq!(manager.listen[0].port(), 1801);
    let grace = Duration::from_secs(value("template:", "terminationGracePeriodSeconds:").parse().unwrap());
    assert!(grace > manager.shutdown_timeout);
    assert!(
        settings.store.quota
            < value("volumeClaimTemplates:", "storage:").replace("Gi", "").parse::<u64>().unwrap() << 30
    );
    assert!(container.contains(&format!("- {{name: run, mountPath: {RUN}}}").as_str()));
    for lines in [container, block("initContainers:")] {
        for line in [
            &format!("- {{name: state, mountPath: {STATE}}}"),
            &format!("- {{name: config, mountPath: {CONFIG}, readOnly: true}}"),
            &format!("- {{name: secret, mountPath: {SECRET}, readOnly: true}}"),
            concat!("image: mqbridge:", env!("CARGO_PKG_VERSION")),
            "readOnlyRootFilesystem: true",
            "allowPrivilegeEscalation: false",
            "drop: [ALL]",
        ] {
            assert!(lines.contains(&line), "no {line}");
        }
    }
    for key in ["runAsUser:", "runAsGroup:", "fsGroup:"] {
        assert_eq!(value("securityContext:", key), USER.to_string());
    }
    for line in ["replicas: 1\n", "runAsNonRoot: true\n", "{key: orders.toml, path: routes/orders.toml}"] {
        assert!(MANIFEST.contains(line), "no {line}");
    }
}

#[test]
fn the_probes_answer_and_only_readiness_needs_the_broker() {
    let Some(mut pod) = SimulatedPod::new() else { return };
    pod.run_init_container();
    let bridge = BridgeProcess::follow(pod.main_container());
    let listening = bridge.wait_for(|line| line["event"] == "listening" && line["protocol"] == "http");
    let status = |probe| {
        let mut stream = TcpStream::connect(listening["address"].as_str().unwrap()).unwrap();
        // The kubelet sends the pod's IP address in the `Host` header.
        write!(stream, "GET {} HTTP/1.1\r\nHost: 10.1.2.3:9180\r\n\r\n", probe_path(probe)).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        answer.split(' ').nth(1).unwrap().to_owned()
    };
    assert_eq!(["startupProbe:", "livenessProbe:", "readinessProbe:"].map(status), ["200", "200", "503"]);
    pod.secret.publish(&[("rabbit.uri", &SharedBroker::uri().unwrap())]);
    until("the pod is ready", || status("readinessProbe:") == "200");
    assert!(bridge.stop().success());
}

#[test]
fn the_second_start_repairs_what_fs_group_changed() {
    let Some(mut pod) = SimulatedPod::new() else { return };
    pod.run_init_container();
    assert!(pod.run_once("modes_repaired").is_empty());
    assert_output(pod.command(&["key", "new-cert"]), 0, &[]);
    // A key that root creates must belong to the bridge's user, although the directory does not.
    assert_output(pod.command_as_caller(&["key", "rotate"]), 0, &[]);
    let mut new_key = SimulatedPod::as_user("./mqbridge");
    new_key.args(["key", "new"]).arg(pod.state("named.pem"));
    assert_output(new_key, 0, &[]);
    pod.add_to_config(&format!("[keys]\nformer_key_files = ['{STATE}/named.pem']"));
    for name in ["notes", "directory.seen"] {
        fs::write(pod.state(name), "").unwrap();
        set_mode(&pod.state(name), 0o644);
        chown(pod.state(name), Some(USER), None).unwrap();
    }
    pod.apply_fs_group();

    assert_output(pod.command(&["check"]), 0, &["qm.pem from 0660 to 0600", "0 errors, 3 warnings"]);
    for arguments in [&["id"][..], &["key", "show"]] {
        assert_output(pod.command(arguments), 0, &[]);
        assert_output(pod.command_as_caller(arguments), 0, &[]);
    }
    assert_eq!(mode(&pod.state("qm.pem")), 0o660, "commands that only read change nothing");

    let directory_mode = mode(&pod.path(STATE));
    pod.run_init_container();
    let lines = pod.run_once("modes_repaired");
    assert!(lines.iter().all(|line| line["level"] == "info"), "{lines:?}");
    let logged: String = lines.iter().map(|line| line["reason"].as_str().unwrap()).collect();
    for name in ["identity", "qm.pem", "qm-key.former-1.pem", "named.pem", "qm-cert.der", "store.redb"] {
        assert_eq!(mode(&pod.state(name)), 0o600, "{name}");
        assert_eq!(logged.matches(&format!("/{name} from 0660 to 0600")).count(), 1, "{name}: {logged}");
    }
    for entry in fs::read_dir(pod.path(STATE)).unwrap().map(Result::unwrap) {
        let is_exempt = ["notes", "lost+found"].iter().any(|name| entry.file_name() == *name);
        assert!(is_exempt || mode(&entry.path()) & 0o020 == 0, "{entry:?} is still writable for the group");
    }
    assert_eq!(["directory.seen", "notes"].map(|name| mode(&pod.state(name))), [0o644, 0o664]);
    assert_eq!(mode(&pod.path(STATE)), directory_mode);
    assert!(pod.run_once("modes_repaired").is_empty());
}

#[test]
fn init_repairs_only_what_belongs_to_the_bridge() {
    let Some(pod) = SimulatedPod::new() else { return };
    chown(pod.path(STATE), Some(USER), None).unwrap();
    set_mode(&pod.path(STATE), 0o700);
    pod.run_init_container();
    pod.apply_fs_group();
    let outside = pod.path(RUN).join("outside");
    fs::write(&outside, "").unwrap();
    set_mode(&outside, 0o660);
    chown(&outside, Some(USER), None).unwrap();
    symlink(&outside, pod.state("qm-cert.der")).unwrap();

    assert_output(pod.command_as_caller(&["init"]), 0, &["kept identity"]);
    assert_eq!(mode(&pod.state("qm.pem")), 0o660, "root leaves another user's files alone");
    assert_output(pod.command(&["init"]), 0, &["kept identity", "qm.pem from 0660 to 0600"]);
    assert_eq!([pod.state("qm.pem"), pod.path(STATE), outside].map(|path| mode(&path)), [0o600, 0o2700, 0o660]);

    chown(pod.state("qm.pem"), Some(0), None).unwrap();
    pod.apply_fs_group();
    assert_output(pod.main_container(), 1, &["qm.pem holds a secret and has mode 0660", "chown 10001 "]);
}

#[test]
fn a_key_that_all_users_could_read_is_repaired_with_a_warning() {
    let Some(pod) = SimulatedPod::new() else { return };
    pod.run_init_container();
    set_mode(&pod.state("qm.pem"), 0o644);
    assert_output(pod.command(&["check"]), 78, &["has mode 0644", "chmod 600"]);
    let lines = pod.run_once("modes_repaired");
    assert!(matches!(&lines[..], [line] if line["level"] == "warn"), "{lines:?}");
    assert_eq!(mode(&pod.state("qm.pem")), 0o600);
}

#[test]
fn a_repair_that_fails_is_logged() {
    let Some(pod) = SimulatedPod::new() else { return };
    let Some(volume) = Volume::in_memory(&pod.path(STATE), 64) else { return };
    pod.apply_fs_group();
    pod.run_init_container();
    pod.apply_fs_group();
    volume.become_read_only();
    assert_output(pod.main_container(), 1, &["modes_not_repaired", "qm.pem from 0660 to 0600: Read-only file system"]);
}

#[test]
fn the_init_container_does_not_hide_a_lost_store() {
    let Some(pod) = SimulatedPod::new() else { return };
    pod.run_init_container();
    fs::remove_file(pod.state("store.redb")).unwrap();
    pod.run_init_container();
    assert_output(pod.main_container(), 1, &["holds no store"]);
}

#[test]
fn every_kind_of_secret_may_belong_to_root_and_be_readable_by_the_group() {
    let Some(mut pod) = SimulatedPod::new() else { return };
    pod.add_to_config(&format!(
        "[keys]\nprivate_key_file = '{SECRET}/own.pem'\nformer_key_files = ['{SECRET}/former.pem']\n\
         aes.private_key_file = '{SECRET}/aes.pem'\n\
         [connectors.bus]\ntype = 'amqp10'\nuris = ['amqps://127.0.0.1:1']\nuser = 'bridge'\n\
         password_file = '{SECRET}/password'\ntls.cert_file = '{SECRET}/tls.crt'\ntls.key_file = '{SECRET}/tls.key'\n\
         [directory]\nkind = 'ldap'\nuris = ['ldaps://127.0.0.1:1']\nbase_dn = 'DC=corp'\nbind_dn = 'bridge@corp'\n\
         bind_password_file = '{SECRET}/ldap'"
    ));
    let pki = Pki::new();
    pki.issue("client", &AUTHORITY, None);
    let certificate = String::from_utf8(pki.pem("client")).unwrap();
    let secrets = [
        ("rabbit.uri", NO_BROKER),
        ("own.pem", KEY),
        ("aes.pem", KEY),
        ("former.pem", include_str!("../fixtures/vectors/keys/qm-local-1024.pem")),
        ("password", "word"),
        ("ldap", "word"),
        ("tls.key", KEY),
    ];
    for (mode, group, refusal) in [
        (0o644, USER, Some("holds a secret and has mode 0644; let only root and the bridge's group read it")),
        (0o660, USER, Some("holds a secret and has mode 0660")),
        (0o440, 0, Some("can't be read: permission denied; it belongs to 0:0 with mode 0440")),
        (0o640, USER, None),
        (0o440, USER, None),
    ] {
        (pod.secret.mode, pod.secret.group) = (mode, Some(group));
        pod.secret.publish(&[&secrets[..], &[("tls.crt", &certificate)]].concat());
        let Some(refusal) = refusal else {
            assert_output(pod.command(&["check"]), 0, &[]);
            assert_output(pod.command_as_caller(&["check"]), 0, &[]);
            continue;
        };
        let text = assert_output(pod.command(&["check"]), 78, &[]);
        for (name, _) in secrets {
            let line = text.lines().find(|line| line.contains(&format!("/{name} {refusal}")));
            assert!(
                line.is_some_and(|line| line.contains("defaultMode: 0440") && line.contains("fsGroup")),
                "{name}: {text}"
            );
        }
    }
    pod.run_init_container();
    assert!(pod.run_once("modes_not_repaired").is_empty());
}
