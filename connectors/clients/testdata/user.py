"""Uses the installed client: user.py TOKEN URL... It prints a line when the test is to kill the leader, and then reads one."""
import sys

import miracledb

db = miracledb.Client(sys.argv[2:], token=lambda: sys.argv[1])
results = db.live_together(("SELECT n FROM py WHERE n > $1 ORDER BY n DESC LIMIT 2", [0]), ("SELECT sum(n)::int FROM py", []))
assert next(results) == [[], [{"sum": None}]]
db.append([{"topic": "py", "value": {"n": n}} for n in (9, 10)])
assert next(results) == [[{"n": 10}, {"n": 9}], [{"sum": 19}]]
input("interrupt\n")
assert db.query("INSERT INTO py VALUES ($1) RETURNING n", [11]) == [{"n": 11}]
assert next(results) == [[{"n": 11}, {"n": 10}], [{"sum": 30}]]
db.query("ALTER TABLE py ADD m int")
db.query("INSERT INTO py VALUES (12)")
assert [[{"n": 12}, {"n": 11}], [{"sum": 42}]] in results
results.close()
assert db.query("SELECT length($1::bytea)", [b"ab"]) == [{"length": 2}]

for attempt, code in (
    (lambda: db.query("SELECT nope"), "42703"),
    (lambda: next(db.live("SELECT 1 / (n - 9) FROM py")), "22012"),
    (lambda: next(miracledb.Client(sys.argv[2:], token="wrong").live("SELECT 1")), "28P01"),
):
    try:
        attempt()
        raise AssertionError(code)
    except miracledb.Error as error:
        assert error.code == code, error
