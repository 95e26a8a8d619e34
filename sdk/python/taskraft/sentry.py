"""Reports task failures to Sentry. A worker installs this integration if the application has imported `sentry_sdk`.

The worker also logs each failure with its exception. That is not enough, because since version 3 the Sentry SDK no
longer turns log records into events by default.
"""

from __future__ import annotations

import logging
from collections.abc import Generator
from typing import Any

import sentry_sdk
from sentry_sdk.integrations.logging import EventHandler, LoggingIntegration

from ._handler import hooks
from ._values.intentions import intention_in
from ._values.tracebacks import is_permanent
from ._worker import middleware
from ._worker.attempt import Attempt, current
from .errors import CannotRun, RetryAfter, Snooze, Unwell


def install() -> None:
    """Installs the Sentry middleware and log filter, in this process and in pool processes.

    A worker calls this function by itself if `sentry_sdk` is imported. Calling it again is harmless.
    """
    # Version 1 of the Sentry SDK has no isolation scopes, and reports the log records by itself.
    if not hasattr(sentry_sdk, "isolation_scope"):
        return
    if not any(isinstance(m, Reporting) for m in middleware.installed):
        middleware.replace_all([Reporting(), *middleware.installed])
        sentry_sdk.get_global_scope().add_event_processor(_add_task_to_event)
    logging.getLogger("taskraft").addFilter(_report_errors)
    hooks.on_process_start(install)


class Reporting(middleware.Middleware):
    """Middleware that reports failed attempts to Sentry.

    Each attempt gets its own Sentry scope, so that tags and breadcrumbs stay with their task.
    """

    observer = True

    def handle(self, attempt: Attempt) -> Generator[None, Any]:
        with sentry_sdk.isolation_scope() as scope:
            scope.clear_breadcrumbs()
            for name, value in _tags(attempt).items():
                scope.set_tag(name, value)
            scope.set_context("taskraft", _context(attempt))
            try:
                yield
            except BaseException as e:
                intention = intention_in(e)
                if isinstance(intention, (CannotRun, Snooze)):
                    raise
                if isinstance(intention, RetryAfter) and not attempt.is_last:
                    raise
                if isinstance(intention, Unwell) and not attempt._unwell_may_be_fatal:
                    raise
                waits = attempt.steps.park and attempt.steps.error is None and not is_permanent(e)
                is_new_failure = attempt._stopping in ("", "timed_out") and not attempt._abandoned and not attempt.steps.has_compensated
                if is_new_failure and not waits and not attempt.inline:
                    _capture(e)
                raise


def _capture(error: BaseException) -> None:
    """Reports an attempt's error, even if the same exception object was already reported for another attempt.

    All tasks of a collector's failed batch share one exception object.
    """
    attributes = vars(error)
    if attributes.get("_taskraft_reported"):
        attributes.pop("_handled_by_sentry", None)  # Sentry drops an exception that has this attribute
    sentry_sdk.capture_exception(error)
    attributes["_taskraft_reported"] = True


def _tags(attempt: Attempt) -> dict[str, str]:
    return {"taskraft.kind": attempt.kind, "taskraft.queue": attempt.queue}


def _context(attempt: Attempt) -> dict[str, Any]:
    return {"task": attempt.task, "attempt": attempt.number}


def _add_task_to_event(event: Any, hint: Any) -> Any:
    """Adds the task's tags and context to an event. The worker logs some failures outside the attempt's Sentry scope."""
    if (attempt := current.get(None)) is not None:
        event["tags"] = {**_tags(attempt), **event.get("tags", {})}
        event.setdefault("contexts", {}).setdefault("taskraft", _context(attempt))
    return event


def _report_errors(record: logging.LogRecord) -> bool:
    """A log filter that sends the worker's own errors to Sentry, such as a pool process that cannot start.

    A logging handler cannot do this, because it would count as the application's own logging configuration. An
    exception that the middleware has reported is not duplicated, because Sentry drops the second event for an
    exception.
    """
    if record.levelno >= logging.ERROR and not _reports_log_records():
        EventHandler().handle(record)
    return True


def _reports_log_records() -> bool:
    integration = sentry_sdk.get_client().get_integration(LoggingIntegration)
    return any(getattr(integration, name, None) for name in ("_event_handler", "_handler"))
