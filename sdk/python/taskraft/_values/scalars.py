"""Defines the shapes (JSON converters) of single values."""

from __future__ import annotations

import datetime
import decimal
import enum
import fractions
import math
import uuid
from typing import Any

from .._core.convert import unwrap
from . import codecs
from .plain import for_any_receiver, received
from .shape import Shape, WriteOptions, unexpected

# The types that are accepted in place of their JSON form. For example, a caller may pass a UUID for a parameter that is
# annotated as str. The receiver then gets a str.
_CONVERTIBLE = (str, int, float, enum.Enum, uuid.UUID, datetime.date)
_EXACT_NUMBERS = (decimal.Decimal, fractions.Fraction)


class Scalar(Shape):
    """The shape of str, int, bool or None."""

    def __init__(self, cls: type) -> None:
        self._cls = cls
        self.name = "null" if cls is type(None) else cls.__name__
        self.unchanged, self.json_type = frozenset({cls}), cls

    def write(self, value: Any, how: WriteOptions) -> Any:
        if type(value) is self._cls:
            return value
        value = unwrap(value)
        if how.loose and self._cls is int and isinstance(value, _EXACT_NUMBERS) and math.isfinite(value) and value == int(value):
            return int(value)
        if isinstance(value, _CONVERTIBLE) and type(data := received(value)) is self._cls:
            return data
        raise self.wrong_type(value)

    def read(self, data: Any) -> Any:
        if type(data) is not self._cls:
            raise unexpected(data, self.name)
        return data

    def holds(self, value: Any) -> bool:
        return type(value) is self._cls

    def fits(self, data: Any) -> bool:
        return type(data) is self._cls


NONE = Scalar(type(None))


class Float(Scalar):
    """The shape of float, which also accepts an int."""

    def __init__(self) -> None:
        super().__init__(float)

    def write(self, value: Any, how: WriteOptions) -> Any:
        value = unwrap(value)
        if how.loose and isinstance(value, _EXACT_NUMBERS):
            value = float(value)
        if isinstance(value, int) and not isinstance(value, bool):
            if self.read(int(value)) != value:
                raise ValueError("the int has more digits than a float holds")
            return value
        if isinstance(value, float) and not math.isfinite(value):
            raise ValueError(f"JSON has no {value}")
        return super().write(value, how)

    def read(self, data: Any) -> Any:
        try:
            return float(data) if type(data) is int else super().read(data)
        except OverflowError as e:
            raise ValueError(str(e)) from None


class Text(Shape):
    """The shape of a standard library type that is sent as a string, such as a UUID or a datetime."""

    def __init__(self, cls: type, codec: codecs.Codec) -> None:
        self._cls, self._codec, self.name = cls, codec, cls.__name__
        self._binary = cls in (bytes, bytearray)
        self.json_type = str

    def write(self, value: Any, how: WriteOptions) -> Any:
        if type(value) is str and not self._binary:
            self.read(value)
            return value
        if not self.holds(value) and not self._accepts(value):
            raise self.wrong_type(value)
        text = self._codec.encode(value)
        if not self._binary and not _equal(self.read(text), value):
            raise ValueError(f"this {type(value).__name__} changes when it is read as {self.name}")
        return text

    def _accepts(self, value: Any) -> bool:
        if self._binary:
            return isinstance(value, (bytes, bytearray, memoryview))
        return self._cls is decimal.Decimal and type(value) in (int, float)

    def read(self, data: Any) -> Any:
        if self._cls is decimal.Decimal and type(data) in (int, float):  # from another language
            data = repr(data)
        if type(data) is not str:
            raise unexpected(data, f"{self.name} as text")
        try:
            return self._codec.decode(data)
        except (ArithmeticError, LookupError, OSError):
            raise unexpected(data, self.name) from None
        except ValueError as e:
            raise unexpected(data, f"{self.name}: {e}") from None

    def holds(self, value: Any) -> bool:
        if self._cls is datetime.date and isinstance(value, datetime.datetime):
            return False
        return isinstance(value, self._cls)

    def fits(self, data: Any) -> bool:
        if self._cls is datetime.datetime:
            return type(data) is str and len(data) > len("2026-01-31")
        # Almost every string is a valid Path, so a union must prefer str to the types that need an annotation.
        return type(data) is str and self._cls in codecs.PLAIN


