# shellcheck shell=bash disable=SC2154
# Sourced by run.sh: installs each package into a folder of its name in $cache, without root.

cache=$(realpath -m "${JUDGES_CACHE:-$scratch/cache}/kv")
declare -A conda=(
    [kubernetes]=kubernetes-server=1.34.3 [traefik]=traefik=3.7.1 [coredns]=coredns=1.8.4
)

# debian PACKAGE...: unpacks packages into the current folder. The Debian release pins their
# versions. Uses its own package lists, because a fresh machine has none and only root can update
# the system's.
debian() {
    local apt=(timeout 300 apt-get -qq -o Acquire::Retries=3)
    if ! "${apt[@]}" download "$@"; then
        mkdir -p lists/partial
        apt+=(-o "Dir::State::Lists=$PWD/lists" -o "Dir::Cache=$PWD/lists")
        "${apt[@]}" update
        "${apt[@]}" download "$@"
    fi
    for file in *.deb; do dpkg -x "$file" .; done
    rm -rf lists ./*.deb
}

venv() {
    python3 -m venv .
    timeout 600 bin/pip install --quiet --disable-pip-version-check --no-compile -r "$here/$1"
}

# install_one PACKAGE: installs it here.
install_one() {
    case $1 in
    etcdctl) debian etcd-client ;;
    venv) venv requirements.txt ;;
    suite)
        venv requirements-suite.txt
        # Only the source has the tests.
        timeout 300 bin/pip download --quiet --no-deps --no-binary etcd3 etcd3==0.12.0
        mkdir source
        tar -xf etcd3-*.tar.gz -C source --strip-components 1
        ;;
    npm)
        cp "$here"/package{,-lock}.json .
        timeout 300 npm ci --ignore-scripts --prefer-offline --no-audit --no-fund --loglevel=error
        ;;
    protoc)
        # The libraries' names have their version in them. The last has the standard .proto files.
        debian protobuf-compiler '?name(^libproto[bcfu]+[0-9])' '?name(^libabsl[0-9])' libprotobuf-dev
        ;;
    crate)
        printf '%s\n' '[package]' 'name = "fetch"' 'edition = "2021"' '[lib]' 'path = "none.rs"' \
            '[dependencies]' 'etcd-client = "=0.21.1"' >Cargo.toml
        timeout 600 cargo metadata --format-version 1 >metadata.json
        manifest=$(jq -er '.packages[] | select(.name == "etcd-client").manifest_path' metadata.json)
        rm Cargo.toml Cargo.lock metadata.json
        cp -r "${manifest%/*}" source
        ;;
    *)
        # These are Go programs, which need none of the packages that they name.
        timeout 600 micromamba create --quiet --yes --no-deps --root-prefix "$PWD/mamba" \
            --prefix "$PWD/env" --override-channels -c conda-forge "${conda[$1]}"
        rm -rf mamba
        ;;
    esac
}

# install_all PACKAGE...: installs, in parallel, the packages that are missing from the cache or
# were cached with other pinned versions.
install_all() {
    local package pins broken=()
    local -A installing=()
    pins=$(cat "$here"/{install.sh,requirements*.txt,package-lock.json} | sha256sum)
    for package; do
        [[ $(cat "$cache/$package/pins" 2>/dev/null) != "$pins" ]] || continue
        rm -rf "${cache:?}/$package"
        mkdir -p "$cache/$package"
        (
            cd "$cache/$package" || exit
            install_one "$package"
            echo "$pins" >pins
        ) >"$scratch/$package.log" 2>&1 &
        installing[$package]=$!
    done
    for package in "${!installing[@]}"; do
        if wait "${installing[$package]}"; then rm "$scratch/$package.log"; else broken+=("$package"); fi
    done
    ((${#broken[@]} == 0)) || fail "can't install ${broken[*]}"
}
