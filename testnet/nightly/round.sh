# shellcheck shell=bash disable=SC2154
# Sourced by nightly.sh: a round, which runs as many checks as fit a budget of time.

# For each check: when it last had its turn, how long it took when it last passed, and how it last
# ended. An ordinary failure or a cut doesn't use up the turn, so such a check comes again soon.
declare -A last_turn=() last_seconds=() last_outcome=() estimate=()

read_record() {
    local date name size outcome seconds
    [[ -f $record ]] || return 0
    while IFS=$'\t' read -r date _ name size outcome seconds _; do
        [[ $seconds =~ ^[0-9]+$ && ($size == round || $size-$outcome == full-ok) ]] || continue
        # A cut says nothing about an earlier failure.
        if [[ $outcome == cut && ${last_outcome[$name]-} == @(failed*|timeout) ]]; then
            outcome='failed, then cut'
        fi
        last_outcome[$name]=$outcome
        [[ $outcome != @(ok|skipped|timeout) ]] || last_turn[$name]=$date
        [[ $size-$outcome != round-ok ]] || last_seconds[$name]=$seconds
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
        LC_ALL=C sort --stable --key 1,1 | cut -d' ' -f2
}

# not_covered WHY NAME...: adds a paragraph to the summary.
not_covered() {
    (($# == 1)) || summary+=("not covered, $1:" "$(fmt --width 100 <<<"    ${*:2}")")
}

# take_turn NAME END IS-FIRST: runs a check until its own limit, or the end of the round.
take_turn() {
    # The limit leaves time for a first build of what only this check needs.
    local limit=$(($(now) + 3 * ${estimate[$1]} + 20 * 60))
    if ((limit <= $2)); then
        attempt "$1" "$limit" timeout
    elif $3 && [[ ${last_outcome[$1]-} == *cut ]]; then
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
        if [[ ${last_outcome[$name]-} == @(failed*|timeout) &&
            " ${passed[*]} ${skipped[*]} ${failed[*]} " != *" $name "* ]]; then
            summary+=("$name: FAILED in an earlier round, whose seed is in $record")
            failed+=("$name")
        fi
    done
    for name in $(scale=full short='' all_names); do
        [[ ${estimate[$name]-} ]] || others+=("$name")
    done
    not_covered "and next in turn" "${later[@]}"
    not_covered "since each needs over $minutes minutes" "${long[@]}"
    not_covered "since they run by name, once for each release" "${others[@]}"
}
