#!/usr/bin/env bash
# Runs a command with the toolchain for a static binary: packaging/musl.sh TARGET COMMAND...
# For example: packaging/musl.sh aarch64-unknown-linux-musl cargo build --target aarch64-unknown-linux-musl
#
# Zig compiles the C code and links with its copy of musl, for any architecture. That copy is newer than Debian 12's,
# which cannot read a DNS answer over 512 bytes. Rust's standard library is compiled from its source, once for each
# target. Both come from conda-forge, so the toolchain is the same on every machine, with or without rustup.
set -euo pipefail

zig_version=0.15.2
# The certificate authorities of the container image. Raise it for each release.
authorities_version=2026.10.18
target=$1
shift
here=$(cd "$(dirname "$0")/.." && pwd)
cargo_home=${CARGO_HOME:-$HOME/.cargo}
rust_version=$(cd "$here" && rustc --version | cut -d ' ' -f 2)
tools=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-$here/target}/musl/rust-$rust_version-zig-$zig_version")
sysroot=$tools/$target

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
    "${create[@]}" --prefix "$tools/source" --no-deps "rust-src=$rust_version" "ca-certificates=$authorities_version"
    rm -rf "$tools/downloads"
    touch "$tools/complete-$authorities_version"
}

build_standard_library() {
    local library=$tools/source/lib/rustlib/src/rust/library build=$sysroot/build
    rm -rf "$sysroot"
    mkdir -p "$sysroot/lib/rustlib/$target/lib"
    # The standard library uses unstable features. The variable applies to this command only, so the bridge itself is
    # compiled as stable Rust.
    (cd "$here" && RUSTC_BOOTSTRAP=1 __CARGO_DEFAULT_LIB_METADATA=std CARGO_TARGET_DIR=$build CARGO_INCREMENTAL=0 \
        CARGO_PROFILE_RELEASE_DEBUG=line-tables-only CARGO_PROFILE_RELEASE_CODEGEN_UNITS=1 \
        CARGO_ENCODED_RUSTFLAGS=$(encoded -Zforce-unstable-if-unmarked -Cembed-bitcode=yes -Cforce-unwind-tables=yes \
            "--remap-path-prefix=$library=/rust/library" "--remap-path-prefix=$cargo_home=/cargo") \
        cargo build --quiet --release --locked --manifest-path "$library/sysroot/Cargo.toml" --target "$target" \
        --features backtrace,system-llvm-libunwind)
    cp "$build/$target/release/deps"/*.{rlib,rmeta} "$sysroot/lib/rustlib/$target/lib"
    rm -rf "$build"
    touch "$sysroot/complete"
}

[[ -e $tools/complete-$authorities_version ]] || install_tools
[[ -e $sysroot/complete ]] || build_standard_library

export MQBRIDGE_TOOLS=$tools MQBRIDGE_ZIG=$tools/zig/bin/zig MQBRIDGE_ZIG_TARGET=${target/-unknown/}
export ZIG_GLOBAL_CACHE_DIR=$tools/cache ZIG_LOCAL_CACHE_DIR=$tools/cache
export "CC_${target//-/_}=$here/packaging/zig-cc.sh"
export CFLAGS="-ffile-prefix-map=$here=/mqbridge -ffile-prefix-map=$cargo_home=/cargo -ffile-prefix-map=$tools=/tools"
CARGO_ENCODED_RUSTFLAGS=$(encoded "--sysroot=$sysroot" "-Clinker=$here/packaging/zig-cc.sh" -Clink-self-contained=no \
    "--remap-path-prefix=$here=/mqbridge" "--remap-path-prefix=$cargo_home=/cargo")
export CARGO_ENCODED_RUSTFLAGS
exec "$@"