def _equal(arrived: Any, sent: Any) -> bool:
    if isinstance(sent, datetime.datetime):
        # During a change of daylight saving time, times in different zones never compare equal.
        sent = sent.replace(tzinfo=arrived.tzinfo) if sent.utcoffset() == arrived.utcoffset() else sent
    if isinstance(sent, datetime.time) and (sent.tzinfo is None) != (arrived.tzinfo is None):
        return False  # a named zone has no offset without a date
    return bool(str(arrived) == str(sent) and type(arrived) is type(sent) or arrived == sent)


class Custom(Shape):
    """The shape of a class with a registered codec."""

    def __init__(self, cls: type, codec: codecs.Codec) -> None:
        self._cls, self._codec, self.name = cls, codec, cls.__name__

    def write(self, value: Any, how: WriteOptions) -> Any:
        if not self.holds(value):
            raise self.wrong_type(value)
        data = received(self._codec.encode(value), for_any_receiver)
        if how.verify:
            arrived = self.read(data)
            # If the class has no usable ==, as with arrays, the round trip cannot be checked and the codec is trusted.
            comparable = any("__eq__" in vars(cls) for cls in type(value).__mro__[:-1])
            if comparable and (arrived == value) is False:
                raise ValueError(f"the codec of {self.name} does not decode to an equal value")
        return data

    def read(self, data: Any) -> Any:
        try:
            return self._codec.decode(data)
        except (ArithmeticError, AttributeError, LookupError, TypeError) as e:
            raise unexpected(data, f"{self.name}: {e!r}") from e

    def holds(self, value: Any) -> bool:
        return isinstance(value, self._cls)

    def fits(self, data: Any) -> bool:
        return False  # the codec's JSON form is unknown, so a union tries its other members first


class Choice(Shape):
    """The shape of a Literal."""

    def __init__(self, choices: tuple[Any, ...]) -> None:
        self.name = f"one of {choices}"
        self._choices = [(choice, received(choice)) for choice in choices]
        # The strings that are read as themselves, and not as an Enum member with the same JSON.
        self._strings = {choice for choice in choices if type(choice) is str and self._match(choice) is choice}

    def write(self, value: Any, how: WriteOptions) -> Any:
        if type(value) is str and value in self._strings:
            return value
        data = received(value)
        if not any(value in pair for pair in self._choices) or self.read(data) not in (value, data):
            raise ValueError(f"got another value, want {self.name}")
        return data

    def read(self, data: Any) -> Any:
        return data if type(data) is str and data in self._strings else self._match(data)

    def _match(self, data: Any) -> Any:
        equal = [(choice, form) for choice, form in self._choices if form == data]
        if not equal:
            raise unexpected(data, self.name)
        return next((choice for choice, form in equal if type(form) is type(data)), equal[0][0])

    def holds(self, value: Any) -> bool:
        return any(type(value) is type(choice) and value == choice for choice, _ in self._choices)

    def fits(self, data: Any) -> bool:
        for _, form in self._choices:
            if type(data) is type(form) and data == form:
                return True
        return False

    def overlaps(self, other: Choice) -> bool:
        """Reports whether two Literals have a value with the same JSON."""
        return any(other.fits(form) for _, form in self._choices)


class Member(Shape):
    """The shape of an Enum. A member is sent as its value."""

    def __init__(self, cls: type[enum.Enum]) -> None:
        self._cls, self.name = cls, cls.__name__
        self._written: dict[str, str | int] = {}  # the JSON of the members that have passed the checks, by name

    def write(self, value: Any, how: WriteOptions) -> Any:
        is_member = type(value) is self._cls
        if is_member and value._name_ in self._written:
            return self._written[value._name_]
        if isinstance(value, enum.Enum) and not self.holds(value):
            raise self.wrong_type(value)
        data = received(value, for_any_receiver)
        if self.read(data) is not value and self.holds(value):
            raise ValueError(f"{value} has the same JSON as another member")
        if is_member and value._name_ in self._cls.__members__ and type(data) in (str, int):
            self._written[value._name_] = data
        return data

    def read(self, data: Any) -> Any:
        try:
            return self._cls(data)
        except (TypeError, ValueError):
            for member in self._cls:  # values such as tuples differ from their JSON
                if received(member, for_any_receiver) == data:
                    return member
            raise unexpected(data, f"a value of {self.name}") from None

    def holds(self, value: Any) -> bool:
        return isinstance(value, self._cls)
