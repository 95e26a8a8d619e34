"""Values as JSON together with their classes, for errors and outputs, which have no annotation to be read by.

Decoding imports nothing, and builds only exceptions, models, dataclasses, enums and the types listed here.
"""

from __future__ import annotations

import base64
import contextlib
import dataclasses
import datetime
import decimal
import enum
import functools
import math
import pathlib
import sys
import uuid
from typing import Any

from pydantic import AnyUrl, BaseModel, TypeAdapter, ValidationError
from pydantic_core import PydanticCustomError

_SCALARS = (datetime.date, datetime.time, datetime.timedelta, decimal.Decimal, uuid.UUID, pathlib.PurePath, AnyUrl)
_COLLECTIONS = (tuple, set, frozenset)
_MAPPINGS = (dict, frozendict)

UNRECORDABLE = (TypeError, ValueError, RecursionError)  # what encode raises


def encode(value: Any) -> Any:
    """Returns a value as JSON values. Every JSON object has a class and its state."""
    kind = type(value)
    if value is None or kind in (bool, int, str) or (kind is float and math.isfinite(value)):
        return value
    if kind is list:
        return [encode(item) for item in value]
    return {"class": _name_of(kind), "state": _state_of(value)}


def _state_of(value: Any) -> Any:
    kind = type(value)
    if kind in _MAPPINGS:
        return [[encode(key), encode(item)] for key, item in value.items()]
    if kind in _COLLECTIONS:
        return encode(list(value))
    if kind is bytes:
        return base64.b64encode(value).decode()
    if isinstance(value, enum.Enum):
        return encode(value.value)
    if isinstance(value, _SCALARS):
        return TypeAdapter(kind).dump_python(value, mode="json")
    if isinstance(value, ValidationError):
        return encode([value.title, value.errors(include_url=False, include_context=False)])
    if isinstance(value, Exception):
        return _state_of_error(value)
    if isinstance(value, BaseModel):
        return encode([value.model_fields_set, vars(value) | (value.model_extra or {}), value.__pydantic_private__])
    if dataclasses.is_dataclass(kind):
        return encode({field.name: getattr(value, field.name) for field in dataclasses.fields(kind)} | getattr(value, "__dict__", {}))
    raise TypeError(f"a {kind.__qualname__} cannot be recorded")


def _state_of_error(error: Exception) -> dict[str, Any]:
    """Leaves out the fields that cannot be recorded, such as a connection."""
    args, fields = [], {}
    for arg in _builtin_base(type(error)).__reduce__(error)[1]:  # unlike args, it has the file name of an OSError
        try:
            args.append(encode(arg))
        except UNRECORDABLE:
            args.append(str(arg))
    for name, field in vars(error).items():
        if not name.startswith("_pydantic_ai_"):
            with contextlib.suppress(*UNRECORDABLE):
                fields[name] = encode(field)
    return {"args": args, "fields": fields}


def decode(data: Any) -> Any:
    """Undoes encode. Raises LookupError for a class that the program does not have."""
    if isinstance(data, list):
        return [decode(item) for item in data]
    if not isinstance(data, dict):
        return data
    kind, state = find_class(data["class"]), data["state"]
    if kind in _MAPPINGS or kind in _COLLECTIONS or issubclass(kind, enum.Enum):
        return kind(decode(state))
    if kind is bytes:
        return base64.b64decode(state)
    if issubclass(kind, _SCALARS):
        return TypeAdapter(kind).validate_python(state)
    if kind is ValidationError:
        title, errors = decode(state)
        return kind.from_exception_data(title, [e | {"type": PydanticCustomError(e["type"], e["msg"])} for e in errors])
    if issubclass(kind, Exception):
        return build_error(kind, state)
    if issubclass(kind, BaseModel):
        fields_set, fields, private = decode(state)
        model = kind.model_construct(_fields_set=fields_set, **fields)
        object.__setattr__(model, "__pydantic_private__", private)
        return model
    if not hasattr(kind, "__dataclass_fields__"):
        raise LookupError(f"{kind.__qualname__} is not a dataclass")
    value = object.__new__(kind)
    for name, field in decode(state).items():
        object.__setattr__(value, name, field)
    return value


def build_error(kind: type[Exception], state: dict[str, Any]) -> Exception:
    """Rebuilds an exception without its own constructor, whose parameters are unknown."""
    base, args = _builtin_base(kind), decode(state["args"])
    error: Exception = base.__new__(kind, *args)
    base.__init__(error, *args)
    vars(error).update({name: decode(field) for name, field in state["fields"].items()})
    return error


def _builtin_base(kind: type) -> Any:
    return next(base for base in kind.__mro__ if base.__module__ == "builtins")


def _name_of(kind: type) -> str:
    """Returns "MODULE:NAME:BASES". The library has errors that differ only in their number of bases."""
    return f"{kind.__module__}:{kind.__qualname__}:{len(kind.__bases__) if issubclass(kind, Exception) else ''}"


def find_class(name: str) -> Any:
    """Returns the loaded class with a recorded name."""
    module, _, path = name.rpartition(":")[0].partition(":")
    with contextlib.suppress(KeyError, AttributeError):
        found: Any = functools.reduce(getattr, path.split("."), sys.modules[module])
        if isinstance(found, type) and _name_of(found) == name:
            return found
    pending: list[type] = [object]  # for local and generic classes, the newest first
    while pending:
        kind = pending.pop()
        if kind.__qualname__ == path and _name_of(kind) == name:
            return kind
        pending += type.__subclasses__(kind)
    raise LookupError(f"the class {module}.{path} is not loaded")
