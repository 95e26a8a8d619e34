"""A task that is not submitted yet, and its options. Each contains the other, because a callback is an option."""

from __future__ import annotations

import base64
import copy
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Generic, TypedDict, TypeVar, Union, Unpack, cast

from .. import _values as values
from .._core.convert import to_dict, to_json, to_labels, to_list, to_scalar
from .._core.durations import Duration, Time, backoff, duration, rfc3339, to_seconds
from .._transport.masters import encode
from .._transport.size_limits import check_inline
from .._workflow.unstarted import must_be_awaited
from . import keyring
from .definition import HasTaskId

lazy import difflib
lazy import uuid
lazy from .._workflow.children import call_step, call_step_sync


# BEGIN GENERATED from proto/taskraft/v1/task.proto by make generate
class Options(TypedDict, total=False):
    """The options of a task. See docs/reference/task-options.md."""

    queue: str
    """The queue's name: 1 to 64 of the characters `a-z 0-9 _ . -`. A queue is FIFO within a
    priority. Default: `default`."""

    priority: int
    """From -100 to 100. Tasks with a higher priority start first. Default: the queue's setting,
    or 0."""

    delay: Duration
    """The task does not start until this long after it was submitted. At most 100 years. A
    negative delay means now. Cannot be combined with `run_at`. Default: none."""

    run_at: Time
    """The task does not start before this time. At most 100 years ahead. A time in the past
    means now. Cannot be combined with `delay`. Default: now."""

    timeout: Duration
    """The time limit of one attempt, from 1 ms to 30 days. Default: the queue's setting, or 1
    hour (5 minutes for a broadcast)."""

    max_attempts: int
    """How many attempts may fail or time out before the task is DEAD, from 1 to 100. An attempt
    that is lost with its worker does not count. In a workflow, the count starts again after
    each step. Default: the queue's setting when each attempt starts, or 3."""

    backoff: tuple[Duration, Duration]
    """Exponential backoff between attempts: the first delay and the longest delay. The delay
    doubles after each failure, with up to 20 % jitter. Both are from 1 ms to 30 days.
    Default: the queue's setting when each attempt starts, or 1 second and 10 minutes."""

    expires_in: Duration
    """The task is CANCELLED with the reason `expired` if it has not started this long after it
    was submitted. That includes its delay, so it must be longer. From 1 ms to 100 years.
    Default: never."""

    request_id: Union[str, uuid.UUID]
    """An idempotency key, which makes a submit safe to retry: in one queue and kind, the same id
    with the same content returns the existing task. It also names the task, for as long as
    its record exists. At most 128 bytes. Default: none."""

    retain: Duration
    """How long the task record is kept after the task has finished, from 1 second to a year. The
    queue also limits the number and size of records. A dead letter stays for at least its
    queue's period for dead letters. Default: the queue's setting, or 24 hours (14 days in the
    dead-letter queue)."""

    require: Mapping[str, str]
    """Routing: up to 16 labels that a worker must have to run the task. Default: none."""

    concurrency_key: str
    """Groups tasks, for example by tenant, for the queue's per-key concurrency limit
    (`max_running_per_key`), for fair scheduling and for ordered queues. At most 128 bytes. A
    key such as `limit=8:import` carries its own concurrency limit. Default: none."""

    unique_key: str
    """Deduplication: at most one unfinished task of a queue and kind holds this key. Submitting
    another returns the id of the existing task, and a batch that contains one is rejected. At
    most 128 bytes. Default: none."""

    unique_until: str
    """When `unique_key` is released: `terminal` when the task has finished, `start` as soon as
    its first attempt starts, or `resolved` when it has succeeded, is cancelled or is deleted,
    so that a DEAD task keeps the key. Requires `unique_key`. Default: `terminal`."""

    labels: Mapping[str, str]
    """Up to 16 labels to search by. A key has at most 64 bytes and a value at most 256. Default:
    none."""

    after: Sequence[Union[int, "HasTaskId"]]
    """Dependencies, by task id. The task stays SCHEDULED until all of them have succeeded. At
    most 10,000, together with `after_items`. Default: none."""

    after_items: Sequence[int]
    """Dependencies, by their position in the same call or batch, counted from 0. Default: none."""

    after_policy: str
    """What happens if a dependency is DEAD or CANCELLED: `cancel` cancels this task with the
    reason `parent`, and `run` runs it anyway. Default: `cancel`."""

    on_success: Sequence["Call[Any]"]
    """Callbacks: tasks that are submitted atomically when this task succeeds. At most 100 tasks
    and 128 KiB. A callback cannot have a `request_id`, a `unique_key`, dependencies or
    callbacks. Default: none."""

    on_dead: Sequence["Call[Any]"]
    """Callbacks that are submitted when this task becomes DEAD, with the limits of `on_success`.
    A task submits callbacks only once, even if you retry it later. Default: none."""

    follow_up: Sequence["Call[Any]"]
    """Callbacks that are submitted each time that this task finishes, in any state, with the
    limits of `on_success`. Their input tells how the task has ended. Needs feature level 8.
    Default: none."""

    on_existing: str
    """What a submit does if an unfinished task has the same `unique_key`. `keep` returns that
    task. `replace` debounces: a task that has never started gets this payload, options and
    start time, and a task that has started is succeeded by a new one. Default: `keep`."""

    at_latest: Duration
    """Limits a debounce: however often the task is replaced, it may start this long after it was
    first submitted. From 1 ms to 100 years, and at least `delay`. Requires `on_existing` to
    be `replace`. Default: no limit."""

    needs: Mapping[str, Union[int, str]]
    """Resource requests: up to 8 named amounts, such as GPUs or bytes of memory, that the task
    occupies while it runs. It starts on a worker that has this much free. Default: none."""

    deadline: Duration
    """The time limit of the whole task, with all its attempts and waits, counted from the submit
    or a manual retry. When it passes, the task is DEAD with the reason `deadline`. From 1 ms
    to 100 years. Default: none."""

    complete_output: bool
    """Keeps all of the task's output, up to 1 GiB for each attempt. The worker slows the task
    down instead of dropping bytes, and reports the result only when a majority of the masters
    has the output. It is not part of the content that `request_id` compares. Default: false."""


