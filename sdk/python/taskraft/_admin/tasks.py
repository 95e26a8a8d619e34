"""Defines the methods that find, update, cancel and retry tasks, dead letters and batches."""

from __future__ import annotations

import datetime
import functools
import json
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any, Literal, TypedDict, TypeVar, Unpack, overload

from .._core import timeouts
from .._core.convert import simplify, to_integer, to_labels, to_list, to_scalar, to_text
from .._core.durations import Duration, rfc3339, to_seconds
from .._core.fields import read_time
from .._core.io_waits import pause
from .._core.notices import log_warnings
from .._core.sync_bridge import blocking, blocking_iterator
from .._tasks.batch import Batch
from .._tasks.broadcast import Broadcast
from .._tasks.call import Call, check_definition
from .._tasks.changes import Changes, to_changes
from .._tasks.definition import TaskDefinition
from .._tasks.key_scope import KeyScope
from .._tasks.output import OutputLine, read_line
from .._tasks.recipient import Recipient, signal_body
from .._tasks.submitted import Submitted
from .._transport import blobs
from .._transport.pages import listed, query
from ..records import BatchRecord, DeadGroup, Preview, SweepRecord, TaskRecord
from .base import Calls

R = TypeVar("R")


class TaskFilter(TypedDict, total=False):
    """Conditions that select tasks. A task must meet all of the conditions. See docs/guides/search.md.

    Attributes:
        state: The task's state, such as `"DEAD"`, or several states of which one must match.
        queue: The name of the task's queue.
        kind: The task's kind, or its decorated function.
        labels: The labels that the task must have, with their values.
        batch: The ID of the task's batch.
        worker: The ID of the worker on which the task is running, or last ran.
        waits_for: The name of the signal, sleep or child task for which the task is suspended.
        scheduled_for: The reason why the task is `SCHEDULED`: `"delay"`, `"retry"`, `"snooze"`, `"parents"` or
            `"workflow"`.
        error: The ID of a `DeadGroup`. With `scheduled_for="retry"`, it selects the tasks that retry after that error.
        since: Selects the tasks that were submitted at or after this time. A duration, such as `"2h"`, means that long
            before now.
        until: Selects the tasks that were submitted before this time. A duration means that long before now.
        text: Text to search for in the task's payload, result, errors and keys, ignoring case.
        unique: The unique key with which the task was submitted. Finished tasks match too.
        archived: True selects only archived tasks, and false excludes archived tasks.
    """

    state: str | Sequence[str]
    queue: str
    kind: str | TaskDefinition[Any]
    labels: Mapping[str, str]
    batch: int
    worker: str
    waits_for: str
    scheduled_for: str
    error: str
    since: datetime.datetime | datetime.timedelta | str
    until: datetime.datetime | datetime.timedelta | str
    text: str
    unique: str
    archived: bool


class FilterAndChanges(TaskFilter, Changes, total=False):
    """The keyword arguments of a bulk update or retry: the conditions that select tasks, and the changes to make."""


class _Omitted(str):
    """The type of a filter's default value, which tells an omitted filter from an empty string that was passed."""


_OMITTED: str = _Omitted()


def _reject_empty(name: str, value: object) -> None:
    """Raises ValueError for a filter that was passed but is empty.

    Ignoring such a filter could cancel or retry more tasks than the caller intended.
    """
    if value is not _OMITTED and not simplify(value):
        raise ValueError(f"filter {name} is {value!r}: leave it out to match all tasks")


def _bulk_expression(filter: str, fields: TaskFilter) -> str:
    if filter is not _OMITTED:
        filter = simplify(filter)
    _reject_empty("expression", filter.strip() if filter and isinstance(filter, str) else filter)
    return _build_expression(filter, fields)


def _bulk_request(filter: str, given: FilterAndChanges, dry_run: bool) -> tuple[str, dict[str, Any]]:
    """Returns the filter expression of a bulk update or retry, and the other fields of its request."""
    changes = {name: value for name, value in given.items() if name in Changes.__annotations__}
    fields: Any = {name: value for name, value in given.items() if name not in changes}
    return _bulk_expression(filter, fields), {"changes": to_changes(changes), "validate_only": dry_run}


