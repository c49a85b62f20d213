# shellcheck shell=bash disable=SC2154
# The check `mixed` of run.sh. Each system's node has a data folder named after the system.

declare -A pids=() other=([windows]=linux [linux]=windows)

linux() { XDG_CONFIG_HOME=$scratch timeout 600 "$built/aether" "$@" </dev/null; }
on() { AETHER_PASSWORD=secret "$1" --data "$1" "${@:2}"; }

start() {
    local program=(env XDG_CONFIG_HOME="$scratch" "$built/aether")
    [[ $1 == linux ]] || program=(wine "$exe")
    "${program[@]}" --data "$1" run --preset local --mesh mixed --api 127.0.0.1:0 \
        </dev/null >>"$1.log" 2>&1 &
    pids[$1]=$!
    eventually on "$1" status
}

# Writes through a node until it is killed, and notes the keys that it has acknowledged.
write_until_killed() {
    local count=0
    while on "$1" map put notes log "$2-$count" "$count" 2>/dev/null; do
        echo "$2-$((count++))" >>acknowledged
    done
}

pay() { on "$1" ledger send coins "$payee" 1 --from "$1" --id "round-$2"; }

# Kills a node while it is written to, pays and fetches a blob. Then starts it, and repeats.
kill_round() {
    local system=$1 round=$2 blob work=()
    head -c 1000000 /dev/urandom >"file-$round"
    blob=$(on "${other[$system]}" blob add "file-$round" --pin "round-$round")
    blobs[round]=$blob
    write_until_killed "$system" "$round" &
    work+=($!)
    eventually grep -qx "$round-0" acknowledged
    pay "$system" "$round" >/dev/null 2>&1 &
    work+=($!)
    on "$system" blob get "$blob" "torn-$round" >/dev/null 2>&1 &
    work+=($!)
    sleep "0.$((RANDOM % 10))"
    kill -KILL "${pids[$system]}"
    wait "${pids[$system]}" "${work[0]}" 2>/dev/null || true
    start "$system"
    wait "${work[@]:1}" || true
    eventually pay "$system" "$round"
    eventually on "$system" blob get "$blob" "copy-$round"
    cmp "file-$round" "copy-$round"
}

has_all_keys() {
    on "$1" map scan notes log -o json | jq -r '.key' | sort >keys &&
        ! sort acknowledged | comm -23 - keys | grep .
}

has_everything() {
    local round
    eventually has_all_keys "$1"
    eventually prints "$kills" on "$1" ledger balance coins "$payee" "${@:2}"
    for round in "${!blobs[@]}"; do
        on "$1" blob cat "${blobs[round]}" | cmp - "file-$round"
    done
}

found() {
    local system funds=()
    for system in windows linux; do
        start "$system"
        funds+=(--fund "$(on "$system" ledger keys new "$system" -o json | jq -r .address)=1000000")
    done
    payee=$(on linux ledger keys new payee -o json | jq -r .address)
    on windows space create notes
    on linux space join "$(on windows space ticket notes)"
    on windows ledger join "$(on linux ledger create coins --validators 2 "${funds[@]}")"
}

# Where QUIC can't be opened, the log and the doctor must say so.
check_missing_transport() {
    [[ $(on windows status) != *quic-v1* ]] || return 0
    grep -q "can't open .*transport" windows.log || fail "the log doesn't say that QUIC is missing"
    [[ $(on windows doctor) == *"can't open /ip4/127.0.0.1/udp/"* ]] || fail "nor does the doctor"
}

check_mixed() {
    local system round payee blobs=() victims=(linux windows windows)
    found >/dev/null
    check_missing_transport
    for ((round = 1; round <= kills; round++)); do
        kill_round "${victims[round % 3]}" "$round"
    done
    for system in windows linux; do
        has_everything "$system"
        on "$system" backup create "$system.backup"
    done
    stop_all
    rm -r windows linux
    # Each runs alone, so that all it has is from the backup.
    for system in windows linux; do
        on "$system" backup restore "${other[$system]}.backup"
        start "$system"
        has_everything "$system" --local
        stop_all
    done
    echo "$kills kills: $(wc -l <acknowledged) writes, $kills payments and $kills blobs are on both"
}
