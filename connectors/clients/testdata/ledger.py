"""Uses the installed client as an event store, and under faults: ledger.py TOKEN URL. A request with "lose" in its body loses its first answer."""
import math
import os
import sys
import threading
import time
from datetime import datetime
from importlib.metadata import distribution
from itertools import islice

import miracledb

token, url = sys.argv[1:]
for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
    del os.environ[name]
os.environ["HTTPS_PROXY"] = url  # which is no proxy, and must not be used for http://
db = miracledb.Client(url, token=token)
db.query("CREATE TABLE py (account text, id text, amount int) WITH (append_only, key = 'account', event_id = 'id')")
notices = []
warned = miracledb.Client(url, token=token, on_notice=notices.append)
warned.query("DROP TABLE IF EXISTS absent")
try:
    warned.query("DO $$BEGIN RAISE WARNING 'look'; RAISE 'stop'; END$$")
except miracledb.Error as error:
    notices.append({"severity": error.code})
assert [notice["severity"] for notice in notices] == ["NOTICE", "WARNING", "P0001"], notices
for n in range(2):
    [state] = db.query("SELECT coalesce(max(_revision), 0) AS revision FROM py WHERE account = $1", ["a"])
    db.append([{"topic": "py", "key": "a", "value": {"id": str(n)}, "expected_revision": state["revision"]}])
try:
    db.append([{"topic": "py", "key": "a", "value": {}, "expected_revision": 0}])
    raise AssertionError("no conflict")
except miracledb.Error as error:
    assert (error.code, error.current_revision) == ("23505", 2), error
db.query("INSERT INTO py VALUES ('a', 'x'), ('a', 'y')")

values = db.query("SELECT $1::float8::text AS nan, $2::float8[]::text AS bounds, $3::bytea::text AS bytes", [math.nan, [math.inf, -math.inf], bytearray(b"a")])
assert values == [{"nan": "NaN", "bounds": "{Infinity,-Infinity}", "bytes": "\\x61"}], values
try:
    db.append([{"topic": "py", "key": "a", "value": {}, "timestamp": datetime(2026, 1, 1)}])
    raise AssertionError("a time without a zone was accepted")
except miracledb.Error as error:
    assert "timestamp" in str(error), error
package = distribution("miracledb")
assert "Apache License" in package.read_text("licenses/LICENSE") and "import miracledb" in package.read_text("METADATA")

QUERY = "SELECT _revision::int AS revision FROM py WHERE account = $1"
first = list(islice(db.follow(QUERY, ["a"]), 3))
rest = db.follow(QUERY, ["a"], after=first[-1].checkpoint)
first.append(next(rest))
db.query("ALTER TABLE py ADD note text; INSERT INTO py VALUES ('a', NULL, 7, 'lose')")
assert [event.row["revision"] for event in [*first, next(rest)]] == [1, 2, 3, 4, 5]
rest.close()
assert db.query("SELECT count(*)::int FROM py") == [{"count": 5}]

db.query("CREATE TABLE py_divisors AS SELECT 1 AS n; CREATE MATERIALIZED VIEW py_shares AS SELECT 6 / n AS share FROM py_divisors")
shares = db.live("TABLE py_shares")
assert next(shares) == [{"share": 6}]
db.query("UPDATE py_divisors SET n = 0")
threading.Timer(1, db.query, ["UPDATE py_divisors SET n = 2"]).start()
assert next(shares) == [{"share": 3}]
shares.close()

for follow in (miracledb.Client.live, miracledb.Client.follow):
    renewed = time.monotonic() + 1
    late = miracledb.Client(url, token=lambda renewed=renewed: token if time.monotonic() > renewed else "expired")
    assert next(follow(late, QUERY, ["a"]))
