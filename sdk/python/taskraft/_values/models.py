"""Defines the shape of pydantic's models and types, which pydantic itself serializes and validates.

This module is imported only for an annotation that comes from pydantic.
"""

from __future__ import annotations

import contextlib
import dataclasses
import datetime
import inspect
import json
import typing
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import pydantic
import pydantic_core
from pydantic.fields import FieldInfo

from .plain import has_secret, received
from .shape import Shape, WriteOptions

# The validation options that accept both field names and aliases, which exist since pydantic 2.11. Results, and
# payloads from earlier SDK versions, use field names instead of aliases.
_BY_NAME: dict[str, Any] = (
    {"by_alias": True, "by_name": True}
    if "by_name" in inspect.signature(pydantic.TypeAdapter.validate_json).parameters
    else {}
)

# The sets of options for pydantic's dump_python. They are tried in order until the JSON reads back as an equal value.
# Aliases are needed for workers of earlier SDK versions, which read nothing else. For a result, callers in other
# languages expect the default output of model_dump.
_BY_ALIAS = {"by_alias": True, "round_trip": True}
_BY_FIELD = {"by_alias": False, "round_trip": True}
_FOR_ARGUMENTS: tuple[dict[str, Any], ...] = (_BY_ALIAS, _BY_FIELD)
_FOR_RESULTS: tuple[dict[str, Any], ...] = ({}, _BY_ALIAS, _BY_FIELD)

_SECRET_MESSAGE = "a secret is sent only in an encrypted task (keys=), or by a field_serializer that reveals it"

_Field = tuple[type, str]  # a model and the name of one of its fields


class Model(Shape):
    """A pydantic model, or another annotation that only pydantic understands."""

    def __init__(self, annotation: Any, cls: type) -> None:
        self._adapter: pydantic.TypeAdapter[Any] = pydantic.TypeAdapter(annotation)
        self._cls, self.name = cls, cls.__name__

    def write(self, value: Any, how: WriteOptions) -> Any:
        if not self.holds(value) and type(value) in (dict, list, str, int, float, bool):
            data = received(value)  # the caller has passed the JSON form instead of an instance
            self.read(data)
            return data
        errors = []
        exclude = _unset_fields(value, lambda _: how.argument)
        for options in _FOR_ARGUMENTS if how.argument else _FOR_RESULTS:
            try:
                return self._dump(value, how, {**options, "exclude": exclude})
            except UnicodeDecodeError:
                advice = 'set ser_json_bytes and val_json_bytes to "base64" in its model_config'
                raise ValueError(f"{self.name} has bytes that are not UTF-8: {advice}") from None
            except ValueError as e:
                errors.append(e)
        for options in () if how.argument else _FOR_RESULTS:
            with contextlib.suppress(ValueError):
                return self._dump_fewer_defaults(value, how, options)
        raise errors[0] if self.holds(value) else self.wrong_type(value)

    def _dump_fewer_defaults(self, value: Any, how: WriteOptions, options: dict[str, Any]) -> Any:
        """Dumps a value with its default fields, except for defaults that cannot be read back, such as secrets."""
        omitted: dict[_Field, bool] = {}
        exclude = _unset_fields(value, lambda field: omitted.setdefault(field, True))
        data = self._dump(value, how, {**options, "exclude": exclude})
        for field in omitted:
            omitted[field] = False
            try:
                data = self._dump(value, how, {**options, "exclude": _unset_fields(value, omitted.__getitem__)})
            except ValueError:
                omitted[field] = True
        return data

    def _dump(self, value: Any, how: WriteOptions, options: dict[str, Any]) -> Any:
        data = self._adapter.dump_python(value, mode="json", warnings=False, **options)
        if how.secrets:
            data = _reveal(data, self._adapter.dump_python(value, warnings=False, **options))
        if how.verify:
            try:
                arrived = self.read(data)
            except ValueError:
                _reject_masks(data, self._adapter.dump_python(value, warnings=False, **options))
                raise
            _compare(value, arrived)
        return data

    def read(self, data: Any) -> Any:
        try:
            # In JSON mode, strict models accept strings for dates and the like.
            return self._adapter.validate_json(json.dumps(data), **_BY_NAME)
        except pydantic.ValidationError as e:
            # The text of e quotes the input, which may be confidential.
            problems = (": ".join([*map(str, p["loc"]), p["msg"]]) for p in e.errors()[:5])
            raise ValueError(f"invalid {self.name}: {'; '.join(problems)}") from None

    def holds(self, value: Any) -> bool:
        return isinstance(value, _generic_class(self._cls))

    def fits(self, data: Any) -> bool:
        if not issubclass(self._cls, pydantic.BaseModel) or issubclass(self._cls, pydantic.RootModel):
            return False
        fields = self._cls.model_fields
        known = {*fields, *(f.serialization_alias for f in fields.values())}
        return type(data) is dict and data.keys() <= known | self._cls.model_computed_fields.keys()


def _generic_class(cls: type) -> type:
    """Returns a generic model's class without its type arguments, such as Page for Page[int].

    Instances of the two classes compare equal.
    """
    return getattr(cls, "__pydantic_generic_metadata__", {}).get("origin") or cls


