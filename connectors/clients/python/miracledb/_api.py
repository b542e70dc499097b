# Generated from docs/reference/openapi.yaml by: go test ./connectors/clients -run TestGeneratedFiles -rewrite

from typing import Any, NotRequired, TypedDict


class Boundary(TypedDict):
    after: int | str | None
    tags: list[str] | None


class Column(TypedDict):
    name: str
    type: str


class ErrorDetail(TypedDict):
    location: NotRequired[str]
    message: NotRequired[str]
    value: NotRequired[Any]


class ExpectIn(TypedDict):
    key: NotRequired[str]
    key_base64: NotRequired[str]
    last_offset: NotRequired[int]
    next_offset: NotRequired[int]
    partition: NotRequired[int]
    topic: str


class PlaceOut(TypedDict):
    duplicate: NotRequired[bool]
    offset: int
    partition: int
    revision: NotRequired[int]
    topic: str


class QueryBody(TypedDict):
    as_of: NotRequired[str]
    dry_run: NotRequired[bool]
    id: NotRequired[str]
    max_rows: NotRequired[int]
    no_history: NotRequired[bool]
    params: NotRequired[list[Any] | None]
    read_only: NotRequired[bool]
    sql: str


class QueryNotice(TypedDict):
    code: NotRequired[str]
    detail: NotRequired[str]
    hint: NotRequired[str]
    message: str
    severity: str


class RecordIn(TypedDict):
    expect_no_events: NotRequired[list[Boundary] | None]
    expected_revision: NotRequired[int | str | None]
    headers: NotRequired[dict[str, Any]]
    key: NotRequired[str | None]
    key_base64: NotRequired[str]
    partition: NotRequired[int]
    timestamp: NotRequired[str]
    topic: str
    value: NotRequired[Any]
    value_base64: NotRequired[str]


class Answer(TypedDict):
    columns: NotRequired[list[Column] | None]
    command: str
    rows: NotRequired[list[Any] | None]
    truncated: NotRequired[bool]


class Answers(TypedDict):
    notices: NotRequired[list[QueryNotice] | None]
    results: list[Answer] | None


class AppendInputBody(TypedDict):
    expect: NotRequired[list[ExpectIn] | None]
    records: list[RecordIn] | None


class AppendOutputBody(TypedDict):
    notices: NotRequired[list[QueryNotice] | None]
    position: str
    records: list[PlaceOut] | None
    time: str


class Problem(TypedDict):
    code: NotRequired[str]
    current_revision: NotRequired[int]
    detail: NotRequired[str]
    errors: NotRequired[list[ErrorDetail] | None]
    hint: NotRequired[str]
    instance: NotRequired[str]
    notices: NotRequired[list[QueryNotice] | None]
    position: NotRequired[int]
    status: NotRequired[int]
    title: NotRequired[str]
    type: NotRequired[str]
