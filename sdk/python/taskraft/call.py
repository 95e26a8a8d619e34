"""A task that is not submitted yet."""

from __future__ import annotations

import base64
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Generic, TypeVar, Unpack

from . import keyring, values
from .convert import to_scalar
from .masters import encode
from .options import Options, normalized, to_spec
from .workflow.children import call_step, call_step_sync
from .workflow.unstarted import must_be_awaited

R = TypeVar("R", covariant=True)


@dataclass(frozen=True)
class Call(Generic[R]):
    """A kind of task with its payload and options, to be submitted alone or with others.

    read turns what the handler returned, as JSON has it, into what the submitter gets.
    """

    kind: str
    payload: bytes
    options: Options = field(default_factory=lambda: Options())
    read: Callable[[Any], R] | None = None
    content_type: str = values.CONTENT_TYPE
    traceparent: str = ""  # W3C Trace Context, which the handler finds in its Attempt
    tracestate: str = ""
    # The names of the options that come from the task's definition, and not from the caller.
    declared: frozenset[str] = field(default=frozenset(), compare=False, repr=False)
    # Set by the client, if it sends this reference instead of the payload.
    payload_blob: str = field(default="", compare=False, repr=False)
    # Set by the client: the task whose handler submits this call, which may hold its unique key.
    submitted_by: int = field(default=0, compare=False, repr=False)

    def spec(self) -> dict[str, Any]:
        """Returns the task as the API's JSON has it."""
        spec = to_spec(self.options)
        spec["kind"] = self.kind
        if self.payload_blob:
            spec["payload_blob"] = self.payload_blob
        else:
            spec["payload"] = base64.b64encode(self.payload).decode()
        spec["content_type"] = self.content_type
        if self.submitted_by:
            spec["submitted_by"] = str(self.submitted_by)
        if self.traceparent:
            spec["traceparent"], spec["tracestate"] = self.traceparent, self.tracestate
        return spec

    def encoded(self) -> bytes:
        """Returns spec as JSON."""
        return encode(self.spec())

    @must_be_awaited
    async def step(self, name: str, *, inherit: bool = True, cancel_signal: str = "") -> R:
        """Runs the task as a step of the handler that calls: see Task.step.

        Without inherit, it does not take the caller's priority, labels and trace. With cancel_signal,
        a child that has started gets a signal of this name instead of being cancelled.
        """
        return await call_step(name, self, inherit, cancel_signal)

    def step_sync(self, name: str, *, inherit: bool = True, cancel_signal: str = "") -> R:
        """Runs the task as a step of the handler that calls: see Task.step."""
        return call_step_sync(name, self, inherit, cancel_signal)


def call(kind: str, value: Any = None, /, **options: Unpack[Options]) -> Call[Any]:
    """Returns a task of a kind that another program handles, in whatever language.

    value is all of its payload: mostly a dict. It is encrypted if this process defines the kind with keys.
    """
    plain: Call[Any] = Call(to_scalar(kind), values.encode_parameter(value), normalized(options))
    keys = keyring.by_kind.get(plain.kind) if isinstance(plain.kind, str) else None  # the submit rejects other types
    return plain if keys is None else keys.seal(plain)
