"""Runs child tasks as steps of a workflow, and fetches the results that a long history omits."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from .. import _values as values
from .._core.convert import to_step_name
from .._core.sync_bridge import finish
from .._transport import blobs
from .._transport.background import may_block
from .._transport.size_limits import decoded_size
from ..errors import Permanent, TaskCancelled, TaskDead, TaskFailed
from . import step_records, waits
from .digests import input_digest
from .history import CALL, SIGNAL, Json
from .postponement import postpone_cancellation
from .protocols import Child
from .state import Steps, current

# The most child task results that are fetched in one batch, when a long history has left them out.
PAGE_SIZE = 1000


def read_step(step: Json, read: Callable[[Any], Any] | None) -> Any:
    """Decodes the result in a recorded step, and converts the result with `read` if that is set."""
    return values.read_result(step.get("result", ""), step.get("content_type", ""), read)


async def call_step[R](name: str, call: Child[R], inherit: bool = True, cancel_signal: str = "") -> R:
    """Submits a child task, and waits for its result without occupying a slot."""
    name = to_step_name(name)
    (done,) = await call_all(name, {name: call}, call_options(inherit, cancel_signal), blocking=False)
    return read_child_result(done, call)


def call_step_sync[R](name: str, call: Child[R], inherit: bool = True, cancel_signal: str = "") -> R:
    """Calls a child task, as call_step does, in a handler that is a plain function."""
    may_block("await step(…)")
    name = to_step_name(name)
    (done,) = finish(call_all(name, {name: call}, call_options(inherit, cancel_signal), blocking=True))
    return read_child_result(done, call)


def call_options(inherit: bool, cancel_signal: str) -> Json:
    """Returns the options of a child task as fields of the API's Park message. Default values are left out."""
    cancel_signal = to_step_name(cancel_signal or "", "cancel_signal")
    return {field: value for field, value in (("no_inherit", not inherit), ("cancel_signal", cancel_signal)) if value}


async def call_all[R](name: str, calls: Mapping[str, Child[R]], options: Json, blocking: bool) -> Sequence[Json]:
    """Submits child tasks, and returns their recorded steps when all of them have finished.

    The keys of `calls` are the step names. `name` stands for the whole group in error messages.
    """
    steps = current()
    if steps.returned and not blocking:
        steps.abandon_calls([each for each in calls if steps.history.find((CALL, each, 0)) is None])
        raise asyncio.CancelledError
    if "cancel_signal" in options:
        steps.check(SIGNAL, options["cancel_signal"])
    digests = [input_digest(call.kind, call.payload) for call in calls.values()]
    names = _claim_calls(steps, list(calls), digests, options.get("group"))
    parks = []
    for each, call, digest in zip(names, calls.values(), digests, strict=True):
        await _check_input(steps, each, digest, call.payload, blocking)
        park: Json = {"kind": CALL, "name": each}
        if not steps.history.has((CALL, each, 0)):
            park |= {"call": call.spec(), "input_digest": str(digest), **options}
        parks.append(park)
    with steps.requests.operation(has_effect=True):
        done = await waits.wait(steps, name, parks, blocking)
    for one in done:
        if one.get("omitted"):
            await fetch_omitted(steps, one, blocking)
        if one.get("result_blob") and not one.get("error"):
            found = await fetch_blob(steps, one["task"], one, "result", blocking)
            steps.history.fetched_size += decoded_size(one.get("result", ""))
            if not found:
                one["error"] = "its result is not available: the task is deleted"
    return done


def _claim_calls(steps: Steps, names: list[str], digests: list[int], group: str | None) -> list[str]:
    """Claims and returns the names that the history uses for a single call, or for the calls of a fan-out."""
    if not names:
        return []
    for name in names:
        steps.check(CALL, name)
    matcher = steps.call_matcher
    with steps.lock:
        if group is None:
            matcher.match_sibling(names[0], digests[0])
        else:
            matcher.match_fan_out(group, digests)
        recorded = [matcher.recorded_name(name) for name in names]
        for name in recorded:
            steps.claim(CALL, name)
    return recorded


