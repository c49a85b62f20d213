"""Jobs on five nodes give the same bytes as sort, grep, join, DuckDB and mrjob's own runner."""

import os
import shlex
import time
from pathlib import Path

import mrjob.examples
from nodes import IS_ALL, ROOT, check_nothing_is_left, five_nodes, shell

WORDS = r"tr -s '[:space:]' '\n' | sed '/^$/d'"
TABS = r"awk -F '\t' -v 'OFS=\t'"

# The reduces compare keys as text: to awk, 1 and 1.0 are equal.
SCRIPTS = {
    "sum.awk": """
        $1 "" != key { if (NR > 1) print key, sum; key = $1 ""; sum = 0 }
        { sum += $2 }
        END { if (NR) print key, sum }""",
    "postings.awk": r"""
        $1 "" != key { printf "%s%s", (NR > 1 ? "\n" : ""), $1; key = $1 ""; file = "" }
        $2 != file { printf "\t%s", $2; file = $2 }
        END { if (NR) print "" }""",
    "tag.sh": f"""
        if [[ $mapreduce_map_input_file == *glossary ]]; then
            {TABS} '{{ print $1, "entry", $2 }}'
        else
            {WORDS} | {TABS} '{{ n[$0]++ }} END {{ for (word in n) print word, "uses", n[word] }}'
        fi""",
    "join.awk": """
        function flush() { if (entry != "" && uses) print key, entry, uses }
        $1 "" != key { flush(); key = $1 ""; entry = ""; uses = 0 }
        $2 == "entry" { entry = $3 }
        $2 == "uses" { uses += $3 }
        END { flush() }""",
}

DUCKDB = r"duckdb -bail -list -noheader -separator $'\t' -f"
LINEITEM = """read_csv('/dev/stdin', header = true, types = {
    l_quantity: 'decimal(15,2)', l_extendedprice: 'decimal(15,2)', l_discount: 'decimal(15,2)',
    l_tax: 'decimal(15,2)', l_returnflag: 'text', l_linestatus: 'text'})"""
SUMS = """l_returnflag, l_linestatus, sum(l_quantity), sum(l_extendedprice),
    sum(l_extendedprice * (1 - l_discount)), sum(l_extendedprice * (1 - l_discount) * (1 + l_tax))"""
SHIPPED = f"from {LINEITEM} where l_shipdate <= date '1998-09-02' group by all order by all"
QUERIES = {
    "q1.sql": f"""select {SUMS}, round(avg(l_quantity), 6), round(avg(l_extendedprice), 6),
        round(avg(l_discount), 6), count(*) {SHIPPED}""",
    "q1-map.sql": f"select {SUMS}, sum(l_discount), count(*) {SHIPPED}",
    "q1-reduce.sql": r"""select flag, status, sum(quantity), sum(price), sum(net), sum(gross),
        round(sum(quantity) / sum(n), 6), round(sum(price) / sum(n), 6),
        round(sum(discount) / sum(n), 6), sum(n)
        from read_csv('/dev/stdin', header = false, delim = '\t', columns = {
            flag: 'text', status: 'text', quantity: 'decimal(38,2)', price: 'decimal(38,2)',
            net: 'decimal(38,4)', gross: 'decimal(38,6)', discount: 'decimal(38,2)', n: 'bigint'})
        group by all order by all""",
    "q6.sql": f"""select 'revenue', coalesce(sum(l_extendedprice * l_discount), 0) from {LINEITEM}
        where year(l_shipdate) = 1994 and l_discount between 0.05 and 0.07 and l_quantity < 24""",
    "modes.sql": f"""select l_shipmode, count(*), sum(l_extendedprice), max(l_extendedprice)
        from {LINEITEM} group by all order by all""",
}


def compare(node, name, oracle, flags, **commands):
    """Runs a job with flags and commands, and compares its result with a shell line's output."""
    arguments = shlex.split(flags) + [f"--{flag}={line}" for flag, line in commands.items()]
    if not IS_ALL:
        arguments += ["--split-size", "8KiB"]
    began = time.monotonic()
    node.run("job", "run", *arguments, "--name", name, "--out", "got")
    took = time.monotonic() - began
    shell(f"{oracle} >expected; test -s expected")
    shell("cmp expected got >&2 || diff -a expected got | head >&2")
    print(f"{name}: {Path('got').stat().st_size:,} equal bytes, in {took:.1f} s")