_DURATIONS = {"delay", "timeout", "expires_in", "retain", "at_latest", "deadline"}
# END GENERATED


_NAMES_AND_KEYS = {"queue", "request_id", "unique_key", "concurrency_key"}
_MAPPINGS = {"labels", "require", "needs"}
# The options that list callbacks, with the final states in which a task submits them.
CALLBACKS = {"on_success": ("SUCCEEDED",), "on_dead": ("DEAD",), "follow_up": ("SUCCEEDED", "DEAD", "CANCELLED")}
_LISTS = {"after", "after_items", *CALLBACKS}

# None would read as "no limit" for these options, which always have one.
_LARGEST = {"timeout": '"30d"', "max_attempts": "100", "retain": '"365d"'}

# These options describe a task's handler, so a submit cannot set them.
_OF_DEFINITION = {"max_running", "rate", "burst", "retry_on", "no_retry_on"}

_INSTEAD_OF_CELERY = {
    "acks_late": "a task is always acknowledged after its handler",
    "args": "pass the arguments to submit_sync",
    "autoretry_for": "use retry_on in @taskraft.task, without which all exceptions are retried",
    "base": "move the class's hooks into a decorator or middleware",
    "bind": "call taskraft.attempt() in the handler",
    "concurrency": "use max_running in @taskraft.task, or a worker's slots",
    "countdown": "use delay",
    "dont_autoretry_for": "use no_retry_on in @taskraft.task",
    "eta": "use run_at",
    "ignore_result": "leave it out, and return None to store no result",
    "kwargs": "pass the arguments to submit_sync",
    "max_retries": "use max_attempts, which also counts the first attempt",
    "name": "use kind in @taskraft.task",
    "pydantic": "annotating a parameter with the model is enough",
    "rate_limit": "use rate in @taskraft.task",
    "retry_backoff": "use backoff",
    "soft_time_limit": "use timeout",
    "task_id": "use request_id",
    "time_limit": "use timeout",
}


