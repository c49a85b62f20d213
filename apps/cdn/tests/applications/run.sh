#!/usr/bin/env bash
# Uses real web applications bare, behind an edge by HTTP/1.1, behind one by HTTPS with HTTP/2, and
# behind three edges of one site, under a host name.
# Each action must end alike in all four ways.
#
#   run.sh            the quick applications
#   run.sh all        all that have a file in actions/
#   run.sh NAME...    some of them
#
# Needs Node.js 20 or later with npm, Python 3.11 or later with venv, chromium, curl, openssl and
# cargo; some applications need more, which it then names. Exits with 0 if all is as it should be,
# 77 if something that it needs is missing. All traffic is on loopback, apart from what is
# installed.
#
# AETHER_BUILT names a folder with an `aether` that is built already. APPLICATIONS_CACHE names a
# folder in which what comes from PyPI and conda-forge stays installed for the next run.
# APPLICATIONS_WAYS=bare,edge,https,three chooses among the ways.
#
# `all` also needs micromamba, git, and these packages of Debian: nginx-light ffmpeg php-cli php-fpm
# dokuwiki wordpress wordpress-theme-twentytwentythree mariadb-server-core mariadb-client-core
# shellcheck source-path=SCRIPTDIR
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../../../testnet/compat/common.sh"
cache=$(realpath -m "${APPLICATIONS_CACHE:-$scratch/cache}")
PATH=$PATH:/usr/sbin

case $* in
'') set -- django express fastapi grpc ;;
all)
    set -- "$here"/actions/*.mjs
    set -- "${@##*/}"
    set -- "${@%.mjs}"
    ;;
esac

missing() {
    "$root/testkit/checks/omit.sh" judges/applications "$* needed"
    exit 77
}

# A release of Debian has one version of each package, and that is the pin.
debian() {
    local package
    for package; do
        [[ $(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null) == installed ]] ||
            missing "Debian's $* are"
    done
}

tools=(npm chromium curl openssl)
requirements=(-r "$here/requirements.txt")
for name; do
    [[ -f $here/actions/$name.mjs ]] || fail "no application '$name': see $here/actions"
    case $name in
    dokuwiki) debian dokuwiki php-cli ;;
    wordpress) debian wordpress{,-theme-twentytwentythree} php-cli mariadb-{server,client}-core ;;
    film) tools+=(ffmpeg nginx) ;;
    gitea) tools+=(git micromamba) ;;
    nginx) tools+=(nginx) ;;
    jupyter | radicale | streamlit) requirements+=(-r "$here/requirements-more.txt") ;;
    silence) ulimit -n 12000 || missing "12,000 open files are" ;;
    esac
done
for tool in "${tools[@]}"; do command -v "$tool" >/dev/null || missing "$tool is"; done
python3 -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null ||
    missing "Python 3.11 with venv is"

aether=$("$root/testnet/built.sh" -p aether-node)/aether
cd "$here"
began=$SECONDS
timeout 300 npm ci --ignore-scripts --prefer-offline --no-audit --no-fund --loglevel=error \
    >/dev/null &
npm=$!
[[ -d $cache/venv ]] || python3 -m venv "$cache/venv"
timeout 900 "$cache/venv/bin/pip" install --quiet --disable-pip-version-check --no-compile \
    "${requirements[@]}"
if [[ " $* " == *" gitea "* && ! -x $cache/gitea/bin/gitea ]]; then
    timeout 600 micromamba create --quiet --yes --no-deps --root-prefix "$cache/mamba" \
        --prefix "$cache/gitea" --override-channels -c conda-forge gitea=1.25.5
fi
wait "$npm"
echo "installed in $((SECONDS - began)) s"
PATH=$cache/venv/bin:$cache/gitea/bin:$here/node_modules/.bin:$PATH

ruff check --quiet --no-cache servers
ruff format --check --quiet --no-cache servers
prettier --check --log-level warn ./*.mjs {actions,servers}/*.mjs

isolate
unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
export PYTHONPYCACHEPREFIX=$cache/bytecode
node check.mjs "$aether" "$scratch" "$@"
