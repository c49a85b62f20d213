# shellcheck shell=bash disable=SC2154
# The check `programs` of run.sh.

# refused TEXT ARGUMENT...: the command must fail, and say this.
refused() {
    ! windows "${@:2}" >refused.log 2>&1 || fail "not refused: ${*:2}"
    grep -qF "$1" refused.log || fail "the refusal doesn't say: $1"
}

runs() { ! none_runs "$1"; }

# kills_descendants ARGUMENT...: kills a command once it has started linger.cmd.
kills_descendants() {
    wine "$exe" "$@" </dev/null >parent.log 2>&1 &
    eventually runs ping.exe
    stop_all
    eventually none_runs ping.exe
}

check_jobs() {
    local job=(job run fruit.txt --here)
    printf 'red apple\nred cherry\ngreen apple\nred apple\n' >fruit.txt
    printf '@echo %%SystemRoot%%\r\n' >root.cmd
    prints $'red apple\t2' windows "${job[@]}" --map "find 'red ' | find apple" --fold count
    prints 'C:\windows' windows "${job[@]}" --with root.cmd --map ./root
    prints $'green apple\t1' windows job run 'FRU*.txt' --here --grep green --fold count
    refused 'reserves the name' "${job[@]}" --fold count --out NUL
    refused 'write / between folders' job run --on 'logs\*.gz' --fold count
    refused 'status 3' "${job[@]}" --with root.cmd --map 'cmd /c exit 3 | ./root'
    refused 'there is no shell' "${job[@]}" --map 'find red > out'
    refused 'program missing not found' "${job[@]}" --map 'missing | find red'
    kills_descendants "${job[@]}" --with linger.cmd --map ./linger
}

check_programs() {
    local node=(--data 'my net/node1') testnet=(testnet --dir 'my net')
    printf '@ping.exe -n 600 127.0.0.1\r\n' >linger.cmd
    check_jobs

    ! windows testnet --help | grep XDG || fail "the help names folders that Windows lacks"
    # The pipe must close, although the testnet stays up.
    windows "${testnet[@]}" up --nodes 1 --port 0 --detach | timeout 300 cat >up.log
    runs aether.exe || fail "the testnet's processes aren't seen"
    grep -q Invoke-Expression up.log || fail "the advice isn't for PowerShell"
    wine "$exe" "${node[@]}" queue work fruit -- find apple </dev/null >worker.log 2>&1 &
    windows "${node[@]}" queue push fruit $'pear\napple\n' --wait 60s >result.log
    prints apple tr -d '\r' <result.log
    windows "${node[@]}" queue push slow task >/dev/null
    kills_descendants "${node[@]}" queue work slow -- ./linger

    windows "${testnet[@]}" pause 1 >/dev/null
    ! timeout 5 wine "$exe" "${node[@]}" status >/dev/null 2>&1 || fail "a paused node answers"
    # A paused node can't notice by itself that its supervisor is gone.
    pkill -KILL -f "${scratch##*/}.*testnet supervise"
    eventually none_runs aether.exe
    windows "${testnet[@]}" reset
}
