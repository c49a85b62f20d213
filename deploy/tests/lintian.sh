#!/usr/bin/env bash
# Checks the Debian package against Debian's policy.
# shellcheck source=deploy/tests/common.sh
source "$(dirname "$0")/common.sh"
need dpkg-deb lintian
package deb
lintian --allow-root --fail-on error,warning "$AETHER_PACKAGES"/aether_*.deb
echo "lintian: ok"
