"""Defines the shape of pydantic's models and types, which pydantic itself serializes and validates.

This module is imported only for an annotation that comes from pydantic.
"""

from __future__ import annotations

import contextlib
import dataclasses
import datetime
import functools
import inspect
import itertools
import json
import types
import typing
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

import pydantic
import pydantic_core
from pydantic.fields import FieldInfo

from .plain import SCALARS, dumps, has_secret, received
from .shape import ANY, Shape, WriteOptions, within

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

# This serializer is several times as fast as json.dumps. Its output is only for pydantic's validator.
_TO_JSON = pydantic_core.SchemaSerializer(pydantic_core.core_schema.any_schema(), {"ser_json_inf_nan": "constants"})

_BATCH_SIZE = 64  # the number of a collection's models whose round trips are checked together

_SECRET_MESSAGE = "a secret is sent only in an encrypted task (keys=), or by a field_serializer that reveals it"

_Field = tuple[type, str]  # a model and the name of one of its fields
_Fields = tuple[tuple[str, FieldInfo], ...]


class Model(Shape):
    """A pydantic model, or another annotation that only pydantic understands."""

    def __init__(self, annotation: Any, cls: type) -> None:
        self._adapter: pydantic.TypeAdapter[Any] = pydantic.TypeAdapter(annotation)
        self._annotation, self._cls, self.name = annotation, cls, cls.__name__

    def write(self, value: Any, how: WriteOptions) -> Any:
        if not self.holds(value) and type(value) in (dict, list, str, int, float, bool):
            data = received(value)  # the caller has passed the JSON form instead of an instance
            self.read(data)
            return data
        errors = []
        exclude = _unset_fields(value, lambda _: how.argument)
        for options in _FOR_ARGUMENTS if how.argument else _FOR_RESULTS:
            try:
                return self._dump(value, how, options, exclude)
            except UnicodeDecodeError:
                advice = 'set ser_json_bytes and val_json_bytes to "base64" in its model_config'
                raise ValueError(f"{self.name} has bytes that are not UTF-8: {advice}") from None
            except ValueError as e:
                errors.append(e)
        for options in () if how.argument else _FOR_RESULTS:
            with contextlib.suppress(ValueError):
                return self._dump_fewer_defaults(value, how, options)
        raise errors[0] if self.holds(value) else self.wrong_type(value)

    def write_all(self, values: Iterable[Any], how: WriteOptions) -> list[Any]:
        data = []
        for batch in itertools.batched(values, _BATCH_SIZE, strict=False):
            data += self._dump_batch(list(batch), how) or super().write_all(batch, how)
        return data

    def _dump_batch(self, batch: list[Any], how: WriteOptions) -> list[Any] | None:
        """Dumps instances with the first options that `write` tries, or returns None unless all of them arrive equal."""
        if how.secrets or any(type(value) is not self._cls for value in batch):
            return None
        dump, options = self._adapter.serializer.to_python, (_FOR_ARGUMENTS if how.argument else _FOR_RESULTS)[0]
        exclude = _unset_fields(batch, lambda _: how.argument) or {}
        try:
            data = [dump(value, mode="json", warnings=False, exclude=exclude.get(i), **options) for i, value in enumerate(batch)]
            return data if batch == self._list_adapter.validate_json(_json_text(data), **_BY_NAME) else None
        except ValueError:
            return None

    @functools.cached_property
    def _list_adapter(self) -> pydantic.TypeAdapter[list[Any]]:
        annotation: Any = types.GenericAlias(list, self._annotation)
        return pydantic.TypeAdapter(annotation)

    def _dump_fewer_defaults(self, value: Any, how: WriteOptions, options: dict[str, Any]) -> Any:
        """Dumps a value with its default fields, except for defaults that cannot be read back, such as secrets."""
        omitted: dict[_Field, bool] = {}
        exclude = _unset_fields(value, lambda field: omitted.setdefault(field, True))
        data = self._dump(value, how, options, exclude)
        for field in omitted:
            omitted[field] = False
            try:
                data = self._dump(value, how, options, _unset_fields(value, omitted.__getitem__))
            except ValueError:
                omitted[field] = True
        return data

    def _dump(self, value: Any, how: WriteOptions, options: dict[str, Any], exclude: dict[Any, Any] | None) -> Any:
        dump = self._adapter.serializer.to_python
        data = dump(value, mode="json", warnings=False, exclude=exclude, **options)
        if how.secrets:
            data = _reveal(data, dump(value, warnings=False, exclude=exclude, **options))
        if how.verify:
            try:
                arrived = self.read(data)
            except ValueError:
                _reject_masks(data, dump(value, warnings=False, exclude=exclude, **options))
                raise
            _compare(value, arrived, how)
        return data

    def read(self, data: Any) -> Any:
        try:
            # In JSON mode, strict models accept strings for dates and the like.
            return self._adapter.validator.validate_json(_json_text(data), **_BY_NAME)
        except pydantic.ValidationError as e:
            # The text of e quotes the input, which may be confidential.
            problems = (": ".join([*map(str, p["loc"]), p["msg"]]) for p in e.errors()[:5])
            raise ValueError(f"invalid {self.name}: {'; '.join(problems)}") from None

    def holds(self, value: Any) -> bool:
        return type(value) is self._cls or isinstance(value, _generic_class(self._cls))

    def fits(self, data: Any) -> bool:
        return type(data) is dict and self._keys is not None and data.keys() <= self._keys

    @functools.cached_property
    def _keys(self) -> set[str | None] | None:
        """The keys that the model's JSON object may have, or None if the annotation has no named fields."""
        if not issubclass(self._cls, pydantic.BaseModel) or issubclass(self._cls, pydantic.RootModel):
            return None
        self._cls.model_rebuild(raise_errors=False)  # a forward reference hides its field's alias until it is resolved
        fields = self._cls.model_fields
        return {*fields, *(f.serialization_alias for f in fields.values()), *self._cls.model_computed_fields}


