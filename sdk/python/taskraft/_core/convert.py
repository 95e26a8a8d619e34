"""Converts the options, names and keys that applications pass to the types of the API's JSON.

Each function that can fail takes the name of the parameter, and starts its error message with that name. Payloads and
results are converted by their annotations instead: see the package _values.
"""

from __future__ import annotations

import collections
import datetime
import decimal
import enum
import fractions
import ipaddress
import json
import math
import pathlib
import uuid
import zoneinfo
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

_JSON_SCALARS = frozenset((str, int, float, bool, type(None)))

# The text of these types identifies their value. The text of an arbitrary object, such as a database row, may not.
_TEXTUAL = (
    uuid.UUID,
    pathlib.PurePath,
    decimal.Decimal,
    fractions.Fraction,
    zoneinfo.ZoneInfo,
    ipaddress.IPv4Address,
    ipaddress.IPv6Address,
)

# The lazy translations of Django, Flask-Babel, speaklater and Babel, by package and class. The SDK imports none of these packages.
_LAZY_TEXTS = {("django", "Promise"), ("flask_babel", "LazyString"), ("speaklater", "_LazyString"), ("babel", "LazyProxy")}


def unwrap(value: Any) -> Any:
    """Returns the str of a lazy string, the built-in value of a NumPy scalar, and any other value unchanged."""
    cls = type(value)
    if cls in _JSON_SCALARS:
        return value
    if cls.__module__ == "numpy" and getattr(value, "shape", None) == () and value.dtype.kind in "biufU":
        return value.item()
    if isinstance(value, collections.UserString):
        return str(value)
    if isinstance(value, str) and not issubclass(cls, str):  # a proxy, such as Django's SimpleLazyObject
        return str(value)
    if any((str(base.__module__).partition(".")[0], base.__name__) in _LAZY_TEXTS for base in cls.__mro__):
        return str(value)
    return value


def simplify(value: Any) -> Any:
    """Converts a lazy string, a NumPy scalar, an enum member or a str subclass to its plain built-in value."""
    if type(value) in _JSON_SCALARS:
        return value
    if isinstance(value, enum.Enum):
        return simplify(value.value)
    value = unwrap(value)
    return str.__str__(value) if isinstance(value, str) else value


def to_scalar(value: Any) -> Any:
    """Converts a value to a plain built-in value with `simplify`. A date or a type such as UUID becomes text."""
    if type(value) in _JSON_SCALARS:  # the checks below are slow, because Fraction has an abstract base class
        return value
    value = simplify(value)
    if isinstance(value, _TEXTUAL):
        return str(value)
    if isinstance(value, datetime.date):
        return value.isoformat()
    return value


def to_text(value: Any, name: str) -> str:
    """Converts a name or a key to text. A number becomes the same text that the masters would convert it to."""
    value = to_scalar(value)
    if isinstance(value, (int, float)):
        return json.dumps(to_json(value, name))
    if not isinstance(value, str):
        raise TypeError(f"{name}: got {type(value).__name__}, want a string")
    try:
        value.encode()
    except UnicodeEncodeError:
        raise ValueError(f"{name}: got {value!r:.120}, want text without lone surrogates") from None
    return value


def to_step_name(value: Any, name: str = "name") -> str:
    """Converts the name of a step, a signal or a published value to text.

    A string enum is returned unchanged, for compatibility with running workflows. Their histories have step keys and
    names that were built with the enum's format(), which can differ from its value.
    """
    return value if issubclass(type(value), str) else to_text(value, name)  # isinstance is also true for a proxy


def to_function(value: Any, name: str) -> Any:
    """Returns `value` if it is callable, and raises TypeError otherwise."""
    if not callable(value):
        raise TypeError(f"{name}: got {type(value).__name__}, want a function")
    return value


