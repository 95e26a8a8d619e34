"""Functions as tasks."""

from __future__ import annotations

import copy
import functools
import inspect
import typing
from collections.abc import Callable, Coroutine
from types import UnionType
from typing import TYPE_CHECKING, Any, Generic, ParamSpec, TypeVar, Unpack, cast, overload

from .. import _values as values
from .._admin.queues import Rate
from .._core.convert import to_text
from .._core.unawaited import sent_if_unawaited
from .._tasks import keyring
from .._tasks.ask import V
from .._tasks.call import Call, Options, check_names, merged, normalized
from .._tasks.submitted import Submitted
from .._values.arguments import Signature, UnknownArguments
from .._values.retry_rule import ErrorClasses, RetryRule
from .._workflow.context import of_attempt
from .._workflow.unstarted import must_be_awaited
from ..errors import RetryAfter
from . import frameworks
from .client import client
from .limits import kind_limit

if TYPE_CHECKING:
    from ..sealed import Keys

P = ParamSpec("P")
R = TypeVar("R")

registry: dict[str, Task[Any, Any]] = {}  # every task of this process by its kind

# Marks a payload in which every key is an argument. The objects of other producers may have keys
# that the function does not need. All readers ignore the parameters of a content type.
_EXACT = f"{values.CONTENT_TYPE}; keys=exact"
_DEPLOYMENT_PAUSE = 60.0  # seconds for a deployment to replace a worker that lacks a parameter

_SUBMIT = "submit_sync(…), or await submit(…)"
_INSTEAD_OF_METHODS = {  # of Celery, Dramatiq and django.tasks
    "delay": _SUBMIT,
    "send": _SUBMIT,
    "enqueue": _SUBMIT,
    "apply_async": "using(delay=…).submit_sync(…)",
    "delay_on_commit": "submit_sync(…), which waits for the commit",
    "apply": "a direct call, or taskraft.testing.LocalClient(inline=True).submit_sync(task.call(…))",
    "retry": "raise taskraft.RetryAfter(seconds)",
    "MaxRetriesExceededError": "taskraft.attempt().is_last",
    "request": "taskraft.attempt()",
    "update_state": "taskraft.attempt().progress_of(done, total)",
    "s": "call(…)",
    "si": "call(…)",
    "signature": "call(…)",
}


