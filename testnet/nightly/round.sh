# shellcheck shell=bash disable=SC2154
# Sourced by nightly.sh: a round, which runs as many checks as fit a budget of time.

# For each check: the row of its last turn, how long it took when it last passed, and the seed with
# which it failed since. An ordinary failure or a cut doesn't use up the turn, so such a check comes
# again soon. Rows give the order, since clocks can be wrong.
declare -A last_turn=() last_seconds=() failed_seed=() was_cut=() estimate=()

read_record() {
    local row=0 name size outcome seconds seed
    [[ -f $record ]] || return 0
    while IFS=$'\t\r' read -r _ _ name size outcome seconds seed _; do
        [[ $seed =~ ^[0-9]+$ && ($size == round || $size-$outcome == full-ok) ]] || continue
        row=$((row + 1))
        was_cut[$name]=''
        case $outcome in
        ok | skipped) last_turn[$name]=$row failed_seed[$name]='' ;;
        timeout) last_turn[$name]=$row failed_seed[$name]=$seed ;;
        failed) failed_seed[$name]=$seed ;;
        cut) was_cut[$name]=1 ;;
        esac
        [[ $size-$outcome != round-ok || $seconds != +([0-9]) ]] || last_seconds[$name]=$seconds
    done <"$record"
}

# Reduces `names` to the checks that `rounds` lists, in its order, and notes their estimates.
keep_checks_of_rounds() {
    local entry name kept=() matches
    for entry in "${rounds[@]}"; do
        matches=0
        for name in "${names[@]}"; do
            # shellcheck disable=SC2053
            [[ $name == ${entry%:*} ]] || continue
            matches=$((matches + 1))
            [[ -z ${estimate[$name]-} ]] || continue
            estimate[$name]=$((${entry##*:} * 60))
            kept+=("$name")
        done
        ((matches)) || refuse "parts.sh lists $entry for rounds, but declares no such check"
    done
    names=("${kept[@]}")
}

oldest_first() {
    local name
    for name; do echo "${last_turn[$name]-0} $name"; done |
        sort --stable --numeric-sort --key 1,1 | cut -d' ' -f2
}

# not_covered WHY NAME...: adds a paragraph to the summary.
not_covered() {
    (($# == 1)) || summary+=("not covered, $1:" "$(fmt --width 100 <<<"    ${*:2}")")
}

# take_turn NAME END IS-FIRST: runs a check until its own limit, or the end of the round.
take_turn() {
    # Another seed would clear a failure without trying it.
    local seed=${given_seed:-${failed_seed[$1]:-$seed}}
    # The limit leaves time for a first build of what only this check needs.
    local limit=$(($(now) + 3 * ${estimate[$1]} + 20 * 60))
    if ((limit <= $2)); then
        attempt "$1" "$limit" timeout
    elif $3 && [[ ${was_cut[$1]-} ]]; then
        # Otherwise a hang would take all of every short round, and never fail.
        attempt "$1" "$2" timeout
    else
        attempt "$1" "$2" cut
    fi
}

run_round() {
    local end=$(($(now) + minutes * 60)) is_first=true name expected later=() long=() others=()
    echo "building the tests; see $logs/build.log"
    supervise "$logs/build.log" "$end" build_tests
    case $status in
    0) ;;
    late) summary+=("the build took the whole budget") ;;
    *) tail -n 60 "$logs/build.log"; echo "the build FAILED"; exit 1 ;;
    esac

    for name in "${chosen[@]}"; do
        expected=${last_seconds[$name]-${estimate[$name]}}
        if (($(now) + expected < end)); then
            take_turn "$name" "$end" "$is_first"
            is_first=false
        elif ((expected < minutes * 60)); then
            later+=("$name")
        else
            long+=("$name")
        fi
        if [[ ${failed_seed[$name]-} &&
            " ${passed[*]} ${skipped[*]} ${failed[*]} " != *" $name "* ]]; then
            summary+=("$name: FAILED in an earlier round")
            note_failure "$name" "${failed_seed[$name]}"
        fi
    done
    for name in $(scale=full short='' all_names); do
        [[ ${estimate[$name]-} ]] || others+=("$name")
    done
    not_covered "and next in turn" "${later[@]}"
    not_covered "since each needs over $minutes minutes" "${long[@]}"
    not_covered "since they run by name, once for each release" "${others[@]}"
}
