#!/usr/bin/env bash
# Builds the Debian package from an existing binary: packaging/deb.sh PROFILE FOLDER [TARGET [BUILD]]
# PROFILE and TARGET are those of the binary; use the profile dev for test packages. FOLDER receives the package. BUILD
# is the build directory, if it is not cargo's default.
set -euo pipefail

profile=$1
folder=$(realpath --canonicalize-missing "$2")
target=${3:-}
build=${4:-${CARGO_TARGET_DIR:-target}}
cd "$(dirname "$0")/.."

packaging/stage.sh "$build${target:+/$target}/${profile/#dev/debug}/mqbridge" ${target:+"$target"}
mkdir -p "$folder"
# A release binary is already stripped. A test package uses fast compression, which saves a minute.
how=(--no-strip)
[[ $profile == dist ]] || how=(--strip --fast)
CARGO_TARGET_DIR=$build cargo deb --quiet --no-build --profile "$profile" --output "$folder/" ${target:+--target "$target"} "${how[@]}"
