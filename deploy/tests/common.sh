# shellcheck shell=bash
# What the tests of the packages share. Each works in a scratch folder outside the checkout.
#
# AETHER_PACKAGES names a folder that deploy/build.sh has filled. Without it, a test packages the
# `aether` in the folder AETHER_BUILT, or else a debug program that cargo builds.
set -euo pipefail
shopt -s inherit_errexit
tests=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=${tests%/deploy/tests}
name=$(basename "$0" .sh)
[[ -z ${AETHER_PACKAGES:-} ]] || AETHER_PACKAGES=$(realpath "$AETHER_PACKAGES")
[[ -z ${AETHER_BUILT:-} ]] || AETHER_BUILT=$(realpath "$AETHER_BUILT")
# shellcheck disable=SC2034
case $(uname -m) in
    aarch64) arch=arm64 ;;
    *) arch=amd64 ;;
esac

scratch=$(mktemp -d)
# A test that starts a process redefines this.
stop() { :; }
# A container's monitor may still write for a moment.
trap 'stop; rm -rf "$scratch" 2>/dev/null || { sleep 2; rm -rf "$scratch"; }' EXIT
cd "$scratch"

fail() { echo "$name: $*" >&2; exit 1; }
skip() { "$root/testkit/checks/omit.sh" "packages/$name" "$*"; exit 77; }

need() {
    local tool
    for tool; do command -v "$tool" >/dev/null || skip "$tool is needed"; done
}

# Makes sure that the folder AETHER_PACKAGES has these parts.
package() {
    [[ -z ${AETHER_PACKAGES:-} ]] || return 0
    need cargo python3 readelf strip
    local built
    built=$("$root/testnet/built.sh" -p aether-node)
    # Half as much to compress.
    strip -o "$scratch/stripped" "$built/aether"
    export AETHER_PACKAGES=$scratch/packages
    "$root/deploy/build.sh" --fast --program "$scratch/stripped" --out "$AETHER_PACKAGES" "$@" \
        >/dev/null
}

# Fails unless a command ends with this status and prints this text: expect STATUS TEXT COMMAND...
expect() {
    local wanted=$1 text=$2 status=0 output
    shift 2
    output=$("$@" 2>&1) || status=$?
    [[ $status == "$wanted" && $output == *"$text"* ]] ||
        fail "$*: expected status $wanted and \"$text\", but got $status and: $output"
}

# Repeats a command until it succeeds, for at most a minute.
eventually() {
    local deadline=$((SECONDS + 60))
    until "$@" >/dev/null 2>&1; do
        ((SECONDS < deadline)) || fail "$* still fails after a minute"
        sleep 0.2
    done
}

# Prints the newest version of glibc that a program names, by other means than build.sh.
glibc_needed() { objdump -T "$1" | grep -oP 'GLIBC_\K2\.\d+' | sort -V | tail -1; }
