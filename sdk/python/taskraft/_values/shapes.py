"""Chooses the shape for an annotation."""

from __future__ import annotations

import collections
import dataclasses
import enum
import functools
import sys
import typing
from collections import abc
from typing import Any

from . import codecs, records
from .containers import Entries, Items, Tuple
from .evaluation import Unresolved, evaluate, field_hints, substitute
from .scalars import NONE, Choice, Custom, Float, Member, Scalar, Text
from .shape import ANY, Opaque, Shape
from .unions import Alias, Union, optional

_FIXED: dict[Any, Shape] = {
    object: ANY,
    type(None): NONE,
    float: Float(),
    **{cls: Scalar(cls) for cls in (str, int, bool)},
    **{cls: Text(cls, codec) for cls, codec in (codecs.PLAIN | codecs.ANNOTATED).items()},
}
_COLLECTIONS: dict[Any, abc.Callable[[Any], Any]] = {
    **{cls: cls for cls in (list, tuple, set, frozenset, collections.deque)},
    **dict.fromkeys((abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable), list),
    **dict.fromkeys((abc.Set, abc.MutableSet), set),
}
_MAPPINGS: dict[Any, abc.Callable[[Any], Any]] = {
    **dict.fromkeys((dict, abc.Mapping, abc.MutableMapping), dict),
    frozendict: frozendict,
    collections.OrderedDict: collections.OrderedDict,
    collections.Counter: collections.Counter,
    collections.defaultdict: functools.partial(collections.defaultdict, None),
}
# The type qualifiers, which are compared by name because typing_extensions has its own objects for some of them.
_QUALIFIERS = {"Annotated", "Final", "NotRequired", "ReadOnly", "Required"}


def shape_of(annotation: Any) -> Shape:
    """Returns the shape of an evaluated annotation."""
    try:
        hash(annotation)
    except TypeError:  # Annotated can have unhashable metadata
        return _choose(annotation)
    return _cached(annotation, repr(annotation))


@functools.lru_cache(maxsize=1024)
def _cached(annotation: Any, order: str) -> Shape:
    """Returns the cached shape of an annotation.

    `order` is part of the cache key, because A | B and B | A compare equal but need different shapes.
    """
    return _choose(annotation)


forget_shapes = _cached.cache_clear


def shape_with_default(annotation: Any, default: Any) -> Shape:
    """Returns the shape of a parameter or a field. If the default is None, the shape also accepts None."""
    return optional(shape_of(annotation)) if default is None else shape_of(annotation)


def _choose(annotation: Any) -> Shape:
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    base = origin or annotation
    if annotation is Any or annotation is None:
        return ANY if annotation is Any else NONE
    if origin is typing.Union:
        return Union([shape_of(member) for member in arguments])
    form = getattr(origin, "__name__", "") if "typing" in getattr(origin, "__module__", "") else ""
    if form == "Literal":
        return Choice(arguments)
    if form in _QUALIFIERS:
        shape = shape_of(arguments[0])
        for_pydantic = any(type(m).__module__.startswith("pydantic") for m in arguments[1:])
        if for_pydantic and isinstance(shape, Opaque) and isinstance(arguments[0], type):
            return _model(annotation, arguments[0])
        return shape
    if isinstance(annotation, typing.TypeVar):
        limits = annotation.__constraints__ or [annotation.__bound__ or Any]
        return shape_of(limits[0]) if len(limits) == 1 else Union([shape_of(c) for c in limits])
    if hasattr(annotation, "__supertype__"):  # NewType
        return shape_of(annotation.__supertype__)
    if type(base).__name__ == "TypeAliasType":
        return Alias(base.__name__, lambda: _aliased(base, arguments))
    if isinstance(base, Unresolved):
        return Opaque(base.__name__, "that annotation cannot be evaluated at run time")
    if isinstance(base, type):
        return _of_class(annotation, base, arguments)
    return Opaque(str(annotation), "that annotation has no form in JSON")


def _aliased(alias: Any, arguments: tuple[Any, ...]) -> Shape:
    try:
        value = evaluate(alias.__value__, vars(sys.modules[alias.__module__]), {})
    except NameError as e:
        return Opaque(alias.__name__, f"the alias cannot be evaluated at run time: {e}")
    return shape_of(substitute(value, dict(zip(alias.__type_params__, arguments, strict=False))))


def _of_class(annotation: Any, cls: type, arguments: tuple[Any, ...]) -> Shape:
    if cls in codecs.registered:
        return Custom(cls, codecs.registered[cls])
    if cls in _FIXED:
        return _FIXED[cls]
    if cls is tuple and arguments and ... not in arguments:
        return Tuple([shape_of(item) for item in arguments if item != ()])
    if cls in _COLLECTIONS:
        return Items(cls, _COLLECTIONS[cls], shape_of(arguments[0]) if arguments else ANY)
    if cls in _MAPPINGS:
        key, item, *_ = (*map(shape_of, arguments), ANY, ANY)
        return Entries(_MAPPINGS[cls], key, item)
    if issubclass(cls, enum.Enum):
        return Member(cls)
    # A pydantic dataclass has the format of other dataclasses, unless its constructor needs aliases.
    aliased = any(field.validation_alias for field in getattr(cls, "__pydantic_fields__", {}).values())
    if dataclasses.is_dataclass(cls) and not aliased:
        defaults = {field.name: field.default for field in dataclasses.fields(cls)}
        return records.Dataclass(cls, lambda: _fields(annotation, defaults))
    if issubclass(cls, dict) and hasattr(cls, "__total__"):
        return records.TypedDict(
            cls, lambda: {name: shape_of(hint) for name, hint in field_hints(annotation).items()}
        )
    if issubclass(cls, tuple) and hasattr(cls, "_fields"):
        defaults = dict.fromkeys(cls._fields, ...) | getattr(cls, "_field_defaults", {})
        return records.NamedTuple(cls, lambda: _fields(annotation, defaults))
    if aliased or hasattr(cls, "__get_pydantic_core_schema__"):
        return _model(annotation, cls)
    return Opaque(cls.__name__, "pass an id instead, or see taskraft.register_codec")


def _fields(annotation: Any, defaults: dict[str, Any]) -> records.Fields:
    hints = field_hints(annotation)
    return {n: shape_with_default(hints.get(n, Any), default) for n, default in defaults.items()}


def _model(annotation: Any, cls: type) -> Shape:
    from .models import Model  # pydantic is optional

    return Model(annotation, cls)
