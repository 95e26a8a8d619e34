"""Serializes values to JSON together with their classes.

Errors and outputs need this encoding, because they have no type annotation from which to decode them. Decoding never
imports a module. It builds only exceptions, Pydantic models, dataclasses, enums and the types that this module lists.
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

# The exceptions that `encode` raises for a value that it cannot encode.
UNRECORDABLE = (TypeError, ValueError, RecursionError)


def encode(value: Any) -> Any:
    """Converts a value to JSON values. Anything but a JSON scalar or a list becomes an object with "class" and "state"."""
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
    """Returns the arguments and attributes of an exception, without unrecordable attributes such as a connection."""
    args, fields = [], {}
    # Unlike error.args, the result of __reduce__ includes the file name of an OSError.
    for arg in _builtin_base(type(error)).__reduce__(error)[1]:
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
    """Rebuilds a value from the result of `encode`. Raises LookupError if one of its classes is not loaded."""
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
    """Rebuilds an exception without calling its class's constructor, whose parameters are unknown."""
    base, args = _builtin_base(kind), decode(state["args"])
    error: Exception = base.__new__(kind, *args)
    base.__init__(error, *args)
    vars(error).update({name: decode(field) for name, field in state["fields"].items()})
    return error


def _builtin_base(kind: type) -> Any:
    return next(base for base in kind.__mro__ if base.__module__ == "builtins")


def _name_of(kind: type) -> str:
    """Returns the recorded name of a class, "MODULE:NAME:BASES".

    BASES is the number of an exception's base classes, because the library has errors that differ only in that number.
    """
    return f"{kind.__module__}:{kind.__qualname__}:{len(kind.__bases__) if issubclass(kind, Exception) else ''}"


def find_class(name: str) -> Any:
    """Returns the loaded class whose recorded name is `name`. Raises LookupError if there is no such class."""
    module, _, path = name.rpartition(":")[0].partition(":")
    with contextlib.suppress(KeyError, AttributeError):
        found: Any = functools.reduce(getattr, path.split("."), sys.modules[module])
        if isinstance(found, type) and _name_of(found) == name:
            return found
    # Local and generic classes cannot be found by their path, so search all classes, the newest first.
    pending: list[type] = [object]
    while pending:
        kind = pending.pop()
        if kind.__qualname__ == path and _name_of(kind) == name:
            return kind
        pending += type.__subclasses__(kind)
    raise LookupError(f"the class {module}.{path} is not loaded")
