#!/usr/bin/env bash
# Has unchanged clients of NATS, Faktory and beanstalkd use three nodes.
#
#   run.sh            the quick judges
#   run.sh all        also the clients' own test suites, which take half an hour on an idle machine
#   run.sh JUDGE...   some of them
#
#   core      NATS without a broker: answers as by nats-server, services, TLS
#   recorded  JetStream and beanstalkd: answers as by their own servers
#   use       everyday use by five clients
#   crash     steady work while each node in turn is killed
#   python    the suite of nats-py; known.txt has the tests that fail, and why
#   rust      that of async-nats
#
# Needs Debian with openssl, Python 3.11 or later with venv, npm, and cargo; the suites also git, ip
# and unshare with user namespaces. Exits with 0 if all is as it should be, 77 if something that it
# needs is missing. All traffic is on loopback, apart from what is installed.
#
# AETHER_BUILT names a folder with an `aether` that is built already. JUDGES_CACHE names a folder,
# outside any cargo workspace, in which the judges stay installed for the next run. NATS_PY_SOURCE
# names a checkout of nats.py at the commit in install.sh, which is otherwise fetched.
# shellcheck source-path=SCRIPTDIR
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../../../testnet/compat/common.sh"
source "$here/install.sh"
source "$here/suites.sh"

declare -A needs=(
    [core]='' [recorded]=beanstalkd [use]=npm [crash]=npm [python]=suite [rust]=crate
)
case $* in
'') set -- core recorded use crash ;;
all) set -- core recorded use crash python rust ;;
esac

missing() {
    "$root/testkit/checks/omit.sh" judges/queue "$1 is needed"
    exit 77
}

declare -A packages=([venv]=1)
for judge; do
    [[ -n $judge && -v needs[$judge] ]] || fail "no judge '$judge': choose from ${!needs[*]}"
    for package in ${needs[$judge]}; do packages[$package]=1; done
done
for tool in openssl ${packages[beanstalkd]:+apt-get} ${packages[npm]:+npm} \
    ${packages[suite]:+git} ${packages[crate]:+cargo}; do
    command -v "$tool" >/dev/null || missing "$tool"
done
python3 -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null ||
    missing "Python 3.11 with venv"
PATH=$PATH:/usr/sbin
if [[ -v packages[suite] || -v packages[crate] ]]; then
    unshare --map-root-user --net ip link set lo up || missing "ip in a user namespace"
fi

JUDGED=$("$root/testnet/built.sh" -p aether-node)/aether
began=$SECONDS
install_all "${!packages[@]}"
echo "installed in $((SECONDS - began)) s"

isolate
export JUDGED NODE_PATH=$cache/npm/node_modules PYTHONPYCACHEPREFIX=$scratch/bytecode
PATH=$cache/venv/bin:$cache/beanstalkd/usr/bin:$PATH
(cd "$here" && ruff check --quiet --no-cache && ruff format --check --quiet --no-cache)

judge_core() {
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=server \
        -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out certificate.pem 2>/dev/null
    timeout 300 python "$here/judge.py" "$JUDGED" || fail "the core NATS checks failed"
}

# Each judge has a folder and nodes of its own. Its failure doesn't end the script.
failed=()
for judge; do
    began=$SECONDS
    (
        scratch=$(mktemp -d -p "$scratch")
        cd "$scratch"
        case $judge in
        core | python | rust) "judge_$judge" ;;
        *) timeout 300 python "$here/broker.py" "$judge" || fail "the broker has failed" ;;
        esac
    ) &
    if wait $!; then outcome=ok; else outcome=FAILED && failed+=("$judge"); fi
    echo "$judge: $outcome in $((SECONDS - began)) s"
done
if ((${#failed[@]})); then
    echo "judges failed: ${failed[*]}" >&2
    exit 1
fi
echo "judges ok"
