#!/usr/bin/env bash
# Prints the omissions that a check has reported, and fails unless each is allowed by name:
#
#   testkit/checks/review.sh OMISSIONS-FILE
#
# allowed.txt has the names that are allowed everywhere. ALLOWED_OMISSIONS adds names for one
# machine, with blanks between them.
set -euo pipefail
file=${1:?usage: testkit/checks/review.sh OMISSIONS-FILE}
allowed=" $(sed 's/#.*//' "$(dirname "$0")/allowed.txt") ${ALLOWED_OMISSIONS-} "
allowed=${allowed//$'\n'/ }
omissions=$(sort --unique <"$file")
[[ $omissions ]] || exit 0

status=0
while IFS= read -r line; do
    name=${line%%: *}
    if [[ $name && $allowed == *" $name "* ]]; then
        echo "omitted, as allowed: $line"
    else
        echo "OMITTED: $line; provide what is missing, or set ALLOWED_OMISSIONS=$name"
        status=1
    fi
done <<<"$omissions"
exit $status
