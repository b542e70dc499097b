"""A ledger as the guide to event sourcing describes it. Writers race for one account through a failover: bank.py TOKEN URL..."""

import itertools
import os
import random
import sys
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException

import miracledb

db = miracledb.Client(sys.argv[2:], token=sys.argv[1], timeout=10)
STATE = "SELECT coalesce(max(_revision), 0) AS revision, coalesce(sum(amount), 0)::int AS balance, bool_or(id = $1) AS done FROM ledger WHERE account = 'py'"
caught_up, stopped = threading.Event(), threading.Event()


def book(event_id: str, amount: int) -> bool:
    """Book an amount unless that would overdraw the account, and report whether it is booked."""
    while True:
        try:
            [state] = db.query(STATE, [event_id])
            if state["done"] or state["balance"] + amount < 0:
                return bool(state["done"])
            db.append([{"topic": "ledger", "key": "py", "value": {"id": event_id, "amount": amount}, "expected_revision": state["revision"]}])
            return True
        except (miracledb.Error, OSError, HTTPException) as error:
            if isinstance(error, miracledb.Error) and error.current_revision is None and (error.status or 0) < 500:
                raise
            time.sleep(random.uniform(0, 0.1))


def write(amount: int) -> list[str]:
    booked = []
    for n in itertools.count():
        if book(f"py{amount}-{n}", amount):
            booked.append(f"py{amount}-{n}")
        if stopped.wait(0.03):
            break
    return booked


def follow() -> list[str]:
    seen: list[str] = []
    balance = 0
    for row, _ in db.follow("SELECT id, amount, _revision::int FROM ledger WHERE account = 'py'", on_caught_up=lambda _: caught_up.set()):
        seen.append(row["id"])
        balance += row["amount"]
        assert row["_revision"] == len(seen) and balance >= 0, (row, len(seen), balance)
        if row["id"] == "py-last":
            break
    return seen


pool = ThreadPoolExecutor(4)
try:
    follower = pool.submit(follow)
    assert caught_up.wait(60), "the follower has not caught up"
    writers = [pool.submit(write, amount) for amount in (5, -7, -3)]
    book("py-first", 20)
    print("interrupt", flush=True)
    input()
    stopped.set()
    booked = [event_id for writer in writers for event_id in writer.result()]
    book("py-last", 1)
    assert booked and sorted(follower.result(60)) == sorted([*booked, "py-first", "py-last"])
except Exception:
    traceback.print_exc()
    os._exit(1)  # The follower's thread would keep the process alive.
