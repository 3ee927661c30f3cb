//! A small dedicated volume, for machines that allow tests to mount one.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use testkit::skip;

use crate::harness::process::eventually;

/// A mounted volume, unmounted when dropped.
pub(crate) struct Volume {
    directory: PathBuf,
    /// The loop device, unless the volume is in memory.
    device: Option<String>,
}

impl Volume {
    /// Creates `directory` and mounts an in-memory volume on it. Records a skip and returns `None` if mounting is not
    /// allowed.
    pub(crate) fn in_memory(directory: &Path, mebibytes: u32) -> Option<Self> {
        std::fs::create_dir_all(directory).unwrap();
        let options = format!("size={mebibytes}m,mode=700");
        let mounted = run("mount", &["-t", "tmpfs", "-o", &options, "mqbridge-test", text(directory)]);
        match mounted {
            Ok(()) => Some(Self { directory: directory.to_owned(), device: None }),
            Err(why) => {
                skip("mount", &why);
                None
            }
        }
    }

    /// Mounts a file system on a loop device backed by `image`. Returns `None` if mounting is not allowed.
    pub(crate) fn on_a_device(directory: &Path, image: &Path, mebibytes: u64) -> Option<Self> {
        std::fs::create_dir_all(directory).unwrap();
        std::fs::File::create(image).unwrap().set_len(mebibytes << 20).unwrap();
        match Command::new("mkfs.ext4").arg("-q").arg(image).output() {
            Ok(output) => assert!(output.status.success(), "{output:?}"),
            Err(error) => {
                skip("e2fsprogs", &format!("mkfs.ext4: {error}"));
                return None;
            }
        }
        let device = ask("losetup", &["--find", "--show", text(image)]);
        let volume = device.and_then(|device| {
            let volume = Self { directory: directory.to_owned(), device: Some(device) };
            volume.mount().and_then(|()| {
                volume.trigger().exists().then_some(volume).ok_or("the kernel cannot inject ext4 errors".to_owned())
            })
        });
        volume.inspect_err(|why| skip("loop-device", why)).ok()
    }

    fn mount(&self) -> Result<(), String> {
        let device = self.device.as_deref().unwrap_or_default();
        run("mount", &["-o", "errors=remount-ro", device, text(&self.directory)])
    }

    fn trigger(&self) -> PathBuf {
        let device = self.device.as_deref().unwrap_or_default();
        Path::new("/sys/fs/ext4").join(device.trim_start_matches("/dev/")).join("trigger_fs_error")
    }

    /// Injects a file system error, after which all writes fail, even to open files.
    pub(crate) fn break_down(&self) {
        std::fs::write(self.trigger(), "1").unwrap();
    }

    /// Unmounts, checks and remounts the volume, as an operator would after an error.
    pub(crate) fn repair(&self) {
        eventually("nobody uses it", || run("umount", &[text(&self.directory)]).ok());
        let device = self.device.as_deref().unwrap();
        // A mount namespace that another test has created keeps a copy of the mount until it ends.
        let checked = eventually("no other mount namespace uses the device", || {
            let mut check = Command::new("e2fsck");
            let output = check.args(["-p", device]).env("LC_ALL", "C").stdin(Stdio::null()).output().unwrap();
            (!String::from_utf8_lossy(&output.stdout).contains("is in use")).then_some(output)
        });
        // Exit code 1 means that errors were corrected.
        assert!(matches!(checked.status.code(), Some(0 | 1)), "{}", String::from_utf8_lossy(&checked.stdout));
        self.mount().unwrap();
    }

    /// Remounts the volume read-only. No file on it may be open for writing.
    pub(crate) fn become_read_only(&self) {
        run("mount", &["-o", "remount,ro", text(&self.directory)]).unwrap();
    }

    /// Fills all free space with a file.
    pub(crate) fn fill_up(&self) -> FillerFile {
        use std::io::Write;
        let path = self.directory.join("ballast");
        let mut file = std::fs::File::create(&path).unwrap();
        for size in [1 << 16, 1 << 12, 1] {
            let block = vec![b'x'; size];
            while file.write(&block).is_ok_and(|written| written == size) {}
        }
        FillerFile(path)
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        // If the volume is still in use, unmount it lazily.
        if run("umount", &[text(&self.directory)]).is_err() {
            let _ = run("umount", &["-l", text(&self.directory)]);
        }
        if let Some(device) = &self.device {
            let _ = run("losetup", &["-d", device]);
        }
    }
}

/// A file that occupies disk space until it is dropped.
pub(crate) struct FillerFile(PathBuf);

impl FillerFile {
    pub(crate) fn bytes(&self) -> u64 {
        std::fs::metadata(&self.0).map_or(0, |file| file.len())
    }
}

impl Drop for FillerFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}

fn run(program: &str, arguments: &[&str]) -> Result<(), String> {
    ask(program, arguments).map(drop)
}

fn ask(program: &str, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(program).args(arguments).stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("{program}: {error}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    let answer = || String::from_utf8_lossy(&output.stdout).trim().to_owned();
    output.status.success().then(answer).ok_or_else(|| said.lines().next().unwrap_or(program).to_owned())
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}
