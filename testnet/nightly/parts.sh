# shellcheck shell=bash disable=SC2034,SC2154
# Sourced by nightly.sh: the checks of each part. A short run leaves out what CI runs anyway.

parts=(seeds sizes model values kills spaces store queue jobs evm web tour manual networks systems
    compat api soak chaos upgrade packages judges fuzz mutants bench)

# CI ends with one of these short checks. Each must have fixed seeds, take at most about two minutes,
# and compile nothing after `cargo test --workspace`.
slices=(seeds/mesh kills/load values/json store/histories seeds/crdt web/rolling jobs/seeds
    store/drill seeds/consensus queue/histories evm/blocks kills/steps values/privacy
    store/outage)

# The checks of rounds, each with an estimate of its minutes on two cores. A name may be a glob.
# Checks that have never passed run in this order, so it begins with some of every kind.
rounds=(
    seeds/new:5 store/histories:3 api/released:8 mutants/aether-mesh-store:3 compat/{mixed,ledger}:4
    chaos/new:8 sizes/aether-mesh-consensus:5 queue/histories:3 fuzz/decoders:18 upgrade/rolling:5
    kills/load:2 sizes/aether-crdt:6 store/disks:3 spaces/devices:4 mutants/aether-ledger:4
    sizes/aether-mesh:5 chaos/edges:4 evm/blocks:2 store/outage:2 kills/steps:3 chaos/private:4
    store/{shards,drill,cluster}:4 kills/disks:4 sizes/aether-node:12 'sizes/*:4' 'values/*:3'
    'spaces/*:4' seeds/years:4 model/states:5 jobs/{seeds,liars}:3 evm/{genesis,calls}:3
    web/{histories,rolling,hosts}:3 tour/{discovery,5}:8 networks/hosts:5 systems/pure:5 chaos/meshes:4
    'mutants/*:8' model/ignored:25 manual/pages:25
)

part_seeds() {
    local count
    count=$(setting AETHER_SEEDS 20000 60)
    local seeds=AETHER_SEEDS=$count sim=(--profile "$(size soak test)" --workspace --test sim)
    full mesh "$seeds" soak -p aether-mesh --test sim -- --skip={years,at_scale}
    full scale soak -p aether-mesh --test sim -- at_scale
    full crdt "$seeds" soak -p aether-crdt --test sim --
    full consensus "$seeds" soak -p aether-mesh-consensus --test sim --
    full queue "$seeds" soak -p aether-queue --lib -- random_histories_keep
    full store AETHER_SEEDS=$((count / 20 + 1)) tests --workspace --test it -- acknowledged_survives
    brief mesh "$seeds" tests "${sim[@]}" -- roster::hostile directory::hostile
    brief crdt "$seeds" tests "${sim[@]}" -- what_was_written_is_held_by_all
    brief consensus "$seeds" tests "${sim[@]}" -- a_group_agrees_though_some_lie
    # The fixed seeds count towards the seconds, so only few of them run. The new ones come from the
    # clock, and a failure prints the command that replays it.
    long new AETHER_SECONDS="$(size 60 25)" FULL_SIZE=0 tests "${sim[@]}" -- --show-output \
        --skip=at_scale
    check years AETHER_SEEDS=$((count / 20 + 1)) tests "${sim[@]}" --test it -- years::
}

# The lab's networks at their full size are the part `networks`.
part_sizes() {
    local package
    for package in aether-{mesh,mesh-store,crdt,mesh-consensus,cdn,evm,jobs,kv,ledger,queue} \
        aether-{tables,node,examples,bench,chaos}; do
        check "$package" usual_tests -p "$package" --tests --
    done
    check aether-lab usual_tests -p aether-lab --tests -- --skip=networks::
}

part_model() {
    full states tests --workspace --test model --
    brief states tests --workspace --test model -- somebody_restarts
    long ignored tests --workspace --tests -- --ignored \
        --skip={networks::,two_views_of_which_a_liar,somebody_restarts,each_role_may_do,at_scale}
}

