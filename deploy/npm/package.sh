# shellcheck shell=bash disable=SC2154
# The part `npm` of build.sh: a package with the program for each platform, and one with the
# launcher, which is the same for all.

make_npm() {
    local cpu=${arch/amd64/x64} platform=$stage/platform/package launcher=$stage/launcher/package
    local values="s/@VERSION@/$version/; s/@CPU@/$cpu/; s/@GLIBC@/$glibc/"

    install -D -m 755 "$program" "$platform/bin/aether"
    add_licences "$platform"
    sed "$values" "$deploy/npm/platform.json" >"$platform/package.json"
    pack "$platform" "$made/aether-node-linux-$cpu-$version.tgz"

    install -D -m 755 "$deploy/npm/aether.js" "$launcher/aether.js"
    install -m 644 "$root"/LICENSE-{APACHE,MIT} "$launcher"
    sed "$values" "$deploy/npm/package.json" >"$launcher/package.json"
    pack "$launcher" "$made/aether-node-$version.tgz"
}
