#!/usr/bin/env bash
# Generates manual pages, shell completions and third-party licences in target/package:
# packaging/stage.sh PROGRAM [TARGET]
set -euo pipefail

program=$(realpath "$1")
target=${2:-}
cd "$(dirname "$0")/.."

stage=target/package
rm -rf "$stage/man" "$stage/completions"
mkdir -p "$stage/man" "$stage/completions"
"$program" man "$stage/man" >/dev/null
"$program" completions bash >"$stage/completions/mqbridge.bash"
"$program" completions zsh >"$stage/completions/_mqbridge"
"$program" completions fish >"$stage/completions/mqbridge.fish"
cargo xtask third-party "$stage/THIRD-PARTY" ${target:+"$target"}
gzip --best --no-name --force --keep "$stage/THIRD-PARTY"
