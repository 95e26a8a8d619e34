"""Finding, updating, cancelling and retrying tasks, dead letters and batches."""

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
    """Conditions that a task must all meet. See docs/guides/search.md."""

    state: str | Sequence[str]
    queue: str
    kind: str | TaskDefinition[Any]
    labels: Mapping[str, str]
    batch: int
    worker: str
    waits_for: str
    scheduled_for: str  # why a task is SCHEDULED: delay, retry, snooze, parents or workflow
    error: str  # the id of a DeadGroup; with scheduled_for="retry" it selects retrying tasks
    since: datetime.datetime | datetime.timedelta | str  # a duration, such as "2h", is that long ago
    until: datetime.datetime | datetime.timedelta | str
    text: str  # in the payload, the result, an error or a key
    unique: str  # the unique key, also of finished tasks
    archived: bool  # True: only archived tasks; False: none of them


class FilterAndChanges(TaskFilter, Changes, total=False):
    """Which tasks a bulk update or retry is for, and what it changes."""


class _Omitted(str):
    """The default of a filter, which differs from an empty string that the caller has passed."""


_OMITTED: str = _Omitted()


def _require(name: str, value: object) -> None:
    """Rejects an empty filter. Ignoring it could cancel or retry more tasks than were meant."""
    if value is not _OMITTED and not simplify(value):
        raise ValueError(f"filter {name} is {value!r}: leave it out to match all tasks")


def _bulk_expression(filter: str, fields: TaskFilter) -> str:
    if filter is not _OMITTED:
        filter = simplify(filter)
    _require("expression", filter.strip() if filter and isinstance(filter, str) else filter)
    return _expression(filter, fields)


def _bulk_request(filter: str, given: FilterAndChanges, dry_run: bool) -> tuple[str, dict[str, Any]]:
    """Returns the filter expression of a bulk update or retry, and the other fields of its request."""
    changes = {name: value for name, value in given.items() if name in Changes.__annotations__}
    fields: Any = {name: value for name, value in given.items() if name not in changes}
    return _bulk_expression(filter, fields), {"changes": to_changes(changes), "validate_only": dry_run}


def _expression(filter: str, fields: TaskFilter) -> str:
    """Returns a filter expression. Every value is quoted, so none can add a term."""
    terms = [to_text(filter, "filter")] if filter else []
    given: dict[str, Any] = dict(fields)
    for name, value in given.items():
        if name not in TaskFilter.__annotations__:
            raise TypeError(f"there is no filter {name!r}")
        value = simplify(value)
        if name == "archived" and isinstance(value, bool):
            value = str(value).lower()
        _require(name, value)
        if name == "labels":
            if not hasattr(value, "values") or None in value.values():
                raise ValueError(f"filter labels is {value!r}: want a value for each label")
            terms += [f"{_label(key)}={_quoted(text)}" for key, text in to_labels(value, "filter labels").items()]
        elif name in ("since", "until"):
            terms.append(f"time{'>=' if name == 'since' else '<'}{_quoted(_time(name, value))}")
        elif name == "state" and not isinstance(value, str):
            value = to_list(value, "filter state")
            if not all(value) or not value:
                raise ValueError(f"filter state is {value!r}: want the names of states")
            states = ",".join(to_text(state, "filter state") for state in value)
            terms.append(f"state={_quoted(states)}")
        else:
            terms.append(f"{name}={_quoted(_text(name, value))}")
    return " ".join(terms)


def _time(name: str, value: object) -> str:
    if isinstance(value, str) and not value.strip().isdigit():  # digits may be meant as a year or a Unix time
        value = datetime.timedelta(seconds=to_seconds(value, f"filter {name}"))
    if isinstance(value, datetime.timedelta):
        value = datetime.datetime.now(datetime.UTC) - value
    if not isinstance(value, datetime.datetime):
        raise TypeError(f"filter {name}: got {type(value).__name__}, want a datetime or a timedelta")
    return rfc3339(value)


def _text(name: str, value: object) -> str:
    """Returns a filter's value. The text of any other object would silently match nothing."""
    if name == "kind":  # of a task of this SDK or of django.tasks
        value = getattr(value, "kind", getattr(value, "module_path", value))
    value = to_scalar(value)
    if not isinstance(value, (str, int)):
        raise TypeError(f"filter {name}: got {type(value).__name__}, want a string or an id")
    return str(value)


def _label(key: str) -> str:
    plain = key.replace("_", "").replace("-", "").replace(".", "").isalnum() and key.isascii()
    return f"label.{key if plain else _quoted(key)}"


def _quoted(value: object) -> str:
    return json.dumps(str(value), ensure_ascii=False)


def _dead_filter(queue: str, kind: str, group: str) -> dict[str, str]:
    given = {"queue": queue, "kind": kind, "group": group}
    for name, value in given.items():
        _require(name, value)
    return {name: _text(name, value) for name, value in given.items() if value}


def _dead_query(queue: str, kind: str, group: str) -> str:
    return query(**{f"filter.{name}": v for name, v in _dead_filter(queue, kind, group).items()})


