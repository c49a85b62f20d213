#!/bin/bash
# Checks private spaces with a reader that follows only the format's documentation, and encrypted
# backups with the `age` program. Arguments go to pytest.
#
# Needs age, Python 3.11 or later with venv, and cargo. Exits with 77 if age or Python is missing.
# All traffic is on loopback, apart from what pip and cargo fetch. AETHER_BUILT names a folder with
# an `aether` that is built already.
set -euo pipefail

if ! command -v age >/dev/null ||
    ! python3 -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 11))'; then
    "$(dirname "$0")/../../../../testkit/checks/omit.sh" judges/private \
        "age, and Python 3.11 with venv, are needed"
    exit 77
fi
here=$(dirname "$0")
built=$("$here/../../../../testnet/built.sh" -p aether-node)
cd "$here"
scratch=$(mktemp -d)
trap 'wait; rm -rf "$scratch"' EXIT

python3 -m venv "$scratch/venv"
"$scratch/venv/bin/pip" install --quiet --disable-pip-version-check --no-compile \
    --only-binary :all: -r requirements.txt
PATH=$scratch/venv/bin:$built:$PATH

ruff check --quiet --no-cache
ruff format --check --quiet --no-cache
mypy --strict --no-error-summary --cache-dir "$scratch/mypy" . &
mypy=$!

# The user's settings must not reach the nodes.
unset "${!AETHER_@}"
export XDG_CONFIG_HOME=$scratch/config no_proxy=127.0.0.1
python3 -B -m pytest --quiet --tb short -p no:cacheprovider --basetemp "$scratch/tests" \
    --numprocesses 3 --dist loadgroup "$@"
wait "$mypy"
echo "private ok"
