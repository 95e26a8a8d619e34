"""Defines the shapes (JSON converters) of classes with named fields: dataclasses, TypedDict and NamedTuple."""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Callable, Collection, Mapping
from typing import Any

from .containers import write_items
from .evaluation import signature
from .plain import received
from .scalars import Choice
from .shape import ANY, Shape, WriteOptions, unexpected, within

Fields = Mapping[str, Shape]


def write_fields(shapes: Fields, fields: Mapping[str, Any], how: WriteOptions) -> dict[str, Any]:
    """Writes each field with the shape of its name."""
    data = {}
    for name, value in fields.items():
        shape = shapes.get(name, ANY)
        try:
            data[name] = value if type(value) in shape.unchanged and how.quick else shape.write(value, how)
        except ValueError as e:
            raise within(name, e) from e.__cause__
    return data


def match_keys(names: Collection[str], data: Mapping[str, Any]) -> dict[str, str]:
    """Maps each field name to its key in `data`.

    Matching falls back to ignoring case and underscores, because Go writes MaxSize for max_size.
    """
    found = {name: name for name in names if name in data}
    if len(found) < min(len(names), len(data)):
        others = {_fold(key): key for key in data if key not in found}
        found |= {n: others[_fold(n)] for n in names if n not in found and _fold(n) in others}
    return found


def _fold(name: str) -> str:
    return name.replace("_", "").lower()


def read_fields(shapes: Fields, data: Mapping[str, Any], keys: Mapping[str, str]) -> dict[str, Any]:
    """Reads fields from `data`. `keys` maps the name of each field to read to its key in `data`."""
    found = {}
    for name, key in keys.items():
        shape, item = shapes.get(name, ANY), data[key]
        try:
            found[name] = item if type(item) in shape.unchanged else shape.read(item)
        except ValueError as e:
            raise within(name, e) from None
    return found


class Record(Shape):
    """The base shape of classes with named fields.

    The shapes of the fields are resolved on first use, because a field may refer to the class itself.
    """

    def __init__(self, cls: type[Any], fields: Callable[[], Fields]) -> None:
        self._cls, self._find_fields, self.name = cls, fields, cls.__name__

    @functools.cached_property
    def _fields(self) -> Fields:
        return self._find_fields()

    def holds(self, value: Any) -> bool:
        return type(value) is self._cls

    @functools.cached_property
    def _tags(self) -> dict[str, Choice]:
        """The class's Literal fields, which distinguish the members of a union."""
        return {name: shape for name, shape in self._fields.items() if isinstance(shape, Choice)}

    def _has_tags(self, data: dict[str, Any]) -> bool:
        for name, shape in self._tags.items():
            if name in data and not shape.fits(data[name]):
                return False
        return True


