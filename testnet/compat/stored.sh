#!/usr/bin/env bash
# Opens a copy of each data folder in stored/, and compares its content with what the release that
# wrote it reported. AETHER_BUILT names a folder with an `aether` that is built already.
#
# An archive holds `data`, the output of `contents_RELEASE` as `expected.txt`, and ids in `names`.
# Each continues the folder of the one before. A release with a new version of a format adds an
# archive; none is ever removed. The keys in them were made for this test. Needs curl and jq.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
built=$("$root/testnet/built.sh" -p aether-node)
isolate

aether() { timeout 60 "$built/aether" "$@" 2>&1; }

# Version 1 of every format that it had.
contents_7561603() {
    echo "== map"; aether map export guests ages
    echo "== concurrent"; aether map export guests notes
    echo "== document"; aether doc show guests story
    echo "== partitioned map"; aether pmap scan people
    echo "== group"; aether group scan books
    echo "== ledger"; aether ledger balance coins "${payee:?}"; aether ledger balance coins main
    echo "== blob"; aether blob cat "${blob:?}" | sha256sum
    echo "== site"; curl -s --max-time 60 "$site/index.html" "$site/a%20b.txt"
}

# Prints a JSON array of strings as the archives have it: ['a', 'b'].
list() { jq -r '"[" + (map(@sh) | join(", ")) + "]"'; }

value() { aether "$@" && echo; }

# Version 2 of the storage, and version 1 of Raft groups, stores, sharded maps and brokers.
contents_a1b1ee6() {
    local key
    contents_7561603
    echo "== store"
    for key in greeting 'a b' ünï last; do value kv get "$key"; done
    aether kv scan -o json >"$scratch/keys" && ! grep -q '"gone"' "$scratch/keys" && echo "gone is gone"
    echo "== sharded map"
    aether kv map keys parts '' | LC_ALL=C sort | sha256sum
    value kv map get parts part-7
    echo "== tasks"; aether queue tasks mail --state ready -o json | jq 'map(.id)' | list
    echo "== schedules"; aether queue schedules -o json | jq -r '.[].name'
    echo "== stream"
    aether queue stream read ORDERS -o json | jq -r '.[] | "\(.subject) b\(.payload.text | @sh)"'
}

# chain METHOD PARAMETERS FILTER [PATH]: calls Ethereum's JSON-RPC, and filters the result.
chain() {
    jq -n "{jsonrpc: \"2.0\", id: 1, method: \"eth_$1\", params: [$2]}" |
        curl -s --max-time 60 -H 'content-type: application/json' -d @- "$(endpoint evm)${4-}" |
        jq -r ".result | $3"
}

# Version 2 of logs, and version 1 of EVM chains, apps, pipelines and backups. The node was killed, so
# only Raft's journal has the last write.
contents_585bb69() {
    local account=0x70997970C51812dc3A010C7d01b50e0d17dc79C8
    local contract=0x5FbDB2315678afecb367f032d93F642f64180aa3
    contents_a1b1ee6
    echo "== Raft's journal"; value kv get before-the-kill
    echo "== chain"
    chain getBalance "\"$account\", \"latest\"" .
    chain getStorageAt "\"$contract\", \"0x0\", \"latest\"" .
    chain getTransactionReceipt "\"${deployment:?}\"" \
        '[.status, .blockHash, .contractAddress, .gasUsed]' | list
    chain getBlockByNumber '"0x1", false' '[.hash, .stateRoot]' | list
    echo "== app"
    aether app list -o json | jq -r '.[] | select(.name == "hello") | @json "\"name\":\(.name)"'
    aether app show hello | grep -cF space:guests
    echo "== pipeline"; aether pipeline list -o json | jq -r '.[].name'
    echo "== backup"
    if aether backup verify "$folder/node.backup" >&2; then echo intact; fi
}

# Version 1 of private spaces, people, attachments and encrypted backups, rules 2 of chains, and
# rules 3 of ledgers. This node was killed too.
contents_1820453() {
    contents_585bb69
    echo "== private space"
    aether map export diary days
    aether doc show diary plan
    aether attachment get diary photo.bin | sha256sum
    echo "== person"; aether space members diary | grep -c Owner
    echo "== compacted space"; aether map export aged status; aether attachment get aged list.txt
    echo "== strict ledger"
    # The release has used this id, so nothing is paid again.
    aether ledger send club "$payee" 7 --id invoice-1 >&2 && aether ledger balance club "$payee"
    echo "== chain of rules 2"
    chain getBalance '"0x70997970C51812dc3A010C7d01b50e0d17dc79C8", "latest"' . /second
    echo "== encrypted backup"
    echo stored >"$folder/passphrase"
    aether backup verify "$folder/node.backup.age" --passphrase-file "$folder/passphrase" >&2 &&
        echo intact
}

# Version 1 of checkpoints, keeps and visitors, the second edition of ledgers, and a chain that
# begins above block 0. This node was killed too.
contents_d76f7a59() {
    contents_1820453
    echo "== checkpoint"; aether map export fleet status; aether doc show fleet log
    echo "== keep"; aether map export crew notes
    echo "== trash"; aether space trash diary | grep -c wednesday
    echo "== ledger of the second edition"
    aether ledger send guild "$payee" 7 --id invoice-2 >&2 && aether ledger balance guild "$payee"
    aether ledger balance guild main
    aether ledger escrows guild | grep -c "${payee::12}"
    echo "== chain above block 0"
    chain getBlockByNumber '"earliest", false' '[.number, .hash]' /moved | list
    chain getBalance '"0x70997970C51812dc3A010C7d01b50e0d17dc79C8", "latest"' . /moved
    echo "== public app"; aether app visitors board | grep -c 'Visitor One'; aether map export board posts
}

# endpoint NAME: prints the URL of a listener, from the node's banner.
endpoint() { awk -v name="$1" '$1 == name { print $2 }' "$folder.log"; }

is_whole() { "contents_$release" | diff "$folder/expected.txt" -; }

for archive in "$compat"/stored/*.tar.gz; do
    release=$(basename "$archive" .tar.gz)
    folder=$scratch/$release
    mkdir "$folder"
    tar -xzf "$archive" -C "$folder"
    # shellcheck source=/dev/null
    source "$folder/names"
    export AETHER_DATA=$folder/data AETHER_PASSWORD=stored
    AETHER_EVM__LISTEN=127.0.0.1:0 "$built/aether" cdn run --preset local --data "$AETHER_DATA" \
        --api 127.0.0.1:0 --http 127.0.0.1:0 >"$folder.log" 2>&1 &
    eventually grep -q '^stop' "$folder.log"
    site=$(endpoint site)
    eventually is_whole
    stop_all
    echo "the data that $release stored is whole"
done