def _build_expression(filter: str, fields: TaskFilter) -> str:
    """Combines a filter expression and keyword filters into one expression.

    Every value is quoted, so that no value can inject a term.
    """
    terms = [to_text(filter, "filter")] if filter else []
    given: dict[str, Any] = dict(fields)
    for name, value in given.items():
        if name not in TaskFilter.__annotations__:
            raise TypeError(f"there is no filter {name!r}")
        value = simplify(value)
        if name == "archived" and isinstance(value, bool):
            value = str(value).lower()
        _reject_empty(name, value)
        if name == "labels":
            if not hasattr(value, "values") or None in value.values():
                raise ValueError(f"filter labels is {value!r}: want a value for each label")
            terms += [f"{_format_label(key)}={_quoted(text)}" for key, text in to_labels(value, "filter labels").items()]
        elif name in ("since", "until"):
            terms.append(f"time{'>=' if name == 'since' else '<'}{_quoted(_format_time(name, value))}")
        elif name == "state" and not isinstance(value, str):
            value = to_list(value, "filter state")
            if not all(value) or not value:
                raise ValueError(f"filter state is {value!r}: want the names of states")
            states = ",".join(to_text(state, "filter state") for state in value)
            terms.append(f"state={_quoted(states)}")
        else:
            terms.append(f"{name}={_quoted(_format_value(name, value))}")
    return " ".join(terms)


def _format_time(name: str, value: object) -> str:
    if isinstance(value, str) and not value.strip().isdigit():  # digits may be meant as a year or a Unix time
        value = datetime.timedelta(seconds=to_seconds(value, f"filter {name}"))
    if isinstance(value, datetime.timedelta):
        value = datetime.datetime.now(datetime.UTC) - value
    if not isinstance(value, datetime.datetime):
        raise TypeError(f"filter {name}: got {type(value).__name__}, want a datetime or a timedelta")
    return rfc3339(value)


def _format_value(name: str, value: object) -> str:
    """Returns a filter's value as text.

    Raises TypeError for any value but a string or an ID, because the text of an arbitrary object would silently match
    nothing.
    """
    if name == "kind":  # the value may be a task definition of this SDK or of django.tasks
        value = getattr(value, "kind", getattr(value, "module_path", value))
    value = to_scalar(value)
    if not isinstance(value, (str, int)):
        raise TypeError(f"filter {name}: got {type(value).__name__}, want a string or an id")
    return str(value)


def _format_label(key: str) -> str:
    plain = key.replace("_", "").replace("-", "").replace(".", "").isalnum() and key.isascii()
    return f"label.{key if plain else _quoted(key)}"


def _quoted(value: object) -> str:
    return json.dumps(str(value), ensure_ascii=False)


def _dead_filter(queue: str, kind: str, group: str) -> dict[str, str]:
    given = {"queue": queue, "kind": kind, "group": group}
    for name, value in given.items():
        _reject_empty(name, value)
    return {name: _format_value(name, value) for name, value in given.items() if value}


def _dead_query(queue: str, kind: str, group: str) -> str:
    return query(**{f"filter.{name}": v for name, v in _dead_filter(queue, kind, group).items()})


