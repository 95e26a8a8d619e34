"""Converts a function's arguments to and from a payload, and encodes its return value as a result."""

from __future__ import annotations

import contextlib
import functools
import inspect
import logging
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from .._core.notices import warn_once
from . import evaluation
from .plain import EncodeError, dumps, loosened, received
from .records import Fields, match_keys, read_fields, write_fields
from .shape import Shape, WriteOptions
from .shapes import shape_of, shape_with_default

log = logging.getLogger("taskraft")

_Parameter = inspect.Parameter
_AS_ARGUMENT = {secrets: WriteOptions(secrets, argument=True) for secrets in (False, True)}


class UnknownArguments(Exception):
    """The payload has arguments that this version of the function does not take."""


class Signature(Shape):
    """The shape of a function's parameters, which are sent by name as the fields of a JSON object.

    If the only parameter is positional-only, its value is the whole payload. **kwargs receives the fields that match no
    parameter. Annotations are evaluated on first use, when the function's module has been imported completely.
    """

    def __init__(self, function: Callable[..., Any]) -> None:
        self._function = function
        self._signature = evaluation.signature(function)
        parameters = self._signature.parameters.values()
        self._parameters = {p.name: p for p in parameters if p.kind is not p.VAR_KEYWORD}
        self._rest = next((p.name for p in parameters if p.kind is p.VAR_KEYWORD), "")  # the name of **kwargs
        self.whole = [p.kind for p in parameters] == [_Parameter.POSITIONAL_ONLY]
        for p in self._parameters.values():
            if not self.whole and p.kind not in (p.POSITIONAL_OR_KEYWORD, p.KEYWORD_ONLY):
                remedy = "take a list instead, and use functools.wraps in decorators" if p.kind is p.VAR_POSITIONAL else "remove the /"
                raise TypeError(f"{function.__qualname__}: the payload needs a name for {p}: {remedy}")
        self.required = {n for n, p in self._parameters.items() if p.default is p.empty}
        self._warned = False
        self._own_keys = {name: name for name in self._parameters}
        self._positional = [n for n, p in self._parameters.items() if p.kind is not p.KEYWORD_ONLY]

    @functools.cached_property
    def _hints(self) -> dict[str, Any]:
        return evaluation.hints(self._function)

    @functools.cached_property
    def _shapes(self) -> Fields:
        return {
            name: shape_with_default(self._hints.get(name, Any), parameter.default)
            for name, parameter in self._parameters.items()
        }

    @functools.cached_property
    def _rest_shape(self) -> Shape:
        return shape_of(self._hints.get(self._rest, Any))

    def _shapes_for(self, names: Iterable[str]) -> Fields:
        """Returns the shapes of the parameters, and of the other names if **kwargs takes them."""
        if not self._rest:
            return self._shapes
        return {**dict.fromkeys(names, self._rest_shape), **self._shapes}

    @functools.cached_property
    def result(self) -> Shape:
        """The shape of the return value."""
        return shape_of(self._hints.get("return", Any))

    def bind(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> dict[str, Any]:
        """Returns the arguments by name, or raises TypeError as a call would."""
        if not kwargs and len(args) == len(self._positional) == len(self._parameters):
            return dict(zip(self._positional, args, strict=True))  # several times as fast as Signature.bind
        bound = self._signature.bind(*args, **kwargs)
        if self.whole:  # the payload is this single value, so the value cannot be omitted
            bound.apply_defaults()
        rest: dict[str, Any] = bound.arguments.pop(self._rest, {})
        return {**bound.arguments, **rest}

    def write(self, value: Any, how: WriteOptions) -> Any:
        data = write_fields(self._shapes_for(value), value, how)
        return next(iter(data.values())) if self.whole else data

    def encode_arguments(self, arguments: Mapping[str, Any], secrets: bool) -> bytes:
        """Encodes the arguments that `bind` has returned as a payload, or raises EncodeError."""
        how = _AS_ARGUMENT[secrets]
        try:
            return self.encode(arguments, how)
        except EncodeError:
            for name, value in arguments.items():  # find the culprit, which json does not name
                try:
                    self._shapes_for(arguments)[name].encode(value, how)
                except EncodeError as e:
                    raise EncodeError(f"argument {name}: {e}") from e.__cause__
            raise

    def encode_result(self, value: Any, secrets: bool) -> bytes:
        """Encodes the function's return value, or raises EncodeError if the caller would decode a different value."""
        try:
            return self.result.encode(value, WriteOptions(secrets=secrets))
        except EncodeError as error:
            try:
                data = received(value)
            except EncodeError:
                return self._encode_loosely(value, secrets, error)
            try:
                self.result.read(data)
            except ValueError:
                # The annotation is wrong, but the work is done. A caller that reads the result
                # with this annotation gets an error, and other callers get the JSON.
                return dumps(data)
            raise

    def _encode_loosely(self, value: Any, secrets: bool, error: EncodeError) -> bytes:
        """Encodes a result that its annotation has rejected, by converting values such as a Decimal in a dict.

        Encoding is lenient because the handler has done its work, which the retry of a DEAD task would repeat. `error`
        is the reason why the annotation has rejected the result.
        """
        with contextlib.suppress(ValueError, OverflowError, RecursionError):
            return dumps(loosened(self.result.write(value, WriteOptions(secrets=secrets, loose=True))))
        try:
            data = loosened(value)
        except EncodeError as e:
            if self.result.holds(value):
                raise error from error.__cause__
            raise EncodeError(f"{error}, and {e}") from None
        warn_once(f"the result of {self._function.__name__}() does not match its annotation, and is sent as plain JSON")
        return dumps(data)

    def arguments(self, payload: Any, exact: bool, encrypted: bool = False) -> tuple[tuple[Any, ...], dict[str, Any]]:
        """Returns the positional and keyword arguments for a decoded payload, or raises ValueError.

        If `exact` is true, a key that matches no parameter raises UnknownArguments. If `encrypted` is true, unknown
        keys appear neither in that error nor in the log, because keys may be confidential data.
        """
        shapes = self._shapes
        if self.whole or (len(shapes) == 1 and payload is not None and type(payload) is not dict):
            ((name, shape),) = shapes.items()
            if self._parameters[name].kind is _Parameter.KEYWORD_ONLY:
                return (), {name: shape.read(payload)}
            return (shape.read(payload),), {}
        if payload is None:  # only the kind was submitted
            payload = {}
        if type(payload) is not dict:
            raise ValueError(f"the payload is no object with {', '.join(shapes) or 'no field'}")
        if payload.keys() == shapes.keys():
            return (), read_fields(shapes, payload, self._own_keys)
        keys = {key: key for key in payload} if self._rest else match_keys(shapes, payload)
        if len(keys) < len(payload):
            unknown = ["(withheld, because the payload is encrypted)"] if encrypted else sorted(payload.keys() - keys.values())
            self._report_unknown_keys(unknown, exact)
        found = read_fields(self._shapes_for(keys), payload, keys)
        if missing := self.required - found.keys():
            raise ValueError(f"the payload lacks {', '.join(n for n in shapes if n in missing)}")
        return (), found

    def _report_unknown_keys(self, keys: list[str], exact: bool) -> None:
        name = self._function.__name__
        if exact:
            raise UnknownArguments(f"this worker's {name}() has no parameter {', '.join(keys)}")
        if not self._warned:
            self._warned = True
            log.warning("%s() ignores fields of its payload: %.200r", name, keys)
