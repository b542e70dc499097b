"""Events in their order, from a checkpoint on."""

import itertools
import json
import random
import time
from collections.abc import Callable, Generator, Sequence
from contextlib import closing
from http.client import HTTPException
from ssl import SSLCertVerificationError
from typing import Any, NamedTuple
from urllib.parse import urlencode

from ._server import LONGEST_PAUSE_SECONDS, SILENCE_SECONDS, VIEW_FAILS, Error, Patience, Row, Server, dumps, logger


class Event(NamedTuple):
    """Store checkpoint together with the effects of row, and pass it as after to continue with the next event."""

    row: Row
    checkpoint: str


def frames(server: Server, url: str) -> Generator[dict[str, Any], None, None]:
    """Yield the messages of a stream of server-sent events."""
    with server.open(url, None, SILENCE_SECONDS) as answer:
        for line in answer:
            if line.startswith(b"data: ") and line.endswith(b"\n"):
                yield json.loads(line.removeprefix(b"data: "))


def passes(error: Error) -> bool:
    """Tell whether an error is about the connection or the state of the server, and not about the query."""
    if error.code == VIEW_FAILS:
        return True
    if error.status:
        return error.status >= 500 or error.status == 429
    return (error.code or "").startswith(("08", "28", "53", "57"))  # the next request tells whether the credentials still hold


def check(frame: dict[str, Any]) -> None:
    if frame["type"] == "error":
        raise Error(frame["message"], frame.get("code"), frame.get("hint"))
    if frame["type"] == "must_resnapshot":
        raise Error("the events cannot be continued: " + frame["message"], "72000")
    if frame.get("op", "insert") != "insert":
        raise Error("a row of the query has changed, so its rows are not events", "0A000")


def follow_events(server: Server, sql: str, params: Sequence[object], token: str, on_caught_up: Callable[[str], object] | None) -> Generator[Event, None, None]:
    with closing(subscribe(server, sql, params, token)) as messages:
        for frame in messages:
            if "after" in frame:
                yield Event(frame["after"], frame["token"])
            if on_caught_up and frame.get("caught_up"):
                on_caught_up(frame["token"])


def subscribe(server: Server, sql: str, params: Sequence[object], token: str) -> Generator[dict[str, Any], None, None]:
    """Yield the messages of a subscription, through all connections."""
    subject = {"query": sql, "params": dumps(params), "follow": "true"}
    patience, pause = Patience(server), 0.0
    for url in itertools.cycle(server.urls):
        try:
            with closing(frames(server, url + "/v1/subscribe?" + urlencode({**subject, "from": token}))) as messages:
                for frame in messages:
                    check(frame)
                    pause, token = 0.0, frame.get("token", token)
                    patience.reset()
                    yield {**frame, "token": token}
        except (OSError, HTTPException, Error) as error:
            if isinstance(getattr(error, "reason", None), SSLCertVerificationError):
                raise
            if isinstance(error, Error) and not passes(error) and not patience.tolerates(error):
                raise
            if not pause:
                logger.warning("no events from %s, trying again: %s", url, error)
        pause = min(2 * pause + 0.1, LONGEST_PAUSE_SECONDS)
        time.sleep(random.uniform(0, pause))
