#!/usr/bin/env bash
# Builds the release files: packaging/release.sh [--all | --try] [FOLDER]
#
#     mqbridge-VERSION-TARGET.tar.gz         the static program, manual, completions, configuration and licences
#     mqbridge_VERSION-1_ARCHITECTURE.deb    the Debian package
#     mqbridge-VERSION-TARGET.image.tar      the container image, for "docker load"
#     mqbridge-VERSION-TARGET.debug.gz       debug symbols, for gdb
#     mqbridge-VERSION-TARGET.cdx.json       software bill of materials (CycloneDX)
#     SHA256SUMS
#
# It builds for this machine's architecture, and with --all for x86-64 and arm64. --try uses the debug profile, to test
# the packaging. It needs micromamba, buildah and jq, and installs cargo-deb and cargo-cyclonedx if they are missing.
#
# The packaging is reproducible: the same compiled program gives identical files. Timestamps come from the commit (or
# SOURCE_DATE_EPOCH), and local paths are remapped. Outside a git work tree, set MQBRIDGE_COMMIT and SOURCE_DATE_EPOCH.
set -euo pipefail
shopt -s nullglob

here=$(cd "$(dirname "$0")/.." && pwd)
cd "$here"
native=$(uname -m)-unknown-linux-musl
targets=("$native")
profile=dist
effort=--best
case ${1:-} in
--all)
    targets+=("$(printf '%s-unknown-linux-musl\n' x86_64 aarch64 | grep --invert-match --max-count 1 "$native")")
    shift
    ;;
--try) profile=dev effort=--fast && shift ;;
# Every build is static.
--static) shift ;;
-*) echo "usage: $0 [--all | --try] [FOLDER]" >&2 && exit 2 ;;
esac
folder=$(realpath --canonicalize-missing "${1:-target/release-files}")
build=${CARGO_TARGET_DIR:-target}
stage=target/package
# The version in Zig's copy, which packaging/musl.sh installs.
musl_version=1.2.5

say() {
    printf '\n==> %s\n' "$1"
}

fail() {
    echo "$1" >&2
    exit 1
}

# Rust's copy of llvm-objcopy reads programs of every architecture.
objcopy() {
    LD_LIBRARY_PATH=$(rustc --print sysroot)/lib "$(rustc --print target-libdir)/../bin/rust-objcopy" "$@"
}

# Builds $program, and moves its debug information into a file of its own.
build_program() {
    CARGO_INCREMENTAL=0 packaging/musl.sh "$target" \
        cargo build --profile "$profile" --locked --package mqbridge --bin mqbridge --target "$target"
    objcopy --only-keep-debug "$program" - | gzip "$effort" --no-name >"$folder/$name.debug.gz"
    # Keep function names for backtraces. Strip into a new file, because the binary is a hard link to cargo's cached
    # copy, which the next release needs intact.
    objcopy --strip-debug "$program" "$program.stripped"
    mv --force "$program.stripped" "$program"
}

# Adds the libraries that are linked into the program without being crates.
add_toolchain_licences() {
    local library
    for library in libc/musl/COPYRIGHT libunwind/LICENSE.TXT; do
        printf '\n%s\n%s\n\n' "$(printf -- '-%.0s' {1..80})" "$(basename "$(dirname $library)")"
        cat "$tools/zig/lib/zig/$library"
    done >>"$stage/THIRD-PARTY"
    gzip --best --no-name --force --keep "$stage/THIRD-PARTY"
}

build_archive() {
    local tree=$stage/$name
    rm -rf "$tree"
    mkdir -p "$tree"/{systemd,packaging/record,crates/msmq}
    install --mode 0755 "$program" "$tree/mqbridge"
    cp -r "$stage"/{man,completions,THIRD-PARTY} "$tree"
    # Keep the repository's layout so that relative links work.
    cp -r CHANGELOG.md LICENSE-MIT LICENSE-APACHE docs config examples windows "$tree"
    cp -r crates/msmq/README.md crates/msmq/examples "$tree/crates/msmq"
    cp -r packaging/compose.yaml packaging/compose packaging/kubernetes "$tree/packaging"
    cp packaging/README-packaged.md "$tree/README.md"
    cp packaging/mqbridge.service packaging/debian/mqbridge.toml "$tree/systemd"
    if grep --recursive --files-with-matches --fixed-strings "${local_paths[@]}" "$tree"; then
        fail "the files above contain paths of this machine"
    fi
    tar --create --directory "$stage" "${reproducible[@]}" "$name" | gzip "$effort" --no-name >"$folder/$name.tar.gz"
    rm -rf "$tree"
}

