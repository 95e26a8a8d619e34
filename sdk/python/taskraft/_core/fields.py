"""Adds typed attributes to the JSON objects of the API."""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime, timedelta
from typing import Any, NoReturn, overload


class Record(dict[str, Any]):
    """An object that the API has returned. Its attributes are typed, and have a value even if the JSON omits the field.

    A record is also a dict of the original JSON, including any fields that this SDK version does not know.
    """

    __slots__ = ()

    def __repr__(self) -> str:
        known = [name for name in self if isinstance(getattr(type(self), name, None), Field)]
        return f"{type(self).__name__}({', '.join(f'{n}={getattr(self, n)!r}' for n in known)})"


class Field[T]:
    """A descriptor for one attribute of a Record.

    `read` converts the JSON value on each access, and `zero` is the JSON value to use if the field is missing.
    """

    def __init__(self, read: Callable[[Any], T], zero: Any) -> None:
        self._read, self._zero = read, zero

    def __set_name__(self, owner: type, name: str) -> None:
        self._name, self._blob = name, name + "_blob"

    @overload
    def __get__(self, record: None, owner: type) -> Field[T]: ...

    @overload
    def __get__(self, record: Record, owner: type) -> T: ...

    def __get__(self, record: Record | None, owner: type) -> Field[T] | T:
        if record is None:
            return self
        if self._blob in record and self._name not in record:
            raise LookupError(f"the {self._name} is a blob that this record lacks: use record(), unless retention has removed it")
        return self._read(record.get(self._name, self._zero))

    def __set__(self, record: Record, value: NoReturn) -> None:
        raise AttributeError(f"{self._name} is read-only: a record is a copy of the masters' state")


def optional[T](read: Callable[[Any], T]) -> Field[T | None]:
    """Returns a field that is None unless it is set."""
    return Field(lambda value: None if value is None else read(value), None)


def repeated[T](read: Callable[[Any], T]) -> Field[list[T]]:
    """Returns a field that is a list."""
    return Field(lambda values: [read(value) for value in values], ())


def mapping[T](read: Callable[[Any], T]) -> Field[dict[str, T]]:
    """Returns a field that is a dict."""
    return Field(lambda values: {key: read(value) for key, value in values.items()}, {})


def unchanged(value: Any) -> Any:
    """Returns a value unchanged. Enum fields use this reader, because a newer master may send unknown names."""
    return value


def read_time(text: str) -> datetime:
    """Reads a time of the API, which is in UTC and may have nanoseconds."""
    return datetime.fromisoformat(text)


def read_duration(text: str) -> timedelta:
    """Reads a duration of the API, such as "1.5s"."""
    return timedelta(seconds=float(text.removesuffix("s")))
