#!/usr/bin/env bash
# Tests the tarball, the checksums, and what build.sh refuses: program.sh [portable]
#
# With `portable`, the program must be one of the profile `dist`, and run with glibc 2.17, which
# micromamba fetches.
# shellcheck source=deploy/tests/common.sh
source "$(dirname "$0")/common.sh"
need curl readelf
if [[ ${1:-} == portable ]]; then
    need micromamba
    [[ $arch == amd64 ]] || skip "the old glibc is for x86-64"
fi
package tarball

build=("$root/deploy/build.sh" --out refused)
expect 2 "unknown part or option rpm" "${build[@]}" rpm
expect 2 "unknown architecture riscv64" "${build[@]}" --arch riscv64
expect 2 "unknown system plan9" "${build[@]}" --system plan9
expect 2 "nothing to make" "${build[@]}" --system macos --arch amd64
expect 2 "nothing to make" "${build[@]}" --system windows deb
expect 2 "--system or --program" "${build[@]}" --system linux --program /bin/true
expect 2 "--profile or --program" "${build[@]}" --profile dev --program /bin/true
expect 2 "the second program" "${build[@]}" --program /bin/true --program /bin/true
expect 2 "--program needs a value" "${build[@]}" --program
expect 2 "is not a Linux program" "${build[@]}" --program "$root/README.md"
expect 2 "not aether" "${build[@]}" --program /bin/true program

(cd "$AETHER_PACKAGES" && sha256sum --check --quiet SHA256SUMS)
expect 0 "linux-$arch.tar.gz" cat "$AETHER_PACKAGES/SHA256SUMS"
mkdir prefix
tar -xzf "$AETHER_PACKAGES"/aether-*-linux-"$arch".tar.gz -C prefix --strip-components 1
aether=$scratch/prefix/bin/aether
for file in man/man1/aether{,-run}.1 bash-completion/completions/aether zsh/site-functions/_aether \
    fish/vendor_completions.d/aether.fish doc/aether/LICENSE-{APACHE,MIT}; do
    [[ -s prefix/share/$file ]] || fail "the tarball lacks share/$file"
done

licences=prefix/share/doc/aether/THIRD-PARTY-LICENSES
for work in tokio libp2p aws-lc-sys @noble/curves preact; do
    grep -q "^${work}[ :].*\[[0-9]*\]$" "$licences" || fail "no licence text for $work"
done
for work in proptest serde_derive cc aether-mesh; do
    ! grep -q "^$work [0-9]" "$licences" || fail "$work is ours or not linked, but is listed"
done
expect 0 "Mozilla Public License" cat "$licences"

"$tests/use.sh" "$aether"

if [[ ${1:-} == portable ]]; then
    echo "the program: $(stat -c %s "$aether") bytes"
    [[ $("$aether" --version) =~ \([0-9a-f]{7} ]] || fail "--version names no commit"
    micromamba create -q -y -p "$scratch/old" -c conda-forge sysroot_linux-64=2.17 patchelf
    # A testnet starts its nodes by the program's own path, so the file must name the old loader.
    libraries=$scratch/old/x86_64-conda-linux-gnu/sysroot/lib64
    old/bin/patchelf --set-interpreter "$libraries/ld-2.17.so" --force-rpath \
        --set-rpath "$libraries" "$aether"
    expect 0 "$libraries/libc.so.6" env LD_TRACE_LOADED_OBJECTS=1 "$aether"
    "$tests/use.sh" "$aether"
fi
echo "program: ok"
