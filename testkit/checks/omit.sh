#!/usr/bin/env bash
# Reports that a check leaves something out: testkit/checks/omit.sh NAME REASON
#
# This is `omit` of src/lib.rs for scripts. A script that can check nothing at all then exits with 77.
set -euo pipefail
(($# == 2)) || { echo "usage: testkit/checks/omit.sh NAME REASON" >&2; exit 2; }
line="$1: ${2//$'\n'/ }"
echo "omitted $line" >&2
[[ -z ${OMISSIONS_FILE-} ]] || echo "$line" >>"$OMISSIONS_FILE"
