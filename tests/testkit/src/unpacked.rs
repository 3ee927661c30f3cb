//! The distribution's RabbitMQ, unpacked into a folder. That needs no root, and changes nothing in the system.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::TestkitError;
use crate::install::{install_once, run_installer};
use crate::process::run;
use crate::scratch::{private_dir, user_root};

const PACKAGE: &str = "rabbitmq-server";

/// Runs as `bin/erl` and `bin/epmd`. Debian's own `erl` works only in `/usr/lib/erlang`.
const LAUNCHER: &str = r#"#!/bin/sh
prefix=${0%/bin/*}
ROOTDIR=$prefix/usr/lib/erlang
BINDIR=$(echo "$ROOTDIR"/erts-*/bin)
LD_LIBRARY_PATH=$(echo "$prefix"/usr/lib/*-linux-*):$(echo "$prefix"/lib/*-linux-*)
export ROOTDIR BINDIR LD_LIBRARY_PATH EMU=beam PROGNAME=erl
case $0 in
*/erl) exec "$BINDIR/erlexec" "$@" ;;
*) exec "$BINDIR/epmd" "$@" ;;
esac
"#;

/// Returns the directories of RabbitMQ's scripts and of Erlang's programs.
pub(crate) fn directories() -> Result<Vec<PathBuf>, TestkitError> {
    let prefix = prefix()?;
    Ok(vec![prefix.join("usr/lib/rabbitmq/bin"), prefix.join("bin")])
}

pub(crate) fn unpack_if_missing() -> Result<(), TestkitError> {
    install_once(&prefix()?, unpack).map_err(|cause| TestkitError::Missing {
        program: "RabbitMQ".to_owned(),
        remedy: format!(
            "your package manager, such as `apt-get install {PACKAGE}`, or install micromamba and set \
             MQBRIDGE_TEST_RABBITMQ=newest. It could not be unpacked from Debian's or Ubuntu's packages: {cause}"
        ),
    })
}

/// Returns the folder in Cargo's target directory. RabbitMQ's scripts do not quote their own path, so if that has a
/// space, the folder is among the temporary files.
fn prefix() -> Result<PathBuf, TestkitError> {
    let program = std::env::current_exe().unwrap_or_default();
    let target = program.ancestors().find(|folder| folder.join("CACHEDIR.TAG").is_file());
    match target.filter(|target| needs_no_quotes(target)) {
        Some(target) => Ok(target.join("rabbitmq")),
        None => Ok(user_root()?.join("rabbitmq")),
    }
}

fn needs_no_quotes(path: &Path) -> bool {
    path.to_string_lossy().chars().all(|letter| letter.is_ascii_alphanumeric() || "/._-".contains(letter))
}

fn unpack(prefix: &Path) -> Result<(), TestkitError> {
    let downloads = prefix.join("downloads");
    fs::create_dir_all(&downloads).map_err(TestkitError::file("creating", &downloads))?;
    download(&downloads)?;
    for entry in fs::read_dir(&downloads).map_err(TestkitError::file("reading", &downloads))? {
        let path = entry.map_err(TestkitError::file("reading", &downloads))?.path();
        if path.extension().is_some_and(|extension| extension == "deb") {
            run(Command::new("dpkg-deb").arg("--extract").arg(&path).arg(prefix))?;
        }
    }
    fs::remove_dir_all(&downloads).map_err(TestkitError::file("removing", &downloads))?;
    write_launchers(&prefix.join("bin"))?;
    // This fails if a library of the system is too old for the packages.
    let mut erlang = Command::new("sh");
    erlang.arg(prefix.join("bin/erl")).args(["-noshell", "-eval", "crypto:info_lib(), halt()."]);
    run_installer(erlang.env("HOME", prefix).current_dir(prefix))
}

