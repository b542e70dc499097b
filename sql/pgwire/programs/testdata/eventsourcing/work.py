"""eventsourcing stores and replays events, with and without its functions, and detects a conflict."""
import os

from eventsourcing.application import Application
from eventsourcing.domain import Aggregate, event
from eventsourcing.persistence import IntegrityError


class Counter(Aggregate):
    def __init__(self):
        self.total = 0

    @event("Added")
    def add(self, n):
        self.total += n


env = {"PERSISTENCE_MODULE": "eventsourcing.postgres", "POSTGRES_DBNAME": os.environ["PGDATABASE"], "POSTGRES_PASSWORD": "unused"}
env |= {"POSTGRES_" + name: os.environ["PG" + name] for name in ("HOST", "PORT", "USER")}
for functions in "no", "yes":
    app = Application(env | {"POSTGRES_ENABLE_DB_FUNCTIONS": functions})
    counter = Counter()
    app.save(counter)
    stale = app.repository.get(counter.id)
    counter.add(2)
    counter.add(3)
    app.save(counter)
    stale.add(1)
    try:
        app.save(stale)
    except IntegrityError:
        print("conflict")
    print(app.repository.get(counter.id).total, len(app.notification_log.select(start=1, limit=10)))
    app.close()
