//! Decides between the site's configuration and the backup's, and restores the latter.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::files::{CreatedFiles, has_contents, is_present, remove};
use crate::commands::store::StoreCommandError;
use crate::commands::store::archive::{BackupOrigin, FileOwner, Member, MemberLocation, digest};
use crate::config::USUAL_DIRECTORY;
use crate::config::reading::files::{MAX_FILE_SIZE, read_bytes};
use crate::config::reading::route_files;
use crate::daemon::RESTORING;

/// The SHA-256 of each version of `packaging/debian/mqbridge.toml` that has been released.
const PACKAGED_MAIN_FILES: [&str; 1] = ["e14826527315e06d1ef08fc9ff5fa035b6013038b7225e5dc29b3f5e3312404b"];

/// The configuration in a backup, with the paths that its files have on this machine.
pub(super) struct BackupConfig<'a> {
    main: &'a Path,
    main_member: &'a Member,
    /// All files, including the main one.
    files: Vec<(PathBuf, &'a Member)>,
}

impl<'a> BackupConfig<'a> {
    /// Files beside and below the main file move with it.
    pub(super) fn new(members: &'a [Member], origin: &BackupOrigin, main: &'a Path) -> Result<Self, StoreCommandError> {
        let locate = |member: &'a Member| {
            let MemberLocation::Config(path) = &member.location else { return None };
            let path = match origin.config.parent().and_then(|folder| path.strip_prefix(folder).ok()) {
                _ if *path == origin.config => main.to_owned(),
                Some(relative) => main.with_file_name(relative),
                None => path.clone(),
            };
            Some((path, member))
        };
        let main_location = MemberLocation::Config(origin.config.clone());
        let main_member = members.iter().find(|member| member.location == main_location).ok_or_else(|| {
            StoreCommandError::Refused(format!("the backup is damaged: it lacks {}", origin.config.display()))
        })?;
        Ok(Self { main, main_member, files: members.iter().filter_map(locate).collect() })
    }

    pub(super) fn paths(&self) -> impl Iterator<Item = &Path> {
        self.files.iter().map(|(path, _)| path.as_path())
    }

    /// Returns the files that this machine lacks, or has with other contents.
    pub(super) fn differing(&self) -> impl Iterator<Item = &Path> {
        self.files.iter().filter(|(path, member)| !has_contents(path, &member.contents)).map(|(path, _)| path.as_path())
    }

    /// Returns a file that shows that the site has a configuration of its own.
    pub(super) fn find_own_file(&self) -> Result<Option<PathBuf>, StoreCommandError> {
        let routes = self.present_routes()?;
        let is_packaged = read_bytes(self.main, MAX_FILE_SIZE)
            .is_ok_and(|contents| PACKAGED_MAIN_FILES.contains(&digest(&contents).as_str()));
        let is_main_own = if has_contents(self.main, &self.main_member.contents) {
            // The site may have removed a route since the backup, so missing files prove no interrupted restore.
            let is_new_installation = is_packaged && routes.is_empty();
            !is_new_installation && !is_present(&self.staged_main())
        } else {
            is_present(self.main) && !is_packaged
        };
        if is_main_own {
            return Ok(Some(self.main.to_owned()));
        }
        // Other programs share the files elsewhere, such as the system's CA certificates or its keytab.
        let folder = self.main.with_file_name("");
        let named = self.paths().filter(|path| path.starts_with(&folder) || is_toml(path)).map(Path::to_owned);
        let mut candidates = routes.into_iter().chain([self.main.with_file_name(USUAL_DIRECTORY)]).chain(named);
        Ok(candidates.find(|path| path != self.main && is_present(path) && !self.is_restored(path)))
    }

    fn is_restored(&self, path: &Path) -> bool {
        self.files.iter().any(|(file, member)| file == path && has_contents(path, &member.contents))
    }

    /// Returns the site's route files, in the default folder and in that of the backup's routes.
    fn present_routes(&self) -> Result<Vec<PathBuf>, StoreCommandError> {
        let default = self.main.with_file_name("routes");
        let routes = self.paths().filter(|path| is_toml(path) && !path.ends_with(USUAL_DIRECTORY));
        let folders = routes.filter_map(Path::parent).filter(|folder| Some(*folder) != self.main.parent());
        let mut found = Vec::new();
        for folder in folders.chain([default.as_path()]).collect::<BTreeSet<_>>() {
            match route_files::list(folder) {
                Ok(files) => found.extend(files.routes),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(StoreCommandError::of("read", folder)(error)),
            }
        }
        Ok(found)
    }

    /// While this copy of the backup's main file exists, the configuration is not completely restored.
    fn staged_main(&self) -> PathBuf {
        self.main.with_added_extension("backup").with_added_extension(RESTORING)
    }

    /// Writes the backup's main file where no bridge reads it, but its relative paths are right. Returns its path.
    pub(super) fn stage(&self, created: &mut CreatedFiles) -> Result<PathBuf, StoreCommandError> {
        let path = self.staged_main();
        created.replace(&path, &self.main_member.contents, 0o600, self.main_member.owner)?;
        Ok(path)
    }

    /// Writes the main file and all missing ones, and returns their paths. `owner` maps the backup's owners.
    pub(super) fn restore(
        &self,
        created: &mut CreatedFiles,
        owner: impl Fn(FileOwner) -> FileOwner,
    ) -> Result<Vec<&Path>, StoreCommandError> {
        let mut files: Vec<_> = self.files.iter().collect();
        // Routes follow the main file, so that the package's never runs them.
        files.sort_by_key(|(path, _)| (is_toml(path) || path == self.main, path != self.main));
        let mut restored = Vec::new();
        for (path, Member { contents, mode, owner: former, .. }) in files {
            if path == self.main && !has_contents(path, contents) {
                // The package's file does not come back, so a failure must leave a restore that can be completed.
                created.keep();
                created.replace(path, contents, *mode, owner(*former))?;
            } else if is_present(path) {
                remove(&path.with_added_extension(RESTORING))?;
                continue;
            } else {
                created.file(path, contents, *mode, owner(*former))?;
            }
            restored.push(path.as_path());
        }
        // Once the main file is unstaged, a second run would not write these files again.
        created.keep();
        Ok(restored)
    }

    pub(super) fn unstage(&self) -> Result<(), StoreCommandError> {
        remove(&self.staged_main())
    }
}

