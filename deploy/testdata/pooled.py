"""Uses asyncpg's own pool through a pooler: PORT CA."""
import asyncio
import ssl
import sys

import asyncpg


async def main():
    context = ssl.create_default_context(cafile=sys.argv[2])
    async with asyncpg.create_pool(f"postgres://app:pw@localhost:{sys.argv[1]}/miracledb", ssl=context, min_size=1, max_size=1) as pool:
        await pool.execute("SET app.tenant = 'first'")
        print("wrote", await pool.fetchval("INSERT INTO notes VALUES ($1) RETURNING client", "asyncpg"))
        print("tenant", repr(await pool.fetchval("SELECT current_setting('app.tenant')")))


asyncio.run(main())