def to_number(value: Any, name: str) -> Any:
    """Returns a whole number as an int, and any other number as a float."""
    value = simplify(value)
    if isinstance(value, int):
        return int(value)
    try:
        number = float(value)
    except (TypeError, ValueError, OverflowError):
        raise TypeError(f"{name}: got {value!r:.120}, want a number") from None
    if math.isnan(number):
        raise ValueError(f"{name}: got {value}, want a number")
    return int(number) if number.is_integer() else number


def to_integer(value: Any, name: str) -> int:
    """Returns an ID or a count as an int."""
    try:
        return int(simplify(value))
    except (TypeError, OverflowError):
        raise TypeError(f"{name}: got {value!r:.120}, want an integer") from None
    except ValueError:
        raise ValueError(f"{name}: got {value!r:.120}, want an integer") from None


def to_json(value: Any, name: str) -> Any:
    """Converts a value to JSON's types, recursively. The masters validate the value's type and range."""
    value = to_scalar(value)
    if isinstance(value, float) and not math.isfinite(value):
        raise ValueError(f"{name}: got {value}, want a finite number")
    if value is None or isinstance(value, (int, float)):
        return value
    if isinstance(value, str):
        return to_text(value, name)
    if isinstance(value, Mapping):
        return {_key(key, name): to_json(item, f"{name}.{key}" if name else str(key)) for key, item in value.items()}
    if isinstance(value, Iterable) and not isinstance(value, (bytes, bytearray, memoryview)):
        return [to_json(item, name) for item in value]
    raise TypeError(f"{name}: got {type(value).__name__}, which is neither text nor a number")


def _key(key: Any, name: str) -> Any:
    return None if key is None else to_text(key, name)


def to_iterator(value: Any, name: str) -> Iterator[Any]:
    """Returns an iterator over a list, a set, a generator or another iterable."""
    try:
        items: Iterator[Any] = iter(value)
    except TypeError:
        raise TypeError(f"{name}: got {type(value).__name__}, want a list") from None
    return items


def to_list(value: Any, name: str) -> list[Any]:
    """Returns the items of any iterable."""
    return list(to_iterator(value, name))


def to_dict(value: Any, name: str) -> dict[Any, Any]:
    """Returns a mapping, or a sequence of pairs, as a dict."""
    try:
        return dict(value)
    except (TypeError, ValueError):
        raise TypeError(f"{name}: got {type(value).__name__}, want a dict") from None


def to_label(value: Any) -> str:
    """Converts a label's value, which can be any object, to text.

    Idempotency keys cover labels, so this text must not change between SDK versions. The exception is a member of a
    string enum, which is converted to its value although str() returns "Class.NAME".
    """
    if isinstance(value, str) and type(value).__str__ is enum.Enum.__str__:
        return str.__str__(value)
    return str(value)


def to_labels(value: Any, name: str) -> dict[Any, str]:
    """Converts a task's labels, or the worker labels that a task requires, to a dict of text."""
    items = value.items() if hasattr(value, "items") else to_dict(value, name).items()
    return {_key(key, name): to_text(to_label(item), name) for key, item in items}


def to_worker_labels(value: Any, name: str) -> dict[Any, Any]:
    """Converts the labels of a worker or a broadcast to JSON. An object is converted to the same text as in a task's `require`."""
    labels = to_dict(value or {}, name)
    for key, item in labels.items():
        if item is not None and not isinstance(item, (str, int, float)):
            labels[key] = to_label(item)
    converted: dict[Any, Any] = to_json(labels, name)
    return converted


def to_time_zone(value: Any) -> str:
    """Returns the IANA name of a zoneinfo or pytz time zone. None and datetime.UTC become "UTC"."""
    if value is None or value is datetime.UTC:
        return "UTC"
    if not isinstance(value, datetime.tzinfo):
        return to_text(value, "time_zone")
    name = getattr(value, "key", None) or getattr(value, "zone", None)
    if not isinstance(name, str):
        raise ValueError(f'time_zone: got {value!r}, want a zone with a name, such as "Europe/Berlin"')
    return name
