#!/usr/bin/env bash
# Compares jobs and pipelines on five nodes with other programs, and kills the nodes meanwhile.
#
#   run.sh [all] [JUDGE...]
#
#   results    word count, grep, an inverted index, a join, TPC-H 1 and 6, and mrjob's examples:
#              byte by byte as by sort, DuckDB and mrjob
#   tables     200 tables as people save them, or 10,000 with `all`: as by DuckDB, or a flag is named
#   kills      kill -9 in a job's phases: the same result, and nothing is left behind
#   pipelines  windows as by DuckDB
#   calendars  pipelines of an access log and CSV: days in a zone, percentiles and rollups as by DuckDB
#
# With `all`, the text and the table have 1 GB each, and every role is killed in every phase. That
# wants a release build, and 10 GB of disk.
#
# Needs Linux and Python 3.11 with venv, or exits with 77; `all` needs Debian. All traffic is on
# loopback, apart from what is installed. AETHER_BUILT names a folder with an `aether` that is built
# already, and JUDGES_CACHE one in which the judges and the text stay for the next run.
# shellcheck source-path=SCRIPTDIR
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../../../testnet/compat/common.sh"

size=()
if [[ ${1-} == all ]]; then size=(all) && shift; fi
(($#)) || set -- results tables kills pipelines calendars
for judge; do
    [[ $judge =~ ^(results|tables|kills|pipelines|calendars)$ ]] ||
        fail "no judge '$judge': choose from results, tables, kills, pipelines and calendars"
done
# mrjob imports distutils, which Python 3.12 has removed.
if ! python3.11 -c 'import ensurepip' 2>/dev/null; then
    "$root/testkit/checks/omit.sh" judges/jobs "Python 3.11 with venv is needed"
    exit 77
fi

AETHER=$("$root/testnet/built.sh" -p aether-node)/aether
cache=$(realpath -m "${JUDGES_CACHE:-$scratch}")
[[ -x $cache/jobs/bin/pip ]] || python3.11 -m venv "$cache/jobs"
"$cache/jobs/bin/pip" install --quiet --disable-pip-version-check --only-binary :all: \
    -r "$here/requirements.txt"
if [[ ${size[*]} && $* == *results* ]]; then "$here/text.sh" "$cache/text"; fi

isolate
export AETHER TEXT=$cache/text PATH=$cache/jobs/bin:$PATH LC_ALL=C PYTHONDONTWRITEBYTECODE=1
cd "$scratch"
peers=("$root"/testnet/{peers/duckdb,peers/pyspark,bench/src/works/{distance,pipelines}}/*.py)
ruff check --quiet --no-cache "$here" "${peers[@]}"
ruff format --check --quiet --no-cache --line-length 100 "$here" "${peers[@]}"
# The benchmarks' peers are too large to install here, so their libraries count as untyped.
mypy --strict --ignore-missing-imports --no-error-summary "${peers[@]}"

for judge; do
    began=$SECONDS
    cd "$(mktemp -d -p "$scratch")" || exit
    # The judge dies with this script, and its nodes with the judge.
    setpriv --pdeathsig TERM timeout 3600 python -u "$here/$judge.py" "${size[@]}" ||
        fail "repeat the failure with: $here/run.sh ${size[*]} $judge"
    echo "$judge: ok in $((SECONDS - began)) s"
done
