#!/usr/bin/env bash
# Opens a copy of each data folder in stored/, and compares its content with what the release that
# wrote it reported. AETHER_BUILT names a folder with an `aether` that is built already.
#
# An archive holds `data`, the output of `contents` as `expected.txt`, and two ids in `names`.
# 7561603.tar.gz has version 1 of every format. A release with a new version of a format adds an
# archive; none is ever removed. The keys in them were made for this test.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
built=$("$root/testnet/built.sh" -p aether-node)
isolate

aether() { timeout 60 "$built/aether" "$@" 2>&1; }

contents() {
    echo "== map"; aether map export guests ages
    echo "== concurrent"; aether map export guests notes
    echo "== document"; aether doc show guests story
    echo "== partitioned map"; aether pmap scan people
    echo "== group"; aether group scan books
    echo "== ledger"; aether ledger balance coins "${payee:?}"; aether ledger balance coins main
    echo "== blob"; aether blob cat "${blob:?}" | sha256sum
    echo "== site"; curl -s --max-time 60 "$site/index.html" "$site/a%20b.txt"
}

is_whole() { contents | diff "$folder/expected.txt" -; }

for archive in "$compat"/stored/*.tar.gz; do
    release=$(basename "$archive" .tar.gz)
    folder=$scratch/$release
    mkdir "$folder"
    tar -xzf "$archive" -C "$folder"
    # shellcheck source=/dev/null
    source "$folder/names"
    export AETHER_DATA=$folder/data AETHER_PASSWORD=stored
    "$built/aether" cdn run --preset local --data "$AETHER_DATA" --api 127.0.0.1:0 \
        --http 127.0.0.1:0 >"$folder.log" 2>&1 &
    eventually grep -q '^stop' "$folder.log"
    site=$(awk '$1 == "site" { print $2 }' "$folder.log")
    eventually is_whole
    stop_all
    echo "the data that $release stored is whole"
done
