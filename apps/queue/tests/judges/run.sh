#!/usr/bin/env bash
# Compares a door's answers with nats-server's, and has the official Python client use three nodes,
# one of which is killed.
#
# Needs Python 3.11 or later with venv, openssl and cargo. Exits with 0 if all is as it should be,
# 77 if something that it needs is missing. All traffic is on loopback, apart from what is
# installed. AETHER_BUILT names a folder with an `aether` that is built already.
# shellcheck source-path=SCRIPTDIR
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../../../testnet/compat/common.sh"

if ! command -v openssl >/dev/null ||
    ! python3 -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null; then
    echo "judges not run: openssl and Python 3.11 with venv are needed" >&2
    exit 77
fi
aether=$("$root/testnet/built.sh" -p aether-node)/aether
cd "$scratch"
python3 -m venv venv
timeout 300 venv/bin/pip install --quiet --disable-pip-version-check -r "$here/requirements.txt"
PATH=$scratch/venv/bin:$PATH
ruff check --quiet --no-cache "$here"
ruff format --check --quiet --no-cache "$here"
if command -v shellcheck >/dev/null; then shellcheck --external-sources "$here/run.sh"; fi

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=door \
    -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out certificate.pem 2>/dev/null
isolate
timeout 300 python "$here/judge.py" "$aether" || fail "the NATS door has failed"
