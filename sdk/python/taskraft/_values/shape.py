"""Defines Shape, the base class of the converters between Python values and JSON. Each annotation has a shape.

This module also defines the shapes of values that are sent unconverted.
"""

from __future__ import annotations

import functools
import json
from collections.abc import Iterable
from typing import Any, NamedTuple

from .plain import SCALARS, EncodeError, check_arrives_equal, dumps, received


class WriteOptions(NamedTuple):
    """The options for writing a value as JSON."""

    secrets: bool = False  # whether secrets may be written, because the JSON will be encrypted
    argument: bool = False  # whether the value is an argument for the Python function that has this annotation
    verify: bool = True  # whether to check the round trip; false while that check itself writes the value
    loose: bool = False  # whether to convert other number types, such as a Decimal, because the work is already done
    # Whether to leave the rejection of NaN and of other data without a JSON form to `dumps`, and to omit the place from
    # errors. A quick write that succeeds returns data which the shape can read.
    quick: bool = False


@functools.cache
def _quick(how: WriteOptions) -> WriteOptions:
    return how._replace(quick=True)


class Shape:
    """Converts the values of one annotation to and from JSON. This base class is the shape of Any."""

    name = "Any"
    # The types whose values `read` and a quick `write` return unchanged. Containers skip both calls for such values.
    unchanged: frozenset[type] = frozenset()
    json_type: type | None = None  # the type of all data that the shape writes, if there is such a type
    container: type | None = None  # the class that the shape writes as an array or an object

    def write(self, value: Any, how: WriteOptions) -> Any:
        """Returns data for plain.dumps. Raises ValueError if the value would not arrive equal."""
        if how.argument:  # a result is converted without this check, because the handler's work is already done
            check_arrives_equal(value)
        return value

    def write_all(self, values: Iterable[Any], how: WriteOptions) -> list[Any]:
        """Writes the items of a collection in a quick write."""
        unchanged = self.unchanged
        return [value if type(value) in unchanged else self.write(value, how) for value in values]

    def read(self, data: Any) -> Any:
        """Converts decoded JSON to the annotated type, or raises ValueError."""
        return data

    def holds(self, value: Any) -> bool:
        """Reports whether a value has this shape's type. A union uses this method to choose the member that writes a
        value.
        """
        return True

    def fits(self, data: Any) -> bool:
        """Reports whether `write` could have produced `data`. When a union reads data, it tries such members first."""
        return True

    def differs_from(self, other: Shape) -> bool:
        """Reports whether a union can always tell the JSON of this container from the JSON of `other`."""
        return other.json_type not in (None, self.json_type)

    def encode(self, value: Any, how: WriteOptions) -> bytes:
        """Returns the value as JSON, or raises EncodeError."""
        try:
            return dumps(self.write(value, _quick(how)))
        except ValueError, RecursionError:
            pass  # the second pass finds the first bad part of the value, and names its place
        try:
            return dumps(self.write(value, how))
        except ValueError as e:
            raise EncodeError(str(e)) from e.__cause__
        except RecursionError:
            raise EncodeError("the value contains itself, or is nested too deeply") from None

    def wrong_type(self, value: Any) -> ValueError:
        """Returns the error for writing a value of the wrong type.

        The message omits the value, which may be confidential.
        """
        got = "None" if value is None else type(value).__name__
        return ValueError(f"got {got}, want {self.name}")


ANY = Shape()
ANY.unchanged = SCALARS


class Opaque(Shape):
    """The shape of an annotation that has no JSON form. Only values that survive JSON unchanged can be sent."""

    def __init__(self, name: str, advice: str) -> None:
        self.name, self._advice = name, advice

    def write(self, value: Any, how: WriteOptions) -> Any:
        try:
            if (data := received(value)) == value:
                return data
        except ValueError:
            pass
        raise ValueError(f"{type(value).__name__} cannot be sent as {self.name}: {self._advice}")


def unexpected(data: Any, want: str) -> ValueError:
    """Returns the error for data that cannot be read."""
    return ValueError(f"got {json.dumps(data)[:64]}, want {want}")


def within(place: object, error: ValueError) -> ValueError:
    """Returns a new error whose message is prefixed with the field or item in which `error` occurred."""
    return ValueError(f"{place}: {error}")
