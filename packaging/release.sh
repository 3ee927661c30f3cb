#!/usr/bin/env bash
# Builds the release files: packaging/release.sh [FOLDER]
#
#     mqbridge-VERSION-TARGET.tar.gz         program, manual pages, completions, documents, configuration, licences
#     mqbridge-VERSION-TARGET.debug.gz       debug symbols, for gdb
#     mqbridge_VERSION-1_ARCHITECTURE.deb    the Debian package
#     mqbridge-VERSION.cdx.json              software bill of materials (CycloneDX)
#     SHA256SUMS
#
# The build is reproducible: the same commit and toolchain give identical files. Timestamps come from the commit (or
# SOURCE_DATE_EPOCH), and local paths are remapped. Outside a git work tree, set MQBRIDGE_COMMIT and SOURCE_DATE_EPOCH.
# Installs cargo-deb and cargo-cyclonedx if they are missing.
#
# The binary is linked statically with musl if that target and musl-gcc (Debian: musl-tools) are installed, and
# otherwise dynamically with this system's C library. The choice is printed on stderr and appears in the file names.
# packaging/release.sh --static [FOLDER] links statically with glibc if musl is not installed.
#
# packaging/release.sh --try FOLDER packages the binary in target/debug, to test this script.
set -euo pipefail
shopt -s nullglob

here=$(cd "$(dirname "$0")/.." && pwd)
cd "$here"
is_trial=
is_static=
case ${1:-} in
--try) is_trial=yes && shift ;;
--static) is_static=yes && shift ;;
esac
folder=$(realpath --canonicalize-missing "${1:-target/release-files}")
cargo_home=${CARGO_HOME:-$HOME/.cargo}

say() {
    printf '\n==> %s\n' "$1"
}

tool() {
    cargo "$1" --version >/dev/null 2>&1 || cargo install --quiet --locked "cargo-$1"
}

is_installed() {
    [[ -d $(rustc --print sysroot)/lib/rustlib/$1 ]]
}

package=$(cargo pkgid --package mqbridge)
version=${package##*[#@]}
host=$(rustc --version --verbose | sed -n 's/^host: //p')
target=$host
musl=${host/gnu/musl}
if [[ $is_trial ]]; then
    linked="the debug build, for testing only"
elif is_installed "$musl" && command -v musl-gcc >/dev/null; then
    target=$musl
    linked="static, with musl"
elif [[ $is_static ]]; then
    linked="static, with this system's glibc"
else
    linked="dynamically linked and needs this system's C library or newer. A static build needs \"rustup target add $musl\" and"
    linked+=" musl-gcc, or --static"
fi
if [[ -z ${MQBRIDGE_COMMIT:-} ]]; then
    MQBRIDGE_COMMIT=$(git rev-parse --short=12 HEAD)
    [[ -z $(git status --porcelain --untracked-files=no) ]] || MQBRIDGE_COMMIT+=-modified
fi
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
export MQBRIDGE_COMMIT SOURCE_DATE_EPOCH TZ=UTC LC_ALL=C
umask 022
mkdir -p "$folder"
# Remove the files of an earlier release, and nothing else.
rm -f "$folder"/mqbridge{-,_}* "$folder/SHA256SUMS"
tool deb
echo "mqbridge $version, commit $MQBRIDGE_COMMIT, for $target; the program is $linked" >&2

if [[ $is_trial ]]; then
    built=${CARGO_TARGET_DIR:-target}/debug/mqbridge
    deb=(dev "$folder")
    effort=--fast
else
    say "building the binary"
    # Use a separate build directory, because different flags would invalidate the normal one.
    folder_of_build=$here/target/reproducible
    flags=("--remap-path-prefix=$here=/mqbridge" "--remap-path-prefix=$cargo_home=/cargo")
    [[ ! $is_static ]] || flags+=("-Ctarget-feature=+crt-static")
    CARGO_TARGET_DIR=$folder_of_build CARGO_INCREMENTAL=0 CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f' && echo "${flags[*]}") \
        CFLAGS="-ffile-prefix-map=$here=/mqbridge -ffile-prefix-map=$cargo_home=/cargo" \
        cargo build --profile dist --locked --package mqbridge --bin mqbridge --target "$target"
    built=$folder_of_build/$target/dist/mqbridge
    objcopy --only-keep-debug "$built" "$folder/mqbridge-$version-$target.debug"
    # objcopy copies the binary's executable mode.
    chmod 644 "$folder/mqbridge-$version-$target.debug"
    # Keep function names for backtraces. Strip into a new file, because the binary is a hard link to cargo's cached
    # copy, which the next release needs intact.
    strip --strip-debug -o "$built.stripped" "$built"
    mv --force "$built.stripped" "$built"
    gzip --best --no-name "$folder/mqbridge-$version-$target.debug"
    deb=(dist "$folder" "$target" "$folder_of_build")
    effort=--best
fi

say "building the Debian package"
packaging/deb.sh "${deb[@]}"

say "building the archive"
name=mqbridge-$version-$target${is_static:+-static}
tree=target/package/$name
rm -rf "$tree"
mkdir -p "$tree/systemd" "$tree/packaging" "$tree/msmq" "$tree/crates/msmq"
install --mode 0755 "$built" "$tree/mqbridge"
[[ ! $is_trial ]] || strip "$tree/mqbridge"
cp -r target/package/{man,completions,THIRD-PARTY} "$tree"
# Keep the repository's layout so that relative links work.
cp -r CHANGELOG.md LICENSE-MIT LICENSE-APACHE docs config examples windows "$tree"
cp -r crates/msmq/README.md crates/msmq/examples "$tree/msmq"
cp crates/msmq/README.md "$tree/crates/msmq"
cp -r packaging/compose.yaml packaging/compose packaging/kubernetes "$tree/packaging"
cp packaging/README-packaged.md "$tree/README.md"
cp packaging/mqbridge.service "$tree/systemd"
tar --create --directory target/package --sort name --mtime "@$SOURCE_DATE_EPOCH" --owner 0 --group 0 --numeric-owner \
    --mode u=rwX,go=rX "$name" | gzip "$effort" --no-name >"$folder/$name.tar.gz"

say "writing the software bill of materials"
bill=mqbridge-$version.cdx.json
if [[ ! $is_trial ]] || cargo cyclonedx --version >/dev/null 2>&1; then
    tool cyclonedx
    # cargo-cyclonedx writes one file for each workspace package.
    cargo cyclonedx --quiet --format json --spec-version 1.5 --target "$target" --no-build-deps --override-filename release-bill
    sed "s|path+file://$here|path+file:///mqbridge|g" release-bill.json >"$folder/$bill"
    find . -name release-bill.json -not -path './target/*' -delete
else
    echo "skipped the SBOM because cargo-cyclonedx is not installed"
fi

say "checking for local paths"
paths=(-e "$here/" -e "$cargo_home/" -e "${RUSTUP_HOME:-$HOME/.rustup}/")
# The debug binary is built without path remapping.
skipped=()
[[ ! $is_trial ]] || skipped=(--exclude mqbridge)
if grep --recursive --files-with-matches --fixed-strings "${paths[@]}" "${skipped[@]}" "$tree" "$folder"/*.json; then
    echo "the files above contain paths of this machine" >&2
    exit 1
fi

say "checking that no release file is executable"
if find "$folder" -maxdepth 1 -name 'mqbridge*' -perm /111 | grep .; then
    echo "the files above must not be executable" >&2
    exit 1
fi

rm -rf "$tree"
(cd "$folder" && sha256sum -- mqbridge* >SHA256SUMS)
cat "$folder/SHA256SUMS"
