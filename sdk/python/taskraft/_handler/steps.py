"""Durable steps and waits: what a handler does once for its task, and what it waits for.

After a crash, a retry or a wait, a handler starts again from the top, and each recorded step
returns its recorded result. A handler that has to wait is suspended, and frees its slot.
"""

from __future__ import annotations

import base64
import datetime
import functools
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any, Generic, NoReturn, ParamSpec, TypeVar, overload

from .. import _values as values
from .._core.convert import to_function, to_step_name
from .._core.durations import Duration, duration
from .._core.sync_bridge import finish
from .._transport.background import may_block
from .._transport.size_limits import decoded_size
from .._workflow import restarts, waits
from .._workflow import step_runner as execute
from .._workflow.context import inside
from .._workflow.history import SIGNAL, SLEEP, Json, SignalWait, nanoseconds
from .._workflow.state import Steps, current
from .._workflow.unstarted import must_be_awaited
from ..errors import Permanent, WaitTimeout

P = ParamSpec("P")
R = TypeVar("R")


@overload
async def step(
    name: str, do: Callable[P, Coroutine[Any, Any, R]], /, *args: P.args, **kwargs: P.kwargs
) -> R:
    ...


@overload
async def step(name: str, do: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs) -> R:
    ...


@must_be_awaited
async def step(name: str, do: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    """Runs a durable step: calls a function, and records its result so that no attempt repeats it.

    The result is recorded as JSON, and read as the function's annotation says, now and in later
    attempts. A lambda has no annotation, and gives plain JSON values. If the worker crashes before
    the result is recorded, the function runs again, so pass step_key() to external services. An
    exception is not recorded: see StepPolicy for retries of one step. A plain function runs on a
    thread.

    A name can succeed only once in an attempt. A task records at most 20,000 steps, with 16 MiB for
    each and 64 MiB in total: see restart.
    """
    return await execute.run(name, functools.partial(to_function(do, "do"), *args, **kwargs), None, blocking=False)


def step_sync(name: str, do: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs) -> R:
    """Runs a durable step, as step does, in a handler that is a plain function."""
    may_block("await step(…)")
    result: R = finish(execute.run(name, functools.partial(to_function(do, "do"), *args, **kwargs), None, blocking=True))
    return result


def step_key() -> str:
    """Returns an idempotency key for the running step, for payments and the like.

    It is unique to the step, and the same in every attempt, even after a manual retry. Only restart
    and a retry from a step give new keys. Outside a step, it is the key of the whole task, which
    changes only when a retry changes the payload.
    """
    assignment = current().attempt.assignment
    key = f"{assignment['task']}-{_base36(nanoseconds(assignment['submit_time']))}"
    if not inside.get():
        return key + (f"-p{assignment['revision']}" if assignment.get("revision") else "")
    return key + (f"-r{assignment['round']}" if assignment.get("round") else "") + f"/{inside.get()}"


def _base36(number: int) -> str:
    text = ""
    while number:
        number, digit = divmod(number, 36)
        text = "0123456789abcdefghijklmnopqrstuvwxyz"[digit] + text
    return text or "0"


@must_be_awaited
async def sleep(name: str, seconds: Duration) -> None:
    """Waits, for up to 100 years, without occupying a slot."""
    await durable_timer(name, seconds, "seconds", blocking=False)


def sleep_sync(name: str, seconds: Duration) -> None:
    """Waits as sleep does, in a handler that is a plain function."""
    may_block("await sleep(…)")
    finish(durable_timer(name, seconds, "seconds", blocking=True))


async def durable_timer(name: str, wanted: Duration, parameter: str, blocking: bool) -> None:
    """Sleeps. parameter is the caller's name for the duration."""
    steps = current()
    name = to_step_name(name)
    steps.take(SLEEP, name)
    seconds = execute.patience(name, wanted, parameter)
    with steps.requests.operation():
        await waits.wait(steps, name, [{"kind": SLEEP, "name": name, "patience": duration(seconds)}], blocking)


@dataclass(frozen=True)
class Signal(Generic[R]):
    """A signal that a handler has received."""

    value: R
    sender: str
    """The verified name of the sender's token; empty if it had none."""
    time: datetime.datetime
    """When the cluster accepted it."""


@overload
async def wait_signal(name: str, /, *, timeout: Duration | None = None) -> Any: ...


@overload
async def wait_signal(name: str, want: type[R], /, *, timeout: Duration | None = None) -> R: ...


@overload
async def wait_signal(name: str, want: object, /, *, timeout: Duration | None = None) -> Any: ...


@must_be_awaited
async def wait_signal(name: str, want: Any = Any, /, *, timeout: Duration | None = None) -> Any:
    """Waits for the next signal of a name without occupying a slot, and returns its value as want.

    Send signals with signal, `taskraft task signal` or POST /v1/tasks/{id}:signal, even before the
    handler waits. A signal that does not fit want is skipped, with a line in the task's output.
    Raises WaitTimeout, a TimeoutError, after the timeout.
    """
    return (await _signal(name, want, timeout, blocking=False)).value


@overload
def wait_signal_sync(name: str, /, *, timeout: Duration | None = None) -> Any: ...


@overload
def wait_signal_sync(name: str, want: type[R], /, *, timeout: Duration | None = None) -> R: ...


@overload
def wait_signal_sync(name: str, want: object, /, *, timeout: Duration | None = None) -> Any: ...


def wait_signal_sync(name: str, want: Any = Any, /, *, timeout: Duration | None = None) -> Any:
    """Waits for a signal, as wait_signal does, in a handler that is a plain function."""
    may_block("await wait_signal(…)")
    return finish(_signal(name, want, timeout, blocking=True)).value


@overload
async def next_signal(name: str, /, *, timeout: Duration | None = None) -> Signal[Any]: ...


@overload
async def next_signal(name: str, want: type[R], /, *, timeout: Duration | None = None) -> Signal[R]: ...


@overload
async def next_signal(name: str, want: object, /, *, timeout: Duration | None = None) -> Signal[Any]: ...


@must_be_awaited
async def next_signal(name: str, want: Any = Any, /, *, timeout: Duration | None = None) -> Signal[Any]:
    """Waits as wait_signal does, and returns the value together with its sender and time."""
    return await _signal(name, want, timeout, blocking=False)


@overload
def next_signal_sync(name: str, /, *, timeout: Duration | None = None) -> Signal[Any]: ...


@overload
def next_signal_sync(name: str, want: type[R], /, *, timeout: Duration | None = None) -> Signal[R]: ...


@overload
def next_signal_sync(name: str, want: object, /, *, timeout: Duration | None = None) -> Signal[Any]: ...


def next_signal_sync(name: str, want: Any = Any, /, *, timeout: Duration | None = None) -> Signal[Any]:
    """Waits as next_signal does, in a handler that is a plain function."""
    may_block("await next_signal(…)")
    return finish(_signal(name, want, timeout, blocking=True))


async def _signal(name: str, want: Any, timeout: Duration | None, blocking: bool) -> Signal[Any]:
    steps = current()
    done, decoded = await receive(steps, signal_wait(steps, name, want, timeout), blocking)
    return Signal(decoded[0], done.get("sender", ""), arrival_time(done))


def signal_wait(steps: Steps, name: str, want: Any, timeout: Duration | None) -> SignalWait:
    """Checks and describes a wait for a signal."""
    name = to_step_name(name)
    steps.check(SIGNAL, name)
    seconds = None if timeout is None else execute.patience(name, timeout, "timeout")
    return SignalWait(name, seconds, functools.partial(_read_signal, steps, values.reader(want)))


async def receive(steps: Steps, wait: SignalWait, blocking: bool) -> tuple[Json, Any]:
    """Returns the step of the next signal, and its entry in SignalWait.values. Raises WaitTimeout."""
    with steps.requests.operation(is_work=not wait.takes_unreadable):
        done = await waits.signal(steps, wait, blocking)
    steps.consume(wait.name + done.get("request_id", "") + done.get("error", ""), payload_bytes=decoded_size(done.get("result", "")))
    if done.get("error"):
        raise WaitTimeout(f"signal {wait.name!r} did not come in time")
    decoded = wait.values[done.get("index", 0)]
    if isinstance(decoded, tuple) and isinstance(decoded[0], _MissingKey):
        await steps.fail(decoded[0].error, blocking)
    return done, decoded


def arrival_time(signal: Json) -> datetime.datetime:
    """Returns when the cluster accepted a signal."""
    return datetime.datetime.fromtimestamp(nanoseconds(signal["time"]) / 1e9, datetime.timezone.utc)


@dataclass(frozen=True)
class _MissingKey:
    """Takes the place of a signal's value. Another worker may have the key, so the signal must not be skipped."""

    error: ValueError


def _read_signal(steps: Steps, read: values.Reader | None, signal: Json) -> Any:
    data, content_type = base64.b64decode(signal.get("result", "")), signal.get("content_type", "")
    if steps.keys is not None:
        try:
            data, content_type = steps.keys.open_signal(signal["name"], data, content_type)
        except ValueError as e:
            if steps.keys._lacks_key(e):
                return _MissingKey(e)
            raise
    return values.read_value(data, content_type, read, encrypted=steps.keys is not None)


async def may_finish(name: str, /) -> bool:
    """Reports whether the handler has received every signal of a name, so that it can return.

    After True, the task succeeds only if that still holds. If another signal has arrived by then,
    the handler is replayed and gets False. So return without further steps:

        except TimeoutError:
            if await taskraft.may_finish("message"):
                return
    """
    return _may_finish(name)


def may_finish_sync(name: str, /) -> bool:
    """Checks for pending signals as may_finish does, in a handler that is a plain function."""
    may_block("await may_finish(…)")
    return _may_finish(name)


def _may_finish(name: str) -> bool:
    steps = current()
    name = to_step_name(name)
    steps.check(SIGNAL, name)
    with steps.lock:
        if steps.history.is_pending(name):
            steps.history.closing.discard(name)
            return False
        steps.history.closing.add(name)
        return True


def should_restart() -> bool:
    """Reports whether the handler has used half of a limit of its history, and should call restart.

    It is true from 10,000 steps, signals and waits, from 1 MiB of names, errors and signal payloads,
    or from 32 MiB of step results. While the handler has a request that it has not replied to, it
    stays false up to five eighths of a limit.

    It counts only what the handler has got so far, so a replay gets the same result at the same
    point. With concurrent branches, that holds directly after a step or a wait, and not across threads.
    """
    return current().should_restart()


@must_be_awaited
async def restart(*args: Any, **kwargs: Any) -> NoReturn:
    """Runs the handler again with these arguments and an empty history (continue-as-new).

    The task keeps its id, its unique key and the signals that it has not received. Its unfinished
    child tasks are cancelled, and its steps get new keys. The task becomes DEAD instead if another
    branch is in the middle of carrying out a request that it has received.
    """
    await _restart(args, kwargs, blocking=False)


def restart_sync(*args: Any, **kwargs: Any) -> NoReturn:
    """Restarts as restart does, in a handler that is a plain function."""
    may_block("await restart(…)")
    finish(_restart(args, kwargs, blocking=True))


async def _restart(args: Any, kwargs: Any, blocking: bool) -> NoReturn:
    steps = current()
    steps.check("STEP_RESTART", "restart")
    try:
        spec = steps.attempt._restart_spec(args, kwargs)
    except (TypeError, ValueError) as e:
        raise Permanent(f"restart: {e}") from None
    await restarts.restart(steps, {"payload": spec["payload"], "content_type": spec["content_type"]}, blocking)