def _json_text(data: Any) -> bytes | str:
    try:
        return _TO_JSON.to_json(data)
    except pydantic_core.PydanticSerializationError:  # a lone surrogate or deep nesting, which the validator reports
        return json.dumps(data)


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
    cls: Any = type(value)
    exclude: dict[Any, Any] = {}
    fields = _searched_fields(cls)
    if fields is None:
        for key, part in enumerate(value) if cls is list else _parts(value):
            if _searched_fields(type(part)) != () and (inner := _unset_fields(part, omit)):
                exclude[key] = inner
    elif fields and cls.__pydantic_root_model__:
        return _unset_fields(value.root, omit)
    elif fields:
        parts, given = vars(value), value.__pydantic_fields_set__
        for key, field in fields:
            if key not in parts:
                continue
            part = parts[key]
            # A caller in another language does not know the defaults, and reads a missing field as null.
            if key not in given and _is_default(field, part) and (part is None or omit((cls, key))):
                exclude[key] = True
            elif _searched_fields(type(part)) != () and (inner := _unset_fields(part, omit)):
                exclude[key] = inner
    return exclude or None


def _find_searched_fields(cls: type) -> _Fields | None:
    """Returns the fields of a model that have a default or may contain a model, and no fields for a scalar.

    Returns None for any other class.
    """
    if not issubclass(cls, pydantic.BaseModel):
        return () if cls in SCALARS else None
    decorators = cls.__pydantic_decorators__
    # A serializer can write a value of any type in place of the annotated type.
    has_serializers = bool(decorators.field_serializers or decorators.model_serializers)
    return tuple((n, f) for n, f in cls.model_fields.items() if has_serializers or not f.is_required() or _may_nest(f))


_searched_fields: Callable[[type], _Fields | None] = functools.lru_cache(maxsize=1024)(_find_searched_fields)


def _may_nest(field: FieldInfo) -> bool:
    """Reports whether a field may contain a model. A serializer or validator in its metadata can allow any value."""
    is_list = typing.get_origin(field.annotation) is list
    items = typing.get_args(field.annotation) if is_list else (field.annotation,)
    return bool(field.metadata) or not items or not all(type(item) is type and item in SCALARS for item in items)


