"""Runs one handler: decodes its arguments, applies the middleware, and builds the report of its outcome.

Handlers on threads, on the event loop and in pool processes all run through this module. Its entry points never raise,
because an attempt without a report would occupy its slot forever.
"""

from __future__ import annotations

import asyncio
import logging
import time
from typing import Any

from .. import _values as values
from .._client.middleware_chain import Chain, layers
from .._client.task import Task
from .._core.feature import SUPERVISION
from .._core.sync_bridge import finish
from .._transport.size_limits import DEFAULT_SIZE, decoded_size, largest
from .._values.intentions import intention_in
from .._values.retry_rule import ruled_permanent
from .._values.tracebacks import headline
from ..errors import Parked, Permanent, RetryAfter, Snooze, Stopped
from .activity import Activity
from .attempt import FREE_UNWELL, Attempt, current
from .report import Report, failed, raised, returned

log = logging.getLogger("taskraft")

_LARGE_REPORT_BYTES = DEFAULT_SIZE * 4 // 3  # the length of DEFAULT_SIZE bytes in base64


def run(task: Task[Any, Any], attempt: Attempt) -> Report:
    """Runs a `def` handler, and returns its report. The caller must provide a separate contextvars context."""
    attempt.handler = task
    attempt.enter(task.keys)
    ruled_permanent.set(attempt._is_ruled_permanent)
    observers, around = layers["observe", False], layers["handle", False]
    outer, chain = Chain(observers, attempt), Chain(around, attempt)
    stop = None
    if observers and not finish(outer.enter()):
        chain.value, chain.error = outer.value, outer.error
    elif not around or finish(_enter(chain, attempt)):
        try:
            chain.value = _call(task, attempt)
        except BaseException as e:  # includes SystemExit, which would only end this thread
            chain.value, chain.error = None, e
        stop = _stop_error(attempt)
        _fail_with(chain, stop)
    if around:
        finish(chain.leave())
        _fail_with(chain, stop)  # middleware may have swallowed the Stopped error
    report = _completion(task, attempt, chain)
    if report is not None and report.size > _LARGE_REPORT_BYTES:
        _check_size(report, chain)
    if observers:
        outer.value, outer.error = chain.value, chain.error
        finish(outer.leave())
    return _conclude(attempt, report, outer.error if chain.error is None else chain.error)


async def run_async(task: Task[Any, Any], attempt: Attempt) -> Report:
    """Runs an `async def` handler, and returns its report. The caller must provide a separate asyncio task."""
    attempt.handler = task
    attempt.enter(task.keys)
    ruled_permanent.set(attempt._is_ruled_permanent)
    observers, around = layers["observe", True], layers["handle", True]
    outer, chain = Chain(observers, attempt), Chain(around, attempt)
    stop = None
    if observers and not await outer.enter():
        chain.value, chain.error = outer.value, outer.error
    elif not around or await _enter(chain, attempt):
        try:
            chain.value = await _call_async(task, attempt)
        except BaseException as e:  # includes SystemExit, which would stop the event loop for all handlers
            chain.value, chain.error = None, e
        stop = _stop_error(attempt)
        _fail_with(chain, stop)
    if around:
        await chain.leave()
        _fail_with(chain, stop)
    report = _completion(task, attempt, chain)
    if report is not None and report.size > _LARGE_REPORT_BYTES:
        _check_size(report, chain)
    if observers:
        outer.value, outer.error = chain.value, chain.error
        await outer.leave()
    return _conclude(attempt, report, outer.error if chain.error is None else chain.error)


async def _enter(chain: Chain, attempt: Attempt) -> bool:
    attempt._entering = time.monotonic()
    entered = await chain.enter()
    attempt._entering = float("inf")
    return entered


def observe_failure(task: Task[Any, Any], attempt: Attempt, error: BaseException) -> None:
    """Shows a failure to the observer middleware, such as metrics, when the attempt's pool process could not do so.

    The middleware runs in the worker's own process.

    The caller must provide a separate contextvars context.
    """
    attempt.handler = task
    attempt.enter(task.keys)
    chain = Chain(layers["observe", False], attempt)
    finish(chain.enter())
    chain.error = error
    finish(chain.leave())


def _stop_error(attempt: Attempt) -> Stopped | None:
    """Decides whether a handler's result still counts, given that its attempt may have been told to stop.

    Returns None if the result counts. Otherwise returns the Stopped error to report instead.
    """
    if not attempt._stopping and time.monotonic() >= attempt.deadline:  # the worker checks deadlines only periodically
        attempt.on_stop(lambda: None)  # nothing is left to interrupt
        attempt.stop("timed_out")
    why = attempt._stopping
    if not why:
        return None
    # A cancelled child task still reports its success, because its parent's saga may have to undo the child's work.
    may_be_compensated = attempt.assignment.get("is_child", False)
    is_rejected = (why == "cancelled" and not may_be_compensated) or (why == "timed_out" and attempt._feature_level < SUPERVISION)
    return Stopped(why) if is_rejected or attempt._saw_stop or attempt._was_cancelled or attempt._abandoned else None


