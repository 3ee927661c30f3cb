//! A Kubernetes secret or config map volume: `name -> ..data/name`, and `..data -> ..TIMESTAMP`.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};

pub struct ProjectedVolume {
    directory: PathBuf,
    pub mode: u32,
    /// The pod's `fsGroup`.
    pub group: Option<u32>,
    version: u32,
}

impl ProjectedVolume {
    /// Creates an empty volume whose files only this process's user can read.
    pub fn at(directory: &Path) -> Self {
        create_public_dir(directory);
        Self { directory: directory.to_owned(), mode: 0o400, group: None, version: 0 }
    }

    /// Replaces all files at once, as the kubelet does.
    pub fn publish(&mut self, files: &[(&str, &str)]) {
        let previous = fs::read_link(self.directory.join("..data")).ok();
        self.version += 1;
        let version = format!("..2026_01_01_00_00_00.{}", self.version);
        create_public_dir(&self.directory.join(&version));
        for (name, text) in files {
            let path = self.directory.join(&version).join(name);
            create_public_dir(path.parent().unwrap());
            fs::write(&path, text).unwrap();
            chown(&path, None, self.group).unwrap();
            fs::set_permissions(&path, Permissions::from_mode(self.mode)).unwrap();
        }
        symlink(&version, self.directory.join("..data_tmp")).unwrap();
        fs::rename(self.directory.join("..data_tmp"), self.directory.join("..data")).unwrap();
        for top in files.iter().map(|(name, _)| name.split('/').next().unwrap()) {
            if !self.directory.join(top).is_symlink() {
                symlink(Path::new("..data").join(top), self.directory.join(top)).unwrap();
            }
        }
        if let Some(previous) = previous {
            fs::remove_dir_all(self.directory.join(previous)).unwrap();
        }
    }
}

pub fn create_public_dir(path: &Path) {
    fs::create_dir_all(path).unwrap();
    fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
}
