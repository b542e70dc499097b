"""Queries, appends and live results of MiracleDB."""

from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import closing
from typing import cast

from ._api import Answers, AppendOutputBody, ExpectIn, QueryBody, QueryNotice, RecordIn
from ._events import Event, follow_events
from ._live import Query, follow
from ._server import Error, Row, Server, log_notice

__all__ = ["Appended", "Client", "Error", "Event", "Expectation", "NewRecord", "Notice", "Query", "Row"]

NewRecord = RecordIn
Expectation = ExpectIn
Appended = AppendOutputBody
Notice = QueryNotice


class Client:
    """A client of one server, or of all members of a cluster. Threads may share it.

    token is a token or a JWT, or a function that returns one for each request and connection.
    auth is a user and a password. timeout bounds the wait for the answer to a request, in seconds.
    on_notice gets each warning and notice of a query or an append. By default they go to the logger "miracledb".
    """

    def __init__(
        self,
        url: str | Sequence[str],
        *,
        token: str | Callable[[], str] | None = None,
        auth: tuple[str, str] | None = None,
        timeout: float | None = None,
        on_notice: Callable[[Notice], object] = log_notice,
    ) -> None:
        self._server = Server([u.rstrip("/") for u in ([url] if isinstance(url, str) else url)], token, auth, timeout, on_notice)

    def query(self, sql: str, params: Sequence[object] = ()) -> list[Row]:
        """Run statements as one transaction, and return the rows of the last."""
        body = QueryBody(sql=sql, params=list(params), max_rows=100_000, no_history=True)
        results = cast(Answers, self._server.post("/v1/query", body))["results"]
        if not results:
            return []
        if results[-1].get("truncated"):
            raise Error("the result exceeds 100,000 rows or 64 MiB", "54000")
        return results[-1].get("rows") or []

    def append(self, records: Sequence[NewRecord | Mapping[str, object]], expect: Sequence[Expectation | Mapping[str, object]] = ()) -> Appended:
        """Append records, all or none, with the fields of POST /v1/append.

        An unmet expectation is an Error with status 409, and a conflict of events has the code 23505.
        """
        return cast(Appended, self._server.post("/v1/append", {"records": records, "expect": expect}))

    def follow(
        self, sql: str, params: Sequence[object] = (), *, after: str | None = None, on_caught_up: Callable[[str], object] | None = None
    ) -> Generator[Event, None, None]:
        """Yield each event of a query over a keyed stream once and in order, and then wait for more. While no server answers, it waits too.

        after is the checkpoint of the last event that was handled. Without it, all events are delivered.
        on_caught_up gets a checkpoint when all events from before the connection have been handled, and so again after a reconnection.
        """
        return follow_events(self._server, sql, params, after or "0/0", on_caught_up)

    def live(self, sql: str, params: Sequence[object] = ()) -> Generator[list[Row], None, None]:
        """Yield the rows of a query, and again after each change. While no server answers or a view has a fault, it waits."""
        with closing(self.live_together((sql, params))) as results:
            for (rows,) in results:
                yield rows

    def live_together(self, *queries: Query) -> Generator[list[list[Row]], None, None]:
        """Like live, but yield the rows of several (sql, params) pairs, all at one position of the log."""
        return follow(self._server, queries)
