# shellcheck shell=bash disable=SC2154
# The part `deb` of build.sh.

# Debian requires an address, and the project has none: this domain is reserved, and takes no mail.
maintainer="The Aether developers <developers@aether.invalid>"

add_debian_documents() {
    local doc=$stage/usr/share/doc/aether
    add_licences "$doc"
    # Debian wants a package's own licences in `copyright`, and Apache's only by reference.
    cat "$deploy/debian/copyright" "$doc/LICENSE-MIT" >"$doc/copyright"
    rm "$doc"/LICENSE-*
    cp "$root/CHANGELOG.md" "$doc/NEWS"
    printf 'aether (%s) stable; urgency=medium\n\n  * %s\n\n -- %s  %s\n' "$version" \
        "NEWS.gz lists the changes." "$maintainer" "$(date -Rud "@$SOURCE_DATE_EPOCH")" \
        >"$doc/changelog"
    gzip -9n "$doc"/{changelog,NEWS,THIRD-PARTY-LICENSES} "$stage"/usr/share/man/man1/*
}

make_deb() {
    local from=$deploy/debian control=$stage/DEBIAN depends="libc6 (>= $glibc)" size
    add_program "$stage/usr"
    mv "$stage"/usr/share/zsh/{site-functions,vendor-completions}
    add_debian_documents
    install -D -m 644 "$from/aether.service" "$stage/lib/systemd/system/aether.service"
    install -D -m 644 "$from/config.toml" "$stage/etc/aether/config.toml"
    size=$(du -sk --apparent-size "$stage" | cut -f1)

    [[ $(readelf --dynamic "$program") != *libgcc_s* ]] || depends+=", libgcc-s1"
    mkdir "$control"
    sed "s/@VERSION@/$version/; s/@ARCH@/$arch/; s/@SIZE@/$size/; s/@DEPENDS@/$depends/
        s/@MAINTAINER@/$maintainer/" "$from/control" >"$control/control"
    install -m 755 "$from"/{postinst,prerm,postrm} "$control"
    echo /etc/aether/config.toml >"$control/conffiles"
    (cd "$stage" && find lib usr -type f -print0 | sort -z | xargs -0 md5sum) >"$control/md5sums"

    local compression=(-Zxz)
    ((level > 1)) || compression=(-Zgzip -z1)
    dpkg-deb --root-owner-group "${compression[@]}" --build "$stage" "$made" >/dev/null
}
