#!/usr/bin/env bash
# Builds what Aether is measured beside, for the bench: testnet/peers/build.sh [PROGRAM ...]
# All of it, unless programs are named: peer-etcd peer-iroh-blobs peer-iroh-docs peer-iroh-gossip
# peer-libcachesim peer-malachite peer-nats peer-openraft peer-tcp peer-duckdb peer-pyspark
# peer-bytewax.
#
# It goes into testnet/peers/target, where the bench looks for it, and installs nothing. One that
# doesn't build is left out, and told of at the end.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")" || exit

# A Python of its own, target/LIBRARY/bin/python, that has a library: library LIBRARY VERSION
library() { python3 -m venv "target/$1" && "target/$1/bin/python" -m pip install --quiet "$1==$2"; }

# A script that such a Python runs: script LIBRARY VERSION FILE
script() {
    local python=$PWD/target/$1/bin/python program=target/release/peer-$1
    mkdir -p target/release && library "$1" "$2" &&
        { echo "#!$python" && cat "$1/$3"; } > "$program" && chmod +x "$program"
}

failed=()
[ $# -gt 0 ] || set -- peer-tcp peer-nats peer-etcd peer-iroh-blobs peer-malachite peer-openraft \
    peer-iroh-docs peer-iroh-gossip peer-libcachesim peer-duckdb peer-pyspark peer-bytewax
for program in "$@"; do
    echo "building $program" >&2
    case $program in
        peer-bytewax) library bytewax 0.21.1 ;;
        peer-duckdb) script duckdb 2.0.1 columns.py ;;
        peer-libcachesim) script libcachesim 0.3.5 stored.py ;;
        peer-pyspark) script pyspark 4.3.0 words.py ;;
        *) cargo build --release --locked --target-dir target -p "$program" ;;
    esac || failed+=("$program")
done

for server in nats etcd; do
    if [ -x target/release/peer-$server ] && ! target/release/peer-$server --find >/dev/null; then
        echo "the bench leaves $server out until it is installed" >&2
    fi
done
if [ ${#failed[@]} -gt 0 ]; then
    echo "not built: ${failed[*]}" >&2
    exit 1
fi
