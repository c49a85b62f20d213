#!/usr/bin/env bash
# Installs the npm packages, uses the program, and checks that the launcher passes everything on.
# shellcheck source=deploy/tests/common.sh
source "$(dirname "$0")/common.sh"
need curl npm pgrep
package npm

platform=aether-node-linux-${arch/amd64/x64}
add() {
    npm install --global --offline --ignore-scripts --no-audit --no-fund --loglevel=error \
        --cache "$scratch/cache" --prefix "$scratch/prefix" "$@" >/dev/null
}
aether=$scratch/prefix/bin/aether
launcher_package=$(echo "$AETHER_PACKAGES"/aether-node-[0-9]*.tgz)
add "$launcher_package"
expect 1 "$platform is not installed" "$aether" --version
add "$launcher_package" "$AETHER_PACKAGES/$platform"-*.tgz

"$tests/use.sh" "$aether"

unset "${!AETHER_@}" "${!XDG_@}"
export HOME=$scratch
expect 2 "'no such command'" "$aether" "no such command"
expect 3 "no node runs" "$aether" status --data data

stop() { [[ -z ${launcher:-} ]] || kill "$launcher"; }
start_node() {
    "$aether" run --preset local --data data --api 127.0.0.1:0 >log 2>&1 &
    launcher=$!
    eventually "$aether" status --data data
    node=$(pgrep -P "$launcher")
}
expect_exit() {
    local status=0
    wait "$launcher" 2>/dev/null || status=$?
    unset launcher
    [[ $status == "$1" ]] || fail "the launcher ended with $status, not $1: $(cat log)"
    [[ ! -e /proc/$node ]] || { kill "$node"; fail "the node outlived the launcher"; }
}

for signal in TERM INT; do
    start_node
    kill -HUP "$launcher"
    eventually grep -q "SIGHUP: reread" log
    kill "-$signal" "$launcher"
    expect_exit 0
done

start_node
kill -KILL "$node"
expect_exit 137

# A launcher that takes itself to be on Windows finds aether.exe, and leaves Ctrl-C to the console.
install -D /dev/stdin "prefix/lib/node_modules/${platform/linux/win32}/bin/aether.exe" <<'SCRIPT'
#!/bin/sh
kill -INT $PPID
sleep 1
echo "stopped cleanly: $1"
exit 7
SCRIPT
echo 'Object.defineProperty(process, "platform", { value: "win32" });' >windows.cjs
expect 7 "stopped cleanly: two words" node --require ./windows.cjs "$aether" "two words"
echo "npm: ok"
