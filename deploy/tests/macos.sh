#!/usr/bin/env bash
# Tests the tarball, the wheel and the npm packages for macOS, and reads their program for what
# would keep a Mac from starting it.
# shellcheck source=deploy/tests/common.sh
source "$(dirname "$0")/common.sh"
# shellcheck source=deploy/tests/systems/shared.sh
source "$tests/systems/shared.sh"
need cargo llvm-objdump llvm-strip npm python3
package_for macos
label="linked, never run"

mkdir archive
tar -xzf "$AETHER_PACKAGES"/aether-*-macos-arm64.tar.gz -C archive --strip-components 1
program=archive/bin/aether
documents=share/doc/aether
has_only archive bin/aether "$documents/README.md" "${licence_files[@]/#/$documents/}"
is_the_program "$program"
is_labelled "archive/$documents/README.md"
check_licences "archive/$documents" rtnetlink core-foundation-sys objc2-io-kit

check=(python3 "$tests/systems/macho.py")
"${check[@]}" "$program"
llvm-strip -o stripped "$program"
"${check[@]}" stripped
printf damaged | dd of=stripped bs=1 seek=100000 conv=notrunc status=none
expect 1 "doesn't match its hash" "${check[@]}" stripped

# Builds a program that calls one function of CoreFoundation, optimized and stripped as a release.
link_with() {
    cat >small/src/main.rs <<RUST
#[link(name = "CoreFoundation", kind = "framework")]
unsafe extern "C" { safe fn $1() -> usize; }
fn main() { println!("{}", $1()); }
RUST
    "$root/deploy/cross.sh" macos build --quiet --release --manifest-path small/Cargo.toml \
        --target-dir small/target --config profile.release.lto=true \
        --config profile.release.strip=true
}
cargo new --quiet --vcs none small
link_with CFStringGetTypeID
"${check[@]}" small/target/aarch64-apple-darwin/release/small >/dev/null
# One exists nowhere, and the other is of another framework.
for function in CFNoSuchFunction SecTrustGetTypeID; do
    expect 101 "undefined symbol" link_with "$function"
done

"$root/deploy/build.sh" --program "$program" --out again program >/dev/null
is_the_program again/aether-*-macos-arm64

check_wheel macosx_12_0_arm64 macosx_12_0_x86_64
check_npm darwin arm64
echo "macos: ok"
