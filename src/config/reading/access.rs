//! Checks the owner and mode of secret files, by the rule that Postgres uses for its TLS key.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Why a file must not hold a secret. The messages are worded to follow the file's name.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InsecureFile {
    #[error(
        "holds a secret and belongs to user {owner}, who can change it; give it to this user or to root: chown {user} {}",
        path.display()
    )]
    Owner { owner: u32, user: u32, path: PathBuf },
    #[error("holds a secret and has mode {mode:04o}; {remedy}")]
    Mode { mode: u32, remedy: String },
}

const ROOT: u32 = 0;

/// The owner and mode of a file. Its error texts are worded to follow the file's name.
#[derive(Clone, Copy, Debug)]
pub(super) struct FileAccess {
    owner: u32,
    group: u32,
    mode: u32,
}

impl FileAccess {
    pub(in crate::config) fn of(metadata: &Metadata) -> Self {
        Self { owner: metadata.uid(), group: metadata.gid(), mode: metadata.mode() & 0o7777 }
    }

    /// Checks that `user` may trust the file with a secret. Root may use the files of any user, as when it rotates the
    /// bridge's keys.
    pub(in crate::config) fn check(self, user: u32, in_state_dir: bool, path: &Path) -> Result<(), InsecureFile> {
        let Self { owner, mode, .. } = self;
        let is_own = owner == user || user == ROOT;
        if !is_own && owner != ROOT {
            return Err(InsecureFile::Owner { owner, user, path: path.to_owned() });
        }
        let forbidden = match owner {
            // `fsGroup` grants group access, and the next start removes it. Commands that only read must work until then.
            _ if is_own && in_state_dir => 0o007,
            ROOT => 0o037,
            _ => 0o077,
        };
        if mode & forbidden == 0 {
            return Ok(());
        }
        let path = path.display();
        let remedy = if is_own {
            format!("let only its owner read it: chmod 600 {path}")
        } else if in_state_dir {
            format!("it belongs to root, so the bridge can't repair it: chown {user} {path}")
        } else {
            format!(
                "let only root and the bridge's group read it: chmod 640 {path}, or in Kubernetes set defaultMode: 0440 on \
                 the volume and fsGroup on the pod"
            )
        };
        Err(InsecureFile::Mode { mode, remedy })
    }

    /// Explains why `user` could not open the file, and how to fix that.
    pub(super) fn explain_denial(self, user: u32, path: &Path) -> String {
        let (Self { owner, group, mode }, path) = (self, path.display());
        let remedy = match owner {
            _ if owner == user => format!("chmod 600 {path}"),
            ROOT => "give it the bridge's group and mode 0640, or in Kubernetes set fsGroup on the pod and \
                     defaultMode: 0440 on the volume"
                .to_owned(),
            _ => format!("run the command as its owner, or chown {user} {path}"),
        };
        format!("it belongs to {owner}:{group} with mode {mode:04o}, and this is user {user}: {remedy}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BRIDGE: u32 = 10001;
    const OTHER: u32 = 1000;

    #[test]
    fn access_depends_on_owner_and_mode() {
        // Owner, user, in the state directory, the widest accepted mode.
        for (owner, user, in_state_dir, widest) in [
            (BRIDGE, BRIDGE, false, Some(0o700)),
            (BRIDGE, BRIDGE, true, Some(0o770)),
            (BRIDGE, ROOT, false, Some(0o700)),
            (BRIDGE, ROOT, true, Some(0o770)),
            (ROOT, BRIDGE, false, Some(0o740)),
            (ROOT, BRIDGE, true, Some(0o740)),
            (ROOT, ROOT, false, Some(0o740)),
            (OTHER, BRIDGE, false, None),
            (OTHER, BRIDGE, true, None),
        ] {
            for mode in 0..=0o777 {
                let access = FileAccess { owner, group: BRIDGE, mode };
                let accepted = access.check(user, in_state_dir, Path::new("secret")).is_ok();
                assert_eq!(accepted, widest.is_some_and(|widest| mode & !widest == 0), "{access:?}, user {user}");
            }
        }
    }
}
