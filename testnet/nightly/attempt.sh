# shellcheck shell=bash disable=SC2034,SC2154
# Sourced by nightly.sh: runs one check, reviews what it has left out, and records its outcome.

now() { date +%s; }

# Ends the running command with all that it has started. Its traps get ten seconds.
stop_running() {
    local tick
    [[ $running ]] || return 0
    kill -TERM -- "-$running"
    for tick in {1..100}; do
        pgrep --pgroup "$running" --runstates D,R,S,T >/dev/null || break
        sleep 0.1
    done
    kill -KILL -- "-$running"
    wait "$running"
    running=''
} 2>/dev/null

# supervise LOG DEADLINE COMMAND...: runs a command in a process group of its own. Sets `status` to
# its status, or to `late` if the deadline has ended it. An empty deadline never comes.
supervise() {
    set -m
    "${@:3}" >"$1" 2>&1 </dev/null &
    running=$!
    set +m
    status=''
    while [[ $2 && ! $status ]] && kill -0 "$running" 2>/dev/null; do
        if (($(now) < $2)); then sleep 0.2; else status=late; fi
    done
    [[ $status ]] || { wait "$running"; status=$?; }
    stop_running
}

# check NAME [VARIABLE=VALUE...] COMMAND...: declares a check of the current part. Prints its name
# while none is wanted. If it is the wanted one, runs it and exits.
check() {
    [[ $wanted ]] || echo "$part/$1"
    [[ $wanted == "$part/$1" ]] || return 0
    shift
    echo "$*"
    while [[ $1 == *=* ]]; do export "${1?}" && shift; done
    "$@"
    exit
}

# enter NAME OMISSIONS-FILE: becomes a check.
enter() {
    local wanted=$1 part=${1%/*}
    export OMISSIONS_FILE=$2
    "part_$part"
    echo "the part $part no longer declares $wanted"
    exit 1
}

# add_to_record NAME OUTCOME SECONDS OMISSIONS-FILE
add_to_record() {
    local IFS=$'\t' row=(date commit check size outcome seconds seed omissions)
    local size=$scale
    [[ -s $record ]] || echo "${row[*]}" >"$record"
    # A torn last line must not swallow this one.
    [[ -z $(tail --bytes 1 "$record") ]] || echo >>"$record"
    if has_own_sizes; then size=custom; fi
    row=("$(date --utc --date "@$(now)" +%FT%TZ)" "$commit" "$1" "$size" "$2" "$3" "$seed"
        "$(cut -d: -f1 "$4" | sort --unique | paste -sd,)")
    echo "${row[*]}" >>"$record" || refuse "failed to write to $record"
}

# note_failure NAME SEED
note_failure() {
    failed+=("$1")
    repeats+=("$repeat --seed $2 $1")
}

# attempt NAME [DEADLINE OUTCOME]: runs a check. If the deadline ends it, it has that outcome.
attempt() {
    local name=$1 log=$logs/${1/\//-}.log omissions=$PWD/$logs/${1/\//-}.omissions
    local began seconds outcome review line
    began=$(now)
    : >"$omissions"
    supervise "$log" "${2-}" enter "$name" "$omissions"
    seconds=$(($(now) - began))
    case $status in
    0) outcome=ok ;;
    77) outcome=skipped ;;
    late) outcome=$3 ;;
    *) outcome=failed ;;
    esac
    # Cargo goes on after a test has failed, so the budget may end a check that has found a fault.
    if [[ $outcome == cut ]] && grep -qE '^test .* FAILED$' "$log"; then outcome=failed; fi
    if [[ $outcome == skipped && ! -s $omissions ]]; then
        OMISSIONS_FILE=$omissions testkit/checks/omit.sh "$name" "$(tail -n 1 "$log")" 2>/dev/null
    fi
    [[ -z ${OMISSIONS_FILE-} ]] || cat "$omissions" >>"$OMISSIONS_FILE"
    review=$(testkit/checks/review.sh "$omissions") || [[ $outcome == timeout ]] || outcome=failed
    add_to_record "$name" "$outcome" "$seconds" "$omissions"

    case $outcome in
    ok) line="ok in $seconds s" && passed+=("$name") ;;
    skipped) line=SKIPPED && skipped+=("$name") ;;
    cut) line="CUT OFF by the budget after $seconds s" ;;
    timeout) line="FAILED: timed out after $seconds s; see $log" ;;
    failed) line="FAILED after $seconds s; see $log" ;;
    esac
    if [[ $line == FAILED* ]]; then
        tail -n 60 "$log"
        note_failure "$name" "$seed"
    fi
    echo "$name: $line"
    summary+=("$name: $line")
    [[ -z $review ]] || summary+=("    ${review//$'\n'/$'\n'    }")
}
