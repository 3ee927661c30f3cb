#!/usr/bin/env bash
# Makes the files of a release: packaging/release.sh [FOLDER]
#
#     mqbridge-VERSION-TARGET.tar.gz         program, manual pages, completions, documents, configuration, licences
#     mqbridge-VERSION-TARGET.debug.gz       debug information of the program, for gdb
#     mqbridge_VERSION-1_ARCHITECTURE.deb    the Debian package
#     mqbridge-VERSION.cdx.json              what is in the program (SBOM, CycloneDX)
#     SHA256SUMS
#
# The same commit and toolchain give the same bytes, wherever and whenever: times are the commit's (or SOURCE_DATE_EPOCH),
# and no path of this machine is in them. Outside of a work tree of git give MQBRIDGE_COMMIT and SOURCE_DATE_EPOCH. Installs
# cargo-deb and cargo-cyclonedx when they are missing.
#
# The program is a static one with musl where that target is installed (and musl-gcc, which Debian's musl-tools bring), and
# otherwise one that needs this system's C library; which of them is said on stderr, and is in the names of the files.
# packaging/release.sh --static [FOLDER] makes a static one with glibc where musl is not installed.
#
# packaging/release.sh --try FOLDER puts the files together with the program of target/debug, for trying this script.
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
    linked="as target/debug has it: for trying, not for use"
elif is_installed "$musl" && command -v musl-gcc >/dev/null; then
    target=$musl
    linked="static, with musl"
elif [[ $is_static ]]; then
    linked="static, with this system's glibc"
else
    linked="not static: it needs a C library no older than this system's. A static one takes \"rustup target add $musl\" and"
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
# Those of an earlier release; nothing else that may be there.
rm -f "$folder"/mqbridge{-,_}* "$folder/SHA256SUMS"
tool deb
echo "mqbridge $version, commit $MQBRIDGE_COMMIT, for $target; the program is $linked" >&2

if [[ $is_trial ]]; then
    built=${CARGO_TARGET_DIR:-target}/debug/mqbridge
    deb=(dev "$folder")
    effort=--fast
else
    say "the program"
    # A folder of its own: other flags would have the ordinary one built anew each time.
    folder_of_build=$here/target/reproducible
    flags=("--remap-path-prefix=$here=/mqbridge" "--remap-path-prefix=$cargo_home=/cargo")
    [[ ! $is_static ]] || flags+=("-Ctarget-feature=+crt-static")
    CARGO_TARGET_DIR=$folder_of_build CARGO_INCREMENTAL=0 CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f' && echo "${flags[*]}") \
        CFLAGS="-ffile-prefix-map=$here=/mqbridge -ffile-prefix-map=$cargo_home=/cargo" \
        cargo build --profile dist --locked --package mqbridge --bin mqbridge --target "$target"
    built=$folder_of_build/$target/dist/mqbridge
    objcopy --only-keep-debug "$built" "$folder/mqbridge-$version-$target.debug"
    # It takes the program's mode over.
    chmod 644 "$folder/mqbridge-$version-$target.debug"
    # Names of functions stay, for backtraces.
    # Cargo keeps the same file under another name, for the next release; so this is to be another one.
    strip --strip-debug -o "$built.stripped" "$built"
    mv --force "$built.stripped" "$built"
    gzip --best --no-name "$folder/mqbridge-$version-$target.debug"
    deb=(dist "$folder" "$target" "$folder_of_build")
    effort=--best
fi

say "the Debian package"
packaging/deb.sh "${deb[@]}"

say "the archive"
name=mqbridge-$version-$target${is_static:+-static}
tree=target/package/$name
rm -rf "$tree"
mkdir -p "$tree/systemd" "$tree/packaging" "$tree/msmq"
install --mode 0755 "$built" "$tree/mqbridge"
[[ ! $is_trial ]] || strip "$tree/mqbridge"
cp -r target/package/{man,completions,THIRD-PARTY} "$tree"
# Laid out as they are here, so that their links lead somewhere.
cp -r CHANGELOG.md LICENSE-MIT LICENSE-APACHE docs config examples windows "$tree"
cp -r msmq/README.md msmq/examples "$tree/msmq"
cp -r packaging/compose.yaml packaging/compose packaging/kubernetes "$tree/packaging"
cp packaging/README-packaged.md "$tree/README.md"
cp packaging/mqbridge.service "$tree/systemd"
tar --create --directory target/package --sort name --mtime "@$SOURCE_DATE_EPOCH" --owner 0 --group 0 --numeric-owner \
    --mode u=rwX,go=rX "$name" | gzip "$effort" --no-name >"$folder/$name.tar.gz"

say "what is in it"
bill=mqbridge-$version.cdx.json
if [[ ! $is_trial ]] || cargo cyclonedx --version >/dev/null 2>&1; then
    tool cyclonedx
    # It writes one beside each package of the workspace.
    cargo cyclonedx --quiet --format json --spec-version 1.5 --target "$target" --no-build-deps --override-filename release-bill
    sed "s|path+file://$here|path+file:///mqbridge|g" release-bill.json >"$folder/$bill"
    find . -name release-bill.json -not -path './target/*' -delete
else
    echo "left out: the SBOM, for cargo-cyclonedx is not installed"
fi

say "no path of this machine is in it"
paths=(-e "$here/" -e "$cargo_home/" -e "${RUSTUP_HOME:-$HOME/.rustup}/")
# A program for trying was built with all its paths.
skipped=()
[[ ! $is_trial ]] || skipped=(--exclude mqbridge)
if grep --recursive --files-with-matches --fixed-strings "${paths[@]}" "${skipped[@]}" "$tree" "$folder"/*.json; then
    echo "these files name a place on this machine" >&2
    exit 1
fi

say "none of the files can be executed"
if find "$folder" -maxdepth 1 -name 'mqbridge*' -perm /111 | grep .; then
    echo "these files have a mode of programs" >&2
    exit 1
fi

rm -rf "$tree"
(cd "$folder" && sha256sum -- mqbridge* >SHA256SUMS)
cat "$folder/SHA256SUMS"
