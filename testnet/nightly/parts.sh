# shellcheck shell=bash disable=SC2034,SC2154
# Sourced by nightly.sh: the checks of each part. A short run leaves out what CI runs anyway.

parts=(seeds model values kills spaces store queue jobs evm web tour manual networks systems compat
    api soak chaos upgrade packages judges fuzz mutants bench)

# CI ends with one of these short checks. Each must have fixed seeds, take at most about two minutes,
# and compile nothing after `cargo test --workspace`.
slices=(seeds/mesh kills/load values/json store/histories seeds/crdt web/rolling jobs/seeds
    store/drill seeds/consensus queue/histories evm/blocks kills/steps values/privacy
    store/outage)

part_seeds() {
    local count
    count=$(setting AETHER_SEEDS 20000 60)
    local seeds=AETHER_SEEDS=$count sim=(--profile "$(size soak test)" --workspace --test sim)
    full mesh "$seeds" soak -p aether-mesh --test sim -- --skip=years
    full crdt "$seeds" soak -p aether-crdt --test sim --
    full consensus "$seeds" soak -p aether-mesh-consensus --test sim --
    full queue "$seeds" soak -p aether-queue --lib -- random_histories_keep
    full store AETHER_SEEDS=$((count / 20 + 1)) tests --workspace --test it -- acknowledged_survives
    brief mesh "$seeds" tests "${sim[@]}" -- roster::hostile directory::hostile
    brief crdt "$seeds" tests "${sim[@]}" -- what_was_written_is_held_by_all
    brief consensus "$seeds" tests "${sim[@]}" -- a_group_agrees_though_some_lie
    full new AETHER_SECONDS=60 tests "${sim[@]}" -- feeds:: a_group a_validator all_restart
    check years AETHER_SEEDS=$((count / 20 + 1)) tests "${sim[@]}" --test years -- years
}

part_model() {
    full states tests --workspace --test model --
    brief states tests --workspace --test model -- somebody_restarts
    full ignored tests --workspace --tests -- --ignored \
        --skip={networks::,two_views_of_which_a_liar,somebody_restarts,each_role_may_do}
}

part_values() {
    check json AETHER_SEEDS="$(size 100000 3000)" tests --workspace --lib -- \
        by_every_door read_each_other any_text whatever_is_exported
    check payments AETHER_PAYMENTS="$(size 5000 200)" tests --workspace --test it -- each_payment
    check pages AETHER_PAGES="$(size 10000 2000)" tests --workspace --test it -- tampering::
    check privacy AETHER_SEEDS="$(size 100 20)" tests --workspace --test it -- privacy::
    check roles tests --workspace --test it -- each_role_may_do
}

part_kills() {
    check load AETHER_KILLS="$(setting AETHER_KILLS 200 5)" lab --nodes 2 --stages kills
    check steps apps/node/tests/kills.sh "$(size 40 3)"
    check disks apps/node/tests/disks.sh
    check group bench kills --minutes 10
}

part_spaces() {
    local crdt=(tests --profile "$(size soak test)" -p aether-crdt)
    check years AETHER_DAYS="$(size 3653 100)" "${crdt[@]}" --lib -- lifetime::
    check kills AETHER_KILLS="$(setting AETHER_KILLS 2000 20)" "${crdt[@]}" --test it -- kills::
    check histories AETHER_SEEDS="$(setting AETHER_SEEDS 10000 100)" "${crdt[@]}" --test sim -- \
        no_remaining_members_edit_is_lost
    check private AETHER_SEEDS="$(setting AETHER_SEEDS 10000 50)" "${crdt[@]}" --test sim -- \
        the_expelled_read_nothing_new
    check compactions AETHER_SEEDS="$(size 2000 100)" "${crdt[@]}" --lib -- restating
    check rollbacks AETHER_ROLLBACKS="$(size 255 20)" "${crdt[@]}" --test sim -- rollbacks::
    check presence AETHER_SPACES="$(size 2000 200)" "${crdt[@]}" --test it -- presence_in_many
    full devices AETHER_OLD="${given[AETHER_OLD]}" testnet/compat/devices.sh 0..200
}

part_store() {
    local histories=(AETHER_HISTORIES="$(setting AETHER_HISTORIES 300 2)")
    if command -v faketime >/dev/null; then histories+=(AETHER_CLOCK_JUMPS=1); fi
    check histories "${histories[@]}" lab --stages store
    check shards "${histories[@]}" lab --stages shards
    check outage AETHER_KILLS="$(setting AETHER_KILLS 200 2)" lab --stages outage
    check drill AETHER_DRILLS="$(setting AETHER_DRILLS 100 1)" ${short:+AETHER_DRILL_SEED=1} \
        lab --nodes 2 --stages drill
    check cluster AETHER_CLUSTER_SEEDS="$(setting AETHER_CLUSTER_SEEDS 0..100 0..1)" \
        tests --workspace --test it -- cluster:: --ignored
    check disks apps/kv/tests/disks.sh ${short:+journal}
    full judges apps/kv/tests/judges/run.sh all
    check moves bench shards
    full openraft peer peer-openraft --seeds 1000
}

part_queue() {
    check histories AETHER_HISTORIES="$(setting AETHER_HISTORIES 200 2)" lab --stages queue
    full judges apps/queue/tests/judges/run.sh all
    check backlog bench backlog
}

