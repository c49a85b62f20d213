#!/usr/bin/env bash
# Builds for Windows, and runs checks under Debian's Wine:
#
#   testnet/wine/run.sh [CHECK...]     all unless named
#
#   tour       aether testnet tour
#   tests      the tests of the store, of spaces and of process groups
#   programs   jobs, workers and a detached testnet need no bash, and leave no process behind
#   mixed      a node under Wine and one on Linux share a space, a blob and a ledger through 50
#              kills, or AETHER_KILLS; then each opens the other's backup
#
# Wine 8 lacks socket options that QUIC needs, so the nodes run on TCP. AETHER_EXE names a program
# for Windows, and AETHER_BUILT a folder with one for Linux, that are built already.
#
# Wine can't replace a file that is open, so the store's test of a backup during writes is left out.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/../compat/common.sh"
here=$root/testnet/wine
source "$here/mixed.sh"
source "$here/programs.sh"

(($#)) || set -- tour tests programs mixed
for check; do
    [[ $check == @(tour|tests|programs|mixed) ]] || fail "unknown check $check: see the top of $0"
done
hash wine jq pgrep || fail "install Debian's wine, wine64, jq and procps first"

target=$(target_folder)/windows
cargo_for_windows() {
    (cd "$root" && RUSTC_WORKSPACE_WRAPPER='' CARGO_TARGET_DIR=$target \
        deploy/cross.sh windows "$1" --locked -p aether-features "${@:2}")
}
[[ ${AETHER_EXE-} ]] || cargo_for_windows build -p aether-node
[[ " $* " != *" mixed "* ]] || built=$("$root/testnet/built.sh" -p aether-node)
kills=${AETHER_KILLS:-50}
# Many people's folders have a space in their name.
exe="$scratch/my programs/aether.exe"
install -D "${AETHER_EXE:-$target/x86_64-pc-windows-gnu/debug/aether.exe}" "$exe"
unset "${!AETHER_@}"

export WINEPREFIX=$scratch/prefix WINEDEBUG=-all LC_ALL=C.UTF-8
export WINEDLLOVERRIDES='mscoree,mshtml,winemenubuilder.exe,winedbg.exe='
mkdir "$WINEPREFIX"
trap 'stop_all; wineserver --kill && wineserver --wait; rm -rf "$scratch"' EXIT
wine wineboot --init >"$scratch/wine.log" 2>&1
wineserver --kill && wineserver --wait
# Otherwise every command would start Wine's services anew, and they would hold its output open.
wineserver --persistent 2>/dev/null
wine wineboot >"$scratch/wine.log" 2>&1
dll=$WINEPREFIX/drive_c/windows/system32/bcryptprimitives.dll
[[ -e $dll ]] || x86_64-w64-mingw32-gcc -Wall -Werror -shared "$here/prng.c" -ladvapi32 -o "$dll"

windows() { timeout --foreground 1800 wine "$exe" "$@" </dev/null; }

# none_runs NAME: succeeds if no process in our prefix has this name in its command line. Wine names
# the process itself after its main thread.
none_runs() {
    local pid
    for pid in $(pgrep -f "$1"); do
        ! grep -qsxzF "WINEPREFIX=$WINEPREFIX" "/proc/$pid/environ" || return 1
    done
}

check_tour() {
    windows testnet tour
    eventually none_runs aether.exe
    [[ ! $(find "$WINEPREFIX" -name 'aether-tour-*') ]] || fail "the tour has left its folder"
}

check_tests() {
    "$root/testkit/checks/omit.sh" wine/open-files "Wine 8 can't replace a file that is open"
    CARGO_TARGET_X86_64_PC_WINDOWS_GNU_RUNNER=wine cargo_for_windows test --no-fail-fast --tests \
        -p aether-process -p aether-mesh-store -p aether-crdt -- --skip a_cut_under_commits
}

cd "$scratch" || exit
for check; do
    "check_$check"
    echo "$check: ok under $(wine --version 2>/dev/null)"
done