class TaskCalls(Calls):
    """The calls for tasks."""

    @overload
    def task(self, id: int | str) -> Submitted[Any]: ...

    @overload
    def task(self, id: int | str, of: TaskDefinition[R]) -> Submitted[R]: ...

    def task(self, id: int | str, of: TaskDefinition[Any] | None = None) -> Submitted[Any]:
        """Returns the task with this id, without a request.

        of is its decorated function, which decodes the result. Otherwise the result is plain JSON.
        """
        check_definition(of, "of")
        return Submitted(self.masters, to_integer(id, "id"), of.result_reader() if of else None)

    async def find(self, unique_key: str, *, queue: str = "", kind: str = "", timeout: Duration | None = None) -> TaskRecord:
        """Returns the unfinished task that holds a unique key, or raises Refused.

        A key belongs to its queue and kind. If several use it, name one, or the reason is KEY_AMBIGUOUS.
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
        """Signals the task that find returns, and returns it: see Submitted.signal."""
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
        """Yields the tasks that match, newest first, including archived ones.

        They have their payloads and results only with full.
        """
        expression = _expression(filter, fields)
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
        """Returns one page of tasks, and the token of the next page, or "" after the last."""
        token = to_text(token or "", "token")
        which = query(filter=_expression(filter, fields), page_size=size, page_token=token, consistency="LINEARIZABLE")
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
        """Yields the lines of stored output that contain a text, from the tasks that match, newest first."""
        expression = _expression(filter, fields)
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
        """Cancels the unfinished tasks that match. None of them starts afterwards.

        The record has the number that `matched`, and the `id` for wait_sweep. dry_run only counts.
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
        """Kills the unfinished tasks that match, so that no saga compensates, and returns as cancel_all. Needs feature level 8."""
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
        """Changes the waiting tasks that match, as Submitted.update does, and returns as cancel_all."""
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
        """Retries the tasks that match, with any changes, and returns as cancel_all.

        Without a state in the filter, only DEAD tasks match. It skips a task that has expired, or whose
        unique key a later task has had. dependents is as in Submitted.retry.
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
        """Returns what cancel_all, kill_all, retry_all or update_all would do now, also to related tasks, and changes nothing.

        To act only on the counted tasks, pass the record's `filter` to that method.
        """
        if action not in ("cancel", "kill", "retry", "update"):
            raise ValueError(f"action: got {action!r}, want cancel, kill, retry or update")
        expression, bulk = _bulk_request(filter, fields, False)
        body = {"action": f"ACTION_{action.upper()}", "filter": expression, "changes": bulk["changes"], "dependents": dependents}
        return Preview(await self.masters.write("POST", "/v1/tasks:preview", body, timeout=timeout))

    async def _start_sweep(self, path: str, expression: str, body: dict[str, Any], timeout: Duration | None) -> SweepRecord:
        return sweep_of(await self.masters.write("POST", path, {**body, "filter": expression}, timeout=timeout))

    async def sweep(self, id: int, *, timeout: Duration | None = None) -> SweepRecord:
        """Returns the progress of cancel_all, kill_all, update_all, retry_all or purge_queue."""
        return SweepRecord(await self.masters.read(f"/v1/sweeps/{to_integer(id, 'id')}", timeout=timeout))

    async def wait_sweep(self, id: int, *, timeout: Duration | None = None) -> SweepRecord:
        """Waits until a bulk operation has reached every task that matched."""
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
        """Yields the tasks in the dead-letter queue, newest first. group is a DeadGroup's id."""
        path = f"/v1/dead?{_dead_query(queue, kind, group)}"
        return listed(self.masters, path, "tasks", TaskRecord, timeout)

    def dead_groups(
        self, *, queue: str = _OMITTED, kind: str = _OMITTED, timeout: Duration | None = None
    ) -> AsyncIterator[DeadGroup]:
        """Yields the dead-letter queue grouped by queue, kind and error."""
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
        """Retries the DEAD tasks that match, and returns their number. dry_run only counts.

        Without a filter it retries all of them. A filter that is empty or None raises ValueError.
        """
        body = {"filter": _dead_filter(queue, kind, group), "dependents": bool(dependents), "validate_only": dry_run}
        answer = await self.masters.write("POST", "/v1/dead:retry", body, timeout=timeout)
        return int(answer.get("count", 0))

    def batches(self, *, timeout: Duration | None = None) -> AsyncIterator[BatchRecord]:
        """Yields the batches, newest first."""
        return listed(self.masters, "/v1/batches", "batches", BatchRecord, timeout)

    async def get_batch(self, id: int, *, timeout: Duration | None = None) -> Batch[Any]:
        """Returns the batch with this id. Its results are plain JSON."""
        record = BatchRecord(await self.masters.read(f"/v1/batches/{to_integer(id, 'id')}", timeout=timeout))
        calls: list[Call[Any]] = [Call("", b"")] * record.total
        return Batch(self.masters, record.id, record.first_task, calls, "oldest")

    def get_broadcast(self, id: int) -> Broadcast[Any]:
        """Returns the broadcast with this id, without a request. Its answers are plain JSON."""
        return Broadcast(self.masters, to_integer(id, "id"), None)

    async def forget_requests(
        self, *request_ids: str, timeout: Duration | None = None
    ) -> datetime.datetime:
        """Frees up to 1,000 idempotency keys early, and returns the masters' time.

        Free a key only once that time has passed the `until` of its submit_many. Otherwise a
        delayed submit could create a duplicate.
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


def sweep_of(answer: dict[str, Any]) -> SweepRecord:
    """Returns the bulk operation that a call has started, and logs the masters' warnings about it."""
    log_warnings(answer)
    return SweepRecord(id=answer.get("sweep", "0"), matched=answer.get("count", "0"))
