#!/usr/bin/env bash
# Runs unmodified etcd clients ("judges") against a store of three nodes.
#
#   run.sh            the quick judges
#   run.sh all        also the clients' own test suites, which take minutes
#   run.sh JUDGE...   some of them
#
# Needs Debian with curl, jq and openssl, Python 3.11 or later with venv, npm, and cargo. The judges
# from conda-forge are omitted without micromamba. Exits with 0 on success, and with 77 if a
# prerequisite is missing. All traffic is on loopback, except for installation.
#
# AETHER_BUILT names a folder with an `aether` that is built already. JUDGES_CACHE names a folder,
# outside any cargo workspace, in which the judges stay installed for the next run.
# shellcheck source-path=SCRIPTDIR
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../../../testnet/compat/common.sh"
source "$here/install.sh"
source "$here/nodes.sh"
source "$here/etcdctl.sh"
source "$here/libraries.sh"
source "$here/services.sh"

# Each of these has a function judge_NAME, and gets a new store.
quick=(etcdctl tls npm)
slow=(python rust)
# These share a store, and keep running while its members die and are replaced.
services=(watch patroni kubernetes traefik coredns)
declare -A needs=(
    [etcdctl]='' [tls]='' [watch]='' [npm]=npm [python]=suite [rust]='protoc crate'
    [patroni]=venv [kubernetes]=kubernetes [traefik]=traefik [coredns]='coredns venv'
)

case $* in
'') set -- "${quick[@]}" "${services[@]}" ;;
all) set -- "${quick[@]}" "${services[@]}" "${slow[@]}" ;;
esac

missing() {
    "$root/testkit/checks/omit.sh" judges/kv "$1 is needed"
    exit 77
}

alone=() together=()
declare -A packages=([etcdctl]=1)
for judge; do
    [[ -n $judge && -v needs[$judge] ]] ||
        fail "unknown judge '$judge': choose from ${quick[*]} ${services[*]} ${slow[*]}, or all"
    if [[ -v conda[$judge] ]] && ! command -v micromamba >/dev/null; then
        "$root/testkit/checks/omit.sh" "kv/$judge" "micromamba is needed"
        continue
    fi
    for package in ${needs[$judge]}; do packages[$package]=1; done
    if [[ " ${services[*]} " == *" $judge "* ]]; then together+=("$judge"); else alone+=("$judge"); fi
done
((${#alone[@]} + ${#together[@]})) || missing micromamba
for tool in apt-get curl jq openssl ${packages[npm]:+npm} ${packages[crate]:+cargo}; do
    command -v "$tool" >/dev/null || missing "$tool"
done
python3 -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null ||
    missing "Python 3.11 with venv"

aether=$("$root/testnet/built.sh" -p aether-node)/aether
began=$SECONDS
install_all "${!packages[@]}"
echo "installed in $((SECONDS - began)) s"

export CARGO_HOME=${CARGO_HOME:-$HOME/.cargo} RUSTUP_HOME=${RUSTUP_HOME:-$HOME/.rustup}
isolate
unset "${!ETCD@}" "${!PATRONI@}"
export no_proxy=127.0.0.1${no_proxy:+,$no_proxy} PATH=$cache/etcdctl/usr/bin:$PATH

# hear NAME COMMAND...: runs a judge in a folder of its own. Its failure doesn't end the script.
failed=()
hear() {
    local began=$SECONDS status outer=$scratch
    local scratch
    scratch=$(mktemp -d -p "$outer")
    # As a condition, the subshell would ignore errors.
    set +e
    (
        set -eE
        trap stop_all EXIT
        trap '((BASH_SUBSHELL > 1)) || fail "${BASH_SOURCE[0]##*/}:$LINENO failed: $BASH_COMMAND"' ERR
        cd "$scratch"
        "${@:2}"
        all_running
    )
    status=$?
    set -e
    if ((status == 0)); then
        echo "$1: ok in $((SECONDS - began)) s"
    else
        echo "$1: FAILED after $((SECONDS - began)) s"
        failed+=("$1")
    fi
}

for judge in "${alone[@]}"; do hear "$judge" "judge_$judge"; done
((${#together[@]} == 0)) || hear "${together[*]}" judge_services "${together[@]}"
if ((${#failed[@]})); then
    echo "judges failed: ${failed[*]}" >&2
    exit 1
fi
echo "judges ok"