async def _check_input(steps: Steps, name: str, digest: int, payload: bytes, blocking: bool) -> None:
    """Compares the input of a child task with the recorded input, and warns about the first input that has changed.

    A replay may visit a loop's items in another order, and could then start the same item twice. In that case, the task
    fails with an error that the handler cannot catch.
    """
    with steps.lock:
        warned = steps.call_matcher.has_changed_input
        other = steps.call_matcher.find_repeated(name, digest, payload)
    if other is not None:
        problem = f"in this replay, call {name!r} has the input that is recorded for call {other!r}, so their results would be mixed up"
        remedy = "name calls after their items instead of their positions, or fix the order in a step"
        await steps.fail(Permanent(f"{problem}: {remedy}"), blocking)
    if steps.call_matcher.has_changed_input and not warned:
        steps.warn(f"call {name!r} has another input in this replay, and gets the result of its recorded input")


def read_child_result[R](done: Json, call: Child[R]) -> R:
    """Returns the result of a finished child task. Raises TaskFailed or a subclass if the child has no result."""
    if done.get("error"):
        state, _, error = done["error"].partition(": ")
        kinds = {"DEAD": TaskDead, "CANCELLED": TaskCancelled}
        if state not in kinds:  # the child has succeeded, but its result is not available
            state, error = "SUCCEEDED", done["error"]
        raise kinds.get(state, TaskFailed)({"id": done["task"], "state": state, "error": error})
    try:
        result: R = read_step(done, call.read)
    except ValueError as e:
        raise step_records.unreadable(done, e) from None
    return result


async def _read(steps: Steps, request: Json, blocking: bool) -> Json:
    return await postpone_cancellation(steps, steps.ask(request, blocking), blocking)


async def list_inputs(steps: Steps, children: Sequence[str], token: str, blocking: bool) -> tuple[list[Json], str]:
    """Returns a page of the outcomes of these child tasks, and the token of the next page.

    If `children` is empty, the page lists the task's own inputs.
    """
    said = await _read(steps, {"ask": "inputs", "children": children, "page_token": token}, blocking)
    return said.get("inputs", []), said.get("next_page_token", "")


async def fetch_blob(steps: Steps, of_input: str, holder: Json, field: str, blocking: bool) -> bool:
    """Downloads a blob into `holder[field]`, if that field of an input or a child task is stored as a blob.

    Returns False if the blob has been deleted.
    """
    if blob := blobs.missing_reference(holder, field):
        holder[field] = (await _read(steps, {"ask": "blob", "result_blob": blob, "input": of_input}, blocking)).get("result", "")
    return not blobs.missing_reference(holder, field)


async def fetch_omitted(steps: Steps, done: Json, blocking: bool) -> None:
    """Fills in the result of a child task whose step does not contain it, because the history was too large.

    The same request also fetches further omitted results, up to PAGE_SIZE in total.
    """
    with steps.lock:
        batch = {done["task"]: done, **dict(itertools.islice(steps.history.omitted.items(), PAGE_SIZE - 1))}
    token = None
    while token != "":
        children, token = await list_inputs(steps, list(batch), token or "", blocking)
        for child in children:
            error = f"{child.get('state')}: {child.get('error') or child.get('reason', '')}"
            if child.get("unavailable"):
                error = f"its result is not available: the task is {child['unavailable']}"
            with steps.lock:
                steps.history.omitted.pop(child["id"], None)
                steps.history.fetched_size += decoded_size(child.get("result", ""))
            batch[child["id"]].update(
                omitted=False,
                error="" if child.get("state") == "SUCCEEDED" else error,
                result=child.get("result", ""),
                result_blob=child.get("result_blob", ""),
                content_type=child.get("result_content_type", ""),
            )