def _has_default(value: Any, key: Any, part: Any) -> bool:
    """Reports whether `key` names a field of the model `value` that is unset and still has its default."""
    unset = isinstance(value, pydantic.BaseModel) and key not in value.model_fields_set
    return unset and _is_default(type(value).model_fields[key], part)


def _is_default(field: FieldInfo, value: Any) -> bool:
    if field.default_factory in (list, dict, set):
        return not value
    is_tag = getattr(field.annotation, "__origin__", None) is typing.Literal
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


def _compare(sent: Any, arrived: Any, how: WriteOptions, place: str = "", untyped: bool = False) -> None:
    """Raises ValueError with the first place at which two values differ."""
    if sent == arrived:
        return
    if hasattr(sent, "get_secret_value") or untyped and has_secret(sent):
        raise ValueError(place + _SECRET_MESSAGE)
    if untyped and pydantic_core.to_jsonable_python(sent) == pydantic_core.to_jsonable_python(arrived):
        if how.argument:  # a result is converted, because the handler's work is already done
            _check_conversions(sent, arrived, how, place)
        return
    if isinstance(sent, datetime.datetime) and isinstance(arrived, datetime.datetime):
        # the datetimes never compare equal during a daylight saving time change
        if sent.isoformat() == arrived.isoformat():
            return
    if _generic_class(type(sent)) is not _generic_class(type(arrived)):
        raise ValueError(f"{place}{type(sent).__name__} would arrive as {type(arrived).__name__}")
    parts, others = dict(_parts(sent)), dict(_parts(arrived))
    is_model = isinstance(sent, pydantic.BaseModel)
    if not (parts or is_model) or parts.keys() != others.keys():
        raise ValueError(f"{place}the value would change in pydantic's serialization and validation")
    fields = type(sent).model_fields if is_model else {}
    for key, part in parts.items():
        if _has_default(sent, key, part) and _same_json(part, others[key]):
            continue  # pydantic does not validate a default, so it may have another type than its field
        loose = _has_any(fields[key].annotation) if is_model else untyped or dataclasses.is_dataclass(sent)
        _compare(part, others[key], how, f"{place}{key}: ", loose)
    if is_model:
        _compare(sent.model_extra, arrived.model_extra, how, place, untyped=True)
        if sent.__pydantic_private__ != arrived.__pydantic_private__:
            raise ValueError(f"{place}the private attributes of {type(sent).__name__} would be lost")


def _check_conversions(sent: Any, arrived: Any, how: WriteOptions, place: str) -> None:
    """Applies the rule for arguments without an annotation to the parts of a field that pydantic has made plain JSON."""
    if sent == arrived:
        return
    parts, others = dict(_parts(sent)), dict(_parts(arrived))
    is_container = type(sent) is type(arrived) or isinstance(sent, (Mapping, list, tuple))
    if is_container and parts and parts.keys() == others.keys():
        for key, part in parts.items():
            _check_conversions(part, others[key], how, f"{place}{key}: ")
        return
    try:
        dumps(ANY.write(sent, how))
    except ValueError as e:
        raise within(place.removesuffix(": "), e) from None


def _same_json(sent: Any, arrived: Any) -> bool:
    if _holds_secret(sent) or _holds_secret(arrived):  # all masks are equal
        return False
    one, other = (pydantic_core.to_jsonable_python(v, serialize_unknown=True) for v in (sent, arrived))
    return bool(one == other)


def _holds_secret(value: Any) -> bool:
    return has_secret(value) or any(_holds_secret(part) for _, part in _parts(value))


def _has_any(annotation: Any) -> bool:
    """Reports whether an annotation may leave a part of its value without a type, as a TypedDict or a NamedTuple may."""
    cls = typing.get_origin(annotation) or annotation
    if isinstance(cls, type) and issubclass(cls, (dict, tuple)) and hasattr(cls, "__annotations__"):
        return True
    if annotation in (Any, object, dict, frozendict, list, tuple):
        return True
    return any(_has_any(argument) for argument in typing.get_args(annotation))
