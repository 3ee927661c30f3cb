//! Creates files without secrets for the bridge to read. Their modes ignore the umask, because root often runs the
//! command, and another user the bridge.

use std::fs::{File, Permissions};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::{fs, io};

/// Creates a file that does not exist yet.
pub(crate) fn create(path: &Path, contents: &[u8]) -> io::Result<()> {
    let mut file = File::create_new(path)?;
    let written = file.set_permissions(Permissions::from_mode(0o644)).and_then(|()| file.write_all(contents));
    // A partial file would block the next attempt.
    written.and_then(|()| file.sync_all()).or_else(|error| fs::remove_file(path).and(Err(error)))
}

/// Creates a folder and its parents, as far as they are missing.
pub(crate) fn create_folder(path: &Path) -> io::Result<()> {
    let missing: Vec<_> = path.ancestors().take_while(|it| it.file_name().is_some() && !it.exists()).collect();
    fs::create_dir_all(path)?;
    missing.into_iter().try_for_each(|folder| {
        fs::set_permissions(folder, Permissions::from_mode(fs::metadata(folder)?.permissions().mode() | 0o055))
    })
}