class TaskCalls(Calls):
    """The methods of `Client` that find tasks and act on many tasks at a time."""

    @overload
    def task(self, id: int | str) -> Submitted[Any]: ...

    @overload
    def task(self, id: int | str, of: TaskDefinition[R]) -> Submitted[R]: ...

    def task(self, id: int | str, of: TaskDefinition[Any] | None = None) -> Submitted[Any]:
        """Returns a handle for an existing task, without sending a request.

        Args:
            id: The ID of the task.
            of: The task's decorated function, whose return annotation decodes the result. By default, the result is
                plain JSON.
        """
        check_definition(of, "of")
        return Submitted(self.masters, to_integer(id, "id"), of.result_reader() if of else None)

    async def find(self, unique_key: str, *, queue: str = "", kind: str = "", timeout: Duration | None = None) -> TaskRecord:
        """Returns the record of the unfinished task that holds a unique key.

        A unique key is scoped to a queue and a kind. If several queues or kinds use the same key, pass `queue` or
        `kind`.

        Args:
            unique_key: The task's unique key.
            queue: The queue to search. By default, all queues are searched.
            kind: The kind to search. By default, all kinds are searched.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.

        Raises:
            Refused: If no task holds the key, or, with the reason `KEY_AMBIGUOUS`, if several tasks hold it.
        """
        key = to_text(unique_key, "unique_key")

        async def read(scope: dict[str, str]) -> dict[str, Any]:
            return await self.masters.read(f"/v1/tasks:find?{query(unique_key=key, **scope)}", timeout=timeout)

        return TaskRecord(await KeyScope.of(queue, kind).send(read))

    async def signal_by_key(
        self,
        unique_key: str,
        name: str,
        value: Any = None,
        *,
        queue: str = "",
        kind: str = "",
        request_id: str = "",
        timeout: Duration | None = None,
    ) -> Submitted[Any]:
        """Sends a signal to the unfinished task that holds a unique key, and returns a handle for that task.

        The task is looked up as in `find`, and the signal is delivered as in `Submitted.signal`.

        Args:
            unique_key: The task's unique key.
            name: The name of the signal.
            value: The value that the signal carries. The default is `None`.
            queue: The queue to search. By default, all queues are searched.
            kind: The kind to search. By default, all kinds are searched.
            request_id: An optional idempotency key, which prevents a duplicate delivery.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.

        Raises:
            Refused: If no task holds the key, or if several tasks hold it.
        """
        key, scope = to_text(unique_key, "unique_key"), KeyScope.of(queue, kind)
        recipient = Recipient(self.masters, None, 0, key, scope=scope)
        with timeouts.timeout(timeout):
            await recipient.find_keys()
            body = {**signal_body(name, value, request_id, recipient.keys), "unique_key": key}
            answer = await scope.send(lambda fields: self.masters.write("POST", "/v1/tasks:signal", body | fields))
        return self.task(answer["id"])

    def tasks(
        self,
        filter: str = "",
        *,
        full: bool = False,
        timeout: Duration | None = None,
        **fields: Unpack[TaskFilter],
    ) -> AsyncIterator[TaskRecord]:
        """Yields the tasks that match a filter, newest first, including archived tasks.

        Args:
            filter: A filter expression, such as `"queue=mail state=DEAD"`. A task must also match `fields`.
            full: If true, the records include their payloads and results. The default is false.
            timeout: The time limit for each page of the list, in seconds or as a `timedelta`. The default, `None`, sets
                no limit of its own.
            **fields: Conditions that a task must meet. `TaskFilter` lists them.
        """
        expression = _build_expression(filter, fields)
        fill = functools.partial(blobs.fill_task, self.masters) if full else None
        return listed(self.masters, "/v1/tasks", "tasks", TaskRecord, timeout, fill, filter=expression, full=full)

    async def tasks_page(
        self,
        filter: str = "",
        *,
        size: int = 100,
        token: str = "",
        timeout: Duration | None = None,
        **fields: Unpack[TaskFilter],
    ) -> tuple[list[TaskRecord], str]:
        """Returns one page of the tasks that match a filter.

        Args:
            filter: A filter expression, such as `"queue=mail state=DEAD"`. A task must also match `fields`.
            size: The maximum number of tasks in the page. The default is 100.
            token: The token that was returned with the previous page. By default, the first page is returned.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
            **fields: Conditions that a task must meet. `TaskFilter` lists them.

        Returns:
            The tasks, and the token of the next page. The token is `""` after the last page.
        """
        token = to_text(token or "", "token")
        which = query(filter=_build_expression(filter, fields), page_size=size, page_token=token, consistency="LINEARIZABLE")
        page = await self.masters.read(f"/v1/tasks?{which}", timeout=timeout)
        return [TaskRecord(t) for t in page.get("tasks", ())], page.get("next_page_token", "")

    def search_output(
        self,
        contains: str,
        filter: str = "",
        *,
        ignore_case: bool = False,
        timeout: Duration | None = None,
        **fields: Unpack[TaskFilter],
    ) -> AsyncIterator[OutputLine]:
        """Searches the stored output of the matching tasks, newest first, and yields the lines that contain a text.

        Args:
            contains: The text to search for.
            filter: A filter expression, such as `"queue=mail state=DEAD"`. A task must also match `fields`.
            ignore_case: If true, the search is case-insensitive. The default is false.
            timeout: The time limit for each page of the list, in seconds or as a `timedelta`. The default, `None`, sets
                no limit of its own.
            **fields: Conditions that a task must meet. `TaskFilter` lists them.
        """
        expression = _build_expression(filter, fields)
        search: dict[str, Any] = {"text": contains, "ignore_case": ignore_case}
        return listed(self.masters, "/v1/output:search", "lines", read_line, timeout, filter=expression, **search)

    async def cancel_all(
        self,
        filter: str = _OMITTED,
        *,
        reason: str = "",
        dry_run: bool = False,
        timeout: Duration | None = None,
        **fields: Unpack[TaskFilter],
    ) -> SweepRecord:
        """Cancels the unfinished tasks that match a filter. No matching task starts after this call.

        Args:
            filter: A filter expression, such as `"queue=mail kind=welcome"`. A task must also match `fields`.
            reason: An optional explanation, which is recorded with the cancellation.
            dry_run: If true, only counts the matching tasks and changes nothing. The default is false.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
            **fields: Conditions that a task must meet. `TaskFilter` lists them.

        Returns:
            A record with the number of tasks that `matched`, and the `id` to pass to `wait_sweep`.

        Raises:
            ValueError: If a filter is passed but is empty or `None`.
        """
        body = {"reason": reason, "validate_only": dry_run}
        return await self._start_sweep("/v1/tasks:cancel", _bulk_expression(filter, fields), body, timeout)

    async def kill_all(
        self,
        filter: str = _OMITTED,
        *,
        reason: str = "",
        dry_run: bool = False,
        timeout: Duration | None = None,
        **fields: Unpack[TaskFilter],
    ) -> SweepRecord:
        """Kills the unfinished tasks that match a filter, which makes them `DEAD`.

        Unlike a cancellation, a kill runs no saga compensations. This method needs feature level 8.

        Args:
            filter: A filter expression, such as `"queue=mail kind=welcome"`. A task must also match `fields`.
            reason: An optional explanation, which is recorded with the kill.
            dry_run: If true, only counts the matching tasks and changes nothing. The default is false.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
            **fields: Conditions that a task must meet. `TaskFilter` lists them.

        Returns:
            A record with the number of tasks that `matched`, and the `id` to pass to `wait_sweep`.

        Raises:
            ValueError: If a filter is passed but is empty or `None`.
        """
        body = {"reason": reason, "validate_only": dry_run, "kill": True}
        return await self._start_sweep("/v1/tasks:cancel", _bulk_expression(filter, fields), body, timeout)

    async def update_all(
        self,
        filter: str = _OMITTED,
        *,
        dry_run: bool = False,
        timeout: Duration | None = None,
        **fields: Unpack[FilterAndChanges],
    ) -> SweepRecord:
        """Changes the options of the waiting tasks that match a filter, as `Submitted.update` does for one task.

        Args:
            filter: A filter expression, such as `"queue=mail kind=welcome"`. A task must also match `fields`.
            dry_run: If true, only counts the matching tasks and changes nothing. The default is false.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
            **fields: The conditions that a task must meet (see `TaskFilter`), and the changes to make (see `Changes`).

        Returns:
            A record with the number of tasks that `matched`, and the `id` to pass to `wait_sweep`.

        Raises:
            ValueError: If a filter is passed but is empty or `None`.
        """
        expression, body = _bulk_request(filter, fields, dry_run)
        return await self._start_sweep("/v1/tasks:update", expression, body, timeout)

    async def retry_all(
        self,
        filter: str = _OMITTED,
        *,
        dependents: bool = True,
        dry_run: bool = False,
        timeout: Duration | None = None,
        **fields: Unpack[FilterAndChanges],
    ) -> SweepRecord:
        """Retries the tasks that match a filter, optionally with changed options.

        If the filter names no state, only `DEAD` tasks match. A task is skipped if it has expired, or if a later task
        has used its unique key.

        Args:
            filter: A filter expression, such as `"queue=mail state=DEAD"`. A task must also match `fields`.
            dependents: Whether to also retry the tasks that were cancelled because a matching task did not succeed. The
                default is true.
            dry_run: If true, only counts the matching tasks and changes nothing. The default is false.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
            **fields: The conditions that a task must meet (see `TaskFilter`), and the changes to make (see `Changes`).

        Returns:
            A record with the number of tasks that `matched`, and the `id` to pass to `wait_sweep`.

        Raises:
            ValueError: If a filter is passed but is empty or `None`.
        """
        expression, body = _bulk_request(filter, fields, dry_run)
        return await self._start_sweep("/v1/tasks:retry", expression, {**body, "dependents": dependents}, timeout)

    async def preview(
        self,
        action: Literal["cancel", "kill", "retry", "update"],
        filter: str = _OMITTED,
        *,
        dependents: bool = True,
        timeout: Duration | None = None,
        **fields: Unpack[FilterAndChanges],
    ) -> Preview:
        """Reports how a bulk operation would affect the matching tasks and their related tasks, and changes nothing.

        To act only on the counted tasks, pass the result's `filter` to `cancel_all`, `kill_all`, `retry_all` or
        `update_all`.

        Args:
            action: The bulk operation to preview.
            filter: A filter expression, such as `"queue=mail kind=welcome"`. A task must also match `fields`.
            dependents: Whether a retry includes the tasks that were cancelled because a matching task did not succeed.
                The default is true.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
            **fields: The conditions that a task must meet (see `TaskFilter`), and the changes to make (see `Changes`).

        Raises:
            ValueError: If `action` is unknown, or if a filter is passed but is empty or `None`.
        """
        if action not in ("cancel", "kill", "retry", "update"):
            raise ValueError(f"action: got {action!r}, want cancel, kill, retry or update")
        expression, bulk = _bulk_request(filter, fields, False)
        body = {"action": f"ACTION_{action.upper()}", "filter": expression, "changes": bulk["changes"], "dependents": dependents}
        return Preview(await self.masters.write("POST", "/v1/tasks:preview", body, timeout=timeout))

    async def _start_sweep(self, path: str, expression: str, body: dict[str, Any], timeout: Duration | None) -> SweepRecord:
        return to_sweep_record(await self.masters.write("POST", path, {**body, "filter": expression}, timeout=timeout))

    async def sweep(self, id: int, *, timeout: Duration | None = None) -> SweepRecord:
        """Returns the progress of a bulk operation.

        Args:
            id: The `id` in the result of `cancel_all`, `kill_all`, `update_all`, `retry_all` or `purge_queue`.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        return SweepRecord(await self.masters.read(f"/v1/sweeps/{to_integer(id, 'id')}", timeout=timeout))

    async def wait_sweep(self, id: int, *, timeout: Duration | None = None) -> SweepRecord:
        """Waits until a bulk operation has processed every matching task, and returns the operation's final record.

        Args:
            id: The `id` in the result of a bulk operation, such as `cancel_all`.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.

        Raises:
            CallTimeout: If the operation does not finish within `timeout`.
        """
        seconds = 0.01
        with timeouts.timeout(timeout):
            while (sweep := await self.sweep(id)).finish_time is None:
                await pause(seconds := min(2 * seconds, 0.25))
        return sweep

    def dead(
        self,
        *,
        queue: str = _OMITTED,
        kind: str = _OMITTED,
        group: str = _OMITTED,
        timeout: Duration | None = None,
    ) -> AsyncIterator[TaskRecord]:
        """Yields the tasks in the dead-letter queue, newest first. By default, the tasks are not filtered.

        Args:
            queue: Selects the tasks of this queue.
            kind: Selects the tasks of this kind.
            group: Selects the tasks of the `DeadGroup` with this ID.
            timeout: The time limit for each page of the list, in seconds or as a `timedelta`. The default, `None`, sets
                no limit of its own.

        Raises:
            ValueError: If a filter is passed but is empty or `None`.
        """
        path = f"/v1/dead?{_dead_query(queue, kind, group)}"
        return listed(self.masters, path, "tasks", TaskRecord, timeout)

    def dead_groups(
        self, *, queue: str = _OMITTED, kind: str = _OMITTED, timeout: Duration | None = None
    ) -> AsyncIterator[DeadGroup]:
        """Yields the dead letters in groups that share a queue, a kind and an error.

        Args:
            queue: Selects the groups of this queue. By default, all queues are included.
            kind: Selects the groups of this kind. By default, all kinds are included.
            timeout: The time limit for each page of the list, in seconds or as a `timedelta`. The default, `None`, sets
                no limit of its own.

        Raises:
            ValueError: If a filter is passed but is empty or `None`.
        """
        path = f"/v1/dead/groups?{_dead_query(queue, kind, _OMITTED)}"
        return listed(self.masters, path, "groups", DeadGroup, timeout)

    async def retry_dead(
        self,
        *,
        queue: str = _OMITTED,
        kind: str = _OMITTED,
        group: str = _OMITTED,
        dependents: bool = True,
        dry_run: bool = False,
        timeout: Duration | None = None,
    ) -> int:
        """Retries the `DEAD` tasks that match, and returns their number. Without a filter, all `DEAD` tasks match.

        Args:
            queue: Selects the tasks of this queue.
            kind: Selects the tasks of this kind.
            group: Selects the tasks of the `DeadGroup` with this ID.
            dependents: Whether to also retry the tasks that were cancelled because a matching task did not succeed. The
                default is true.
            dry_run: If true, only counts the matching tasks and changes nothing. The default is false.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.

        Raises:
            ValueError: If a filter is passed but is empty or `None`.
        """
        body = {"filter": _dead_filter(queue, kind, group), "dependents": bool(dependents), "validate_only": dry_run}
        answer = await self.masters.write("POST", "/v1/dead:retry", body, timeout=timeout)
        return int(answer.get("count", 0))

    def batches(self, *, timeout: Duration | None = None) -> AsyncIterator[BatchRecord]:
        """Yields every batch, newest first.

        Args:
            timeout: The time limit for each page of the list, in seconds or as a `timedelta`. The default, `None`, sets
                no limit of its own.
        """
        return listed(self.masters, "/v1/batches", "batches", BatchRecord, timeout)

    async def get_batch(self, id: int, *, timeout: Duration | None = None) -> Batch[Any]:
        """Returns a handle for an existing batch. The handle returns the tasks' results as plain JSON.

        Args:
            id: The ID of the batch.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        record = BatchRecord(await self.masters.read(f"/v1/batches/{to_integer(id, 'id')}", timeout=timeout))
        calls: list[Call[Any]] = [Call("", b"")] * record.total
        return Batch(self.masters, record.id, record.first_task, calls, "oldest")

    def get_broadcast(self, id: int) -> Broadcast[Any]:
        """Returns a handle for an existing broadcast, without sending a request.

        The handle returns the workers' answers as plain JSON.

        Args:
            id: The ID of the broadcast.
        """
        return Broadcast(self.masters, to_integer(id, "id"), None)

    async def forget_requests(
        self, *request_ids: str, timeout: Duration | None = None
    ) -> datetime.datetime:
        """Releases idempotency keys before they expire, and returns the masters' current time.

        Release a key only after the masters' time has passed the `until` of the `submit_many` call that used the key.
        Otherwise a delayed submit could create a duplicate task.

        Args:
            *request_ids: Up to 1,000 idempotency keys.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        body = {"request_ids": request_ids}
        answer = await self.masters.write("POST", "/v1/requests:forget", body, timeout=timeout)
        return read_time(answer["time"])

    find_sync = blocking(find)
    signal_by_key_sync = blocking(signal_by_key)
    tasks_sync = blocking_iterator(tasks)
    tasks_page_sync = blocking(tasks_page)
    search_output_sync = blocking_iterator(search_output)
    cancel_all_sync = blocking(cancel_all)
    kill_all_sync = blocking(kill_all)
    update_all_sync = blocking(update_all)
    retry_all_sync = blocking(retry_all)
    preview_sync = blocking(preview)
    sweep_sync = blocking(sweep)
    wait_sweep_sync = blocking(wait_sweep)
    dead_sync = blocking_iterator(dead)
    dead_groups_sync = blocking_iterator(dead_groups)
    retry_dead_sync = blocking(retry_dead)
    batches_sync = blocking_iterator(batches)
    get_batch_sync = blocking(get_batch)
    forget_requests_sync = blocking(forget_requests)


def to_sweep_record(answer: dict[str, Any]) -> SweepRecord:
    """Returns the record of the bulk operation that a response describes, and logs the response's warnings."""
    log_warnings(answer)
    return SweepRecord(id=answer.get("sweep", "0"), matched=answer.get("count", "0"))
