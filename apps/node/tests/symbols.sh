#!/usr/bin/env bash
# Fails if an engine's driver or server loop is compiled again in the edge, or in the program's
# crates, which get little optimization. That happens when they poll a library's `async fn`, or call a
# generic function, that leads to the loop.
#
#   apps/node/tests/symbols.sh [RLIB...]
#
# Without arguments, it reads the newest library of each of those crates in the dev build. That build
# must exist in any case: each loop must be found in its own crate there. Needs nm.
set -euo pipefail
export LC_ALL=C

# The body of an `async fn` is a closure.
bodies=(
    'aether_mesh::[a-z_]+::task::[A-Za-z:]*run'
    'aether_crdt::[a-z_]+::'{task,links}'::[A-Za-z:]*run'
    aether_crdt::partitioned::open_map::OpenMap::open
    aether_consensus::group::{task::Driver,links::Links}::run
    'aether_consensus::founding::task::.*::sync_foundings'
    aether_consensus::raft::host::{of,Host::run}
    'aether_ledger::mempool::task::MempoolTask<A>::run'
    aether_evm::{'mempool::task::.*::run',rpc::Rpc::run,server::Server::serve}
    aether_kv::{server::routes::route,sharded::agent::run}
    aether_queue::broker::batcher::Batcher::run
    aether_queue::nats::{connection::serve,jetstream::run}
    aether_queue::{faktory,beanstalkd}::session::serve
    aether_jobs::{handle::background::follow_broker,pipelines::handle::serve}
)
# State machines and a space's replica are plain generic code. These functions lead to most of it.
loops=(
    "${bodies[@]/%/::[{]+closure}"
    '<.* as aether_consensus::execution::erased::Machine>::apply'
    'aether_crdt::.*::Protocol for .*::Replica<B>>::handle'
    'aether_crdt::.*::Replica<B>>?::'{after_input,amend,write,request}'$'
)
deps=${CARGO_TARGET_DIR:-$(dirname "$0")/../../../target}/debug/deps

# newest RLIB...: prints the newest library of each crate.
newest() {
    local rlib
    local -A found=()
    for rlib; do
        [[ ${found[${rlib%-*}]-} -nt $rlib ]] || found[${rlib%-*}]=$rlib
    done
    printf '%s\n' "${found[@]}"
}

# Undefined symbols count too: a dev build borrows a library's copy of a function where an optimized
# build compiles its own. nm complains about the metadata, which is no object file.
symbols_of() {
    { nm --demangle --format=just-symbols "$@" 2>/dev/null || true; } | grep aether_ || {
        echo "no symbols in $*: install nm, and run cargo build" >&2
        exit 2
    }
}

status=0
mapfile -t engines < <(newest "$deps"/libaether_{mesh,crdt,consensus,ledger,evm,kv,queue,jobs}-*.rlib)
symbols=$(symbols_of "${engines[@]}")
for loop in "${loops[@]}"; do
    if ! grep -Eq "^$loop" <<<"$symbols"; then
        echo "no engine has a symbol like $loop: correct the pattern in $0" >&2
        status=1
    fi
done

users=("$@")
(($#)) || mapfile -t users < <(newest "$deps"/libaether_{node,cdn}*.rlib)
pattern="^($(IFS='|' && echo "${loops[*]}"))"
for rlib in "${users[@]}"; do
    symbols=$(symbols_of "$rlib")
    if copies=$(grep -Eo "$pattern" <<<"$symbols" | sed 's/::{*closure$//' | sort -u); then
        printf '%s compiles these loops:\n%s\n' "$rlib" "$copies" >&2
        echo "in the library, start them from a plain function that returns a boxed future" >&2
        status=1
    fi
done
exit "$status"
