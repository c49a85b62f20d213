#!/usr/bin/env bash
# Takes the place of Cargo. The crate's source says how its tests end.
case "$* $(cat deep/toy/src/lib.rs)" in
    metadata*) echo "{\"target_directory\":\"$PWD/target\"}" ;;
    *--list*) echo "${LISTED-}" ;;
    *--no-run*invalid) exit 101 ;;
    *--no-run*) mkdir -p target/debug/{.fingerprint,build,deps} ;;
    *wrong) printf 'running 2 tests\ntest sums ... FAILED\n' && sleep 3600 ;;
    # This is the status of `timeout`, without the wait.
    *endless) echo 'running 2 tests' && exit 124 ;;
    *) echo "test result: ok. ${PASSED-2} passed" ;;
esac
