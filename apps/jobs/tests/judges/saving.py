"""Made-up tables, and the ways in which people and their programs save them."""

import csv
import gzip
import io
import json
import os
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from random import Random

Row = dict[str, str | None]

SHOPS = ["north", "North", "Zoë", "a, b", "x;y|z", "007", "=1+1", '5" disk', "shop", "c:\\new"]
NOTES = ["fine", "so, so", '"Big deal', 'screen 24"', '"Giliap" again', "{}", "€ 5", None]
ENDINGS = [".csv", ".CSV", ".tsv", ".txt", ".json", ".log.1", ""]
ENCODINGS = ["utf-8", "utf-8", "utf-8", "utf-8-sig", "utf-16", "cp1252"]
# The part of a file from which its form is decided.
SAMPLE_BYTES = 256 << 10


def clean_table(random: Random) -> list[Row]:
    notes = random.sample([*NOTES, "two\nlines", "a\ttab"], 3)
    shops = random.sample(SHOPS, random.randint(1, 5))
    scales = random.choice([[0], [2], [3], [0, 0, 0, 0, 2], [0, 1, 2, 3]])

    def row() -> Row:
        limit = 10 ** random.choice([2, 5, 5, 5, 8])
        price = Decimal(random.randint(-limit // 4, limit)).scaleb(-random.choice(scales))
        # Clocks change in these weeks.
        sold = datetime(2026, 10, 22, tzinfo=UTC) + timedelta(minutes=random.randrange(20_000))
        return {
            "shop": random.choice(shops),
            "note": random.choice(notes),
            "price": None if random.random() < 0.1 else str(price),
            "sold": sold.isoformat(),
        }

    return [row() for _ in range(random.choice([1, 3, 10, 40]))]


class Saver:
    """One person's habits. All else differs from file to file."""

    def __init__(self, random: Random) -> None:
        self.random = random
        self.mark = random.choice(".,")
        self.group = random.choice(["", "", "'", "\u00a0", *2 * ("," if self.mark == "." else ".")])
        self.is_plain_tsv = random.random() < 0.2
        # What no reader could know, and what a job may ask for.
        self.flags: list[str] = []
        self.remedies: dict[str, list[str]] = {}

    def save(self, rows: list[Row], folders: list[Path]) -> int:
        """Spreads the rows over files in any order, and returns the size of the largest."""
        random = self.random
        self.is_plain_tsv &= all((row["note"] or "").isprintable() for row in rows)
        rows = random.sample(rows, len(rows))
        count = random.randint(1, 4)
        encodings = random.choices(ENCODINGS, k=count)
        if "cp1252" in encodings:
            self.flags += ["--encoding", "windows-1252"]
            # Only a byte order mark overrules the flag.
            encodings = ["utf-8-sig" if name == "utf-8" else name for name in encodings]
        sizes = []
        for number, encoding in enumerate(encodings):
            part = rows[number::count]
            # Nothing could tell that 1.200 between commas is 1200, unless a comma shows it.
            may_mislead = self.group == "." and not any("." in (row["price"] or "") for row in part)
            is_json = random.random() < 0.1
            text = self.json_lines(part) if is_json else self.table(part, may_mislead)
            data = text.encode(encoding)
            if random.random() < 0.1:
                data = gzip.compress(data)
            name = f"{random.randrange(100)}-{number}{random.choice(ENDINGS)}"
            path = random.choice(folders) / name
            sizes.append(path.write_bytes(data))
            # A shared file that has just changed counts as a log whose last line is unfinished.
            os.utime(path, (0, 0))
        return max(sizes)

    def json_lines(self, rows: list[Row]) -> str:
        objects = [{**row, "price": row["price"] and float(row["price"])} for row in rows]
        return "".join(json.dumps(one, ensure_ascii=False) + "\n" for one in objects)

    def cell(self, name: str, value: str | None) -> str:
        if value is None:
            return self.random.choice(["", "NA", "#N/A"]) if name else ""
        if name == "sold":
            zone = timezone(timedelta(hours=self.random.randint(-8, 8)))
            return (
                datetime.fromisoformat(value).astimezone(zone).isoformat(self.random.choice("T "))
            )
        if name == "price":
            marks = {ord(","): self.group, ord("."): self.mark}
            value = f"{Decimal(value):,}".translate(marks)
            if value[-4:-3] in (".", ","):
                self.remedies["--decimal"] = ["point" if self.mark == "." else "comma"]
        return value

    def table(self, rows: list[Row], avoids_commas: bool) -> str:
        random = self.random
        names = random.sample(["shop", "note", "price", "sold", "other"], 5)
        names += [""] * random.choice([0, 0, 0, 2])
        header = list(map(random.choice([str.lower, str.title, str.upper]), names))
        lines = [[self.cell(name, row.get(name)) for name in names] for row in rows]
        if lines and random.random() < 0.05:
            random.choice(lines)[names.index("other")] = "x" * SAMPLE_BYTES
            if self.is_plain_tsv:
                self.remedies["--quoting"] = ["none"]
        extras = [header, [], [""] * len(names)]
        if not self.is_plain_tsv and random.random() < 0.2:
            extras.append(["Page 1 of 2"])
            self.remedies["--skip-bad-lines"] = []
        for extra in extras:
            if random.random() < 0.2:
                lines.insert(random.randint(0, len(lines)), extra)
        title = random.choice([[], [], [], [["Price"]], [["Sales, by shop", ""], []]])
        lines = [*title, header, *lines]
        ending = random.choice(["\n", "\n", "\r\n", "\r\n", "\r"])
        if self.is_plain_tsv:
            return ending.join("\t".join(line) for line in lines) + random.choice([ending, ""])
        separator = random.choice(";\t|" if avoids_commas else ",,;\t|")
        quoting = random.choice([csv.QUOTE_MINIMAL, csv.QUOTE_MINIMAL, csv.QUOTE_ALL])

        def written(line: list[str]) -> str:
            out = io.StringIO()
            csv.writer(out, delimiter=separator, quoting=quoting).writerow(line)
            return out.getvalue().removesuffix("\r\n")

        return ending.join(map(written, lines)) + random.choice([ending, ""])
