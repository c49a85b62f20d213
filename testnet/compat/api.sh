#!/usr/bin/env bash
# Checks that the programs of the last release's manual work with today's libraries: those in its
# README and docs/, its examples with their tests, and the types of its npm package. Needs npm. It
# uses what `cargo test --workspace` has built.
#
#   testnet/compat/api.sh [--quick]     with --quick, the examples are only type-checked
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
[[ $* == @(|--quick) ]] || fail "unknown option $*: expected --quick"
unpack "$last_release" "$scratch/release"
cd "$root"
RELEASE=$scratch/release IS_QUICK=${1-} RUSTDOC=$compat/api/rustdoc \
    cargo test --locked --workspace --doc ||
    fail "programs of release ${last_release::8} break: mend that, or see $compat/api/breaks.txt"
[[ -f $scratch/release/checked ]] || fail "cargo has left out the examples"
"$compat/npm.sh"
echo "the programs of release ${last_release::8} work"
