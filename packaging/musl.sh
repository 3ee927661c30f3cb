#!/usr/bin/env bash
# Runs a command with the toolchain for a static binary: packaging/musl.sh TARGET COMMAND...
# For example: packaging/musl.sh aarch64-unknown-linux-musl cargo build --target aarch64-unknown-linux-musl
#
# Zig compiles the C code and links with its copy of musl, for any architecture. That copy is newer than Debian 12's,
# which cannot read a DNS answer over 512 bytes. Zig comes from conda-forge, and Rust's standard library from rustup.
set -euo pipefail

zig_version=0.15.2
# The certificate authorities of the container image. Raise it for each release.
authorities_version=2026.10.18
target=$1
shift
here=$(cd "$(dirname "$0")/.." && pwd)
cargo_home=${CARGO_HOME:-$HOME/.cargo}
tools=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-$here/target}/musl/zig-$zig_version")

# encoded FLAG...: joins flags for CARGO_ENCODED_RUSTFLAGS, which permits spaces in paths.
encoded() {
    local IFS=$'\x1f'
    echo "$*"
}

install_tools() {
    if ! command -v micromamba >/dev/null; then
        echo "micromamba is not installed; see https://mamba.readthedocs.io" >&2
        exit 1
    fi
    rm -rf "$tools"
    local create=(micromamba create --yes --quiet --override-channels --channel conda-forge --root-prefix "$tools/downloads")
    "${create[@]}" --prefix "$tools/zig" "zig=$zig_version"
    "${create[@]}" --prefix "$tools/authorities" --no-deps "ca-certificates=$authorities_version"
    rm -rf "$tools/downloads"
    touch "$tools/complete-$authorities_version"
}

[[ -e $tools/complete-$authorities_version ]] || install_tools
(cd "$here" && rustup --quiet target add "$target")

export MQBRIDGE_TOOLS=$tools MQBRIDGE_ZIG=$tools/zig/bin/zig MQBRIDGE_ZIG_TARGET=${target/-unknown/}
export ZIG_GLOBAL_CACHE_DIR=$tools/cache ZIG_LOCAL_CACHE_DIR=$tools/cache
export "CC_${target//-/_}=$here/packaging/zig-cc.sh"
export CFLAGS="-ffile-prefix-map=$here=/mqbridge -ffile-prefix-map=$cargo_home=/cargo -ffile-prefix-map=$tools=/tools"
CARGO_ENCODED_RUSTFLAGS=$(encoded "-Clinker=$here/packaging/zig-cc.sh" -Clink-self-contained=no \
    "--remap-path-prefix=$here=/mqbridge" "--remap-path-prefix=$cargo_home=/cargo")
export CARGO_ENCODED_RUSTFLAGS
exec "$@"
