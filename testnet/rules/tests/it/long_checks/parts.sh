# shellcheck shell=bash disable=SC2034,SC2154
# Takes the place of testnet/nightly/parts.sh. Time passes only when a check spends it. The
# variables A, B and C replace what the checks do.

parts=(mock)
slices=(mock/a mock/b)
rounds=(mock/{a,b,c}:4)

now() { cat clock; }

# spend MINUTES
spend() { echo $(($(now) + $1 * 60)) >clock.new && mv clock.new clock; }

hang() { spend "$1" && sleep 3600; }

build_tests() { eval "${BUILD-}"; }

part_mock() {
    check a eval "${A-spend 4}"
    check b eval "${B-spend 4}"
    check c eval "${C-spend 4}"
    full release true
}
