"""Measures nl_to_sql on the Spider benchmark (Yu et al. 2018, CC BY-SA 4.0), which is not part of this repository.

    python3 spider.py FOLDER dev.json postgresql://miracledb@127.0.0.1:5432/miracledb

FOLDER has Spider's tables.json, the file of questions, and database/NAME/NAME.sqlite. Each database is copied to the schema spider, with
names in lower case and without comments. An answer is right if it has the rows of the reference query, in any order; more columns do no harm.
"""

import json
import re
import sqlite3
import sys
from collections import Counter
from itertools import permutations
from pathlib import Path
from typing import Any

import psycopg

Rows = list[tuple[Any, ...]]
Connection = psycopg.Connection[tuple[Any, ...]]


def quoted(name: str) -> str:
    return '"' + name.lower() + '"'


def type_of(declared: str, values: list[Any]) -> str:
    """The declared type if all values fit it, else text."""
    present = [v for v in values if v not in (None, "")]
    if re.search("int|real|num|dec|float|double", declared, re.I) and all(isinstance(v, int | float) for v in present):
        return "bigint" if all(isinstance(v, int) for v in present) else "float8"
    if re.search("date|time", declared, re.I) and all(re.fullmatch(r"[12]\d{3}-\d\d-\d\d( \d\d:\d\d:\d\d)?", str(v)) for v in present):
        return "timestamp"
    return "text"


def load(db: Connection, lite: sqlite3.Connection, schema: dict[str, Any]) -> None:
    """Copies a database, with those of its keys that its rows obey."""
    db.execute("DROP SCHEMA IF EXISTS spider CASCADE; CREATE SCHEMA spider; SET search_path = spider")
    keys, tables, columns = [], schema["table_names_original"], schema["column_names_original"]
    for table in tables:
        info = lite.execute(f"PRAGMA table_info({quoted(table)})").fetchall()
        if not info or table == "sqlite_sequence":
            continue
        rows = lite.execute(f"SELECT * FROM {quoted(table)}").fetchall()
        types = [type_of(c[2], [r[c[0]] for r in rows]) for c in info]
        db.execute(f"CREATE TABLE {quoted(table)} ({', '.join(quoted(c[1]) + ' ' + t for c, t in zip(info, types))})".encode())
        with db.cursor().copy(f"COPY {quoted(table)} FROM STDIN".encode()) as copy:
            for row in rows:
                copy.write_row([None if v == "" and t != "text" else v for v, t in zip(row, types)])
        if key := [quoted(c[1]) for c in info if c[5]]:
            keys.append(f"ALTER TABLE {quoted(table)} ADD PRIMARY KEY ({', '.join(key)})")
    for own, other in {tuple(pair) for pair in schema["foreign_keys"]}:
        (a, x), (b, y) = columns[own], columns[other]
        keys.append(f"ALTER TABLE {quoted(tables[b])} ADD UNIQUE ({quoted(y)})")
        keys.append(f"ALTER TABLE {quoted(tables[a])} ADD FOREIGN KEY ({quoted(x)}) REFERENCES {quoted(tables[b])} ({quoted(y)}) NOT VALID")
    for statement in keys:
        try:
            db.execute(statement.encode())
        except psycopg.Error:
            continue


def cell(value: Any) -> str:
    try:
        return f"{float(value):.6g}"
    except (TypeError, ValueError):
        return "" if value is None else str(value).removesuffix(" 00:00:00").strip()


def includes(got: Rows, want: Rows) -> bool:
    if len(got) != len(want) or not want:
        return len(got) == len(want)
    ours, theirs = ([[cell(v) for v in column] for column in zip(*rows)] for rows in (got, want))
    useful = [c for c in ours if any(sorted(c) == sorted(t) for t in theirs)]
    return any(sorted(zip(*p)) == sorted(zip(*theirs)) for p in permutations(useful[:8], len(theirs)))


def main(folder: Path, questions: str, url: str) -> None:
    schemas = {s["db_id"]: s for s in json.loads((folder / "tables.json").read_text())}
    cases = json.loads((folder / questions).read_text())
    counts: Counter[str] = Counter()
    with psycopg.connect(url, autocommit=True) as db:
        for name in sorted({c["db_id"] for c in cases}):
            lite = sqlite3.connect(folder / "database" / name / f"{name}.sqlite")
            lite.text_factory = lambda b: b.decode(errors="replace")
            load(db, lite, schemas[name])
            for case in (c for c in cases if c["db_id"] == name):
                [(sql, params, confidence)] = db.execute("SELECT sql, params, confidence FROM nl_to_sql(%s)", [case["question"]]).fetchall()
                if sql is None:
                    counts["refused"] += 1
                    continue
                got = psycopg.RawCursor(db).execute(sql, [str(p) for p in params]).fetchall()
                right = includes(got, lite.execute(case["query"]).fetchall())
                counts[("right" if right else "wrong") + (", confident" if confidence >= 0.8 else ", a guess")] += 1
    for outcome, n in sorted(counts.items()):
        print(f"{outcome}: {n} ({n / len(cases):.1%})")


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2], sys.argv[3])
