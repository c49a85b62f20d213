"""However a table is saved, ordered, split and spread over nodes, a job gives what DuckDB gives
for the clean table. Or it fails and names a flag, with which it then gives that.

TABLE_SEED repeats one table, and TABLES sets their number.
"""

import json
import os
import shutil
import subprocess
from collections import Counter, defaultdict
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from random import Random

from nodes import AETHER, IS_ALL, Node, five_nodes
from saving import Row, Saver, clean_table

FOLDS = {
    "count": "count(*)",
    "sum": "sum(price)",
    "min": "min(price)",
    "max": "max(price)",
    "mean": "avg(price)",
    "median": "quantile_cont(price::double, 0.5)",
    "p95": "quantile_cont(price::double, 0.95)",
}
CONDITIONS = {"price>12.5": "price > 12.5", "shop!=north": "shop != 'north'"}
ZONES = ["UTC", "Europe/Berlin", "America/New_York", "Asia/Kolkata"]
# A mean is rounded to six decimals. All other figures have fewer, and so must be equal.
ROUNDING = Decimal("0.0000006")

Result = list[list[str | Decimal | None]]


@dataclass
class Case:
    seed: int
    rows: list[Row]
    flags: list[str]
    sql: str


def draw(seed: int) -> Case:
    """Returns a table, and one question as flags and as SQL."""
    random = Random(seed)
    flags, keys, where, order = [], [], "true", "all"
    if random.random() < 0.25:
        period, zone = random.choice(["day", "week"]), random.choice(ZONES)
        flags += ["--time", "sold", "--window", period, "--time-zone", zone]
        keys.append(f"date_trunc('{period}', timezone('{zone}', sold))::date::text")
    if random.random() < 0.8:
        flags += ["--by", "shop"]
        keys.append("shop")
    if random.random() < 0.3:
        condition, where = random.choice(list(CONDITIONS.items()))
        flags += ["--where", condition]
    if random.random() < 0.15:
        flags += ["--value", "note", "--fold", "distinct"]
        figures = ["count(distinct note)"]
    else:
        folds = random.sample(list(FOLDS), 3)
        flags += ["--value", "price", "--fold", ",".join(folds)]
        figures = [FOLDS[fold] for fold in folds]
    if keys and random.random() < 0.2:
        flags += ["--top", "3"]
        order = f"round({figures[0]}, 6) desc nulls last, {', '.join(keys)} limit 3"
    columns = keys + [f"({figure})::text" for figure in figures]
    sql = f"""select {", ".join(columns)} from sales where seed = {seed} and {where}
        group by {", ".join(keys) or "()"} order by {order}"""
    return Case(seed, clean_table(random), flags, sql)


def ask_duckdb(cases: list[Case]) -> dict[int, Result]:
    rows = [{"seed": case.seed, **row} for case in cases for row in case.rows]
    Path("clean.json").write_text(json.dumps(rows))
    script = """set autoinstall_known_extensions = false; set threads = 1;
        create table sales as from read_json('clean.json', columns = {
            seed: 'int', shop: 'text', note: 'text', price: 'decimal(18,6)', sold: 'timestamptz'});
        """ + "".join(f"select {case.seed} as seed, * from ({case.sql});\n" for case in cases)
    answers = subprocess.check_output(["duckdb", "-bail", "-jsonlines"], input=script.encode())
    results = defaultdict(list)
    for line in filter(None, answers.splitlines()):
        seed, *cells = json.loads(line).values()
        results[seed].append(cells)
    return results


def are_equal(ours: Result, theirs: Result) -> bool:
    def is_same(one: str | Decimal | None, other: str | Decimal | None) -> bool:
        if isinstance(one, Decimal) and other is not None:
            return abs(one - Decimal(other)) < ROUNDING
        return one == other

    return len(ours) == len(theirs) and all(
        is_same(*cells) for rows in zip(ours, theirs) for cells in zip(*rows, strict=True)
    )


def judge(case: Case, expected: Result, way: str, nodes: list[Node]) -> str:
    """Saves the table in one way, runs the job here or on nodes, and says how that went."""
    random = Random(f"{case.seed} {way}")
    folders = [node.share / "sales" for node in nodes] or [Path("sales")]
    for folder in folders:
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
    saver = Saver(random)
    size = saver.save(case.rows, folders)
    command = [AETHER, "job", "run", "sales", "--here"]
    if nodes:
        command = random.choice(nodes).command("job", "run", "--on", "data/sales")
    command += [*case.flags, *saver.flags, "--out-format", "jsonl"]
    command += ["--split-size", str(1 + size // random.choice([1, 3, 9]))]
    outcome = "equal"
    while (ran := subprocess.run(command, capture_output=True, check=False)).returncode:
        said = ran.stderr.decode()
        named = [flag for flag in saver.remedies if flag in said and flag not in command]
        assert named and ", line " in said, f"TABLE_SEED={case.seed}: {command}\n{said}"
        command += [named[0], *saver.remedies[named[0]]]
        outcome = f"equal after asking for {named[0]}"
    lines = ran.stdout.splitlines()
    ours = [[*json.loads(line, parse_float=Decimal, parse_int=Decimal).values()] for line in lines]
    assert are_equal(ours, expected), (
        f"TABLE_SEED={case.seed}: {command}\n{ours}\n{expected}\n{ran.stderr.decode()}"
    )
    return outcome


def main() -> None:
    seeds = range(int(os.environ.get("TABLES", "10000" if IS_ALL else "200")))
    if seed := os.environ.get("TABLE_SEED"):
        seeds = range(int(seed), int(seed) + 1)
    cases = [draw(seed) for seed in seeds]
    expected = ask_duckdb(cases)
    here = Counter(judge(case, expected[case.seed], "here", []) for case in cases)
    print(f"{len(cases):,} tables: {dict(here)}")
    with five_nodes() as nodes:
        spread = Counter(judge(case, expected[case.seed], "nodes", nodes) for case in cases[::100])
    print(f"{spread.total()} of them on five nodes: {dict(spread)}")


if __name__ == "__main__":
    main()
