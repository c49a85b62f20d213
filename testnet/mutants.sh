#!/usr/bin/env bash
# Breaks a crate in many small ways, one at a time, and says which of them its tests catch.
#
#   testnet/mutants.sh CRATE [PATTERN]   CRATE is a package, such as aether-crdt; PATTERN (a glob
#                                        such as '*fork*') picks mutants by name
#
# The mutants of a crate stand in `mutants.txt` beside its manifest. Each is a paragraph:
#
#   = what is broken
#   src/file.rs
#   - a line as it stands, found exactly once
#   + the line that takes its place; none, and the line is gone
#
# Several lines of each kind are one block. Lines `! ARGUMENTS` before them all say which tests are
# run, and with what, such as `! --no-default-features --lib`: one line after the other, until a test
# fails. The work is done in a copy, which shares a target folder with the next run. Status: 0 all
# caught, 1 some survived, 2 it can't be told: some don't compile, or nothing could be run.
set -euo pipefail
cd "$(dirname "$0")/.."
root=$PWD

fail() { echo "mutants: $1" >&2; exit 2; }

crate=${1-}
pattern=${2-*}
[[ -n $crate ]] || fail "which crate? usage: testnet/mutants.sh CRATE [PATTERN]"
manifest=$(cargo pkgid --package "$crate" 2>/dev/null) || fail "there is no package $crate here"
manifest=${manifest#*file://}
folder=${manifest%%#*}
folder=${folder#"$root"/}
list=$folder/mutants.txt
[[ -f $list ]] || fail "$list isn't there: $crate has no list of mutants"

work=$(mktemp --directory)
trap 'rm -rf "$work"' EXIT
# All is touched: what a run that was ended left built of a mutant is older.
git ls-files -z --cached --others --exclude-standard | while IFS= read -r -d '' file; do
    # What is deleted and not committed is still listed.
    if [[ -f $file ]]; then printf '%s\0' "$file"; fi
done | tar --create --null --files-from - | tar --extract --touch --directory "$work"
export CARGO_TARGET_DIR=$root/target/mutants
export CARGO_INCREMENTAL=1 CARGO_PROFILE_DEV_DEBUG=0 PROPTEST_MAX_SHRINK_ITERS=0
# CI denies warnings, which many mutants cause.
unset RUSTC_WORKSPACE_WRAPPER
mapfile -t stages < <(sed -n 's/^! \?//p' "$list")
[[ ${#stages[@]} -gt 0 ]] || stages=("")
# A mutant may loop for ever, so tests get ten minutes, and a build an hour. The first test that fails
# closes the pipe, which ends the others.
run() {
    local limit=10m
    [[ $* != *--no-run ]] || limit=1h
    (cd "$work" && timeout "$limit" cargo test --locked --package "$crate" "$@") 2>&1 |
        sed '/^test .* FAILED$/q' >"$work/log"
}
# All tests, or those with something in their names. Status: 0 all pass, 1 some fail, 2 they don't
# compile or start.
suite() {
    local stage arguments
    for stage in "${stages[@]}"; do
        read -ra arguments <<<"$stage"
        run "${arguments[@]}" --no-run || return 2
        run "${arguments[@]}" -- "$@" && continue
        grep -q '^running [0-9]* test' "$work/log" && return 1
        return 2
    done
}
# Tests that are named like a file's module, such as log::proto::feed, and then like its feature, such as
# log or document: they catch most of its mutants, and soon.
near() {
    local feature
    feature=$(cut -d/ -f2 <<<"${1%.rs}")
    suite "$(cut -d/ -f2-4 --output-delimiter=:: <<<"${1%.rs}")" && suite "${feature%s}"
}

echo "$crate: its tests, as it stands"
suite || { tail -40 "$work/log" >&2; fail "they fail without a mutant"; }

name='' file='' old='' new='' caught=0
survived=() broken=()

try() {
    [[ -n $name ]] || return 0
    # shellcheck disable=SC2053
    [[ $name == $pattern ]] || { name=; return 0; }
    local path=$work/$folder/$file text changed
    [[ -f $path ]] || fail "$name: $folder/$file isn't there"
    [[ -n $old ]] || fail "$name: it says no line that it breaks"
    text=$(<"$path")
    changed=${text/"$old"/"$new"}
    [[ $changed != "$text" ]] || fail "$name: $folder/$file has no such line as $old"
    [[ ${text#*"$old"} != *"$old"* ]] || fail "$name: $folder/$file has that more than once: $old"
    printf '%s\n' "$changed" >"$path"
    local status=0
    { near "$file" && suite; } || status=$?
    case $status in
        0)
            survived+=("$name")
            printf 'SURVIVED  %s\n' "$name"
            ;;
        1)
            caught=$((caught + 1))
            printf 'caught    %-60s %s\n' "$name" "$(sed -n 's/^test \(.*\) \.\.\. FAILED$/\1/p' "$work/log")"
            ;;
        *)
            tail -20 "$work/log" >&2
            broken+=("$name")
            printf 'BROKEN    %s\n' "$name"
            ;;
    esac
    printf '%s\n' "$text" >"$path"
    name=
}

while IFS= read -r line || [[ -n $line ]]; do
    case $line in
        '= '*) try; name=${line#= } file='' old='' new='' ;;
        '- '* | -) line=${line#-}; line=${line# }; old+=${old:+$'\n'}$line ;;
        '+ '* | +) line=${line#+}; line=${line# }; new+=${new:+$'\n'}$line ;;
        '#'* | '!'* | '') ;;
        *) [[ -n $name && -z $file ]] || fail "$list: what is this line? $line"; file=$line ;;
    esac
done <"$list"
try

echo "$((caught + ${#survived[@]})) mutants, $caught caught"
[[ ${#broken[@]} -eq 0 ]] || fail "${#broken[@]} more don't compile"
[[ ${#survived[@]} -eq 0 ]] || exit 1
[[ $caught -gt 0 ]] || fail "no mutant's name is like $pattern"