fn is_toml(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "toml")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const PACKAGED: &str = include_str!("../../../../packaging/debian/mqbridge.toml");
    const MAIN: &str = "etc/mqbridge.toml";
    const ROUTE: &str = "etc/routes/orders.toml";

    /// Returns the site's own file, given its files and the main file of the backup.
    fn own_file(site: &[(&str, &str)], backup_main: &str) -> Option<String> {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in site {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let (main, owner) = (root.path().join(MAIN), FileOwner::default());
        let others = [ROUTE, "etc/rabbit.uri", "ssl/ca.pem", "srv/routes/a.toml"].map(|name| (name, "saved"));
        let member = |(name, text): (&str, &str)| Member {
            location: MemberLocation::Config(root.path().join(name)),
            owner,
            mode: 0o600,
            contents: text.as_bytes().to_vec().into(),
        };
        let members: Vec<_> = others.into_iter().chain([(MAIN, backup_main)]).map(member).collect();
        let origin =
            BackupOrigin { version: String::new(), created: 0, queue_manager: String::new(), config: main, owner };
        let own = BackupConfig::new(&members, &origin, &origin.config).unwrap().find_own_file().unwrap()?;
        Some(own.strip_prefix(root.path()).unwrap().display().to_string())
    }

    #[test]
    fn the_package_the_backup_and_the_system_make_no_configuration_of_the_site() {
        assert_eq!(own_file(&[], "saved"), None);
        assert_eq!(own_file(&[(MAIN, PACKAGED)], "saved"), None, "add the file's digest to PACKAGED_MAIN_FILES");
        assert_eq!(own_file(&[(MAIN, PACKAGED)], PACKAGED), None);
        assert_eq!(own_file(&[(MAIN, PACKAGED), (ROUTE, "saved"), ("ssl/ca.pem", "newer")], "saved"), None);
    }

    #[test]
    fn any_file_that_the_operator_has_written_makes_a_configuration_of_the_site() {
        let names = [ROUTE, "etc/routes/new.toml", "srv/routes/new.toml", "etc/directory.toml", "etc/rabbit.uri"];
        for name in names {
            assert_eq!(own_file(&[(MAIN, PACKAGED), (name, "own")], "saved").as_deref(), Some(name));
        }
        for main in ["saved", &PACKAGED.replace("bridge01", "bridge02")] {
            assert_eq!(own_file(&[(MAIN, main)], "saved").as_deref(), Some(MAIN));
        }
        assert_eq!(own_file(&[(MAIN, PACKAGED), (ROUTE, "saved")], PACKAGED).as_deref(), Some(MAIN));
    }
}
