#!/usr/bin/env bash
# Lints deploy/ and tests the packages: run.sh [all | packages]
#
# Without `all` it runs what is quick, with a debug program. With `all` it compiles the portable
# program and debug programs for Windows and macOS, unless AETHER_PACKAGES has them, and runs every
# test. It installs the tools that come from PyPI and conda-forge. It exits with 77 if a test lacked
# its tools or rights, and none failed.
# With `packages` it only runs the quick tests, and neither installs nor lints.
#
# Not tested: Yarn and pnpm; installing the packages for ARM, whose program has run only under QEMU;
# running the packages for Windows and macOS, for which no optimized program has been built.
# shellcheck source=deploy/tests/common.sh
source "$(dirname "$0")/common.sh"
[[ $* == @(|all|packages) ]] || fail "usage: run.sh [all | packages]"
need python3

# The user who runs podman needs these tools too.
chmod 755 "$scratch"
linters=()
if [[ $* != packages ]]; then
    linters=(lint lint-containers)
    python3 -m venv venv
    venv/bin/pip install --quiet --disable-pip-version-check --no-compile -r "$tests/requirements.txt"
    PATH=$scratch/venv/bin:$scratch/conda/bin:$PATH:/usr/sbin
    from_conda=(actionlint=1.7.12 kubernetes-helm=4.2)
    (($# == 0)) || from_conda+=(docker-compose=5.5 kubernetes-{client,server}"=1.34" llvm-tools=21)
    if command -v micromamba >/dev/null; then
        micromamba create -q -y -p "$scratch/conda" -c conda-forge "${from_conda[@]}"
    fi
fi

parts=(tarball deb wheel npm chart)
if [[ $* != all ]]; then
    package "${parts[@]}"
    chosen=(program python npm)
else
    if [[ -z ${AETHER_PACKAGES:-} ]]; then
        export AETHER_PACKAGES=$scratch/packages
        if command -v buildah >/dev/null; then parts+=(image); fi
        "$root/deploy/build.sh" --arch "$arch" --out "$AETHER_PACKAGES" "${parts[@]}"
    fi
    tar -xzf "$AETHER_PACKAGES"/aether-*-linux-"$arch".tar.gz --strip-components 1
    export AETHER_BUILT=$scratch/bin
    chosen=("program portable" python npm windows macos lintian debian image compose chart pods cargo)
fi

failed=()
omitted=()
for test in "${linters[@]}" "${chosen[@]}"; do
    read -r script argument <<<"$test"
    "$tests/$script.sh" ${argument:+"$argument"} || case $? in
        77) omitted+=("$script") ;;
        *) failed+=("$script") ;;
    esac
done
((${#failed[@]} == 0)) || fail "failed: ${failed[*]}"
((${#omitted[@]} == 0)) || { echo "omitted: ${omitted[*]}" >&2; exit 77; }
