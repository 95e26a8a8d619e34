"""Defines the shapes (JSON converters) of collections."""

from __future__ import annotations

import collections
import itertools
import json
from collections.abc import Callable, ItemsView, Iterable, KeysView, Mapping, Sequence, ValuesView
from typing import Any

from .plain import check_key, dumps, received
from .shape import ANY, Shape, WriteOptions, unexpected, within

_SEQUENCES = (list, tuple, set, frozenset, collections.deque)
_SETS = (set, frozenset)
_STRING = frozenset({str})
_VIEWS = (range, KeysView, ValuesView, ItemsView)  # excludes iterators, because a union may write a value twice


def write_items(shapes: Iterable[Shape], items: Iterable[Any], how: WriteOptions) -> list[Any]:
    """Writes each item with its shape."""
    data: list[Any] = []
    try:
        for shape, item in zip(shapes, items, strict=False):
            data.append(shape.write(item, how))
    except ValueError as e:
        raise within(f"item {len(data)}", e) from e.__cause__
    return data


class Items(Shape):
    """The shape of a collection of any length whose items all have one shape.

    The collection is sent as a JSON array.
    """

    json_type = list

    def __init__(self, cls: type, make: Callable[[Any], Any], item: Shape) -> None:
        self._cls, self._make, self._item = cls, make, item
        self.name = f"{cls.__name__}[{item.name}]"
        self.container, self._makes_set = cls, make in _SETS

    def write(self, value: Any, how: WriteOptions) -> Any:
        shape = self._item
        if how.quick and type(value) is list and shape.unchanged.issuperset(map(type, value)):
            return value
        if not isinstance(value, _SEQUENCES) and not isinstance(value, _VIEWS):
            raise self.wrong_type(value)
        if shape is ANY:
            data: list[Any] = ANY.write(list(value), how)
        elif how.quick:
            data = shape.write_all(value, how)
        else:
            data = write_items(itertools.repeat(shape), value, how)
        if self._makes_set and (shape is ANY or how.quick):
            self.read(received(data))  # a tuple may arrive as a list, which no set can hold
        if isinstance(value, _SETS):
            data.sort(key=dumps)  # an idempotency key needs the same payload from every process
        return data

    def read(self, data: Any) -> Any:
        if data is None:  # a Go slice without items
            data = []
        if type(data) is not list:
            raise unexpected(data, "a list")
        shape, unchanged = self._item, self._item.unchanged
        try:
            if shape is not ANY:
                data = [item if type(item) in unchanged else shape.read(item) for item in data]
            return self._make(data)
        except TypeError as e:
            raise ValueError(f"the items do not fit {self.name}: {e}") from None

    def holds(self, value: Any) -> bool:
        return isinstance(value, _SEQUENCES) and isinstance(value, self._cls)

    def fits(self, data: Any) -> bool:
        return type(data) is list and (not data or self._item.fits(data[0]))


class Tuple(Shape):
    """A tuple with a shape for each position."""

    json_type = list

    def __init__(self, items: Sequence[Shape]) -> None:
        self._items = items
        self.name = f"a tuple of {len(items)} items"

    def write(self, value: Any, how: WriteOptions) -> Any:
        if not isinstance(value, (tuple, list)) or len(value) != len(self._items):
            raise self.wrong_type(value)
        return write_items(self._items, value, how)

    def read(self, data: Any) -> Any:
        if type(data) is not list or len(data) != len(self._items):
            raise unexpected(data, f"a list of {len(self._items)} items")
        return tuple(shape.read(item) for shape, item in zip(self._items, data, strict=True))

    def holds(self, value: Any) -> bool:
        return isinstance(value, tuple)

    def fits(self, data: Any) -> bool:
        if type(data) is not list or len(data) != len(self._items):
            return False
        return all(shape.fits(item) for shape, item in zip(self._items, data, strict=True))


class Entries(Shape):
    """The shape of a mapping, which is sent as a JSON object. A key that is not a string is sent as its JSON text."""

    json_type = container = dict

    def __init__(self, make: Callable[[Any], Any], key: Shape, item: Shape) -> None:
        self._make, self._key, self._item = make, key, item
        self.name = f"dict[{key.name}, {item.name}]"

    def write(self, value: Any, how: WriteOptions) -> Any:
        if how.quick and type(value) is dict and str in self._key.unchanged and _STRING.issuperset(map(type, value)):
            shape, unchanged = self._item, self._item.unchanged
            return {key: item if type(item) in unchanged else shape.write(item, how) for key, item in value.items()}
        if not self.holds(value):
            raise self.wrong_type(value)
        data = {}
        # The form data of Django, Werkzeug and Starlette shows only one value of each key in items().
        all_of = getattr(type(value), "getlist", None)
        for key, item in value.items():
            try:
                if all_of is not None and len(all_of(value, key)) > 1:
                    raise ValueError("only one of its values would arrive: pass a dict of lists")
                data[self._write_key(key, how)] = self._item.write(item, how)
            except ValueError as e:
                raise within(f"key {key!r:.64}", e) from e.__cause__
        if len(data) != len(value):
            raise ValueError("two keys have the same JSON")
        return data

    def _write_key(self, key: Any, how: WriteOptions) -> Any:
        if self._key is ANY:  # converted as json would, so that 1 and "1" collide before they are sent
            if how.argument:
                check_key(key, "annotate the keys, as in dict[int, str]")
            if type(key) is int:
                return str(key)
            return dumps(key).decode() if key is None or isinstance(key, (int, float)) else key
        data = self._key.write(key, how)
        if type(data) is str:
            return data
        text = dumps(data).decode()
        if self._read_key(text) != key:
            raise ValueError(f"it would arrive as {self._read_key(text)!r:.64}")
        return text

    def read(self, data: Any) -> Any:
        if data is None:  # a Go map without entries
            data = {}
        if type(data) is not dict:
            raise unexpected(data, "an object")
        shape, unchanged, keeps_keys = self._item, self._item.unchanged, str in self._key.unchanged
        try:
            return self._make(
                {k if keeps_keys else self._read_key(k): v if type(v) in unchanged else shape.read(v) for k, v in data.items()}
            )
        except TypeError as e:
            raise ValueError(f"the keys do not fit {self.name}: {e}") from None

    def _read_key(self, text: str) -> Any:
        try:
            return self._key.read(text)
        except ValueError as not_as_text:
            try:
                data = json.loads(text)
            except ValueError:
                raise not_as_text from None
        return self._key.read(data)

    def holds(self, value: Any) -> bool:
        return isinstance(value, Mapping)

    def fits(self, data: Any) -> bool:
        return type(data) is dict and (not data or self._item.fits(next(iter(data.values()))))
