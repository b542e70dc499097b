"""Procrastinate installs its schema, and runs and retries jobs."""
import asyncio

import procrastinate

app = procrastinate.App(connector=procrastinate.PsycopgConnector())


@app.task(name="divide", retry=1)
async def divide(n):
    print(12 // n)


async def main():
    async with app.open_async():
        await app.schema_manager.apply_schema_async()
        await divide.batch_defer_async({"n": 1}, {"n": 0})
        await divide.configure(lock="a", queueing_lock="a").defer_async(n=3)
        try:
            await divide.configure(queueing_lock="a").defer_async(n=4)
        except procrastinate.exceptions.AlreadyEnqueued:
            print("already enqueued")
        await app.run_worker_async(wait=False)
        print([(job.id, job.status, job.attempts) for job in await app.job_manager.list_jobs_async()])
        print(await app.connector.execute_query_all_async("select job_id, type from procrastinate_events order by job_id, id"))


asyncio.run(main())
