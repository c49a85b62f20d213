#!/usr/bin/env python3
"""Prints the slowest crates and tests, and writes all times to a table.

Times are by the clock, and so depend on what ran beside. They fail no check.
"""

import argparse
import json
import re
import sys
from pathlib import Path

Times = list[tuple[float, str]]


def crate_times(report: str) -> Times:
    _, found, rest = report.partition("const UNIT_DATA = ")
    if not found:
        sys.exit("no UNIT_DATA in Cargo's report: adapt times.py to this version of Cargo")
    units, _ = json.JSONDecoder().raw_decode(rest)
    return [(unit["duration"], f"{unit['name']} {unit['target'].strip()}") for unit in units]


def test_times(log: str) -> Times:
    times = []
    package = ""
    for line in log.splitlines():
        if line.startswith("tests of "):
            package = line.split()[-1]
        elif test := re.search(r"\btest (\S+) .* <([\d.]+)s>", line):
            times.append((float(test[2]), f"{package} {test[1]}"))
    if not times:
        sys.exit("no test's time is in the log: run the tests with .ci/run times")
    return times


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("report", type=Path, help="the page that `cargo --timings` has written")
    parser.add_argument("log", type=Path, help="the output of tests that ran under .ci/timed")
    parser.add_argument("table", type=Path, help="the file to write")
    arguments = parser.parse_args()
    crates = crate_times(arguments.report.read_text())
    tests = test_times(arguments.log.read_text(errors="replace"))
    with arguments.table.open("w") as table:
        for kind, times, shown in [("crate", crates, 20), ("test", tests, 30)]:
            times.sort(reverse=True)
            table.writelines(f"{kind}\t{seconds}\t{name}\n" for seconds, name in times)
            total = sum(seconds for seconds, _ in times)
            print(f"\nthe slowest of {len(times)} {kind}s, which took {total:.0f} s together:")
            for seconds, name in times[:shown]:
                print(f"{seconds:7.1f} s  {name}")
    print(f"all times are in {arguments.table}")


if __name__ == "__main__":
    main()
