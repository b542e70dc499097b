"""The HTTP side of a client."""

import base64
import json
from collections.abc import Callable
from dataclasses import dataclass
from datetime import date, time, timedelta
from decimal import Decimal
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen
from uuid import UUID

Row = dict[str, Any]
"""A row by column name. Values of bigint and numeric are strings."""

PROBE_SECONDS = 5


class Error(Exception):
    """An error that the server has reported. code is its SQLSTATE, and status that of HTTP."""

    def __init__(self, message: str, code: str | None = None, hint: str | None = None, status: int | None = None) -> None:
        super().__init__(message)
        self.code, self.hint, self.status = code, hint, status


def refusal(status: int, body: bytes) -> Error:
    try:
        problem = json.loads(body)
        return Error(problem["detail"], problem.get("code"), problem.get("hint"), status)
    except (ValueError, KeyError, TypeError):
        return Error(body.decode(errors="replace"), status=status)


def _text(value: object) -> str:
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, Decimal | UUID):
        return str(value)
    if isinstance(value, bytes):
        return "\\x" + value.hex()
    if isinstance(value, timedelta):
        return f"{value.days} days +{value.seconds}.{value.microseconds:06} seconds"
    raise TypeError(f"a value of type {type(value).__name__} has no JSON form")


def dumps(value: object) -> str:
    return json.dumps(value, default=_text, allow_nan=False)


@dataclass(repr=False)
class Server:
    urls: list[str]
    token: str | Callable[[], str] | None
    auth: tuple[str, str] | None
    timeout: float | None

    def credentials(self) -> dict[str, str]:
        if self.token is not None:
            return {"Authorization": "Bearer " + (self.token if isinstance(self.token, str) else self.token())}
        if self.auth:
            return {"Authorization": "Basic " + base64.b64encode(":".join(self.auth).encode()).decode()}
        return {}

    def post(self, path: str, body: object) -> dict[str, Any]:
        """Send a request to the leader. It is never repeated, because a write whose answer was lost may have happened."""
        request = Request(self._leader() + path, dumps(body).encode(), {"Content-Type": "application/json"})
        for name, value in self.credentials().items():
            request.add_unredirected_header(name, value)
        try:
            with urlopen(request, timeout=self.timeout) as answer:
                return dict(json.load(answer))
        except HTTPError as error:
            with error:
                raise refusal(error.code, error.read()) from None

    def _leader(self) -> str:
        if len(self.urls) == 1:
            return self.urls[0]
        for url in self.urls:
            try:
                urlopen(url + "/readyz?leader", timeout=PROBE_SECONDS).close()
            except OSError:
                continue
            self.urls = [url, *(other for other in self.urls if other != url)]
            return url
        raise Error("no member of the cluster leads at present", "57P03", "Try again.", 503)
