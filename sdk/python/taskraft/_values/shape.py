"""The base class of shapes, and the shapes of values that JSON carries unconverted."""

from __future__ import annotations

import json
from typing import Any, NamedTuple

from .plain import EncodeError, check_arrives_equal, dumps, received


class Writing(NamedTuple):
    """The circumstances in which a value is written."""

    secrets: bool = False  # the JSON will be encrypted
    argument: bool = False  # the receiver is the Python function with this annotation
    verify: bool = True  # false while a value that was read back is written for comparison
    loose: bool = False  # the work is done, so a number of another type, such as a Decimal, is converted


class Shape:
    """How the values of one annotation are written and read. The base class is that of Any."""

    name = "Any"

    def write(self, value: Any, how: Writing) -> Any:
        """Returns data for plain.dumps. Raises ValueError if the value would not arrive equal."""
        if how.argument:  # a result is converted instead, because its work is done
            check_arrives_equal(value)
        return value

    def read(self, data: Any) -> Any:
        """Converts decoded JSON to the annotated type, or raises ValueError."""
        return data

    def holds(self, value: Any) -> bool:
        """Reports whether the value has this type. Unions choose the member to write with it."""
        return True

    def fits(self, data: Any) -> bool:
        """Reports whether write could have returned the data. Unions read with such members first."""
        return True

    def encode(self, value: Any, how: Writing) -> bytes:
        """Returns the value as JSON, or raises EncodeError."""
        try:
            return dumps(self.write(value, how))
        except ValueError as e:
            raise EncodeError(str(e)) from e.__cause__
        except RecursionError:
            raise EncodeError("the value contains itself, or is nested too deeply") from None

    def wrong_type(self, value: Any) -> ValueError:
        """Returns the error for a value to write. It omits the value, which may be confidential."""
        got = "None" if value is None else type(value).__name__
        return ValueError(f"got {got}, want {self.name}")


ANY = Shape()


class Opaque(Shape):
    """An annotation without a JSON form. Only values that JSON preserves are sent."""

    def __init__(self, name: str, advice: str) -> None:
        self.name, self._advice = name, advice

    def write(self, value: Any, how: Writing) -> Any:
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
    """Returns the error with the field or item in which it occurred."""
    return ValueError(f"{place}: {error}")
