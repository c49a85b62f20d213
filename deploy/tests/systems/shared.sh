# shellcheck shell=bash disable=SC2154
# What the tests of the packages for Windows and macOS share. They run no program of those systems.
# A test sets `program` to the archive's program, and `label` to what its packages must say.

licence_files=(LICENSE-APACHE LICENSE-MIT THIRD-PARTY-LICENSES)

# Packages a debug program, unless the folder AETHER_PACKAGES has this system's packages.
package_for() {
    if [[ -z ${AETHER_PACKAGES:-} ]] || ! compgen -G "$AETHER_PACKAGES/*-$1-*" >/dev/null; then
        need cargo
        AETHER_PACKAGES=$scratch/packages
        "$root/deploy/build.sh" --system "$1" --profile dev --fast --out "$AETHER_PACKAGES" \
            tarball wheel npm >/dev/null
    fi
    (cd "$AETHER_PACKAGES" && sha256sum aether* | sort | diff - <(sort SHA256SUMS)) ||
        fail "SHA256SUMS doesn't match the packages"
}

# Fails unless a folder has these files and no others: has_only FOLDER FILE...
has_only() {
    diff <(find "$1" ! -type d -printf '%P\n' | sort) <(printf '%s\n' "${@:2}" | sort) ||
        fail "$1 has other files than expected"
}

is_labelled() {
    expect 0 "$label" cat "$1"
    expect 0 "aether testnet tour" cat "$1"
}

# check_licences FOLDER WORK-OF-ANOTHER-SYSTEM LINKED-WORK...
check_licences() {
    local list=$1/THIRD-PARTY-LICENSES work
    ! grep -q "^$2 [0-9]" "$list" || fail "$2 is not linked, but is listed"
    for work in tokio "${@:3}"; do
        grep -q "^${work}[ :].*\[[0-9]*\]$" "$list" || fail "no licence text for $work"
    done
}

# check_wheel PLATFORM UNSUITABLE-PLATFORM
check_wheel() {
    python3 -m venv venv || skip "Python's venv is needed"
    local install=(venv/bin/pip install --quiet --disable-pip-version-check --no-index
        --find-links "$AETHER_PACKAGES" --only-binary :all: --target wheel aether-node)
    expect 1 "No matching distribution" "${install[@]}" --platform "$2"
    "${install[@]}" --platform "$1"
    is_labelled wheel/*.dist-info/METADATA
    has_only wheel/*.dist-info/licenses "${licence_files[@]}"
    rm -r wheel/*.dist-info
    has_only wheel "bin/${program##*/}"
    is_the_program wheel/bin/*
}

is_the_program() {
    cmp "$program" "$1"
    [[ -x $1 ]] || fail "$1 is not executable"
}

# Offers npm every platform's package as the launcher's dependency, as a registry would, and checks
# the one that it takes: check_npm OS CPU
check_npm() {
    local wanted=aether-node-$1-$2 file package
    local install=(npm install --offline --ignore-scripts --no-audit --no-fund --loglevel=error
        --no-package-lock --cache "$scratch/cache" --os "$1")
    echo '{}' >package.json
    npm pkg set "dependencies.aether-node=file:$(echo "$AETHER_PACKAGES"/aether-node-[0-9]*.tgz)"
    for file in "$AETHER_PACKAGES"/aether-node-[a-z]*.tgz; do
        package=${file##*/}
        npm pkg set "overrides.${package%-*}=file:$file"
    done
    "${install[@]}" --cpu ia32 >/dev/null
    [[ ! -e node_modules/$wanted ]] || fail "npm installs $wanted for another processor"
    rm -r node_modules
    "${install[@]}" --cpu "$2" >/dev/null

    package=$(echo node_modules/aether-node-*)
    [[ $package == "node_modules/$wanted" ]] || fail "npm installed $package, not $wanted"
    has_only "$package" "bin/${program##*/}" package.json README.md "${licence_files[@]}"
    is_the_program "$package"/bin/*
    for file in "$package"/{package.json,README.md} node_modules/aether-node/README.md; do
        is_labelled "$file"
    done
    # On those systems npm would refuse a package that names a C library.
    ! grep -q '"libc"' "$package/package.json" || fail "$wanted asks for a C library of Linux"
}
