"""Tumbling, sliding and session windows equal DuckDB's, while members are killed.

nats-py publishes the events and reads the results. With `all`, there are 100,000 events a second
for a minute, all three pipelines read them, and each member is killed twice.
"""

import asyncio
import json
import os
import subprocess
import sys
import time
from collections import Counter
from contextlib import suppress
from decimal import ROUND_HALF_UP, Decimal
from itertools import cycle, islice
from pathlib import Path

import nats
from nodes import IS_ALL, Node, free_ports, shell, until

RATE, SECONDS, BATCH, KILLS = (100_000, 60, 5000, 6) if IS_ALL else (6000, 2, 200, 1)
EVENTS = RATE * SECONDS
SITES = 6
# In event time there is one event a second, from 2013 on.
START = 1_356_998_400
LENGTH = 86_400 if IS_ALL else 3600
GAP = 100
DELAY = 600
SHAPES = {
    "tumbling": f"--window {LENGTH}s --parts 3",
    "sliding": f"--window {3 * LENGTH}s --every {LENGTH}s",
    "session": f"--session {GAP}s",
}
COMMON = f"""--from sensors.* --time at --by device --value celsius --fold sum,min,max,mean
    --delay {DELAY}s --idle 1h"""

# Events are up to a minute out of order. Some are days late, from the year 2100, without a value,
# or cut off. None is nearly late, since each part has its own watermark.
GENERATE = f"""
    create table lines as select n, left(json_object(
        'at', strftime(make_timestamp(1000000 * ({START} + n - (hash(n, 1) % 60)::bigint + case
            when n % 997 = 0 and n > {SITES * BATCH} then -300000
            when n % 1999 = 1 then 2750000000 else 0 end)), '%xT%XZ'),
        'device', 'sensor-' || n // {BATCH} % {SITES} || '-' || hash(n::text) % 16,
        'celsius', if(n % 101 = 0, null, ((hash(n, 3) % 9000)::int - 3000) / 100),
        'battery', 87, 'ok', true
    )::text, if(n % 1499 = 2, 40, 999)) as line from range({EVENTS}) as numbers(n);
    copy (select line from lines order by n) to 'events.jsonl' (format csv, header 0, quote '');
"""
CLASSIFY = f"""
    create table events as with parsed as (
        select n, epoch(try(line ->> 'at')::timestamp)::bigint as t,
            try(line ->> 'device') as device, try(line ->> 'celsius')::decimal(9, 2) as celsius
        from lines)
    select *, case
        when t is null then 'unreadable'
        when t > {time.time()} then 'future'
        when t < max(if(t < {time.time()}, t, 0)) over (order by n) - {DELAY} then 'late'
        else 'counted' end as fate
    from parsed;
    create view counted as from events where fate = 'counted';
    create view tumbling as select *, t - t % {LENGTH} as a, a + {LENGTH} as z from counted;
    create view sliding as select *, t - t % {LENGTH} - k * {LENGTH} as a, a + 3 * {LENGTH} as z
        from counted, range(3) as steps(k);
    create view session as with pauses as (
        select *, t - lag(t, 1, 0) over (partition by device order by t) as pause from counted
    ), starts as (
        select *, max(if(pause >= {GAP}, t, 0)) over (partition by device order by t) as a
        from pauses)
    select *, max(t) over (partition by device, a) + {GAP} as z from starts;
"""
WINDOWS = """
    select strftime(make_timestamp(a * 1000000), '%xT%XZ') as start,
        strftime(make_timestamp(z * 1000000), '%xT%XZ') as "end", device, count(*) as count,
        sum(celsius) as sum, min(celsius) as min, max(celsius) as max, count(celsius) as numbers
    from {} group by a, z, device
"""


def duckdb(sql):
    command = ["duckdb", "-jsonlines", "events.db", f"set autoinstall_known_extensions = 0; {sql}"]
    lines = subprocess.check_output(command).splitlines()
    return [json.loads(line, parse_float=Decimal) for line in lines if line]


def expected_windows(name):
    for row in duckdb(WINDOWS.format(name)):
        row["mean"] = None
        if numbers := row.pop("numbers"):
            row |= {fold: Decimal(row[fold]) for fold in ("sum", "min", "max")}
            row["mean"] = (row["sum"] / numbers).quantize(Decimal("1e-6"), ROUND_HALF_UP)
        yield tuple(row.items())


class Member(Node):
    def __init__(self, name, ports):
        super().__init__(name, next(ports))
        self.nats = f"127.0.0.1:{next(ports)}"

    def command(self, *arguments):
        listener = ["--nats", self.nats] if arguments[0] == "run" else []
        return super().command(*arguments, *listener)

    async def connect(self):
        async def ignore(_error):
            pass

        connecting = nats.connect(f"nats://{self.nats}", allow_reconnect=False, error_cb=ignore)
        return await asyncio.wait_for(connecting, 1)


