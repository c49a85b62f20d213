"""Computes a count and a mean by column, and prints the seconds that the query took.

peer-duckdb INPUT OUTPUT
"""

import sys
import time
from pathlib import Path

import duckdb

QUERY = "select carrier, count(*), avg(delay) from read_csv(?) group by carrier"


def main(source: str, target: str) -> None:
    database = duckdb.connect(config={"autoinstall_known_extensions": False})
    database.execute("set enable_progress_bar = false")
    start = time.monotonic()
    rows = database.execute(QUERY, [f"{source}/*.csv"]).fetchall()
    print(time.monotonic() - start)
    # Exact means round their halves up, where a float may be just below.
    lines = (f"{carrier}\t{count}\t{mean + 1e-11:.6f}\n" for carrier, count, mean in rows)
    Path(target, "part").write_text("".join(lines))


main(*sys.argv[1:])