def _fail_with(chain: Chain, stop: Stopped | None) -> None:
    if stop is not None and chain.error is None:
        chain.value, chain.error = None, stop


def _call(task: Task[Any, Any], attempt: Attempt) -> Any:
    activity = attempt._activity = Activity()
    try:
        if attempt._abandoned:  # the attempt was abandoned while middleware delayed the handler
            raise Stopped(attempt._stopping)
        args, kwargs = read_arguments(task, attempt)
        return attempt.steps.run_sync(task.function, args, kwargs)
    finally:
        activity.end()


async def _call_async(task: Task[Any, Any], attempt: Attempt) -> Any:
    activity = attempt._activity = Activity(asyncio.current_task())
    try:
        args, kwargs = read_arguments(task, attempt)
        return await attempt.steps.run(task.function(*args, **kwargs))
    finally:
        activity.end()
        if activity.programs is not None:  # the retry must not overlap with these subprocesses and threads
            await activity.programs.end()
        if activity.awaited is not None:
            await activity.awaited.join()


def read_arguments(
    task: Task[Any, Any], attempt: Attempt
) -> tuple[tuple[Any, ...], dict[str, Any]]:
    """Decodes the handler's arguments from the payload. Raises Permanent if the payload does not fit the handler."""
    data, content_type = attempt.payload, attempt.assignment.get("content_type", "")
    if task.keys is not None:
        data, content_type = task.keys.open_payload(attempt)
    try:
        return task.decode_payload(data, content_type)
    except (TypeError, ValueError) as e:
        why = e if task.keys is None else values.WITHHELD
        raise Permanent(f"read the payload of a task of kind {attempt.kind}: {why}") from None


def _completion(task: Task[Any, Any], attempt: Attempt, chain: Chain) -> Report | None:
    """Returns the report for a handler that has returned a result.

    Returns None if `chain` holds an error, which includes a failure to encode the result.
    """
    if chain.error is None:
        try:
            return returned(attempt, chain.value, task.keys)
        except BaseException as e:  # also from the application's code, such as a property of the result
            chain.error = e
    return None


def _check_size(report: Report, chain: Chain) -> None:
    """Sets the error of `chain` if the result is so large that the masters would reject it."""
    size = decoded_size(report.body.get("result", ""))
    if size > (most := largest(report.body.get("content_type", ""))):
        chain.error = Permanent(f"the result cannot be sent: got {size} bytes, want at most {most}")


def _conclude(attempt: Attempt, report: Report | None, error: BaseException | None) -> Report:
    """Returns the attempt's final report, and logs a failure. If `error` is set, its report replaces `report`."""
    if error is not None:
        try:
            report = raised(attempt, error)
        except BaseException as e:  # from the application's code, such as a property of the error
            what = type(error).__name__
            report, error = failed(attempt, f"the handler's {what} cannot be reported: {headline(e)}"), e
    assert report is not None
    if "error" in report.body:
        if not attempt._abandoned:  # otherwise the failure was logged when the handler hung
            log_failure(attempt, report, error)
        if attempt.inline:
            attempt._error = error
    elif report.body.get("reason") == "UNWELL" and attempt._unwell_may_be_fatal:
        why = f"the task is DEAD if workers were also unwell in its last {FREE_UNWELL} attempts: {report.body['detail']}"
        log_failure(attempt, failed(attempt, why), error)
    elif isinstance(error, Parked):
        error.__traceback__ = None  # breaks a reference cycle between the error and its frames
    return report


def log_failure(attempt: Attempt, report: Report, error: BaseException | None = None) -> None:
    """Logs a failed attempt. Error trackers such as Sentry report ERROR records."""
    level = logging.ERROR
    intention = intention_in(error)
    if isinstance(intention, Snooze) and "retry_after" in report.body:
        level, error = logging.INFO, None
    elif attempt._stopping == "cancelled" or (isinstance(intention, RetryAfter) and not attempt.is_last):
        level, error = logging.WARNING, None
    first = report.body["error"].partition("\n")[0]
    before = current.set(attempt)  # the worker also logs for a pool process that has died
    try:
        text = "task %d, attempt %d: %s"
        log.log(level, text, attempt.task, attempt.number, first, exc_info=error)
    except BaseException:  # a filter or handler of the application
        pass
    finally:
        current.reset(before)
