#!/usr/bin/env bash
# Installs the wheel in a virtual environment, uses the program, and uninstalls it.
# shellcheck source=deploy/tests/common.sh
source "$(dirname "$0")/common.sh"
need curl objdump python3
python3 -m venv venv || skip "Python's venv is needed"
package wheel

wheel=$(echo "$AETHER_PACKAGES"/aether_node-*_"$(uname -m)".whl)
venv/bin/pip install --quiet --disable-pip-version-check --no-index "$wheel"
glibc=$(glibc_needed venv/bin/aether)
[[ $wheel == *"-manylinux_${glibc/./_}_"* ]] || fail "$wheel has a program that needs glibc $glibc"
expect 0 THIRD-PARTY-LICENSES venv/bin/pip show --files aether-node

"$tests/use.sh" "$scratch/venv/bin/aether"

expect 0 "Successfully uninstalled" venv/bin/pip uninstall --yes aether-node
[[ ! -e venv/bin/aether ]] || fail "the program is left after uninstalling"
echo "python: ok"
