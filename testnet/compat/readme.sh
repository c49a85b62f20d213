#!/usr/bin/env bash
# Builds the README's program with its dependencies as they are written, beside a folder `aether`.
# It isn't run, since it would look for peers on the local network. Without --quick it gets the
# newest versions of its dependencies, as a reader's project does.
#
#   testnet/compat/readme.sh [--quick]     see prepare_project in common.sh
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"

# block LANGUAGE PAGE: prints the page's first block of code in that language.
block() { awk -v start="^\`\`\`$1" 'is_in && /^```/ { exit } is_in; $0 ~ start { is_in = 1 }' "$root/$2"; }

diff <(block toml README.md) <(block toml docs/start/first-program.md) ||
    fail "README.md and docs/start/first-program.md give different dependencies"
ln -s "$root" "$scratch/aether"
cd "$scratch"
cargo new --quiet --vcs none --name readme hello
cd hello
sed -i '/^\[dependencies\]/d' Cargo.toml
block toml README.md >>Cargo.toml
block rust README.md >src/main.rs
prepare_project "$@"
[[ $* == --quick ]] || rm Cargo.lock
cargo build
echo "the README's program builds"
