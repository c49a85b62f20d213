# shellcheck shell=bash disable=SC2154
# Sourced by run.sh: client libraries. In their tests, only the server's address is changed.

judge_npm() {
    start_store
    NODE_PATH=$cache/npm/node_modules timeout 120 node "$here/use.cjs" "${etcd_urls[@]}"
}

# verdict LOG PASSES KNOWN: compares the tests in the file `failed` with the first word of each line
# of KNOWN. An unexpected failure, an unexpected pass and a missing test are all errors.
verdict() {
    local passed
    passed=$(wc -l <passed)
    echo "$passed tests passed, $(wc -l <failed) failed"
    if ! diff <(awk 'NF { print $1 }' <<<"$3" | sort) <(sort failed) >verdict.log; then
        cat "$1" >&2
        fail "the failed tests (>) differ from the known failures (<)"
    fi
    ((passed == $2)) || fail "$2 tests should pass"
}

python_failures='
TestEtcd3::test_member_list                    fails against etcd too: expects members named pifpaf
TestClient::test_user_pwd_auth                 fails against etcd too: mocks a module that is missing
TestEtcd3::test_snapshot                       by design: a snapshot is a backup, not a bbolt file
TestAlarms::test_create_alarm_all_members      by design: alarms are not raised by hand
TestAlarms::test_create_alarm_specific_member  by design: alarms are not raised by hand
TestAlarms::test_list_alarms                   by design: alarms are not raised by hand
TestAlarms::test_disarm_alarm                  by design: alarms are not raised by hand
'

judge_python() {
    start_store
    local endpoint=${etcd_urls[node2]}
    cp -r "$cache/suite/source" suite
    sed -i -E "s/etcd3\.client\((\)|timeout)/etcd3.client('127.0.0.1', ${endpoint##*:}, \1/" \
        suite/tests/test_etcd3.py
    # Two are left out: they stop whichever processes on the machine are named like etcd's members,
    # and fail against etcd too if there are none.
    PYTHON_ETCD_HTTP_URL=$endpoint timeout 900 env -C suite "$cache/suite/bin/python" -m pytest -rA \
        --tb=short --show-capture=no -k 'not test_get_key_serializable and not test_get_prefix_serializable' \
        tests >pytest.log 2>&1 || [[ $? == 1 ]]
    sed -nE 's/^PASSED [^:]*::([^ ]*).*/\1/p' pytest.log >passed
    sed -nE 's/^(FAILED|ERROR) [^:]*::([^ ]*).*/\2/p' pytest.log >failed
    verdict pytest.log 71 "$python_failures"
}

# The crate itself leaves out three more: two for etcd 3.7's RangeStream, and one that adds a member.
rust_failures='
test_auth                                          by design: no users or roles
test_auth_refresh_token                            by design: no users or roles
test_auth_refresh_token_once_for_concurrent_calls  by design: no users or roles
test_role                                          by design: no users or roles
test_user                                          by design: no users or roles
'

judge_rust() {
    start_store
    local crate=$cache/crate/source protoc=$cache/protoc/usr endpoint=${etcd_urls[node1]}
    sed -i -E "s/(const DEFAULT_TEST_ENDPOINT: &str = )\".*\"/\1\"${endpoint#http://}\"/" \
        "$crate/tests/testing.rs"
    local cargo=(
        env -C "$crate" RUSTC_WORKSPACE_WRAPPER= CARGO_PROFILE_DEV_DEBUG=0 CARGO_INCREMENTAL=0
        "PROTOC=$protoc/bin/protoc" "LD_LIBRARY_PATH=$(echo "$protoc"/lib/*-linux-*)"
        cargo test --locked --no-fail-fast --target-dir "$cache/crate/target"
        --test client --test namespace
    )
    timeout 1800 nice "${cargo[@]}" --no-run >build.log 2>&1
    # The other tests require a leader, so the test that transfers leadership runs last.
    timeout 300 "${cargo[@]}" -- --test-threads 1 --skip test_move_leader >cargo.log 2>&1 ||
        [[ $? == 101 ]]
    timeout 300 "${cargo[@]}" -- test_move_leader >>cargo.log 2>&1 || [[ $? == 101 ]]
    sed -nE 's/^test (.*) \.\.\. ok$/\1/p' cargo.log >passed
    sed -nE 's/^test (.*) \.\.\. FAILED$/\1/p' cargo.log >failed
    verdict cargo.log 21 "$rust_failures"
}