class Task(Generic[P, R]):
    """A kind of task with its handler. Called like a function it runs here, without masters.

    Its arguments travel by name, as the fields of a JSON object. If the only parameter is
    positional (`def greet(name: str, /)`), its value is the whole payload.
    """

    def __init__(
        self,
        function: Callable[P, Any],
        kind: str,
        process: bool,
        options: Options,
        keys: Keys | None = None,
        retry_rule: RetryRule | None = None,
        limit: dict[str, Any] | None = None,
    ) -> None:
        check_names(options)
        functools.update_wrapper(self, function)
        self.function = function
        self.kind = kind
        self.process = process
        self.options = normalized(options)
        self.keys = keys
        self.retry_rule = retry_rule or RetryRule()
        self.limit = limit or {}  # as kind_limit returns it
        self._declared = frozenset(options)
        self._signature = Signature(function)

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Any:
        return self.function(*args, **kwargs)

    def __repr__(self) -> str:
        return f"<task kind {self.kind}>"

    if not TYPE_CHECKING:  # a type checker would accept every attribute

        def __getattr__(self, name: str) -> Any:
            advice = f": use {_INSTEAD_OF_METHODS[name]}" if name in _INSTEAD_OF_METHODS else ""
            raise AttributeError(f"'Task' object has no attribute {name!r}{advice}")

    def using(self, **options: Unpack[Options]) -> Task[P, R]:
        """Returns the same task with other options, as in send.using(delay=60).submit(…).

        Labels, resources, dependencies and callbacks are added to those of the task. None removes
        an option, or one key of labels, require or needs.
        """
        check_names(options)
        other = copy.copy(self)
        other.options = merged(self.options, normalized(options))
        other._declared = self._declared.difference(options)
        return other

    def call(self, *args: P.args, **kwargs: P.kwargs) -> Call[R]:
        """Returns what submit would submit, for a batch, a schedule or a follow-up."""
        return self.encode(self._signature.bind(args, kwargs))

    def bind(self, kwargs: dict[str, Any]) -> dict[str, Any]:
        """Returns keyword arguments for encode, or raises TypeError as a call would."""
        return self._signature.bind((), kwargs)

    def encode(self, arguments: dict[str, Any]) -> Call[R]:
        """Returns the call for the result of bind, or raises EncodeError."""
        try:
            payload = self._signature.encode_arguments(arguments, secrets=self.keys is not None)
        except values.EncodeError:
            if self.keys is not None and of_attempt.get(None) is not None:  # a handler's errors are stored
                raise values.EncodeError(f"an argument of {self.kind}: {values.WITHHELD}") from None
            raise
        content_type = _EXACT if self._is_exact(arguments) else values.CONTENT_TYPE
        call = Call(self.kind, payload, self.options, self._read_result, content_type, declared=self._declared)
        return call if self.keys is None else self.keys.seal(call)

    def result_reader(self, queue: str = "") -> Callable[[Any], R] | None:
        """Returns how a result of this task is decrypted and decoded. queue replaces the task's own queue."""
        call = Call(self.kind, b"", {"queue": queue} if queue else self.options, self._read_result)
        return (call if self.keys is None else self.keys.seal(call)).read

    def _is_exact(self, arguments: dict[str, Any]) -> bool:
        """Reports whether a worker must be kept from dropping one of the arguments.

        An idempotency key covers the content type, so the mark would make the repetition of a
        submit from an earlier SDK version a conflict. Only optional arguments are worth that:
        they are how a function gains a parameter while tasks are queued.
        """
        if self._signature.whole or not arguments:
            return False
        return not self.options.get("request_id") or len(arguments) > len(self._signature.required)

    @sent_if_unawaited
    async def submit(self, *args: P.args, **kwargs: P.kwargs) -> Submitted[R]:
        """Submits the task, and returns when it will not be lost. If nobody awaits it, it acts as submit_sync."""
        return await client().submit(self.call(*args, **kwargs))

    def submit_sync(self, *args: P.args, **kwargs: P.kwargs) -> Submitted[R]:
        """Submits the task, and returns when it will not be lost.

        In a transaction of Django it returns immediately. The commit then submits the task, and
        the handle raises TaskraftError until then.
        """
        call = self.call(*args, **kwargs)
        commits = frameworks.django_commits()
        if commits is None:
            return client().submit_sync(call)
        return cast(Submitted[R], commits.submit(client(), call))

    async def run(self, *args: P.args, **kwargs: P.kwargs) -> R:
        """Submits the task, and returns what its handler returned, on whichever worker."""
        return await (await self.submit(*args, **kwargs)).result()

    def run_sync(self, *args: P.args, **kwargs: P.kwargs) -> R:
        """Submits the task, and returns what its handler returned, on whichever worker."""
        return client().submit_sync(self.call(*args, **kwargs)).result_sync()

    async def signal_with_start(self, name: str, value: Any, /, *args: P.args, **kwargs: P.kwargs) -> Submitted[R]:
        """Signals the task that holds the unique_key, and submits it first if none does: see Client.signal_with_start."""
        return await client().signal_with_start(self.call(*args, **kwargs), name, value)

    def signal_with_start_sync(self, name: str, value: Any, /, *args: P.args, **kwargs: P.kwargs) -> Submitted[R]:
        """Signals the task that holds the unique_key, and submits it first if none does."""
        return client().signal_with_start_sync(self.call(*args, **kwargs), name, value)

    async def ask_with_start(self, name: str, value: Any, want: type[V] | UnionType, /, *args: P.args, **kwargs: P.kwargs) -> V:
        """Asks the task that holds the unique_key, and submits it first if none does: see Client.ask_with_start."""
        return await client().ask_with_start(self.call(*args, **kwargs), name, value, want)

    def ask_with_start_sync(self, name: str, value: Any, want: type[V] | UnionType, /, *args: P.args, **kwargs: P.kwargs) -> V:
        """Asks the task that holds the unique_key, and submits it first if none does."""
        return client().ask_with_start_sync(self.call(*args, **kwargs), name, value, want)

    @must_be_awaited
    async def step(self, name: str, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Runs the task as a step of the handler that calls, which needs no slot meanwhile.

        It is submitted once, whatever dies, and cancelled when the calling task is. Errors are
        those of run, without the whole record.
        """
        return await self.call(*args, **kwargs).step(name)

    def step_sync(self, name: str, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Runs the task as a step of the handler that calls, which needs no slot meanwhile."""
        return self.call(*args, **kwargs).step_sync(name)

    def arguments(self, payload: Any) -> tuple[tuple[Any, ...], dict[str, Any]]:
        """Returns the arguments that a payload stands for; ValueError if it does not fit."""
        return self._signature.arguments(payload, exact=False)

    def decode_payload(
        self, data: bytes, content_type: str
    ) -> tuple[tuple[Any, ...], dict[str, Any]]:
        """Returns the arguments in a payload; ValueError if it does not fit.

        Raises RetryAfter if another version of the function has submitted an unknown argument.
        """
        try:
            return self._signature.arguments(values.decode(data, content_type), content_type == _EXACT, self.keys is not None)
        except UnknownArguments as e:
            raise RetryAfter(_DEPLOYMENT_PAUSE, f"{e}: is it running other code?") from None

    def encode_result(self, value: Any, secrets: bool = False) -> bytes:
        """Returns a return value of the function as JSON, or raises EncodeError."""
        return self._signature.encode_result(value, secrets)

    def _read_result(self, value: Any) -> R:
        result: R = self._signature.result.read(value)
        return result


class _Decorator(typing.Protocol):
    @overload
    def __call__(self, function: Callable[P, Coroutine[Any, Any, R]]) -> Task[P, R]:
        ...

    @overload
    def __call__(self, function: Callable[P, R]) -> Task[P, R]:
        ...


@overload
def task(function: Callable[P, Coroutine[Any, Any, R]], /) -> Task[P, R]:
    ...


@overload
def task(function: Callable[P, R], /) -> Task[P, R]:
    ...


@overload
def task(
    *,
    kind: str = "",
    process: bool = False,
    keys: Keys | None = None,
    max_running: int | None = None,
    rate: str | Rate | None = None,
    burst: int | None = None,
    retry_on: ErrorClasses | None = None,
    no_retry_on: ErrorClasses | None = None,
    **options: Unpack[Options],
) -> _Decorator:
    ...


def task(
    function: Callable[..., Any] | None = None,
    /,
    *,
    kind: str = "",
    process: bool = False,
    keys: Keys | None = None,
    max_running: int | None = None,
    rate: str | Rate | None = None,
    burst: int | None = None,
    retry_on: ErrorClasses | None = None,
    no_retry_on: ErrorClasses | None = None,
    **options: Any,
) -> Any:
    """Makes a function a task: @task, or @task(queue="mail", max_attempts=5).

    The kind is the function's name unless another one is given. `async def` runs on the worker's
    event loop, `def` on a thread, and with process=True in a process of its own. keys seal its
    payloads and results: see taskraft.sealed.

    Args:
        max_running: The concurrency limit: the most tasks of this kind that run at the same time across all workers,
            from 1 to 1,000,000. It needs feature level 8. By default, there is no limit.
        rate: The rate limit for starting attempts of this kind across all workers, such as `"10/s"`, `"100/min"`,
            `"5/2h"` or a `Rate`. It needs feature level 8. By default, there is no limit.
        burst: The most attempts that `rate` lets start together after an idle period. The default is 1.
        retry_on: An exception class, or a sequence of them. Only these errors are retried, and any other error makes
            the task DEAD immediately. A class also matches a cause or a member of an exception group. Errors such as
            `RetryAfter`, timeouts, crashes and Taskraft's transient errors, such as `NoMaster`, keep their effect. By
            default, all errors are retried.
        no_retry_on: The exception classes that make the task DEAD immediately, even if `retry_on` matches too. A
            class matches a member of an exception group, but not a cause. A transient error of Taskraft matches only
            `TaskraftError` and its subclasses. By default, there are none.
        **options: The default options of each submit, such as `queue` or `max_attempts`.

    Raises:
        TypeError: If an option is unknown or has the wrong type.
        ValueError: If a limit is out of range, `burst` lacks a `rate`, or another function has the same kind.
    """
    retry_rule = RetryRule(retry_on, no_retry_on)
    limit = kind_limit(max_running, rate, burst)

    def decorate(function: Callable[..., Any]) -> Task[Any, Any]:
        if not callable(function):
            raise TypeError(f"function: got {function!r:.120}, want a function. Pass a name as @taskraft.task(kind=…)")
        new: Task[Any, Any] = Task(
            function, to_text(kind or function.__name__, "kind"), process, cast(Options, options), keys, retry_rule, limit
        )
        there = registry.get(new.kind)
        if there is not None and _place(there.function) != _place(function):
            raise ValueError(
                f"kind {new.kind!r} has two handlers: {_place(there.function)}, {_place(function)}: pass kind= to one"
            )
        if process and inspect.iscoroutinefunction(function):
            raise TypeError(
                f"{new.kind}: an async handler runs on the event loop, not in a process"
            )
        registry[new.kind] = new
        if keys is None:
            keyring.by_kind.pop(new.kind, None)
        else:
            keyring.by_kind[new.kind] = keys
        return new

    return decorate if function is None else decorate(function)


def _place(function: Callable[..., Any]) -> str:
    return f"{function.__module__}.{function.__qualname__}"
