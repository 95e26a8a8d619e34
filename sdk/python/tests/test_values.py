"""Values as payloads and results."""

import dataclasses
import datetime
import enum
import uuid
from collections.abc import Sequence
from typing import Any, Literal, Optional

import pytest

from taskraft import _values as values


class Color(enum.Enum):
    RED = "red"


@dataclasses.dataclass
class Size:
    width: int
    max_height: int = 0


@dataclasses.dataclass
class Picture:
    size: Size
    tags: list[str] = dataclasses.field(default_factory=list)
    color: Optional[Color] = None


UTC = datetime.timezone.utc
NOON = datetime.datetime(2026, 1, 31, 12, 0, 0, 123456, UTC)
ID = uuid.UUID("12345678-1234-5678-1234-567812345678")


@pytest.mark.parametrize(
    ("wanted", "value", "text"),
    [
        (str, "é", '"é"'),
        (int, 3, "3"),
        (float, 3.0, "3.0"),
        (Optional[int], None, "null"),
        (int | str, "a", '"a"'),
        (bytes, b"\x00\xff", '"AP8="'),
        (datetime.datetime, NOON, '"2026-01-31T12:00:00.123456+00:00"'),
        (datetime.date, NOON.date(), '"2026-01-31"'),
        (uuid.UUID, ID, f'"{ID}"'),
        (Color, Color.RED, '"red"'),
        (Literal["a", "b"], "a", '"a"'),
        (tuple[int, str], (1, "a"), '[1,"a"]'),
        (tuple[int, ...], (1, 2), "[1,2]"),
        (set[int], {1}, "[1]"),
        (Sequence[Size], [Size(1)], '[{"width":1,"max_height":0}]'),
        (dict[str, Size], {"a": Size(1, 2)}, '{"a":{"width":1,"max_height":2}}'),
        (
            Picture,
            Picture(Size(1), ["x"], Color.RED),
            '{"size":{"width":1,"max_height":0},"tags":["x"],"color":"red"}',
        ),
        (Any, {"a": [1, None]}, '{"a":[1,null]}'),
    ],
)
def test_there_and_back(wanted: Any, value: Any, text: str) -> None:
    assert values.encode(value).decode() == text
    read = values.reader(wanted)
    plain = values.decode(text.encode(), "application/json; charset=utf-8")
    back = plain if read is None else read(plain)
    assert back == value and type(back) is type(value)


@pytest.mark.parametrize(
    ("wanted", "text", "why"),
    [
        (int, '"3"', 'got "3", want int'),
        (int, "true", "got true, want int"),
        (str, "null", "want str"),
        (Size, "{}", "width"),
        (Size, '{"width": "1"}', 'width: got "1", want int'),
        (list[int], '["a"]', "want int"),
        (tuple[int, str], "[1]", "2 items"),
        (bytes, '"a"', "base64"),
        (Color, '"blue"', "blue"),
        (Literal["a"], '"b"', "one of"),
        (Optional[int], '"b"', "want int; .*want null"),
    ],
)
def test_what_does_not_fit(wanted: Any, text: str, why: str) -> None:
    read = values.reader(wanted)
    assert read is not None
    with pytest.raises(ValueError, match=why):
        read(values.decode(text.encode(), ""))


def test_fields_of_go() -> None:
    """A Go struct writes its fields as they are named, and nil for an empty slice."""
    read = values.reader(Picture)
    assert read is not None
    go = {"Size": {"Width": 1, "MaxHeight": 2}, "Tags": None, "New": 1}
    assert read(go) == Picture(Size(1, 2), [])


def test_time_of_go() -> None:
    read = values.reader(datetime.datetime)
    assert read is not None
    assert read("2026-01-31T12:00:00.123456789Z") == NOON
    assert read("2026-01-31T12:00:00.5+01:00").microsecond == 500000
    assert read("2026-01-31T12:00:00Z").tzinfo == UTC


def test_another_content_type() -> None:
    with pytest.raises(ValueError, match="text/plain"):
        values.decode(b"1", "text/plain")
    assert values.decode(b"", "") is None


def test_what_has_no_json() -> None:
    with pytest.raises(TypeError, match="object has no form"):
        values.encode(object())
    with pytest.raises(ValueError):
        values.encode(float("nan"))
