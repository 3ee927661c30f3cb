//! The user that runs the bridge, and which files it can read. Root often edits the directory file for another user.

use std::fs::{self, Metadata};
use std::io;
use std::iter::successors;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

/// The service cannot see these folders (`ProtectHome` and `PrivateTmp` of systemd).
const HIDDEN: [&str; 5] = ["/home", "/root", "/run/user", "/tmp", "/var/tmp"];
const ROOT: u32 = 0;
/// The user of the packaged service.
const SERVICE_USER: &str = "mqbridge";

#[derive(Clone, Debug)]
pub(crate) enum BridgeUser {
    /// Root, or the user of this command, which has read the file already.
    Unrestricted,
    Other {
        uid: u32,
        groups: Vec<u32>,
    },
    /// Root runs this command before the bridge has any state, and the service has no user.
    Unknown,
}

impl BridgeUser {
    /// `state` is that of a file which belongs to the bridge's user, if there is one yet.
    pub(crate) fn of(state: Option<&Metadata>) -> Self {
        let current = rustix::process::geteuid().as_raw();
        match state.map(|state| (state.uid(), state.gid())) {
            None if current == ROOT => match ids("-u", SERVICE_USER)[..] {
                [uid] => Self::Other { uid, groups: ids("-G", SERVICE_USER) },
                _ => Self::Unknown,
            },
            Some((uid, gid)) if uid != current && uid != ROOT => {
                Self::Other { uid, groups: [ids("-G", &uid.to_string()), vec![gid]].concat() }
            }
            _ => Self::Unrestricted,
        }
    }

    /// Returns whether the bridge can read `file`, given that it can open the configuration's `folder`.
    pub(super) fn can_read(&self, file: &Path, folder: &Path) -> io::Result<bool> {
        let is_hidden = |path: &Path| HIDDEN.iter().any(|hidden| path.starts_with(hidden));
        // This fails for a loop of links.
        let resolved = (fs::canonicalize(file)?, fs::canonicalize(folder)?);
        let links = successors(Some(file.to_owned()), |link| Some(link.parent()?.join(fs::read_link(link).ok()?)));
        for (file, folder) in links.map(|link| (link, folder.to_owned())).chain([resolved]) {
            if is_hidden(&file) && !is_hidden(&folder) {
                return Ok(false);
            }
            for path in file.ancestors().take_while(|path| !folder.starts_with(path)) {
                let needed = if path == file { 0o4 } else { 0o1 };
                if self.permissions(path)? & needed == 0 {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Returns the three bits of the mode that apply. An ACL, or an owner or group other than root's that cannot be
    /// evaluated, is assumed to be meant for the bridge, because a needless copy would hide each later change of the original.
    fn permissions(&self, path: &Path) -> io::Result<u32> {
        let metadata = fs::metadata(path)?;
        let has_acl = rustix::fs::getxattr(path, "system.posix_acl_access", &mut [0_u8; 0]).is_ok();
        let mode = metadata.mode();
        Ok(match self {
            Self::Unrestricted => 0o7,
            Self::Other { uid, .. } if *uid == metadata.uid() => mode >> 6,
            Self::Other { groups, .. } if groups.contains(&metadata.gid()) => mode >> 3,
            Self::Other { .. } if !has_acl => mode,
            Self::Unknown if metadata.uid() != ROOT => mode >> 6,
            Self::Unknown if metadata.gid() == ROOT && !has_acl => mode,
            Self::Other { .. } | Self::Unknown => mode >> 3 | mode,
        })
    }
}

/// `id` also knows the users of a domain. A container may have neither that program nor an entry for the user.
fn ids(option: &str, user: &str) -> Vec<u32> {
    let listed = Command::new("id").args([option, user]).output().map(|output| output.stdout);
    let listed = String::from_utf8(listed.unwrap_or_default()).unwrap_or_default();
    listed.split_whitespace().filter_map(|id| id.parse().ok()).collect()
}
