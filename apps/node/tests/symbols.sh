#!/usr/bin/env bash
# Fails if an engine's driver or server loop is compiled into the program's crates, which get little
# optimization. That happens when they poll a library's `async fn`, or call a generic function, that
# leads to the loop.
#
#   apps/node/tests/symbols.sh [RLIB...]
#
# Without arguments, it reads the newest libaether_node*.rlib of each crate in the dev build, which
# must exist. Needs nm.
set -euo pipefail

loops=(
    'aether_mesh::[a-z_]+::task::[A-Za-z:]*run'
    'aether_crdt::[a-z_]+::(task|links)::[A-Za-z:]*run'
    'aether_crdt::partitioned::open_map::OpenMap::open'
    'aether_consensus::group::(task::Driver<S>|links::Links)::run'
    'aether_consensus::founding::task::.*::sync_foundings'
    'aether_consensus::raft::host::(of|Host::run)'
    'aether_ledger::mempool::task::MempoolTask<A>::run'
    'aether_evm::(mempool::task::.*::run|rpc::Rpc::run|server::Server::serve)'
    'aether_kv::(server::routes::route|sharded::agent::run)'
    'aether_queue::broker::batcher::Batcher::run'
    'aether_queue::nats::(connection::serve|jetstream::run)'
    'aether_queue::(faktory|beanstalkd)::session::serve'
    'aether_jobs::(handle::background::follow_broker|pipelines::handle::serve)'
)
# The body of an `async fn` is a closure. Raft's state machines are plain generic code.
pattern="^($(IFS='|' && echo "${loops[*]}"))::\{+closure"
pattern+='|^<.* as aether_consensus::raft::executor::Machine>::apply'

if (($# == 0)); then
    declare -A newest
    target=${CARGO_TARGET_DIR:-$(dirname "$0")/../../../target}
    for rlib in "$target"/debug/deps/libaether_node*.rlib; do
        crate=${rlib%-*}
        [[ ${newest[$crate]:-} -nt $rlib ]] || newest[$crate]=$rlib
    done
    set -- "${newest[@]}"
fi

status=0
for rlib in "$@"; do
    # Undefined symbols count too: a dev build borrows a library's copy of a function where an
    # optimized build compiles its own. nm complains about the metadata, which is no object file.
    symbols=$(nm --demangle --format=just-symbols "$rlib" 2>/dev/null || true)
    if ! grep -q '^aether_node[a-z_]*::' <<<"$symbols"; then
        echo "no symbols of the program in $rlib: install nm, and run cargo build" >&2
        exit 2
    fi
    if found=$(grep -Eo "$pattern" <<<"$symbols" | sed 's/::{*closure$//' | sort -u); then
        printf '%s compiles these loops:\n%s\n' "$rlib" "$found" >&2
        echo "in the library, start them from a plain function that returns a boxed future" >&2
        status=1
    fi
done
exit "$status"
