# shellcheck shell=bash disable=SC2154
# Sourced by run.sh: the clients' own test suites, unchanged, against stand_in.py.
#
# Each run of tests prints lines `passed NAME`, `failed NAME` or `skipped NAME`.

# apart SECONDS COMMAND...: runs it with a loopback of its own, as the suites' ports are fixed. All
# that it starts ends with it.
apart() {
    local folder status=0
    folder=$(mktemp -d -p "$PWD")
    TMPDIR=$folder PATH=$PWD/bin:$PATH timeout --signal KILL "$1" \
        unshare --map-root-user --net --pid --fork --kill-child \
        sh -c 'ip link set lo up && "$@"; exit' - "${@:2}" || status=$?
    rm -rf "$folder"
    return "$status"
}

# One test uses unittest.mock, and counts on a plugin to have imported it.
python_tests() {
    apart 1500 env -C "$cache/suite" PYTHONPATH=nats/src python -m pytest -p no:cacheprovider \
        -p unittest.mock --rootdir nats/tests --verbose --tb short --show-capture no \
        --timeout 120 "${@/#/nats/tests/}" 2>&1 | tee -a suite.log |
        sed -unE 's/^SUBFAILED.* \S*\/(\S+::\S+).*/\1 FAILED/; s/ ERROR/ FAILED/
            s/^(\S*\/)?(\S+::\S+) (PASSED|FAILED|SKIPPED).*/\L\3\E \2/p' || true
}

rust_tests() {
    local name output verdict
    for name; do
        output=$(apart 300 env -C "$cache/crate/source" "$cache/crate/tests/${name%%/*}"-* \
            --exact "${name#*/}" 2>&1) || true
        case $output in
        *'ok. 1 passed'*) verdict=passed ;;
        *'; 1 ignored'*) verdict=skipped ;;
        *) verdict=failed && echo "$output" >>suite.log ;;
        esac
        echo "$verdict $name"
    done
}

named() { sed -n "s/^$1 //p" results | sort -u; }

# verdict SUITE PASSES: compares the failures in the file `results` with the known ones. Any other
# is a bug, and so is a known one that passes, or a test that is lost. The tests allow little time,
# so one that fails unexpectedly is tried twice more, with nothing else running.
verdict() {
    local name passed
    awk -v suite="$1" '/^[^ #]/ { is_in = $1 == suite ":" } is_in && /^ +[^ #]/ { print $1 }' \
        "$here/known.txt" | sort >known
    for name in $(comm -13 known <(named failed) | head -n 20); do
        if [[ $("$1_tests" "$name") == "passed $name" ||
            $("$1_tests" "$name") == "passed $name" ]]; then
            echo "passed when alone: $name"
            sed -i "\\|^failed $name\$|s/^failed/passed/" results
        fi
    done
    passed=$(comm -23 <(named passed) <(named failed) | wc -l)
    echo "$passed passed, $(named failed | wc -l) failed, $(named skipped | wc -l) skipped"
    if ! diff known <(named failed) >verdict.log; then
        tail -n 200 suite.log >&2
        fail "other tests failed (>) than the known ones (<)"
    fi
    ((passed == $2)) || fail "$2 tests should pass"
}

stand_in() {
    mkdir bin
    printf '#!/usr/bin/env bash\nexec python -S %q "$@"\n' "$here/stand_in.py" >bin/nats-server
    chmod +x bin/nats-server
}

# Left out: test_compatibility.py, which waits for a tester that isn't published.
judge_python() {
    stand_in
    python_tests test_js.py >>results &
    python_tests test_{client{,_async_await,_nkeys,_v2,_websocket},micro_service}.py >>results
    wait
    verdict python 239
}

# Left out: the tests that turn to the internet.
judge_rust() {
    local file names half
    stand_in
    for file in "$cache"/crate/tests/*; do
        "$file" --list | sed -n "s|^\(.*\): test$|$(basename "${file%-*}")/\1|p"
    done | grep -Ev '::(connect_domain|schemas|cross_clients_tests)$' >names
    for half in 1 2; do
        mapfile -t names < <(sed -n "$half~2p" names)
        rust_tests "${names[@]}" >>results &
    done
    wait
    verdict rust 198
}
