# shellcheck shell=bash disable=SC2154
# Sourced by run.sh: installs each package into a folder of its name in $cache, without root.

cache=$(realpath -m "${JUDGES_CACHE:-$scratch/cache}/queue")

install_venv() {
    python3 -m venv .
    timeout 300 bin/pip install --quiet --disable-pip-version-check -r "$here/requirements.txt"
}

install_npm() {
    cp "$here"/package{,-lock}.json .
    timeout 300 npm ci --ignore-scripts --prefer-offline --no-audit --no-fund --loglevel=error
}

# A release of Debian has one version, and that is the pin. A fresh machine has no lists of
# packages, and only root could write the system's.
install_beanstalkd() {
    local apt=(timeout 300 apt-get -qq -o Acquire::Retries=3)
    if ! "${apt[@]}" download beanstalkd; then
        mkdir -p lists/partial
        apt+=(-o "Dir::State::Lists=$PWD/lists" -o "Dir::Cache=$PWD/lists")
        "${apt[@]}" update
        "${apt[@]}" download beanstalkd
    fi
    dpkg -x beanstalkd_*.deb .
}

# Only the repository has the tests, and they need the client of the same commit.
install_suite() {
    if [[ -n ${NATS_PY_SOURCE:-} ]]; then
        cp -r "$NATS_PY_SOURCE"/{nats,README.md,pyproject.toml} .
    else
        git init --quiet .
        timeout 300 git fetch --quiet --depth 1 https://github.com/nats-io/nats.py \
            06b677808029274b64e06af9eee7170d3b80a09b
        git checkout --quiet FETCH_HEAD -- nats README.md pyproject.toml
    fi
}

install_crate() {
    printf '%s\n' '[package]' 'name = "fetch"' 'edition = "2021"' '[lib]' 'path = "none.rs"' \
        '[dependencies]' 'async-nats = "=0.53.0"' >Cargo.toml
    local manifest
    manifest=$(timeout 600 cargo metadata --format-version 1 |
        grep -o '"manifest_path":"[^"]*/async-nats-0[^"]*' | cut -d '"' -f 4)
    rm Cargo.toml Cargo.lock
    cp -r "${manifest%/*}" source
    mkdir servers
    cp "$here/servers.rs" servers
    printf '%s\n' '[package]' 'name = "nats-server"' 'edition = "2021"' '[lib]' \
        'path = "servers.rs"' >servers/Cargo.toml
    # Benchmarks aren't built, and no test that runs needs OpenSSL. The crate's lock pins the rest.
    sed -i -e '/^\[dev-dependencies.criterion\]/,/^$/d' \
        -e '/^\[dev-dependencies.\(reqwest\|jsonschema\)\]/a default-features = false' \
        -e '/^\[dev-dependencies.reqwest\]/a features = ["json"]' \
        -e '$a [dev-dependencies.nats-server]\npath = "../servers"' source/Cargo.toml
    mkdir tests
    RUSTC_WORKSPACE_WRAPPER='' CARGO_PROFILE_DEV_DEBUG=0 CARGO_INCREMENTAL=0 timeout 1800 nice \
        cargo test --manifest-path source/Cargo.toml --target-dir target --no-run \
        --test={client_tests,jetstream_tests,kv_tests,object_store,service_tests} \
        --message-format json-render-diagnostics >built.json
    grep -o '"executable":"[^"]*' built.json | cut -d '"' -f 4 | xargs -d '\n' mv -t tests
    rm -rf target
}

# install_all PACKAGE...: installs side by side those that the cache lacks, or has from other pins.
install_all() {
    local package pins broken=()
    local -A installing=()
    pins=$(cat "$here"/{install.sh,requirements.txt,package-lock.json,servers.rs} | sha256sum)
    for package; do
        [[ $(cat "$cache/$package/pins" 2>/dev/null) != "$pins" ]] || continue
        rm -rf "${cache:?}/$package"
        mkdir -p "$cache/$package"
        (
            cd "$cache/$package" || exit
            "install_$package"
            echo "$pins" >pins
        ) >"$scratch/$package.log" 2>&1 &
        installing[$package]=$!
    done
    for package in "${!installing[@]}"; do
        wait "${installing[$package]}" && rm "$scratch/$package.log" || broken+=("$package")
    done
    ((${#broken[@]} == 0)) || fail "can't install ${broken[*]}"
}
