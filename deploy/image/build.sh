#!/bin/bash
# Builds the image `localhost/aether:VERSION` from a program, and writes it as an OCI archive.
#
#   deploy/image/build.sh PROGRAM amd64|arm64 OUT-FILE
#
# Needs Debian 12, Ubuntu 22.04 or later, with buildah, binutils, ca-certificates and jq. For another
# architecture than the machine's it also needs libc6-ARCH-cross and libgcc-s1-ARCH-cross.
set -euo pipefail
umask 022

fail() {
    echo "error: $*" >&2
    exit 1
}

[[ $# == 3 ]] || fail "usage: $0 PROGRAM amd64|arm64 OUT-FILE"
program=$1
arch=$2
out=$3
here=$(cd "$(dirname "$0")" && pwd)
case $arch in
    amd64) triple=x86_64-linux-gnu machine=X86-64 ;;
    arm64) triple=aarch64-linux-gnu machine=AArch64 ;;
    *) fail "unknown architecture $arch: use amd64 or arm64" ;;
esac
for tool in buildah dpkg-query jq readelf; do
    command -v $tool > /dev/null || fail "$tool is missing: install it"
done
export LC_ALL=C
[[ $(readelf -h "$program") == *Machine:*$machine* ]] || fail "$program is not a program for $arch"

libraries=/usr/lib/$triple
suffix=
if [[ $arch != "$(dpkg --print-architecture)" ]]; then
    libraries=/usr/$triple/lib
    suffix=-$arch-cross
fi
version=$(sed -n 's/^version = "\(.*\)"/\1/p' "$here/../../Cargo.toml" | head -1)
revision=${AETHER_COMMIT:-$(git -C "$here" rev-parse --short HEAD 2> /dev/null || echo unknown)}
epoch=${SOURCE_DATE_EPOCH:-$(git -C "$here" log -1 --format=%ct 2> /dev/null || date +%s)}
work=$(mktemp -d)
root=$work/context/root
# Without root, parts of buildah's storage belong to this user's subordinate ids.
trap 'if ((EUID)); then buildah unshare rm -rf "$work"; else rm -rf "$work"; fi' EXIT

# Copies a library to a path in the image.
add_library() {
    [[ -e $libraries/$1 ]] ||
        fail "$libraries/$1 is missing: install libc6$suffix and libgcc-s1$suffix"
    install -D "$libraries/$1" "$root$2"
}

# Copies the libraries that a file needs, and theirs. `ldd` can't read another architecture.
add_needed() {
    local name
    for name in $(readelf -d "$1" | sed -n 's/.*(NEEDED).*\[\(.*\)\]/\1/p'); do
        [[ $name == ld-linux* || -e $root/lib/$triple/$name ]] && continue
        add_library "$name" "/lib/$triple/$name"
        add_needed "$libraries/$name"
    done
}

# Copies a Debian package's copyright file, and says where its source is.
add_notice() {
    install -Dm644 "/usr/share/doc/$1/copyright" "$root/usr/share/doc/$1/copyright"
    dpkg-query -Wf '${source:Package} ${source:Version}\n' "$1" | sort -u \
        >> "$root/usr/share/doc/debian-sources"
}

gather() {
    local loader
    install -D "$program" "$root/usr/bin/aether"
    loader=$(readelf -l "$program" | sed -n 's/.*interpreter: \(.*\)\]/\1/p')
    [[ -z $loader ]] || add_library "${loader##*/}" "$loader"
    add_needed "$program"

    install -Dm644 "$here/config.toml" "$root/etc/aether/config.toml"
    install -d "$work/context/data" "$root/etc/ssl/certs"
    install -dm1777 "$root/tmp"
    echo 'aether:x:65532:65532::/data:/nonexistent' > "$root/etc/passwd"
    echo 'aether:x:65532:' > "$root/etc/group"
    # Both sources are part of libc itself since glibc 2.34.
    echo 'hosts: files dns' > "$root/etc/nsswitch.conf"
    # Not the machine's bundle, which may have private authorities.
    awk 1 /usr/share/ca-certificates/mozilla/*.crt > "$root/etc/ssl/certs/ca-certificates.crt"

    install -Dm644 -t "$root/usr/share/doc/aether" "$here"/../../LICENSE-*
    if [[ -n ${AETHER_NOTICES:-} ]]; then
        gzip -9n < "$AETHER_NOTICES" > "$root/usr/share/doc/aether/${AETHER_NOTICES##*/}.gz"
    fi
    install -Dm644 -t "$root/usr/share/common-licenses" /usr/share/common-licenses/{LGPL-2.1,MPL-2.0}
    add_notice "libc6$suffix"
    add_notice ca-certificates
    if [[ -e $root/lib/$triple/libgcc_s.so.1 ]]; then
        add_notice "libgcc-s1$suffix"
        install -m644 /usr/share/common-licenses/GPL-3 "$root/usr/share/common-licenses"
    fi
}

# Writes the archive as `docker save` does: an OCI layout, with a manifest.json for Docker's older
# image store. buildah's own conversion to OCI would drop the health check.
archive() {
    local built=$work/built layout=$work/layout name=localhost/aether:$version digest
    mkdir -p "$layout/blobs/sha256"
    find "$built" -type f ! -name manifest.json ! -name version \
        -exec mv -t "$layout/blobs/sha256" {} +
    jq -c '.mediaType = "application/vnd.oci.image.manifest.v1+json"
        | .config.mediaType = "application/vnd.oci.image.config.v1+json"
        | .layers[].mediaType = "application/vnd.oci.image.layer.v1.tar"' \
        "$built/manifest.json" > "$work/manifest"
    digest=$(sha256sum < "$work/manifest" | cut -d' ' -f1)
    cp "$work/manifest" "$layout/blobs/sha256/$digest"
    jq -c --arg name "$name" --arg digest "sha256:$digest" \
        --argjson size "$(wc -c < "$work/manifest")" \
        '{schemaVersion: 2, manifests: [{mediaType, $digest, $size, annotations:
            {"io.containerd.image.name": $name, "org.opencontainers.image.ref.name": $name}}]}' \
        "$work/manifest" > "$layout/index.json"
    jq -c --arg name "$name" 'def blob: "blobs/" + (.digest | sub(":"; "/"));
        [{Config: (.config | blob), RepoTags: [$name], Layers: [.layers[] | blob]}]' \
        "$work/manifest" > "$layout/manifest.json"
    echo '{"imageLayoutVersion":"1.0.0"}' > "$layout/oci-layout"
    tar -cf "$out" -C "$layout" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$epoch" \
        oci-layout index.json manifest.json blobs
}

gather
buildah=(buildah --root "$work/storage" --runroot "$work/run" --storage-driver vfs)
"${buildah[@]}" build --quiet --format docker --isolation chroot --platform "linux/$arch" \
    --timestamp "$epoch" --build-arg "VERSION=$version" --build-arg "REVISION=$revision" \
    --file "$here/Containerfile" --tag aether "$work/context" > /dev/null
"${buildah[@]}" push --quiet --disable-compression aether "dir:$work/built"
archive
echo "$out: localhost/aether:$version for $arch, $(du -sb "$root" | cut -f1) bytes unpacked"
