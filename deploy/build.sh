#!/usr/bin/env bash
# Makes the files of a release in one folder, with their checksums in SHA256SUMS:
#
#   deploy/build.sh [OPTION...] [PART...]
#
#   PART            program, tarball, deb, wheel, npm, image or chart; all unless named
#   --arch ARCH     compile only for amd64 or for arm64
#   --program FILE  package this program, and compile nothing; once for each architecture
#   --out FOLDER    target/packages unless named
#   --fast          compress lightly
#
# Needs cargo, git, binutils and Python 3.11 with venv; dpkg-deb for `deb`; for `image`, what
# image/build.sh names. It installs its other tools in target/tools: Zig by pip, and by micromamba
# Helm and, where rustup has none, ARM's standard library.
set -euo pipefail
shopt -s inherit_errexit
umask 022
export LC_ALL=C.UTF-8
deploy=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=${deploy%/*}
tools=$root/target/tools

declare -A cpus=([amd64]=x86_64 [arm64]=aarch64)
all_parts=(program tarball deb wheel npm image chart)
# The packages never claim an older glibc than this, which the compiled program is linked against.
oldest_glibc=2.17

fail() { echo "build: $*" >&2; exit 2; }

# shellcheck source=deploy/compile.sh
source "$deploy/compile.sh"
# shellcheck source=deploy/debian/package.sh
source "$deploy/debian/package.sh"
# shellcheck source=deploy/npm/package.sh
source "$deploy/npm/package.sh"

arch_of() {
    case $(readelf --file-header "$1" 2>/dev/null) in
        *X86-64*) echo amd64 ;;
        *AArch64*) echo arm64 ;;
        *) fail "$1 is not a Linux program for x86-64 or 64-bit ARM" ;;
    esac
}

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

# Copies our licences and those of the program's dependencies into a folder.
add_licences() {
    local list=$scratch/licences-$arch
    [[ -e $list ]] || python3 "$deploy/licences.py" "${cpus[$arch]}-unknown-linux-gnu" >"$list"
    install -D -m 644 "$list" "$1/THIRD-PARTY-LICENSES"
    install -m 644 "$root"/LICENSE-{APACHE,MIT} "$1"
}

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
make_program() { install -m 755 "$program" "$made/aether-$version-linux-$arch"; }

make_tarball() {
    local name=aether-$version-linux-$arch
    add_program "$stage/$name"
    add_licences "$stage/$name/share/doc/aether"
    pack "$stage/$name" "$made/$name.tar.gz"
}

make_wheel() {
    add_licences "$stage"
    python3 "$deploy/python/build_wheel.py" --program "$program" --licences "$stage" \
        --version "$version" --platform "manylinux_${glibc/./_}_${cpus[$arch]}" \
        --level "$level" --out "$made"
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
arches=()
parts=()
out=$root/target/packages
level=9
while (($#)); do
    [[ $1 != --@(arch|program|out) || -n ${2:-} ]] || fail "$1 needs a value"
    case $1 in
        --arch)
            [[ $2 == @(amd64|arm64) ]] || fail "unknown architecture $2: use amd64 or arm64"
            arches+=("$2")
            shift ;;
        --program)
            arch=$(arch_of "$2")
            [[ ! -v programs[$arch] ]] || fail "$2 is the second program for $arch: give one"
            programs[$arch]=$(realpath "$2")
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

cd "$root"
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
# Debian, Python and npm each write other versions in their own way.
[[ $version =~ ^[0-9]+\.[0-9]+\.[0-9]+$ ]] || fail "version $version in Cargo.toml is not X.Y.Z"
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
export SOURCE_DATE_EPOCH
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
mkdir -p "$out"

if ((${#programs[@]} == 0)) && [[ ${parts[*]} != chart ]]; then
    ((${#arches[@]})) || arches=("${!cpus[@]}")
    for arch in "${arches[@]}"; do programs[$arch]=$(compile "${cpus[$arch]}"); done
fi

native=
for arch in "${!programs[@]}"; do
    [[ ${cpus[$arch]} == "$(uname -m)" ]] || continue
    native=${programs[$arch]}
    said=$("$native" --version)
    [[ "$said " == "aether $version "* ]] || fail "$native is \"$said\", not aether $version"
done

for part in "${parts[@]}"; do
    [[ $part != chart ]] || { build chart; continue; }
    for arch in "${!programs[@]}"; do
        program=${programs[$arch]}
        glibc=$(glibc_of "$program")
        build "$part"
    done
done

cd "$out"
find . -maxdepth 1 -type f -name 'aether*' -printf '%P\0' | sort -z | xargs -0 sha256sum >SHA256SUMS
echo "$out/SHA256SUMS"
