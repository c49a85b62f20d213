"""Days, weeks, percentiles, distinct counts, the top N and rollups of pipelines equal DuckDB's.

The same requests come as an access log and as German CSV, across the end of summer time.
"""

import asyncio
import csv
import os
import subprocess
from pathlib import Path

import nats
from nodes import IS_ALL, Node, free_ports, until

EVENTS = 200_000 if IS_ALL else 2000
# One much later request closes all windows.
REQUESTS = f"""
    set autoinstall_known_extensions = 0; set timezone = 'Europe/Berlin';
    create view sent as select n,
        to_timestamp(if(n = {EVENTS}, 1765000000, 1760500000 + n * 2000000 // {EVENTS})) as t,
        '10.0.0.' || hash(n::text) % 200 as client, '/p' || hash('p' || n) % 7 as path,
        if(n % 9 = 4, 404, 200) as status, hash('s' || n) % 5000 / 1000 as seconds
    from range({EVENTS} + 1) as numbers(n);
    create view requests as from sent where n < {EVENTS};
    create macro start(unit, t) as strftime(date_trunc(unit, t), '%xT%X%z') || ':00';
"""
SOURCES = {
    "log": """printf('%s - - [%s +0000] "GET %s HTTP/1.1" %d 5 "-" "curl" "hit" a.test %.3f',
        client, strftime(t at time zone 'UTC', '%d/%b/%Y:%X'), path, status, seconds)""",
    "table": "concat_ws(';', strftime(t, '%d.%m.%Y-%X'), path, replace(seconds::text, '.', ','))",
}
LOG = "--from log --format access-log --time time"
TABLE = """--from table --columns at,path,seconds --decimal comma --time at
    --time-format %d.%m.%Y-%T"""
DAYS = "--window day --by path --value seconds --fold median,p95,p99.9"
PERCENTILES = """select start('day', t) as start, path, count(*) as count,
    median(seconds) as median, quantile_cont(seconds, 0.95) as p95,
    quantile_cont(seconds, 0.999) as "p99.9" from requests group by all order by 1, 2"""
CASES = {
    "days": (f"{LOG} {DAYS}", PERCENTILES),
    "german": (f"{TABLE} {DAYS}", PERCENTILES),
    "pages": (
        f"{LOG} --window 1w --where status<400 --by path --value client --fold distinct --top 3",
        """from (select start('week', t) as start, path, count(distinct client) as "distinct"
            from requests where status < 400 group by all)
        qualify row_number() over (partition by start order by "distinct" desc, path) <= 3
        order by 1, 3 desc, 2""",
    ),
    "months": (
        "--from results.days --time start --window month --value count --fold sum",
        "select start('month', t) as start, count(*) as sum from requests group by 1 order by 1",
    ),
}


def duckdb(sql: str) -> list[dict[str, str]]:
    text = subprocess.check_output(["duckdb", "-csv", "-c", REQUESTS + sql], text=True)
    return list(csv.DictReader(text.splitlines()))


async def publish(address: str) -> None:
    client = await nats.connect(f"nats://{address}")
    for subject, line in SOURCES.items():
        lines = [row["line"] for row in duckdb(f"select {line} as line from sent order by n")]
        for start in range(0, len(lines), 700):
            payload = "\n".join(lines[start : start + 700]).encode()
            await client.jetstream().publish(subject, payload, 60)
    await client.close()


def compare(node: Node, name: str, sql: str) -> None:
    expected = duckdb(sql)
    flags = f"--all --out-format csv --count {len(expected)} --timeout 2m"
    found = csv.DictReader(node.run("pipeline", "tail", name, *flags.split()).stdout.splitlines())
    for ours, theirs in zip(found, expected, strict=True):
        for column, cell in theirs.items():
            is_equal = ours[column] == cell or abs(float(ours[column]) - float(cell)) < 1e-9
            assert is_equal, (name, ours, theirs)
    print(f"{name}: {len(expected)} results")


def doctor(node: Node) -> str:
    ran = subprocess.run(node.command("doctor"), capture_output=True, text=True, check=False)
    return ran.stdout


def main() -> None:
    ports = free_ports()
    node = Node("node", next(ports))
    address = f"127.0.0.1:{next(ports)}"
    Path("node.toml").write_text(f"""
        preset = "local"
        mesh = "judges-{os.getpid()}"
        api.listen = "127.0.0.1:0"
        network.mdns = false
        nats.listen = "{address}"
        jobs.allow_jobs = ["{node.run("job", "key").stdout.strip()}"]
    """)
    node.start()
    until("the node to start", lambda: node.get("status"))
    node.run("queue", "create", "--members", "1")
    for name, (flags, _) in CASES.items():
        node.run(*f"pipeline create {name} {flags} --time-zone Europe/Berlin --idle never".split())
    node.run("pipeline", "create", "wrong", "--from", "log", "--where", "status>499")
    node.run("pipeline", "create", "quiet", "--from", "log", "--grep", "POST")
    asyncio.run(publish(address))
    for name, (_, sql) in CASES.items():
        compare(node, name, sql)
    findings = ["wrong rejects every event", "quiet has filtered out every event"]
    until("the doctor's findings", lambda: all(text in doctor(node) for text in findings))
    node.kill()


main()
