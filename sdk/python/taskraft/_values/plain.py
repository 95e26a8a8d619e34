"""Encodes values that have no annotation. The receiver gets such values as json.loads returns them."""

from __future__ import annotations

import collections
import dataclasses
import datetime
import enum
import json
from collections.abc import Callable, Mapping, MappingView
from typing import Any

from .._core.convert import unwrap
from . import codecs

MASK = "**********"  # the text that pydantic writes in place of a secret
SCALARS: frozenset[type] = frozenset((str, int, float, bool, type(None)))


class EncodeError(TypeError, ValueError):
    """Raised if a value cannot be sent as JSON, or would arrive as a different value.

    The message names the offending argument, field or item.
    """


def _simplify(value: Any) -> Any:
    """Converts a value that JSON cannot represent to a simpler form, which may need further conversion."""
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {f.name: getattr(value, f.name) for f in dataclasses.fields(value)}
    if isinstance(value, datetime.datetime) and value.tzinfo is None:
        value = value.astimezone()  # other languages need RFC 3339, which has an offset
    for cls, codec in codecs.PLAIN.items():
        if isinstance(value, cls):
            return codec.encode(value)
    if isinstance(value, memoryview):
        return bytes(value)
    if isinstance(value, enum.Enum):
        return value.value
    if isinstance(value, (set, frozenset)):
        return list(value)
    if hasattr(value, "model_dump"):
        data = value.model_dump(mode="json")
        if MASK in repr(data) and has_secret(value.model_dump()):
            raise EncodeError(f"{type(value).__name__} has a secret, which needs an annotation")
        return data
    unwrapped = unwrap(value)
    if type(unwrapped) is not type(value):
        return unwrapped
    name = type(value).__name__
    if _codec_of(value):
        raise EncodeError(f"{name} has no form in JSON without an annotation that names it")
    raise EncodeError(f"{name} has no form in JSON: see taskraft.register_codec")


def has_secret(value: Any) -> bool:
    """Reports whether a value is or contains one of pydantic's secrets."""
    if isinstance(value, (dict, frozendict)):
        value = list(value.values())
    if isinstance(value, (list, tuple, set, frozenset)):
        return any(has_secret(item) for item in value)
    return hasattr(value, "get_secret_value")


def _codec_of(value: Any) -> codecs.Codec | None:
    for cls in type(value).__mro__:
        if codec := codecs.registered.get(cls) or codecs.ANNOTATED.get(cls):
            return codec
    return None


def _simplify_with_codecs(value: Any) -> Any:
    codec = _codec_of(value)
    return codec.encode(value) if codec else _simplify(value)


def _encoder(simplify: Callable[[Any], Any]) -> json.JSONEncoder:
    return json.JSONEncoder(
        ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=simplify
    )


_for_no_annotation = _encoder(_simplify)
for_any_receiver = _encoder(_simplify_with_codecs)  # for a receiver that may have an annotation, so codecs apply


def dumps(value: Any, encoder: json.JSONEncoder = _for_no_annotation) -> bytes:
    """Returns a value as JSON, or raises EncodeError."""
    try:
        # json would mistake a lazy string proxy for a real str
        return encoder.encode(unwrap(value) if isinstance(value, str) else value).encode()
    except (TypeError, ValueError, RecursionError) as e:
        raise EncodeError(str(e)) from None


def received(value: Any, encoder: json.JSONEncoder = _for_no_annotation) -> Any:
    """Returns a value as the receiver would get it, by encoding it as JSON and parsing the JSON again."""
    return json.loads(dumps(value, encoder))


def check_arrives_equal(value: Any, remedy: str = "name its type in an annotation") -> None:
    """Raises ValueError if a part of a value would arrive as a different value. The error names the part's path.

    A tuple may become a list, and a date or a UUID may become text. This function ignores values that JSON cannot
    represent, because `dumps` rejects them.
    """
    if isinstance(value, (dict, frozendict)):
        for key, item in value.items():
            try:
                if type(key) is not str:
                    check_key(key, remedy)
                if type(item) not in SCALARS:
                    check_arrives_equal(item, remedy)
            except ValueError as e:
                raise ValueError(f"key {key!r:.64}: {e}") from None
    elif isinstance(value, (list, tuple)):
        for index, item in enumerate(value):
            try:
                if type(item) not in SCALARS:
                    check_arrives_equal(item, remedy)
            except ValueError as e:
                raise ValueError(f"item {index}: {e}") from None
    elif not isinstance(value, (str, int, float)) and _is_converted(value):
        raise ValueError(f"this {type(value).__name__} would arrive as plain JSON: {remedy}")


def check_key(key: Any, remedy: str) -> None:
    """Raises ValueError for a key that JSON would turn into a string."""
    if not isinstance(key, str) and (key is None or isinstance(key, (int, float))):
        raise ValueError(f"it would arrive as a string: {remedy}")


def _is_converted(value: Any) -> bool:
    """Reports whether _simplify turns a value into a list, a dict or a scalar that is not equal to it."""
    if isinstance(value, (set, frozenset, bytes, bytearray, memoryview, enum.Enum)):
        return True
    return not isinstance(value, type) and (dataclasses.is_dataclass(value) or hasattr(value, "model_dump"))


def loosened(value: Any) -> Any:
    """Returns a value as plain JSON data, like `received`, but more leniently.

    Types that normally need an annotation are converted too, even as dict keys.
    """
    try:
        return received(_loosen(value))
    except (TypeError, ValueError, RecursionError) as e:
        raise EncodeError(str(e)) from None


def _loosen(value: Any) -> Any:
    if value is None or isinstance(value, (str, int, float)):
        return value
    if isinstance(value, Mapping):
        return {_loosen(key): _loosen(item) for key, item in value.items()}
    if isinstance(value, (list, tuple, range, collections.deque, MappingView)):
        items: Any = value
        return [_loosen(item) for item in items]
    if type(value).__module__ == "numpy" and type(value).__name__ == "ndarray":
        return _loosen(value.tolist())
    return _loosen(_simplify_with_codecs(value))
