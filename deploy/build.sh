#!/usr/bin/env bash
# Makes the files of a release in one folder, with their checksums in SHA256SUMS:
#
#   deploy/build.sh [OPTION...] [PART...]
#
#   PART            program, tarball, deb, wheel, npm, image or chart; all unless named
#   --system NAME   compile only for linux, for windows (amd64) or for macos (arm64)
#   --arch ARCH     compile only for amd64 or for arm64; without --system, only for Linux
#   --profile NAME  Cargo's profile; dist unless named
#   --program FILE  package this program, and compile nothing; once for each system and architecture
#   --out FOLDER    target/packages unless named
#   --fast          compress lightly
#
# `deb` and `image` are only for Linux. For Windows, `tarball` is a zip file.
#
# Needs Linux with cargo, git, binutils and Python 3.11 with venv; dpkg-deb for `deb`; for `image`,
# what image/build.sh names; for Windows, Debian's MinGW. It installs its other tools in
# target/tools: Zig by pip, and by micromamba Helm and the standard libraries that rustup lacks.
#
# For Windows that is gcc-mingw-w64-x86-64-win32 and nasm, which it installs if it runs as root, and
# mingw-w64-common for a licence text. macOS needs no SDK: the program is linked against generated
# stubs of Apple's libraries, and signed ad hoc. The program writes its own man pages, so a Linux
# `tarball` or `deb` for another architecture also needs the program for this machine's. With
# --program, packages for Linux ask for the glibc that this program needs.
#
# The profile dist optimizes the whole program (fat LTO). That takes much more time and memory than
# the profile release of `cargo install`, and the last step shows no progress.
#
# Each package with the program has THIRD-PARTY-LICENSES. The npm package aether-node is a launcher
# without an install script, and a package for each platform holds the program.
set -euo pipefail
shopt -s inherit_errexit
umask 022
export LC_ALL=C.UTF-8
deploy=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=${deploy%/*}
tools=$root/target/tools

# Windows is first, so that a missing MinGW is reported before anything is compiled.
all_platforms=(windows-amd64 macos-arm64 linux-amd64 linux-arm64)
declare -A targets=(
    [linux-amd64]=x86_64-unknown-linux-gnu
    [linux-arm64]=aarch64-unknown-linux-gnu
    [macos-arm64]=aarch64-apple-darwin
    [windows-amd64]=x86_64-pc-windows-gnu
)
all_parts=(program tarball deb wheel npm image chart)
# The packages never claim an older glibc than this, which the compiled program is linked against.
oldest_glibc=2.17

fail() { echo "build: $*" >&2; exit 2; }

# shellcheck source=deploy/tools.sh
source "$deploy/tools.sh"
# shellcheck source=deploy/compile.sh
source "$deploy/compile.sh"
# shellcheck source=deploy/debian/package.sh
source "$deploy/debian/package.sh"
# shellcheck source=deploy/npm/package.sh
source "$deploy/npm/package.sh"

# Sets the variables by which the other functions know the platform: choose PLATFORM
choose() {
    platform=$1
    system=${platform%-*}
    arch=${platform#*-}
    target=${targets[$platform]}
    cpu=${target%%-*}
    exe=
    [[ $system != windows ]] || exe=.exe
}

# Succeeds if one of these parts is made from the chosen platform's program.
has_any() {
    local part
    for part; do
        [[ $part == chart || ($part == @(deb|image) && $system != linux) ]] || return 0
    done
    return 1
}

platform_of() {
    python3 "$deploy/identify.py" "$1" | cut -d ' ' -f 1 ||
        fail "$1 is not a Linux program for x86-64 or 64-bit ARM, a Windows program for x86-64," \
            "or a macOS program for Apple silicon"
}

# Prints the version of macOS that a program needs.
macos_of() { python3 "$deploy/identify.py" "$1" | cut -d ' ' -f 2; }

# Prints the version of glibc that a program needs.
glibc_of() {
    { readelf --version-info "$1" | sed -n 's/.*Name: GLIBC_\(2\.[0-9]*\).*/\1/p'
      echo "$oldest_glibc"; } | sort -V | tail -1
}