part_values() {
    check json AETHER_SEEDS="$(size 100000 3000)" tests --workspace --tests -- \
        by_every_door read_each_other any_text whatever_is_exported
    check payments AETHER_PAYMENTS="$(size 5000 200)" AETHER_PAYMENTS_SEED="$seed" \
        tests --workspace --test it -- each_payment
    check pages AETHER_PAGES="$(size 10000 2000)" tests --workspace --test it -- tampering::
    check privacy AETHER_SEEDS="$(size 100 20)" tests --workspace --test it -- privacy::
    check roles tests --workspace --test it -- each_role_may_do
}

part_kills() {
    check load AETHER_KILLS="$(setting AETHER_KILLS 200 5 15)" lab --nodes 2 --stages kills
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
    check keeps AETHER_SEEDS="$(setting AETHER_SEEDS 10000 50)" "${crdt[@]}" --test sim -- \
        stays_or_can_be_restored
    check checkpoints AETHER_SEEDS="$(setting AETHER_SEEDS 5000 25)" "${crdt[@]}" --test sim -- \
        checkpoints_change_no_value whatever_a_checkpoint_says
    check fleet AETHER_FLEET="$(size 50,600 10,600)" "${crdt[@]}" --test sim -- a_fleet_costs
    full old-fleet AETHER_FLEET=5,14400 "${crdt[@]}" --test sim -- a_fleet_costs
    check compactions AETHER_SEEDS="$(size 2000 100)" "${crdt[@]}" --lib -- rewriting
    check rollbacks AETHER_ROLLBACKS="$(size 255 20)" "${crdt[@]}" --test sim -- rollbacks::
    check presence AETHER_SPACES="$(size 2000 200)" "${crdt[@]}" --test it -- presence_in_many
    long devices AETHER_OLD="${given[AETHER_OLD]}" testnet/compat/devices.sh "$(seeds 200 3)"
}

part_store() {
    local histories=(AETHER_HISTORIES="$(setting AETHER_HISTORIES 300 2 6)")
    check histories "${histories[@]}" lab_with_jumps --stages store
    check shards "${histories[@]}" lab_with_jumps --stages shards
    check outage AETHER_KILLS="$(setting AETHER_KILLS 200 2 5)" lab --stages outage
    check drill AETHER_DRILLS="$(setting AETHER_DRILLS 100 1 3)" AETHER_DRILL_SEED="$seed" \
        lab --nodes 2 --stages drill
    check cluster AETHER_CLUSTER_SEEDS="$(setting AETHER_CLUSTER_SEEDS 0..100 "$(seeds 1 1)")" \
        tests --workspace --test it -- cluster:: --ignored
    check disks apps/kv/tests/disks.sh ${short:+journal}
    full judges apps/kv/tests/judges/run.sh all
    check moves bench shards
    full openraft peer peer-openraft --seeds 1000
}

part_queue() {
    check histories AETHER_HISTORIES="$(setting AETHER_HISTORIES 200 2 4)" \
        lab_with_jumps --stages queue
    full judges apps/queue/tests/judges/run.sh all
    check backlog bench backlog
}

part_jobs() {
    full judges optimized apps/jobs/tests/judges/run.sh all
    full seeds AETHER_SEEDS=5000 AETHER_JOBS=1000 soak -p aether-jobs --
    brief seeds AETHER_SEEDS=300 tests -p aether-jobs --lib -- two_of_seven
    brief liars AETHER_JOBS=12 tests --workspace --test it -- two_of_seven
    full peers testnet/peers/build.sh peer-duckdb peer-pyspark peer-bytewax
    check batches bench jobs --runs 1 --floors
    check pipelines AETHER_BYTEWAX="${AETHER_BYTEWAX:-testnet/peers/target/bytewax/bin/python}" \
        bench pipelines --floors
}

