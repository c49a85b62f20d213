# shellcheck shell=bash disable=SC2154
# The part `npm` of build.sh: a package with the program for each platform, and one with the
# launcher, which is the same for all.

make_npm() {
    local npm_cpu=${arch/amd64/x64} os text values
    local package=$stage/platform/package launcher=$stage/launcher/package
    case $system in
        linux) os=linux text="Linux on $npm_cpu, with glibc $glibc or later" ;;
        macos) os=darwin text="macOS $(macos_of "$program") or later on arm64: linked, never run" ;;
        windows) os=win32 text="Windows on x64: tested under Wine" ;;
    esac
    [[ $system == linux ]] || text+=". \`aether testnet tour\` checks it in a minute"
    values="s/@VERSION@/$version/; s/@OS@/$os/; s/@CPU@/$npm_cpu/; s/@FOR@/$text/"
    [[ $system == linux ]] || values+='; /"libc"/d'

    install -D -m 755 "$program" "$package/bin/aether$exe"
    add_licences "$package"
    add_readme "$package"
    sed "$values" "$deploy/npm/platform.json" >"$package/package.json"
    pack "$package" "$made/aether-node-$os-$npm_cpu-$version.tgz"

    install -D -m 755 "$deploy/npm/aether.js" "$launcher/aether.js"
    install -m 644 "$root"/LICENSE-{APACHE,MIT} "$deploy/npm/README.md" "$launcher"
    sed "$values" "$deploy/npm/package.json" >"$launcher/package.json"
    pack "$launcher" "$made/aether-node-$version.tgz"
}