/// Downloads the packages into `folder`. It uses package lists of its own, because those of the system may be empty or
/// outdated, and only root can update them.
fn download(folder: &Path) -> Result<(), TestkitError> {
    private_dir(&folder.join("lists/partial"))?;
    let configuration = folder.join("apt.conf");
    fs::write(&configuration, apt_configuration(folder)).map_err(TestkitError::file("writing", &configuration))?;
    let apt = |arguments: &[&str]| {
        let mut command = Command::new("apt-get");
        command.args(["-qq", "-c", "apt.conf"]).args(arguments).current_dir(folder);
        command
    };
    // A source that has nothing to do with RabbitMQ may be broken, so this error counts only if the next step fails.
    let updated = run_installer(&mut apt(&["update", "-o", "APT::Update::Error-Mode=any"]));
    let plan = run(&mut apt(&["install", "--simulate", "--no-install-recommends", PACKAGE]));
    let plan = plan.map_err(|error| updated.err().unwrap_or(error))?;
    let states = run(Command::new("dpkg-query").args(["--show", "--showformat=${db:Status-Status} ${Package}\n"]))?;
    run_installer(apt(&["download"]).args(needed(&plan, &states)))
}

/// With an empty status, apt lists every dependency. The hooks would write outside the folder.
fn apt_configuration(folder: &Path) -> String {
    let folder = folder.display();
    format!(
        r#"Dir::State::Lists "{folder}/lists";
Dir::State::status "/dev/null";
Dir::Cache "{folder}";
Dir::Cache::pkgcache "pkgcache.bin";
Dir::Log "{folder}";
Acquire::Languages "none";
#clear APT::Update;
"#
    )
}

/// Selects RabbitMQ, the libraries that the system lacks, and all of Erlang, whose parts must be in one folder.
fn needed<'a>(plan: &'a str, states: &str) -> Vec<&'a str> {
    let installed: HashSet<_> = states.lines().filter_map(|line| line.strip_prefix("installed ")).collect();
    let is_missing_library = |name: &str| name.contains("lib") && !installed.contains(name);
    let packages = plan.lines().filter_map(|line| line.strip_prefix("Inst ")?.split(' ').next());
    packages.filter(|name| *name == PACKAGE || name.contains("erlang") || is_missing_library(name)).collect()
}

fn write_launchers(folder: &Path) -> Result<(), TestkitError> {
    fs::create_dir_all(folder).map_err(TestkitError::file("creating", folder))?;
    for name in ["erl", "epmd"] {
        let path = folder.join(name);
        let file = File::options().write(true).create_new(true).mode(0o755).open(&path);
        file.and_then(|mut file| file.write_all(LAUNCHER.as_bytes())).map_err(TestkitError::file("writing", &path))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::ScratchDir;

    #[test]
    fn all_of_erlang_is_unpacked_but_only_the_missing_libraries() {
        let plan = ["libc6", "zlib1g", "libsystemd0", "cron", "erlang-base", "erlang-ssl", PACKAGE]
            .map(|name| format!("Inst {name} (1.0 Debian:12/stable [amd64])\nConf {name} (1.0)\n"))
            .concat();
        let states = "installed libc6\nconfig-files libsystemd0\ninstalled erlang-base\n";
        assert_eq!(needed(&plan, states), ["zlib1g", "libsystemd0", "erlang-base", "erlang-ssl", PACKAGE]);
    }

    #[test]
    fn erlang_finds_its_files_and_libraries_after_the_folder_has_moved() {
        let scratch = ScratchDir::new("launcher").unwrap();
        let prefix = scratch.path().join("moved");
        write_launchers(&scratch.path().join("first/bin")).unwrap();
        fs::rename(scratch.path().join("first"), &prefix).unwrap();
        for folder in ["usr/lib/erlang/erts-13/bin", "usr/lib/x86_64-linux-gnu", "lib/x86_64-linux-gnu"] {
            fs::create_dir_all(prefix.join(folder)).unwrap();
        }
        symlink("/bin/sh", prefix.join("usr/lib/erlang/erts-13/bin/erlexec")).unwrap();
        let printed =
            run(Command::new("sh").arg(prefix.join("bin/erl")).args(["-c", "echo $ROOTDIR $LD_LIBRARY_PATH"]));
        assert_eq!(
            printed.unwrap().replace(prefix.to_str().unwrap(), "."),
            "./usr/lib/erlang ./usr/lib/x86_64-linux-gnu:./lib/x86_64-linux-gnu\n"
        );
    }

    #[test]
    fn a_path_that_the_scripts_would_split_is_not_used() {
        assert!(needs_no_quotes("/home/ann/mqbridge-0.4/target".as_ref()));
        assert!(!needs_no_quotes("/home/ann/My Projects/target".as_ref()));
    }
}
