"""Defines the shapes that delegate to other shapes: unions and type aliases."""

from __future__ import annotations

import functools
from collections.abc import Callable, Sequence
from typing import Any

from .plain import received
from .scalars import NONE, Scalar
from .shape import ANY, Shape, WriteOptions, unexpected


class Union(Shape):
    """The shape of a union. The JSON does not name the member type, so the reader must be able to infer it."""

    def __init__(self, members: Sequence[Shape]) -> None:
        self._optional = NONE in members
        self._members = [member for member in members if member is not NONE]
        self.name = " | ".join("None" if member is NONE else member.name for member in members)
        self.unchanged = NONE.unchanged if self._optional else frozenset()
        for member in self._members:
            self.unchanged |= member.unchanged
            if not isinstance(member, Scalar) and member.json_type not in (list, dict):
                break  # this member may take the scalars of later members, as UUID does in UUID | str

    @functools.cached_property
    def _unambiguous(self) -> dict[type, Shape]:
        """The members that always read their own JSON, by the class that they write."""
        return {
            member.container: member
            for member in self._members
            if member.container and all(other is member or member.differs_from(other) for other in self._members)
        }

    def write(self, value: Any, how: WriteOptions) -> Any:
        if value is None and self._optional:
            return None
        if how.quick:
            if type(value) in self.unchanged:
                return value
            if member := self._unambiguous.get(type(value)):
                return member.write(value, how)
        holding = [member for member in self._members if member.holds(value)]
        errors = []
        for member in holding or self._members:
            try:
                data = member.write(value, how)
            except ValueError as e:
                errors.append(e)
                continue
            if how.verify and (len(self._members) > 1 or data is None):
                self._verify(member, value, data)
            return data
        raise errors[0] if holding or len(errors) == 1 else self.wrong_type(value)

    def _verify(self, member: Shape, value: Any, data: Any) -> None:
        chosen, arrived = self._choose(received(data))
        if chosen is not member and arrived != value:
            raise ValueError(
                f"this {type(value).__name__} would arrive as {chosen.name}, because JSON cannot "
                f"tell them apart in {self.name}: use separate parameters, or classes with a "
                "Literal field"
            )

    def read(self, data: Any) -> Any:
        return data if type(data) in self.unchanged else self._choose(data)[1]

    def _choose(self, data: Any) -> tuple[Shape, Any]:
        """Returns the first member that can read `data`, and the value that this member has read."""
        if data is None and self._optional:
            return NONE, None
        members = self._members
        if len(members) > 1:
            fitting = [member for member in members if member.fits(data)]
            members = fitting + [member for member in members if member not in fitting]
        errors = []
        for member in members:
            try:
                return member, member.read(data)
            except ValueError as e:
                errors.append(e)
        if self._optional:
            errors.append(unexpected(data, NONE.name))
        raise ValueError("; ".join(map(str, errors))[:1000])

    def holds(self, value: Any) -> bool:
        return value is None and self._optional or any(m.holds(value) for m in self._members)

    def fits(self, data: Any) -> bool:
        return data is None and self._optional or any(m.fits(data) for m in self._members)


def optional(shape: Shape) -> Shape:
    """Returns a shape that also allows None."""
    return shape if shape in (ANY, NONE) else Union([shape, NONE])


class Alias(Shape):
    """The shape of an alias from a `type` statement.

    The alias is evaluated on first use, because it may be recursive.
    """

    def __init__(self, name: str, find: Callable[[], Shape]) -> None:
        self.name, self._find = name, find

    @functools.cached_property
    def _shape(self) -> Shape:
        return self._find()

    def write(self, value: Any, how: WriteOptions) -> Any:
        return self._shape.write(value, how)

    def read(self, data: Any) -> Any:
        return self._shape.read(data)

    def holds(self, value: Any) -> bool:
        return self._shape.holds(value)

    def fits(self, data: Any) -> bool:
        return self._shape.fits(data)
