#!/usr/bin/env bash
# Has the last release's `aether app new` write its apps, with its own client, and runs them in
# browsers on today's nodes. Needs what apps/web/tests/run.sh needs.
#
# AETHER_OLD names the release's `aether`; without it that is built from the git history.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
need_old "$last_release"
creator=$(realpath "$AETHER_OLD")
unset AETHER_OLD
APP_CREATOR=$creator "$root/apps/web/tests/run.sh" --test-name-pattern 'two browsers share' \
    tests/new-app.test.mjs
