"""PgQueuer installs and upgrades its schema, and drains a queue."""
import asyncio
from datetime import timedelta

import psycopg
from pgqueuer import PsycopgDriver, Queries, QueueManager
from pgqueuer.types import QueueExecutionMode


async def main():
    async with await psycopg.AsyncConnection.connect(autocommit=True) as connection:
        queries = Queries(PsycopgDriver(connection))
        await queries.install()
        await queries.upgrade()
        await queries.enqueue(["note"] * 3, [b"a", b"b", b"c"], [0, 1, 2])
        manager, seen = QueueManager(queries), []

        @manager.entrypoint("note")
        async def note(job):
            seen.append(job.payload)

        await manager.run(mode=QueueExecutionMode.drain, dequeue_timeout=timedelta(seconds=1))
        print(sorted(seen), await queries.queue_size())


asyncio.run(main())