def check_names(options: Options) -> None:
    """Raises TypeError for an unknown option, and for a limit that is None."""
    for name, value in options.items():
        if value is None and name in _LARGEST:
            raise TypeError(f"{name}: got None, but there is always a limit: pass up to {_LARGEST[name]}, or omit the option for its default")
        if name in _OF_DEFINITION:
            raise TypeError(f"{name} is not an option of a submit: pass it to @taskraft.task, or to @taskraft.django.options")
        if name not in Options.__annotations__:
            similar = difflib.get_close_matches(name, [*Options.__annotations__, *_OF_DEFINITION], 1, cutoff=0.8)
            advice = _INSTEAD_OF_CELERY.get(name) or "".join(f"did you mean {one!r}?" for one in similar)
            raise TypeError(f"there is no option {name!r}{advice and ': '}{advice}")


def normalized(options: Options) -> Options:
    """Returns options that can be compared and submitted repeatedly. Invalid values stay, for to_spec to reject."""
    found: Any = dict(options)
    for name, value in options.items():
        if name in _NAMES_AND_KEYS:
            found[name] = to_scalar(value)
        elif isinstance(value, Iterator):  # a second submit would find a generator empty
            found[name] = tuple(value)
        elif type(value) in (dict, list):  # the caller may change it before a commit submits the task
            found[name] = copy.copy(value)
    result: Options = found
    return result


def merged(defaults: Mapping[str, Any], given: Mapping[str, Any]) -> Options:
    """Returns options with the given ones on top. Mappings and lists are joined, so that no default is dropped."""
    found = {**defaults, **given}
    for name in defaults.keys() & given.keys():
        if defaults[name] is None or given[name] is None:
            continue
        if name in _MAPPINGS:
            earlier = to_dict(defaults[name], name)
            entries = earlier | to_dict(given[name], name)
            found[name] = {key: value for key, value in entries.items() if value is not None or key not in earlier}
        elif name in _LISTS:
            items = to_list(defaults[name], name)
            found[name] = items + [item for item in to_list(given[name], name) if item not in items]
    return cast(Options, found)


def to_spec(options: Options) -> dict[str, Any]:
    """Returns options as the API's JSON has them."""
    spec: dict[str, Any] = {}
    check_names(options)
    for name, value in options.items():
        if value is None:
            continue
        if name == "delay" and to_seconds(cast(Duration, value), name) < 0:
            continue  # the task is due, also for the test modes
        spec[name] = _write(name, value)
    return spec


def _write(name: str, value: Any) -> Any:
    if name in _DURATIONS:
        return duration(value, name)
    if name == "run_at":
        return rfc3339(value, name)
    if name == "backoff":
        return backoff(value)
    if name in CALLBACKS:
        return callback_specs(value, name)
    if name == "after":
        return [str(to_scalar(getattr(task, "id", task))) for task in to_list(value, name)]
    if name in ("labels", "require"):
        return to_labels(value, name)
    if name == "needs":
        return to_json(to_dict(value, name), name)
    return to_json(value, name)


def callback_specs(calls: Sequence[Call[Any]], name: str) -> list[dict[str, Any]]:
    """Returns callbacks as the API's JSON has them. name is the option or parameter that lists them."""
    return [check_inline(call.spec(), "a callback") for call in to_calls(calls, name)]


def to_calls(calls: Any, name: str) -> list[Call[Any]]:
    """Returns an iterable of calls as a list."""
    found = to_list(calls, name)
    for call in found:
        check_call(call, name)
    return found


def check_call(call: Any, name: str = "call") -> None:
    """Raises TypeError unless the value is a Call."""
    if not hasattr(call, "spec"):
        raise TypeError(f"{name}: got {type(call).__name__}, want a call, such as send.call(to, text)")


def check_definition(task: Any, name: str) -> None:
    """Raises TypeError unless an optional value is a Task."""
    if task and not hasattr(task, "result_reader"):
        raise TypeError(f"{name}: got {type(task).__name__}, want a function that is decorated with @taskraft.task")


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
