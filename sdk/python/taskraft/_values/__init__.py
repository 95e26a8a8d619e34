"""Converts Python values to and from the JSON of payloads and results, in the format of Go's package task.

An annotation decides how a value is written and read. A value arrives equal to what was sent, or
writing it raises EncodeError. The JSON never names a type, so a payload cannot make a worker
import or call anything.

    evaluation.py   evaluates annotations, also those under TYPE_CHECKING
    shapes.py       chooses the Shape for an annotation
    shape.py        defines the base class Shape, and the shapes of values without a usable annotation
    scalars.py, containers.py, records.py, unions.py, models.py (pydantic)   define the other shapes
    plain.py        encodes values that have no annotation
    codecs.py       defines the codecs of types that are sent as text, and stores custom codecs
    arguments.py    converts the arguments and the result of a function
"""

from __future__ import annotations

import base64
import contextlib
import json
from collections.abc import Callable, Hashable
from typing import Any

from . import codecs, plain
from .evaluation import hints
from .plain import EncodeError
from .shape import ANY, WriteOptions
from .shapes import forget_shapes, shape_of

__all__ = [
    "CONTENT_TYPE",
    "WITHHELD",
    "EncodeError",
    "Reader",
    "decode",
    "encode",
    "encode_parameter",
    "encode_step_result",
    "hints",
    "read_result",
    "read_value",
    "reader",
    "register_codec",
]

CONTENT_TYPE = "application/json"

# The text that replaces the details of a conversion error for an encrypted task. The details may quote the value, which
# would leak it, because errors, output and logs are not encrypted.
WITHHELD = "the value does not fit its type (the details are withheld, because it is encrypted)"

Reader = Callable[[Any], Any]  # converts decoded JSON to the annotated type, or raises ValueError

_UNKNOWN: Any = object()


def encode(value: Any, annotation: Any = _UNKNOWN, secrets: bool = False) -> bytes:
    """Encodes a value as JSON, or raises EncodeError.

    `annotation` is the type that the receiver decodes the value as. Omit it if only the receiver knows the type.
    `secrets` allows pydantic's secret types, and is only for JSON that will be encrypted.
    """
    if annotation is _UNKNOWN:
        return plain.dumps(value, plain.for_any_receiver)
    return shape_of(annotation).encode(value, WriteOptions(secrets=secrets))


def encode_parameter(value: Any, name: str = "value") -> bytes:
    """Encodes a value for a receiver whose annotation is unknown. An error message starts with `name`."""
    try:
        return encode(value)
    except EncodeError as e:
        raise EncodeError(f"{name}: {e}") from None


def encode_step_result(value: Any, annotation: Any, secrets: bool) -> bytes:
    """Encodes a step's result as JSON, or raises EncodeError.

    Encoding is lenient, because the step has already done its work. For example, a Decimal in a dict is converted
    instead of rejected, even if no annotation names its type.
    """
    try:
        return encode(value) if annotation is Any else encode(value, annotation, secrets)
    except EncodeError:
        if not _is_plain(value):  # otherwise the annotation itself has rejected the value
            with contextlib.suppress(ValueError, OverflowError, RecursionError):
                shape = shape_of(annotation)
                data = plain.loosened(shape.write(value, WriteOptions(secrets=secrets, loose=True)))
                shape.read(data)
                return plain.dumps(data)
        raise


def _is_plain(value: Any) -> bool:
    try:
        plain.dumps(value)
    except EncodeError:
        return False
    return True


def decode(data: bytes, content_type: str) -> Any:
    """Parses JSON. Data without a content type counts as JSON, because users type such payloads by hand."""
    if content_type not in ("", CONTENT_TYPE) and content_type.partition(";")[0].strip().lower() != CONTENT_TYPE:
        raise ValueError(f"content type {content_type[:128]!r}, want {CONTENT_TYPE}")
    return json.loads(data) if data else None


def reader(annotation: Any) -> Reader | None:
    """Returns the Reader for an annotation, or None if decoded JSON needs no conversion."""
    shape = shape_of(annotation)
    return None if shape is ANY else shape.read


def read_value(data: bytes, content_type: str, read: Reader | None, encrypted: bool) -> Any:
    """Parses JSON and converts it with `read`, or raises ValueError.

    If `encrypted` is true, the error does not quote the data.
    """
    try:
        value = decode(data, content_type)
        return value if read is None else read(value)
    except ValueError:
        if encrypted:
            raise ValueError(WITHHELD) from None
        raise


def read_result(data: str, content_type: str, read: Reader | None) -> Any:
    """Converts a result in the API's base64 to the value that the submitter gets."""
    content = base64.b64decode(data)
    decrypt = getattr(read, "decrypt", None)  # the readers of taskraft.sealed have it
    if decrypt is not None:
        content, content_type = decrypt(content, content_type)
    return read_value(content, content_type, read, encrypted=decrypt is not None)


def register_codec[T](cls: type[T], encode: Callable[[T], Any], decode: Callable[[Any], T]) -> None:
    """Registers a conversion to and from JSON, so that instances of a class can be arguments and results.

    The codec applies wherever an annotation names the class. Register the codec in both producers and workers, before
    the first task that uses it.

    Args:
        cls: The class.
        encode: A function that converts an instance to a JSON value.
        decode: A function that rebuilds the instance from the JSON value.

    Raises:
        TypeError: If `cls` is not hashable.

    Example:
        ```python
        import taskraft


        class Money:
            def __init__(self, cents: int) -> None:
                self.cents = cents

            def __eq__(self, other: object) -> bool:
                return isinstance(other, Money) and other.cents == self.cents


        taskraft.register_codec(Money, lambda money: money.cents, Money)


        @taskraft.task
        def charge(amount: Money) -> None:
            print(amount.cents)


        charge.submit_sync(Money(250))
        ```
    """
    if not isinstance(cls, Hashable):
        raise TypeError(f"cls: got {type(cls).__name__}, want a class")
    codecs.registered[cls] = codecs.Codec(encode, decode)
    forget_shapes()
