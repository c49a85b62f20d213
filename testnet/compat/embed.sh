#!/usr/bin/env bash
# Runs the three programs in embed/, each as several processes, and checks their results.
#
#   testnet/compat/embed.sh FOLDER     where they were built, by packages.sh or git.sh
#
# Two of them have fixed loopback ports, so they get a network namespace where that is allowed.
# Needs iproute2.
built=$(realpath "${1:?usage: embed.sh FOLDER}") || exit
if [[ -z ${own_network-} ]] && unshare -rn ip link set lo up 2>/dev/null; then
    own_network=1 exec unshare -rn "$0" "$built"
fi
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
[[ -z ${own_network-} ]] || ip link set lo up
taken=$(ss -Hltn 'sport >= :4701 and sport <= :4714')
[[ -z $taken ]] || fail "ports 4701 to 4714 must be free: $taken"
cd "$scratch"
export TMPDIR=$scratch

# start NAME PROGRAM ARGUMENT...: starts a program whose input stays open for `enter`.
start() {
    mkfifo "$1.in"
    "$built/$2" "${@:3}" <>"$1.in" >"$1.log" 2>&1 &
}

# enter NAME LINE: types a line. Opening for reading too avoids blocking if the program has died.
enter() { echo "$2" 1<>"$1.in"; }

# expect NAME PATTERN: waits for a matching line of output.
expect() { eventually grep -qx "$2" "$1.log"; }

# answers NAME LINE PATTERN: types a line, and succeeds if any output so far matches.
answers() { enter "$1" "$2" && grep -qx "$3" "$1.log"; }

# Job N counts the primes below 20,000 N. Larger ones miss the program's deadline on a busy machine.
jobs_are_done() {
    timeout 120 "$built/jobs" post 2 >post.log &&
        grep -qx 'job 1: 2262 primes, by worker [123]' post.log &&
        grep -qx 'job 2: 4203 primes, by worker [123]' post.log
}

start ada guests ada
expect ada 'ticket .*'
start bob guests bob "$(sed -n 's/^ticket //p' ada.log)"
expect bob 'ticket .*'
enter ada 'add Grace 2'
expect bob '\* Grace: 2'
enter bob 'remove Grace'
expect ada "\* Grace doesn't come"
enter bob 'note bring cake'
eventually answers ada list 'bring cake'
stop_all
echo "guests: two processes share a map and a document"

for n in 1 2 3; do start "worker$n" jobs work "$n"; done
for n in 1 2 3; do expect "worker$n" "worker $n is .*"; done
eventually jobs_are_done
stop_all
echo "jobs: workers are found and return the right results"

for n in 1 2 3 4; do start "bidder$n" auction "auction$n" "$n"; done
for n in 1 2 3 4; do expect "bidder$n" 'auction .* is open'; done
best='Bid { who: "ada", amount: 7 }'
enter bidder1 'bid ada 7'
expect bidder1 'block [0-9]*: Ok(())'
enter bidder2 'bid bob 5'
expect bidder2 "block [0-9]*: Err($best)"
enter bidder3 'bid eve 0'
expect bidder3 'no bid: .*a bid is 1 at least.*'
for n in 1 2 3 4; do
    enter "bidder$n" best
    expect "bidder$n" "best Some($best)"
    expect "bidder$n" '\* block [0-9]*'
done
echo "auction: four validators agree on the best bid"