class Dataclass(Record):
    """The shape of a dataclass, which is sent as a JSON object."""

    json_type = dict

    def __init__(self, cls: type[Any], fields: Callable[[], Fields]) -> None:
        super().__init__(cls, fields)
        self.container = cls
        self._late = [f.name for f in dataclasses.fields(cls) if not f.init]
        generated = getattr(getattr(cls.__init__, "__code__", None), "co_filename", "") == "<string>"
        self._runs_code = not generated or hasattr(cls, "__post_init__")

    def write(self, value: Any, how: WriteOptions) -> Any:
        if type(value) is not self._cls:
            if type(value) is dict:
                return self._write_dict(value)
            raise self.wrong_type(value)
        if self._unknown_arguments:
            missing = self._unknown_arguments[0]
            raise ValueError(f"the constructor of {self.name} needs {missing}, which is not a field")
        if how.quick:
            data = {
                name: field if type(field := getattr(value, name)) in unchanged else shape.write(field, how)
                for name, shape, unchanged in self._layout
            }
        else:
            data = write_fields(self._fields, {n: getattr(value, n) for n in self._fields}, how)
        if self._runs_code and how.verify:
            sent = received(data)
            again = received(self.write(self.read(sent), how._replace(verify=False)))
            if changed := [name for name in sent if again[name] != sent[name]]:
                raise ValueError(f"the constructor of {self.name} would change {changed[0]} again")
        return data

    @functools.cached_property
    def _layout(self) -> list[tuple[str, Shape, frozenset[type]]]:
        return [(name, shape, shape.unchanged) for name, shape in self._fields.items()]

    @functools.cached_property
    def _own_keys(self) -> dict[str, str]:
        return {name: name for name in self._fields}

    @functools.cached_property
    def _unknown_arguments(self) -> list[str]:
        """The names of the required constructor arguments that are not fields, such as an InitVar."""
        _, *parameters = signature(self._cls.__init__).parameters.values()
        named = (p for p in parameters if p.kind not in (p.VAR_POSITIONAL, p.VAR_KEYWORD))
        return [p.name for p in named if p.default is p.empty and p.name not in self._fields]

    def _write_dict(self, value: dict[str, Any]) -> Any:
        """Accepts a dict in place of an instance, unless the dict has a key that the receiver would drop."""
        data = received(value)
        if unknown := data.keys() - match_keys(self._fields, data).values():
            raise ValueError(f"{self.name} has no field {min(unknown)}")
        self.read(data)
        return data

    def read(self, data: Any) -> Any:
        if type(data) is not dict:
            raise unexpected(data, f"an object for {self.name}")
        keys = self._own_keys.copy() if data.keys() == self._fields.keys() else match_keys(self._fields, data)
        late = {name: keys.pop(name) for name in self._late if name in keys}
        try:
            value = self._cls(**read_fields(self._fields, data, keys))
        except TypeError as e:  # a field is missing
            raise ValueError(str(e)) from None
        for name, field in read_fields(self._fields, data, late).items() if late else ():
            # Keep the value that the constructor has computed, unless the sender had changed the field.
            if not hasattr(value, name) or not self._is_form_of(value, name, data[late[name]]):
                object.__setattr__(value, name, field)
        return value

    def _is_form_of(self, value: Any, name: str, data: Any) -> bool:
        try:
            return bool(received(self._fields[name].write(getattr(value, name), WriteOptions())) == data)
        except ValueError:
            return False

    def fits(self, data: Any) -> bool:
        return type(data) is dict and data.keys() == self._fields.keys() and self._has_tags(data)

    def differs_from(self, other: Shape) -> bool:
        if not isinstance(other, Dataclass) or other._cls is self._cls:
            return super().differs_from(other)
        if self._fields.keys() != other._fields.keys():
            return True
        return any(name in other._tags and not tag.overlaps(other._tags[name]) for name, tag in self._tags.items())


class TypedDict(Record):
    """The shape of a TypedDict. As in Python at run time, keys may be missing, and unknown keys are preserved."""

    json_type = dict

    def write(self, value: Any, how: WriteOptions) -> Any:
        if not isinstance(value, dict) or not all(isinstance(key, str) for key in value):
            raise self.wrong_type(value)
        return write_fields(self._fields, value, how)

    def read(self, data: Any) -> Any:
        if type(data) is not dict:
            raise unexpected(data, f"an object for {self.name}")
        return read_fields(self._fields, data, {key: key for key in data})

    def holds(self, value: Any) -> bool:
        return self.fits(value)

    def fits(self, data: Any) -> bool:
        return type(data) is dict and data.keys() <= self._fields.keys() and self._has_tags(data)


class NamedTuple(Record):
    """The shape of a named tuple, which is sent as a JSON array."""

    json_type = list

    def write(self, value: Any, how: WriteOptions) -> Any:
        if type(value) not in (self._cls, tuple, list) or len(value) != len(self._fields):
            raise self.wrong_type(value)
        return write_items(self._fields.values(), value, how)

    def read(self, data: Any) -> Any:
        least = len(self._fields) - len(self._cls._field_defaults)
        if type(data) is not list or not least <= len(data) <= len(self._fields):
            raise unexpected(data, f"a list of {len(self._fields)} items for {self.name}")
        named = dict(zip(self._fields, data, strict=False))
        return self._cls(**read_fields(self._fields, named, {name: name for name in named}))

    def fits(self, data: Any) -> bool:
        return type(data) is list and len(data) == len(self._fields)
