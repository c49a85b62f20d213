"""Computes the workload's windows with bytewax, and prints the time and the results' digest."""

import json
import sys
import time
from datetime import UTC, datetime, timedelta
from typing import Any

from bytewax import operators
from bytewax.connectors.files import FileSource
from bytewax.dataflow import Dataflow
from bytewax.operators.windowing import EventClock, TumblingWindower, fold_window
from bytewax.testing import TestingSink, run_main

Event = dict[str, Any]
# The count, the sum and the maximum.
Totals = tuple[int, float, float]
EPOCH = datetime.fromtimestamp(0, UTC)


def parse(lines: list[str]) -> list[tuple[str, Event]]:
    return [(event["device"], event) for event in json.loads(f"[{','.join(lines)}]")]


def time_of(event: Event) -> datetime:
    return datetime.fromtimestamp(event["at"] / 1000, UTC)


def add(totals: Totals, event: Event) -> Totals:
    value = event["celsius"]
    return totals[0] + 1, totals[1] + value, max(totals[2], value)


def merge(one: Totals, other: Totals) -> Totals:
    return one[0] + other[0], one[1] + other[1], max(one[2], other[2])


flow = Dataflow("sensors")
lines = operators.input("read", flow, FileSource(sys.argv[1], batch_size=5000))
events = operators.flat_map_batch("parse", lines, parse)
# The system's time stands still, or a replay that is slower than its events would make them late.
clock = EventClock(time_of, timedelta(seconds=10), lambda: EPOCH, lambda _: None)
windower = TumblingWindower(timedelta(seconds=1), EPOCH)
windows = fold_window("fold", events, clock, windower, lambda: (0, 0, 0), add, merge, ordered=False)
results: list[tuple[str, tuple[int, Totals]]] = []
operators.output("collect", windows.down, TestingSink(results))

began = time.monotonic()
run_main(flow)
digest = {
    "events": sum(totals[0] for _, (_, totals) in results),
    "windows": len(results),
    "maxima": sum(round(totals[2] * 100) for _, (_, totals) in results),
}
print(json.dumps({"seconds": time.monotonic() - began, "digest": digest}))
