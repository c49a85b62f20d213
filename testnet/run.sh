#!/usr/bin/env bash
# Without flags: builds the node, and takes a short tour of five nodes on this machine.
#
# With --long or any other flag: builds the lab too, and runs its stages, which take much longer.
#
#   testnet/run.sh --long
#   testnet/run.sh [--nodes 5] [--seed N] [--input FILE] [--json FILE] [--keep] [--data FOLDER]
#                  [--stages form,publish,restart,serve,spread,maps,type,kills,agree,pay,store,
#                            edge,flood,churn,outage,shards,queue,drill,evm,jobs,chaos]
#
# The stage `maps` writes 20,000 keys to one map through all nodes, one of which is killed in the
# middle, and shows that all end with the same and with all that was acknowledged; AETHER_MAPS_KEYS
# says another number of keys.
#
# The stage `type` has all nodes type 400 sentences into one text at once, kills one of them in the
# middle, and shows that all end with one text and each paragraph as its writer typed it;
# AETHER_TYPE_SENTENCES says another number of sentences.
#
# The stage `kills` kills a node five times while it is written to, and shows that nothing is lost
# that it had acknowledged; AETHER_KILLS says another number of times.
#
# The stage `agree` has four nodes found a group and a fifth follow it. All count together while one
# is killed, one is stopped for a while, and the place of one is taken by somebody who lies; then all
# four are killed at once, three times unless AETHER_KILLS says another number. It shows that the
# count is exact and that all know who lied.
#
# The stage `pay` has four nodes keep a ledger, and a hundred accounts make 1,000 payments through all
# nodes while one is killed. It shows that each payment took effect once, that no coin was made or
# lost, and that bad transactions are refused; AETHER_PAYMENTS says another number of payments.
#
# The stage `evm` has four nodes keep an EVM chain, and fifty accounts make 500 calls of a contract
# through all nodes while one is killed. It shows that each call took effect once, on every node.
#
# The stage `jobs` counts words by MapReduce, kills a worker while it maps, and shows that the count
# is exact.
#
# The stage `store` has clients use a key-value store while its members are killed, stopped,
# replaced and partitioned. It shows that their histories, of 1,000 operations on one key each, are
# linearizable and that no lease ends early; AETHER_HISTORIES says how many histories at least.
# AETHER_CLOCK_JUMPS=1 makes the members' clocks jump too, and needs faketime. Partitions need network
# namespaces, unshare, ip and nft; the stage says so if it leaves them out.
#
# The stage `outage`, which runs only when named, kills all members of a store at once under that
# load, three times unless AETHER_KILLS says another number. It shows that nothing acknowledged is
# lost and nothing applied twice.
#
# The stage `shards`, which runs only when named, checks such histories of a sharded map while its
# shards move and split and its nodes fail. It takes the variables of `store`.
#
# The stage `chaos`, which runs only when named, has seeds draw a setting, faults and an operator's
# steps. It shows that nothing is lost, forked or misreported, and that the printed commands lead back
# to service. AETHER_CHAOS_SEEDS says how many seeds, AETHER_CHAOS_SEED the first, and
# AETHER_CHAOS_AT_ONCE how many at a time. AETHER_OLD names the last release's program.
#
# The stage `drill`, which runs only when named, has an operator give new disks to the nodes of a
# store, a sharded map or a broker, replace and remove them, restore and recover, by the guide's
# commands and under writes. AETHER_DRILLS says how many seeds, and AETHER_DRILLS_AT_ONCE how many
# at a time.
#
# The stage `flood` attacks one node as strangers may, and shows that its memory stays under
# network.max_memory and that the others are served; AETHER_FLOOD_SECONDS makes its turns longer.
#
# The stages kills, store, outage, shards, queue, drill and chaos run in aether-chaos, on nodes of
# their own.
#
# AETHER_PROFILE names the cargo profile: dev, which the tests build anyway, unless given.
# AETHER_BUILT names a folder where the programs are built already, so that nothing is built.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

# Takes the tour or runs the lab, with the programs in a folder.
run() {
    local folder=$1 flag flags=()
    shift
    [ $# -gt 0 ] || exec "$folder/aether" testnet tour
    for flag in "$@"; do [ "$flag" = --long ] || flags+=("$flag"); done
    exec "$folder/aether-lab" --aether "$folder/aether" ${flags[@]+"${flags[@]}"}
}

if [ -n "${AETHER_BUILT:-}" ]; then
    run "$AETHER_BUILT" "$@"
fi

# The lab's own help would have to be built first; what is above is said at once.
case " $* " in
    *" --help "* | *" -h "*) exec sed -n '2,/^set /{s/^# \{0,1\}//p;}' "${BASH_SOURCE[0]}" ;;
esac

profile=${AETHER_PROFILE:-dev}
programs=(--bin aether)
[ $# = 0 ] || programs+=(--bin aether-lab --bin aether-chaos --bin pool)

echo "building, profile $profile: the first build takes about 12 minutes on two slow cores" >&2
target=$(
    cd "$root"
    # The whole workspace has the features of the tests, which then compile nothing again.
    cargo build --locked --profile "$profile" --workspace "${programs[@]}" || exit
    cd "${CARGO_TARGET_DIR:-target}"
    pwd
)
case $profile in
    dev) folder=$target/debug ;;
    *) folder=$target/$profile ;;
esac
run "$folder" "$@"