build_image() {
    local architecture=${target%%-*} tag=docker.io/library/mqbridge:$version
    architecture=${architecture/x86_64/amd64}
    # Private storage leaves the user's own images alone.
    local buildah=(buildah --log-level error --root "$scratch/storage" --runroot "$scratch/run" --storage-driver vfs)
    rm -rf "$scratch/files" "$scratch/image.tar"
    packaging/image-root.sh "$program" "$stage/THIRD-PARTY" "$tools/authorities/ssl/cacert.pem" "$scratch/files"
    # Docker's format keeps the health check.
    "${buildah[@]}" build --quiet --format docker --isolation chroot --arch "${architecture/aarch64/arm64}" \
        --timestamp "$SOURCE_DATE_EPOCH" --identity-label=false --build-arg BASE=scratch \
        --build-context "build=$scratch/files" --file packaging/Dockerfile --tag "$tag" "$scratch/files" >/dev/null
    "${buildah[@]}" push --quiet "$tag" "docker-archive:$scratch/image.tar:$tag"
    "${buildah[@]}" rmi "$tag" >/dev/null
    repack_image
}

# Buildah records the random id of its working container. Without it, the archive is reproducible.
repack_image() {
    local parts=$scratch/parts config id
    rm -rf "$parts"
    mkdir "$parts"
    tar --extract --file "$scratch/image.tar" --directory "$parts"
    config=$(jq --compact-output 'del(.container, .container_config, .config.Hostname)' \
        "$parts/$(jq --raw-output '.[0].Config' "$parts/manifest.json")")
    id=$(sha256sum <<<"$config" | cut -d ' ' -f 1)
    rm -f "$parts/$id.json"
    echo "$config" >"$parts/$id.json"
    jq --compact-output --arg config "$id.json" '.[0].Config = $config' "$parts/manifest.json" >"$scratch/manifest.json"
    mv --force "$scratch/manifest.json" "$parts"
    # It stays uncompressed, because Podman 4.3 cannot load a compressed archive.
    jq --raw-output '"manifest.json", .[0].Config, .[0].Layers[]' "$parts/manifest.json" |
        tar --create --file "$folder/$name.image.tar" --directory "$parts" "${reproducible[@]}" --files-from -
}

write_bill_of_materials() {
    # cargo-cyclonedx writes one file for each workspace package.
    cargo cyclonedx --quiet --format json --spec-version 1.5 --target "$target" --no-build-deps --override-filename release-bill
    sed "s|path+file://$here|path+file:///mqbridge|g" release-bill.json |
        jq --arg version "$musl_version" '.components += [{
            type: "library", name: "musl", version: $version, licenses: [{expression: "MIT"}],
            cpe: "cpe:2.3:a:musl-libc:musl:\($version):*:*:*:*:*:*:*"
        }]' >"$folder/$name.cdx.json"
    find . -path ./target -prune -o -name release-bill.json -exec rm {} +
    if grep --files-with-matches --fixed-strings "${local_paths[@]}" "$folder/$name.cdx.json"; then
        fail "the file above contains paths of this machine"
    fi
}

for tool in buildah jq; do
    command -v $tool >/dev/null || fail "$tool is not installed; on Debian and Ubuntu, run: apt-get install $tool"
done
for tool in deb cyclonedx; do
    cargo $tool --version >/dev/null 2>&1 || cargo install --quiet --locked cargo-$tool
done
package=$(cargo pkgid --package mqbridge)
version=${package##*[#@]}
if [[ -z ${MQBRIDGE_COMMIT:-} ]]; then
    MQBRIDGE_COMMIT=$(git rev-parse --short=12 HEAD)
    [[ -z $(git status --porcelain --untracked-files=no) ]] || MQBRIDGE_COMMIT+=-modified
fi
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
export MQBRIDGE_COMMIT SOURCE_DATE_EPOCH TZ=UTC LC_ALL=C
reproducible=(--sort name --mtime "@$SOURCE_DATE_EPOCH" --owner 0 --group 0 --numeric-owner --mode "u=rwX,go=rX")
local_paths=(-e "$here/" -e "${CARGO_HOME:-$HOME/.cargo}/" -e "${RUSTUP_HOME:-$HOME/.rustup}/")
umask 022
scratch=$(mktemp --directory)
trap 'rm -rf "$scratch"' EXIT
mkdir -p "$folder"
# Remove the files of an earlier release, and nothing else.
rm -f "$folder"/mqbridge{-,_}* "$folder/SHA256SUMS"

for target in "${targets[@]}"; do
    name=mqbridge-$version-$target
    program=$build/$target/${profile/#dev/debug}/mqbridge
    say "building mqbridge $version, commit $MQBRIDGE_COMMIT, for $target"
    build_program
    tools=$(packaging/musl.sh "$target" printenv MQBRIDGE_TOOLS)
    say "building the Debian package, the archive, the image and the bill of materials"
    # The native program writes the manual pages for every target.
    packaging/stage.sh "$build/$native/${profile/#dev/debug}/mqbridge" "$target"
    add_toolchain_licences
    compression=()
    [[ $profile == dist ]] || compression=(--fast)
    cargo deb --quiet --no-build --no-strip --profile "$profile" --target "$target" --output "$folder/" "${compression[@]}"
    build_archive
    build_image
    write_bill_of_materials
done

(cd "$folder" && sha256sum -- mqbridge* >SHA256SUMS)
cat "$folder/SHA256SUMS"