# Packs a folder so that the same files give the same bytes: pack FOLDER FILE
pack() {
    tar --create --directory "${1%/*}" --sort=name --owner=0 --group=0 --numeric-owner \
        --mtime="@$SOURCE_DATE_EPOCH" "${1##*/}" | gzip -n "-$level" >"$2"
}

# The same for a zip file.
pack_zip() {
    find "$1" -exec touch --date "@$SOURCE_DATE_EPOCH" {} +
    TZ=UTC python3 -m zipfile --create "$2" "$1"
}

# Copies our licences and those of the program's dependencies into a folder.
add_licences() {
    local list=$scratch/licences-$platform
    [[ -e $list ]] || python3 "$deploy/licences.py" "$target" >"$list"
    install -D -m 644 "$list" "$1/THIRD-PARTY-LICENSES"
    install -m 644 "$root"/LICENSE-{APACHE,MIT} "$1"
}

# Copies the page that says how far the program for Windows or macOS was tested into a folder.
add_readme() { [[ $system == linux ]] || install -m 644 "$deploy/$system/README.md" "$1"; }

# Lays out the program with its man pages and completions, as under /usr.
add_program() {
    [[ -n $native ]] ||
        fail "man pages are written by a program that runs on $(uname -m): add one by --program"
    install -D -m 755 "$program" "$1/bin/aether"
    mkdir -p "$1"/share/{man/man1,bash-completion/completions,zsh/site-functions}
    mkdir -p "$1/share/fish/vendor_completions.d"
    "$native" man "$1/share/man/man1" >/dev/null
    "$native" completions bash >"$1/share/bash-completion/completions/aether"
    "$native" completions zsh >"$1/share/zsh/site-functions/_aether"
    "$native" completions fish >"$1/share/fish/vendor_completions.d/aether.fish"
}

# Each make_PART works in the empty folder $stage, and writes its files to $made.
make_program() { install -m 755 "$program" "$made/aether-$version-$platform$exe"; }

make_tarball() {
    local name=aether-$version-$platform
    local folder=$stage/$name documents=$stage/$name/share/doc/aether
    case $system in
        linux) add_program "$folder" ;;
        macos) install -D -m 755 "$program" "$folder/bin/aether" ;;
        windows) install -D -m 755 "$program" "$folder/aether.exe"; documents=$folder ;;
    esac
    add_licences "$documents"
    add_readme "$documents"
    case $system in
        windows) pack_zip "$folder" "$made/$name.zip" ;;
        *) pack "$folder" "$made/$name.tar.gz" ;;
    esac
}

make_wheel() {
    local tag readme=(--readme "$deploy/$system/README.md")
    case $system in
        linux) tag=manylinux_${glibc/./_}_$cpu; readme=() ;;
        macos) tag=macosx_$(macos_of "$program")_0_$arch ;;
        windows) tag=win_$arch ;;
    esac
    add_licences "$stage"
    python3 "$deploy/python/build_wheel.py" --program "$program" --licences "$stage" \
        --version "$version" --platform "$tag" "${readme[@]}" --level "$level" --out "$made"
}

make_image() {
    add_licences "$stage"
    AETHER_NOTICES=$stage/THIRD-PARTY-LICENSES \
        "$deploy/image/build.sh" "$program" "$arch" "$made/aether-$version-$arch.oci.tar" >&2
}

make_chart() {
    local helm
    helm=$(command -v helm) || helm=$(conda_tools helm-4.2 kubernetes-helm=4.2)/helm
    "$helm" package "$deploy/chart" --version "$version" --app-version "$version" \
        --destination "$stage" >/dev/null
    # Helm's own name for it says nothing beside npm's files, which also end in .tgz.
    mv "$stage"/*.tgz "$made/aether-chart-$version.tgz"
}

# Makes one part. Its files appear in the output folder only once they are complete.
build() {
    stage=$scratch/stage
    made=$scratch/made
    mkdir "$stage" "$made"
    "make_$1"
    for file in "$made"/*; do
        mv "$file" "$out"
        echo "$out/${file##*/}"
    done
    rm -rf "$stage" "$made"
}

