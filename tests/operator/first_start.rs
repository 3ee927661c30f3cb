//! `mqbridge init --if-new` creates the state once, and never in place of a lost one.

use std::fs;
use std::path::{Path, PathBuf};

use crate::harness::process::mqbridge;
use crate::harness::setup::{Builder, Setup};

struct Site {
    setup: Setup,
    state: PathBuf,
    record: PathBuf,
}

impl Site {
    fn new() -> Self {
        let setup = Builder::new().build();
        Self { state: setup.path().join("state"), record: setup.path().join("identity.record"), setup }
    }

    fn init_with(&self, record: &Path) -> (Option<i32>, String) {
        let mut command = mqbridge(&["init", "--if-new", "--config"]);
        let output = command.arg(self.setup.config()).arg("--record").arg(record).output().unwrap();
        (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    }

    fn init(&self) -> String {
        let (code, text) = self.init_with(&self.record);
        assert_eq!(code, Some(0), "{text}");
        text
    }

    /// Asserts that the command creates no identity, and names `evidence` as the reason.
    fn assert_lost(&self, evidence: &Path) {
        let (code, text) = self.init_with(&self.record);
        let reason = format!("{} shows that this bridge has had one", evidence.display());
        assert!(code == Some(1) && text.contains(&reason) && text.contains("mqbridge store restore"), "{text}");
        assert!(!self.state.join("identity").exists());
    }

    fn guid(&self) -> String {
        let identity = fs::read_to_string(self.state.join("identity")).unwrap();
        identity.lines().find(|line| line.starts_with("guid")).unwrap().to_owned()
    }
}

#[test]
fn a_lost_state_directory_is_replaced_only_after_its_record_is_deleted() {
    let site = Site::new();
    assert!(site.init().starts_with("made identity"));
    let first = site.guid();
    assert!(site.init().starts_with("kept identity"));
    assert!(site.guid() == first && fs::read_to_string(&site.record).unwrap().contains(&first));

    fs::remove_dir_all(&site.state).unwrap();
    site.assert_lost(&site.record);
    assert!(!site.state.exists());

    fs::remove_file(&site.record).unwrap();
    assert!(site.init().starts_with("made identity"));
    assert_ne!(site.guid(), first);
}

#[test]
fn an_existing_state_gets_a_record_and_no_replacement_for_a_lost_part() {
    let site = Site::new();
    assert!(mqbridge(&["init", "--config"]).arg(site.setup.config()).output().unwrap().status.success());
    let lost = ["qm.pem", "store.redb"].map(|name| site.state.join(name));
    for file in &lost {
        fs::remove_file(file).unwrap();
    }
    site.init();
    assert!(fs::read_to_string(&site.record).unwrap().contains(&site.guid()));
    assert!(lost.iter().all(|file| !file.exists()));
}

#[test]
fn a_store_without_its_identity_gets_no_new_one() {
    let site = Site::new();
    site.init();
    fs::remove_file(&site.record).unwrap();
    fs::remove_file(site.state.join("identity")).unwrap();
    site.assert_lost(&site.state.join("store.redb"));
}

#[test]
fn a_record_that_would_protect_nothing_is_an_error() {
    let site = Site::new();
    for (record, reason) in
        [(site.state.join("record"), "is inside the state directory"), ("/dev/full/record".into(), "/dev/full/record")]
    {
        let (code, text) = site.init_with(&record);
        assert!(code == Some(1) && text.contains(reason), "{text}");
    }
    let (code, text) = site.init_with(&site.setup.path().join("missing/record"));
    assert!(code == Some(1) && text.contains("missing/record can't be written"), "{text}");
}
