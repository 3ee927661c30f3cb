//! Controls the clock and the disk of a bridge's process through `preload.c`.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

static LIBRARY: LazyLock<PathBuf> = LazyLock::new(|| {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let (built, library) = (folder.join(format!("preload-{}.so", std::process::id())), folder.join("preload.so"));
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-O2", "-Wall", "-Wextra", "-Werror", "-o"]).arg(&built);
    let output = compiler.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/swarm/preload.c")).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    // Renamed, because another test process may be loading the library.
    std::fs::rename(built, &library).unwrap();
    library
});

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disk {
    Working = 0,
    /// A sync does not return.
    Hung = 1,
    /// Every write fails with `ENOSPC`, as on a full copy-on-write file system.
    Full = 2,
    /// A commit of more than 3 MiB fails, although the volume shows free space, as at a user's disk quota.
    NearlyFull = 3,
}

/// The file with `struct control`.
pub(super) struct Preload {
    path: PathBuf,
    file: File,
    current: u8,
}

impl Preload {
    pub(super) fn create(path: PathBuf) -> Self {
        let file = File::create(&path).unwrap();
        file.set_len(12).unwrap();
        Self { path, file, current: 0 }
    }

    pub(super) fn load_into(&self, command: &mut Command) {
        command.env("LD_PRELOAD", &*LIBRARY).env("MQBRIDGE_PRELOAD_CONTROL", &self.path);
    }

    /// Sets how far the monotonic clock is ahead.
    pub(super) fn set_skipped(&mut self, seconds: u32) {
        self.current ^= 1;
        self.file.write_all_at(&seconds.to_ne_bytes(), 4 + 4 * u64::from(self.current)).unwrap();
        self.file.write_all_at(&[self.current], 0).unwrap();
    }

    pub(super) fn set_disk(&self, disk: Disk) {
        self.file.write_all_at(&[disk as u8], 1).unwrap();
    }
}