def prepare_text(nodes):
    """Makes the text, spreads it over the nodes' shares, and has sort count each file's words."""
    if IS_ALL:
        Path("text").symlink_to(os.environ["TEXT"])
    else:
        shell(f"mkdir text; split -C 3K {shlex.quote(str(ROOT))}/LICENSE-APACHE text/")
    files = sorted(Path("text").iterdir())
    for number, file in enumerate(files):
        share = nodes[number % len(nodes)].share
        shell(f"ln {file} {share} 2>/dev/null || cp {file} {share}")
        row = f"""awk -v 'OFS=\t' '{{ print $2, $1, "{file}" }}'"""
        shell(f"<{file} {WORDS} | sort | uniq -c | {row} >>uses")
    shell(f"sort uses | {TABS} -f sum.awk >counts")
    entry = """NR % 7 == 0 { print $1 (NR % 2 ? "" : "~unused"), NR }"""
    shell(f"{TABS} '{entry}' counts | sort >glossary")
    print(f"the text has {sum(file.stat().st_size for file in files):,} bytes")


def judge_text(node):
    compare(node, "word count", "cat counts", "text --words --fold count")
    if IS_ALL:
        compare(node, "word count of shares", "cat counts", "--on data --words --fold count")
    compare(node, "grep", "grep -ahE '(lock|work)s ' text/*", "text --grep '(lock|work)s '")
    compare(
        node,
        "inverted index",
        f"cut -f 1,3 uses | sort | {TABS} -f postings.awk",
        "text --with postings.awk --reducers 2",
        map=f"""{WORDS} | {TABS} '!seen[$0]++ {{ print $0, ENVIRON["mapreduce_map_input_file"] }}'""",
        reduce=f"{TABS} -f postings.awk",
    )
    compare(
        node,
        "join",
        r"join -t $'\t' glossary counts",
        "text glossary --per-file --with tag.sh --with join.awk --reducers 2",
        map="bash tag.sh",
        reduce=f"{TABS} -f join.awk",
    )


def judge_tpch(node):
    shell(f"tpchgen-cli csv -s {1.4 if IS_ALL else 0.001} --tables lineitem --output-dir .")
    if not IS_ALL:
        shell("sed -i '121,$d' lineitem.csv")
    print(f"the table has {Path('lineitem.csv').stat().st_size:,} bytes")
    compare(
        node,
        "TPC-H 1",
        f"{DUCKDB} q1.sql <lineitem.csv",
        "lineitem.csv --with q1-map.sql --with q1-reduce.sql",
        map=f"{DUCKDB} q1-map.sql",
        reduce=f"{DUCKDB} q1-reduce.sql",
    )
    query = f"{DUCKDB} q6.sql"
    flags = "lineitem.csv --with q6.sql --fold sum --reducers 1"
    compare(node, "TPC-H 6", f"{query} <lineitem.csv", flags, map=query)
    if IS_ALL:
        flags = "lineitem.csv --by l_shipmode --value l_extendedprice --fold count,sum,max"
        compare(node, "folds by column", f"{DUCKDB} modes.sql <lineitem.csv", flags)


def judge_mrjob(node):
    """Runs examples that come with mrjob. Its own runner is slow, so they get a part of the text."""
    shell(f"set -- text/*; head -n {50_000 if IS_ALL else 100} $1 >sample")
    examples = {"mr_wc.py": ["mapper", "reducer"]}
    if IS_ALL:
        examples["mr_word_freq_count.py"] = ["mapper", "combiner", "reducer"]
    flag = {"mapper": "map", "combiner": "combine", "reducer": "reduce"}
    for name, steps in examples.items():
        script = shlex.quote(str(Path(mrjob.examples.__file__).with_name(name)))
        commands = {flag[step]: f"python {name} --{step}" for step in steps}
        oracle = f"python {script} --quiet --no-conf -r inline sample | sort"
        flags = f"sample --with {script}" + (" --split-size 256KiB --reducers 2" if IS_ALL else "")
        compare(node, name, oracle, flags, **commands)


def main():
    for name, script in SCRIPTS.items():
        Path(name).write_text(script)
    for name, query in QUERIES.items():
        Path(name).write_text(f"set autoinstall_known_extensions = false;\n{query};\n")
    with five_nodes() as nodes:
        prepare_text(nodes)
        judge_text(nodes[4])
        judge_tpch(nodes[0])
        judge_mrjob(nodes[3])
        if IS_ALL:
            check_nothing_is_left(nodes)


if __name__ == "__main__":
    main()
