"""The HTTP side of a client."""

import base64
import json
import logging
import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import date, time, timedelta
from decimal import Decimal
from http.client import HTTPResponse
from time import monotonic
from typing import Any, cast
from urllib.error import HTTPError
from urllib.parse import urlsplit
from urllib.request import Request, getproxies, proxy_bypass, urlopen
from uuid import UUID, uuid4

from ._api import Problem, QueryNotice

Row = dict[str, Any]
"""A row by column name. Values of bigint and numeric are strings."""

PROBE_SECONDS = 5
# The server sends something every 15 seconds, so a longer silence is a dead connection.
SILENCE_SECONDS = 45
LONGEST_PAUSE_SECONDS = 3.0
# How long a function may take to renew a token that the server has refused.
RENEWAL_SECONDS = 15
# The SQLSTATE of a materialized view that has a fault. The view resumes when its row is corrected.
VIEW_FAILS = "55000"

logger = logging.getLogger("miracledb")


class Error(Exception):
    """An error that the server has reported. code is its SQLSTATE, and status that of HTTP.

    current_revision is that of the key whose events are in conflict with an append.
    """

    def __init__(
        self, message: str, code: str | None = None, hint: str | None = None, status: int | None = None, current_revision: int | None = None
    ) -> None:
        super().__init__(message)
        self.code, self.hint, self.status, self.current_revision = code, hint, status, current_revision


def log_notice(notice: QueryNotice) -> None:
    """Log a notice of the server, at the level WARNING if that is its severity, and otherwise at INFO."""
    text = " ".join(part for part in (notice["message"], notice.get("detail"), notice.get("hint")) if part)
    logger.log(logging.WARNING if notice["severity"] == "WARNING" else logging.INFO, "%s", text)


def refusal(status: int, body: bytes) -> Error:
    try:
        problem: Problem = json.loads(body)
        reasons = [problem["detail"]]
        if status == 422:
            reasons += [f"{field.get('location')}: {field.get('message')}" for field in problem.get("errors") or ()]
        return Error("; ".join(reasons), problem.get("code"), problem.get("hint"), status, problem.get("current_revision"))
    except (ValueError, KeyError, TypeError):
        return Error(body.decode(errors="replace"), status=status)


def proxy_for(url: str) -> str | None:
    """Return the proxy that urllib uses for a URL."""
    parts = urlsplit(url)
    proxy = getproxies().get(parts.scheme)
    if not proxy or proxy_bypass(parts.netloc):
        return None
    return proxy if "://" in proxy else "http://" + proxy


def _text(value: object) -> str:
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, Decimal | UUID):
        return str(value)
    if isinstance(value, bytes | bytearray | memoryview):
        return "\\x" + value.hex()
    if isinstance(value, timedelta):
        return f"{value.days} days +{value.seconds}.{value.microseconds:06} seconds"
    raise TypeError(f"a value of type {type(value).__name__} has no JSON form")


def _finite(value: object) -> object:
    """Replace the floats that JSON lacks by their text in PostgreSQL."""
    if isinstance(value, float) and not math.isfinite(value):
        return json.dumps(value)
    if isinstance(value, Mapping):
        return {key: _finite(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_finite(item) for item in value]
    return value


def dumps(value: object) -> str:
    return json.dumps(_finite(value), default=_text, allow_nan=False)


@dataclass(repr=False)
class Server:
    urls: list[str]
    token: str | Callable[[], str] | None
    auth: tuple[str, str] | None
    timeout: float | None
    on_notice: Callable[[QueryNotice], object]

    def credentials(self) -> dict[str, str]:
        if self.token is not None:
            return {"Authorization": "Bearer " + (self.token if isinstance(self.token, str) else self.token())}
        if self.auth:
            return {"Authorization": "Basic " + base64.b64encode(":".join(self.auth).encode()).decode()}
        return {}

    def post(self, path: str, body: object) -> dict[str, Any]:
        """Send a request to the leader. A proxy may repeat it, so it has a key by which the server runs it once."""
        with self.open(self._leader() + path, dumps(body).encode(), self.timeout) as answer:
            text = answer.read()
        return self._notify(text)

    def _notify(self, text: bytes) -> dict[str, Any]:
        """Parse an answer, and hand its notices to the program."""
        answer = dict(json.loads(text))
        for notice in answer.get("notices") or ():
            self.on_notice(notice)
        return answer

    def open(self, url: str, body: bytes | None, timeout: float | None) -> HTTPResponse:
        """Return a successful answer, and raise any other."""
        request = Request(url, body, {"Content-Type": "application/json", "Idempotency-Key": str(uuid4())} if body else {})
        for name, value in self.credentials().items():
            request.add_unredirected_header(name, value)
        try:
            return cast(HTTPResponse, urlopen(request, timeout=timeout))
        except HTTPError as error:
            with error:
                text = error.read()
            if error.headers.get_content_type() == "application/problem+json":
                self._notify(text)
            raise refusal(error.code, text) from None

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


class Patience:
    """Decides whether a connection asks for a token again after a refusal."""

    def __init__(self, server: Server) -> None:
        self._renews = callable(server.token)
        self._since: float | None = None

    def tolerates(self, error: Error) -> bool:
        if error.status != 401 or not self._renews:
            return False
        self._since = self._since or monotonic()
        return monotonic() - self._since < RENEWAL_SECONDS

    def reset(self) -> None:
        self._since = None