declare -A programs=()
systems=()
arches=()
profile=
parts=()
out=$root/target/packages
level=9
while (($#)); do
    [[ $1 != --@(system|arch|profile|program|out) || -n ${2:-} ]] || fail "$1 needs a value"
    case $1 in
        --system)
            [[ $2 == @(linux|windows|macos) ]] ||
                fail "unknown system $2: use linux, windows or macos"
            systems+=("$2")
            shift ;;
        --arch)
            [[ $2 == @(amd64|arm64) ]] || fail "unknown architecture $2: use amd64 or arm64"
            arches+=("$2")
            shift ;;
        --profile) profile=$2; shift ;;
        --program)
            platform=$(platform_of "$2")
            [[ ! -v programs[$platform] ]] ||
                fail "$2 is the second program for $platform: give one"
            programs[$platform]=$(realpath "$2")
            shift ;;
        --out) out=$(realpath -m "$2"); shift ;;
        --fast) level=1 ;;
        -h | --help) sed -n '2,/^set /s/^# \?//p' "${BASH_SOURCE[0]}"; exit ;;
        *)
            [[ " ${all_parts[*]} " == *" $1 "* ]] || fail "unknown part or option $1: see --help"
            parts+=("$1") ;;
    esac
    shift
done
((${#parts[@]})) || parts=("${all_parts[@]}")
((${#programs[@]} == 0 || ${#arches[@]} == 0)) || fail "give --arch or --program, not both"
((${#programs[@]} == 0 || ${#systems[@]} == 0)) || fail "give --system or --program, not both"
((${#programs[@]} == 0 || ${#profile} == 0)) || fail "give --profile or --program, not both"
((${#arches[@]} == 0 || ${#systems[@]})) || systems=(linux)
profile=${profile:-dist}

platforms=()
for candidate in "${all_platforms[@]}"; do
    choose "$candidate"
    [[ ${#programs[@]} == 0 || -v programs[$platform] ]] || continue
    [[ ${systems[*]:-$system} == *$system* && ${arches[*]:-$arch} == *$arch* ]] || continue
    if has_any "${parts[@]}"; then platforms+=("$platform"); fi
done
[[ ${#platforms[@]} != 0 || ${parts[*]} == chart ]] ||
    fail "nothing to make: windows is only for amd64, macos for arm64, deb and image for linux"

cd "$root"
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
# Debian, Python and npm each write other versions in their own way.
[[ $version =~ ^[0-9]+\.[0-9]+\.[0-9]+$ ]] || fail "version $version in Cargo.toml is not X.Y.Z"
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
export SOURCE_DATE_EPOCH
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
mkdir -p "$out"

native=
for platform in "${platforms[@]}"; do
    choose "$platform"
    [[ -v programs[$platform] ]] || programs[$platform]=$(compile)
    [[ $system == linux && $cpu == "$(uname -m)" ]] || continue
    native=${programs[$platform]}
    said=$("$native" --version)
    [[ "$said " == "aether $version "* ]] || fail "$native is \"$said\", not aether $version"
done

for part in "${parts[@]}"; do
    [[ $part != chart ]] || { build chart; continue; }
    for platform in "${platforms[@]}"; do
        choose "$platform"
        has_any "$part" || continue
        program=${programs[$platform]}
        [[ $system != linux ]] || glibc=$(glibc_of "$program")
        build "$part"
    done
done

cd "$out"
find . -maxdepth 1 -type f -name 'aether*' -printf '%P\0' | sort -z | xargs -0 sha256sum >SHA256SUMS
echo "$out/SHA256SUMS"