part_jobs() {
    full judges optimized apps/jobs/tests/judges/run.sh all
    full seeds AETHER_SEEDS=5000 AETHER_JOBS=1000 soak -p aether-jobs --
    brief seeds AETHER_SEEDS=300 tests --workspace --lib -- two_of_seven
    brief liars AETHER_JOBS=12 tests --workspace --test it -- two_of_seven
    full peers testnet/peers/build.sh peer-duckdb peer-pyspark peer-bytewax
    check batches bench jobs --runs 1
    check pipelines AETHER_BYTEWAX="${AETHER_BYTEWAX:-testnet/peers/target/bytewax/bin/python}" \
        bench pipelines
}

part_evm() {
    full judges apps/evm/tests/judges/run.sh all
    full balanced apps/evm/tests/judges/run.sh --balanced
    check blocks AETHER_SEEDS="$(size 1000 30)" ${short:+PROPTEST_RNG_SEED=1} \
        tests --workspace --test it -- no_proposal
    check genesis AETHER_ACCOUNTS="$(size 100000 2000)" \
        tests --profile "$(size soak test)" -p aether-evm --test it -- genesis::
    brief calls lab --stages evm
    full without cargo clippy --locked -p aether-node -p aether-lab -p aether-bench \
        --no-default-features -- -D warnings
    check growth bench evm-growth
}

part_web() {
    full editors AETHER_SEEDS=1..200 apps/web/tests/run.sh tests/documents-histories.test.mjs
    check histories AETHER_HISTORIES="$(size 10000 400)" \
        tests -p aether-cdn --all-features --test it -- histories::
    check applications apps/cdn/tests/applications/run.sh "$(size all flask)"
    check rolling apps/node/tests/rolling.sh
    check hosts apps/node/tests/edge-hosts.sh
    full certificates apps/node/tests/acme.sh faults
    full turns AETHER_SEEDS=500 tests -p aether-cdn --all-features --lib -- turns::
}

part_tour() {
    check discovery tests --workspace --test it -- twenty_five_nodes
    full dashboard DASHBOARD_NODES=25 apps/web/tests/run.sh tests/dashboard.test.mjs
    brief 5 AETHER_MAPS_KEYS=2000 AETHER_TYPE_SENTENCES=100 AETHER_PAYMENTS=200 AETHER_KILLS=1 \
        lab --stages form,publish,restart,serve,maps,type,agree,pay,edge,jobs
    full 5 lab --nodes 5
    full 25 lab --nodes 25
    full 50 lab --nodes 50
}

part_manual() { check pages apps/node/tests/manual/run.sh; }

part_networks() {
    full hosts AETHER_NETWORKS=1 soak -p aether-lab --test it -- networks:: --test-threads=1 --nocapture
    brief hosts tests --workspace --test it -- networks::changes --ignored --nocapture
}

part_systems() {
    check clippy AETHER_CRATES="${short:+aether-mesh-store aether-process}" testnet/systems.sh
    full wine AETHER_KILLS="$(setting AETHER_KILLS 50 50)" testnet/wine/run.sh
    check oldest .ci/step oldest "$PWD/target/ci"
    check pure .ci/step pure "$PWD/target/ci"
}

part_compat() {
    check packages testnet/compat/packages.sh
    check git testnet/compat/git.sh ${short:+--quick}
    check readme testnet/compat/readme.sh ${short:+--quick}
    full first testnet/compat/mixed.sh 7561603
    check mixed AETHER_OLD="${given[AETHER_OLD]}" testnet/compat/mixed.sh
}

part_api() { check released testnet/compat/api.sh; }

part_soak() { check writes bench soak --minutes "${given[AETHER_SOAK_MINUTES]:-30}"; }

# The lab draws the first seed, so a full run tries new ones.
part_chaos() {
    local seeds
    seeds=AETHER_CHAOS_SEEDS=$(setting AETHER_CHAOS_SEEDS 500 6)
    full new "$seeds" AETHER_OLD="${given[AETHER_OLD]}" AETHER_PROFILE="$(profile)" \
        testnet/compat/chaos.sh
    brief first "$seeds" AETHER_CHAOS_SEED=0 lab --nodes 2 --stages chaos
    check edges chaos --edges "$(size 0..200 0..3)"
    check private chaos --spaces --private "$(size 0..200 0..2)"
}

chaos() { "$(testnet/built.sh -p aether-node -p aether-chaos)/aether-chaos" "$@"; }

part_upgrade() { check rolling AETHER_OLD="${given[AETHER_OLD]}" testnet/compat/upgrade.sh; }

part_packages() {
    full all deploy/tests/run.sh all
    brief debian deploy/tests/debian.sh
}

part_judges() { check all .ci/run judges; }

part_fuzz() {
    check decoders ${short:+AETHER_FUZZ_SEED=1} \
        testnet/fuzz.sh ${short:+--quick} "$(setting AETHER_FUZZ_SECONDS 600 2)"
}

part_mutants() {
    local list package
    for list in */mutants.txt apps/*/mutants.txt; do
        package=$(awk -F'"' '/^name = / { print $2; exit }' "${list%/*}/Cargo.toml")
        full "$package" testnet/mutants.sh "$package"
    done
    brief aether-mesh testnet/mutants.sh aether-mesh
}

part_bench() {
    full peers testnet/peers/build.sh
    check rates bench all --json "$logs/bench.json"
    check dashboard bench dashboard
    check distance bench distance
    check program bench_packaged
}