def until_spread(members):
    def runners():
        return {part["node"] for part in members[0].get("pipelines/tumbling")["parts"]}

    until("a part on each member", lambda: runners() == {member.peer for member in members})
    until("three voters", lambda: members[0].get("replication")[0]["spare"] == 1)


def start(members):
    first = members[0]
    Path("node.toml").write_text(f"""
        preset = "local"
        mesh = "judges-{os.getpid()}"
        api.listen = "127.0.0.1:0"
        network.mdns = false
        network.seeds = {[member.address for member in members]}
        jobs.allow_jobs = ["{first.run("job", "key").stdout.strip()}"]
        jobs.lease = "{3 if IS_ALL else 1}s"
    """)
    for member in members:
        member.start()
    for member in members:
        member.peer = until("a node to start", lambda node=member: node.get("status"))["peer"]
    first.run("queue", "create", "--members", "3")
    for member in members[1:]:
        member.run("queue", "join", first.run("queue", "ticket").stdout.strip())
    for name, shape in SHAPES.items():
        first.run("pipeline", "create", name, *shape.split(), *COMMON.split())
    until_spread(members)


def kill_in_turn(members):
    """Each victim runs a part when it dies. The first is also the leader and the listener."""
    began = time.monotonic()
    for turn, member in zip(range(KILLS), cycle(members), strict=False):
        time.sleep(max(0, began + (turn + 0.4) * SECONDS / KILLS - time.monotonic()))
        until_spread(members)
        member.kill()
        print(f"killed {member.data.name} after {time.monotonic() - began:.1f} s")
        time.sleep(2 if IS_ALL else 0)
        member.start()


def messages():
    with open("events.jsonl", "rb") as lines:
        while batch := b"".join(islice(lines, BATCH)):
            yield batch
    # One much later event on each subject closes all windows.
    yield from [b'{"at": "2020-01-01", "device": "last", "celsius": 0}'] * SITES


async def publish(members):
    """Publishes on schedule. A message without an answer is repeated at the next member."""
    listeners = cycle(members)
    client = None
    began = time.monotonic()
    for number, payload in enumerate(messages()):
        await asyncio.sleep(began + number * BATCH / RATE - time.monotonic())
        subject = f"sensors.{number % SITES}"
        while True:
            assert time.monotonic() < began + SECONDS + 300, "publishing takes too long"
            with suppress(nats.errors.Error, OSError):
                client = client or await next(listeners).connect()
                headers = {"Nats-Msg-Id": str(number)}
                ack = await client.jetstream().publish(subject, payload, 1, headers=headers)
                assert ack.seq == number + 1
                break
            with suppress(nats.errors.Error, OSError, AttributeError):
                await client.close()
            client = None
            await asyncio.sleep(0.05)
    await client.close()


async def read(client, subject, count):
    consumer = await client.jetstream().subscribe(subject, ordered_consumer=True)
    received = [await consumer.next_msg(60) for _ in range(count)]
    return [json.loads(message.data, parse_float=Decimal) for message in received]


async def check(member, name, refused):
    expected = Counter(expected_windows(name))
    status = member.get(f"pipelines/{name}")
    client = await member.connect()
    results = await read(client, status["to"], expected.total())
    found = Counter(tuple(row.items()) for row in results)
    assert found == expected, (name, list(found - expected)[:3], list(expected - found)[:3])
    rejected = await read(client, status["rejected_to"], refused.total())
    assert Counter((row["reason"], row["event"]) for row in rejected) == refused
    await client.close()

    assert member.get(f"streams/{status['stream']}")["messages"] == len(results) + len(rejected)
    counts = member.get(f"pipelines/{name}")["counts"]
    assert counts["read"] == EVENTS + SITES == counts["counted"] + counts["rejected"], counts
    assert (counts["results"], counts["rejected"]) == (len(results), len(rejected)), counts
    tail = member.run("pipeline", "tail", name, "--all", "--count", str(len(results))).stdout
    assert [json.loads(line, parse_float=Decimal) for line in tail.splitlines()] == results
    print(f"{name}: equal to DuckDB; {counts}")


async def judge(members):
    duckdb(GENERATE + CLASSIFY)
    rows = duckdb("select fate, line from events join lines using (n) where fate != 'counted'")
    refused = Counter((row["fate"], row["line"]) for row in rows)
    assert {fate for fate, _ in refused} == {"late", "future", "unreadable"}
    start(members)
    began = time.monotonic()
    await asyncio.gather(publish(members), asyncio.to_thread(kill_in_turn, members))
    until("no lag", lambda: not any(one["lag"] for one in members[1].get("pipelines")))
    seconds = time.monotonic() - began
    print(f"{EVENTS} events, offered in {SECONDS} s, were in windows after {seconds:.1f} s")
    for name in SHAPES:
        await check(members[1], name, refused)


def main():
    ports = free_ports()
    members = [Member(f"node{number}", ports) for number in range(3)]
    try:
        asyncio.run(judge(members))
    except Exception:
        print(shell("tail -n 15 node?.log || true"), file=sys.stderr)
        raise
    finally:
        for member in members:
            if member.process:
                member.kill()


main()