part_evm() {
    full judges apps/evm/tests/judges/run.sh all
    full balanced apps/evm/tests/judges/run.sh --balanced
    check blocks AETHER_SEEDS="$(size 1000 30)" PROPTEST_RNG_SEED="$seed" \
        tests --workspace --test it -- no_proposal
    check genesis AETHER_ACCOUNTS="$(size 100000 2000)" \
        tests --profile "$(size soak test)" -p aether-evm --test it -- genesis::
    brief calls lab --stages evm
    full without cargo clippy --locked -p aether-node -p aether-lab -p aether-bench \
        --no-default-features -- -D warnings
    check growth bench evm-growth
    check ledger bench ledger-growth
}

part_web() {
    full editors AETHER_SEEDS=1..200 apps/web/tests/run.sh tests/documents-histories.test.mjs
    full maps AETHER_SEEDS=1..40 apps/web/tests/run.sh tests/{maps-histories,access-model}.test.mjs
    check histories AETHER_HISTORIES="$(size 10000 400)" AETHER_SEED="$(size 0 0 "$seed")" \
        tests -p aether-cdn --all-features --test it -- histories::
    check applications apps/cdn/tests/applications/run.sh "$(size all flask)"
    check rolling apps/node/tests/rolling.sh
    check hosts apps/node/tests/edge-hosts.sh
    check load bench cdn-load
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
    full churn optimized apps/node/tests/churn.sh
}

part_manual() { check pages apps/node/tests/manual/run.sh; }

part_networks() {
    full hosts AETHER_NETWORKS=1 soak -p aether-lab --test it -- networks:: --test-threads=1 --nocapture
    brief hosts FULL_SIZE=0 tests --workspace --test it -- networks::changes --ignored --nocapture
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
    check mixed AETHER_OLD="${given[AETHER_OLD]}" testnet/compat/mixed.sh
    check edges AETHER_OLD="${given[AETHER_OLD]}" testnet/compat/edges.sh
    check ledger testnet/compat/ledger.sh
}

part_api() {
    check released testnet/compat/api.sh
    check templates AETHER_OLD="${given[AETHER_OLD]}" testnet/compat/templates.sh
    full manual testnet/compat/manual.sh
}

part_soak() { check writes bench soak --minutes "${given[AETHER_SOAK_MINUTES]:-30}"; }

part_chaos() {
    local search=(AETHER_CHAOS_SEEDS="$(setting AETHER_CHAOS_SEEDS 500 6 12)"
        AETHER_OLD="${given[AETHER_OLD]}" AETHER_PROFILE="$(profile)" testnet/compat/chaos.sh)
    long new AETHER_CHAOS_SEED="$seed" "${search[@]}"
    brief first AETHER_CHAOS_SEED=0 "${search[@]}"
    check edges chaos --edges "$(seeds 200 3)"
    check private chaos --spaces --private "$(seeds 200 2)"
    long meshes AETHER_OLD="${given[AETHER_OLD]}" testnet/compat/private-mesh.sh "$(seeds 200 20)"
}

part_upgrade() { check rolling AETHER_OLD="${given[AETHER_OLD]}" testnet/compat/upgrade.sh; }

part_packages() {
    full all deploy/tests/run.sh all
    brief debian deploy/tests/debian.sh
}

part_judges() { check all .ci/run judges; }

part_fuzz() {
    local fuzz=(testnet/fuzz.sh ${short:+--quick})
    [[ $scale != round ]] || fuzz=(fuzz_in_turn 10)
    check decoders AETHER_FUZZ_SEED="$seed" "${fuzz[@]}" "$(setting AETHER_FUZZ_SECONDS 600 2 30)"
}

part_mutants() {
    local package
    for package in $(testnet/mutants.sh --list all | cut -d' ' -f1 | uniq); do
        [[ $scale != short || $package == aether-mesh ]] || continue
        check "$package" testnet/mutants.sh ${short:+--draw 3 --seed "$seed"} "$package"
    done
}

part_bench() {
    full peers testnet/peers/build.sh
    check rates bench all --floors --json "$logs/bench.json"
    check dashboard bench dashboard --floors
    check distance bench distance --floors
    check mesh bench mesh
    check program bench_packaged
}