def _parts(value: Any) -> Iterator[tuple[Any, Any]]:
    """Yields the fields, entries or items of a value."""
    if isinstance(value, pydantic.BaseModel):
        yield from ((n, vars(value)[n]) for n in type(value).model_fields if n in vars(value))
    elif dataclasses.is_dataclass(value):
        yield from ((f.name, getattr(value, f.name)) for f in dataclasses.fields(value))
    elif isinstance(value, Mapping):
        yield from value.items()
    elif isinstance(value, (list, tuple)):
        yield from enumerate(value)


def _unset_fields(value: Any, omit: Callable[[_Field], bool]) -> dict[Any, Any] | None:
    """Returns the `exclude` option that omits a model's unset fields, so that they are unset at the receiver too.

    `omit` decides whether to exclude a field whose default is not None. pydantic's exclude_unset is unsuitable, because
    it would also drop generated IDs, modified default lists and the tags of unions.
    """
    if isinstance(value, pydantic.RootModel):
        return _unset_fields(value.root, omit)
    exclude: dict[Any, Any] = {}
    for key, part in _parts(value):
        # A caller in another language does not know the defaults, and reads a missing field as null.
        if _has_default(value, key, part) and (part is None or omit((type(value), key))):
            exclude[key] = True
        elif type(part) not in (str, int, float) and (inner := _unset_fields(part, omit)):
            exclude[key] = inner
    return exclude or None


def _has_default(value: Any, key: Any, part: Any) -> bool:
    """Reports whether `key` names a field of the model `value` that is unset and still has its default."""
    unset = isinstance(value, pydantic.BaseModel) and key not in value.model_fields_set
    return unset and _is_default(type(value).model_fields[key], part)


def _is_default(field: FieldInfo, value: Any) -> bool:
    if field.default_factory in (list, dict, set):
        return not value
    is_tag = typing.get_origin(field.annotation) is typing.Literal
    if is_tag and len(typing.get_args(field.annotation)) == 1:
        return False
    return field.default_factory is None and bool(field.default == value)


def _reveal(data: Any, dumped: Any) -> Any:
    """Replaces the masks in JSON data with the secrets in the Python dump of the same value."""
    if hasattr(dumped, "get_secret_value"):
        return pydantic_core.to_jsonable_python(dumped.get_secret_value())
    if isinstance(data, dict) and isinstance(dumped, dict) and len(data) == len(dumped):
        return dict(zip(data, map(_reveal, data.values(), dumped.values(), strict=False), strict=True))
    if isinstance(data, list) and isinstance(dumped, (list, tuple)) and len(data) == len(dumped):
        return list(map(_reveal, data, dumped, strict=False))
    return data


def _reject_masks(data: Any, dumped: Any, place: str = "") -> None:
    """Raises ValueError if pydantic has replaced a secret by asterisks in `data`, because the receiver would lose it.

    `data` is a value's JSON form, and `dumped` is the same value's Python dump, which still has the secrets.
    """
    if hasattr(dumped, "get_secret_value") and data != _reveal(data, dumped):
        raise ValueError(place + _SECRET_MESSAGE) from None
    for (key, part), (_, other) in zip(_parts(data), _parts(dumped), strict=False):
        _reject_masks(part, other, f"{place}{key}: ")


def _compare(sent: Any, arrived: Any, place: str = "", untyped: bool = False) -> None:
    """Raises ValueError with the first place at which two values differ."""
    if sent == arrived:
        return
    if hasattr(sent, "get_secret_value") or untyped and has_secret(sent):
        raise ValueError(place + _SECRET_MESSAGE)
    if untyped and pydantic_core.to_jsonable_python(sent) == pydantic_core.to_jsonable_python(arrived):
        return  # values without an annotation travel as plain JSON
    if isinstance(sent, datetime.datetime) and isinstance(arrived, datetime.datetime):
        # the datetimes never compare equal during a daylight saving time change
        if sent.isoformat() == arrived.isoformat():
            return
    if _generic_class(type(sent)) is not _generic_class(type(arrived)):
        raise ValueError(f"{place}{type(sent).__name__} would arrive as {type(arrived).__name__}")
    parts, others = dict(_parts(sent)), dict(_parts(arrived))
    if not parts or parts.keys() != others.keys():
        raise ValueError(f"{place}the value would change in pydantic's serialization and validation")
    fields = type(sent).model_fields if isinstance(sent, pydantic.BaseModel) else {}
    for key, part in parts.items():
        if _has_default(sent, key, part) and _same_json(part, others[key]):
            continue  # pydantic does not validate a default, so it may have another type than its field
        loose = _has_any(fields[key].annotation) if fields else untyped
        _compare(part, others[key], f"{place}{key}: ", loose)
    if fields:
        _compare(sent.model_extra, arrived.model_extra, place, untyped=True)
        if sent.__pydantic_private__ != arrived.__pydantic_private__:
            raise ValueError(f"{place}the private attributes of {type(sent).__name__} would be lost")


def _same_json(sent: Any, arrived: Any) -> bool:
    if _holds_secret(sent) or _holds_secret(arrived):  # all masks are equal
        return False
    one, other = (pydantic_core.to_jsonable_python(v, serialize_unknown=True) for v in (sent, arrived))
    return bool(one == other)


def _holds_secret(value: Any) -> bool:
    return has_secret(value) or any(_holds_secret(part) for _, part in _parts(value))


def _has_any(annotation: Any) -> bool:
    if annotation in (Any, object, dict, frozendict, list, tuple):
        return True
    return any(_has_any(argument) for argument in typing.get_args(annotation))
