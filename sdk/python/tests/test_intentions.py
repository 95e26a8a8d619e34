"""An intention, such as Snooze, counts also inside an exception group or as a cause."""

import asyncio
from typing import Any

import pytest

import taskraft
from taskraft import CannotRun, Permanent, RetryAfter, Snooze, Unwell, testing
from taskraft._worker.attempt import Attempt
from taskraft._worker.report import raised


def group(*errors: Exception) -> Exception:
    return ExceptionGroup("several", errors)


def caused_by(cause: Exception, error: Exception | None = None) -> Exception:
    error = error or ValueError("wrapped")
    error.__cause__ = cause
    return error


def while_handling(context: Exception) -> Exception:
    error = ValueError("the cleanup has failed")
    error.__context__ = context
    return error


def circle() -> Exception:
    error = ValueError("round")
    return caused_by(caused_by(error), error)


EFFECTS = {
    "beside an ordinary error": (group(OSError(), Snooze(5)), {"snooze": True, "retry_after": "5s"}),
    "nested": (caused_by(group(group(caused_by(RetryAfter(7))))), {"retry_after": "7s"}),
    "a permanent cause": (caused_by(Permanent("no")), {"permanent": True}),
    "Permanent first": (group(CannotRun(), Permanent("no"), Snooze(5)), {"permanent": True}),
    "then CannotRun": (group(Unwell(), CannotRun("no GPU")), {"reason": "CANNOT_RUN", "detail": "no GPU"}),
    "then Unwell": (group(Snooze(5), Unwell("full")), {"reason": "UNWELL", "detail": "full"}),
    "then Snooze": (group(RetryAfter(9), Snooze(5)), {"snooze": True, "retry_after": "5s"}),
    "the longest delay": (group(RetryAfter(None), RetryAfter(9), RetryAfter(2)), {"retry_after": "9s"}),
    "the widest hold": (
        group(Snooze(9), Snooze(2, hold="queue"), Snooze(5, hold="key")),
        {"snooze": True, "retry_after": "2s", "hold": "HOLD_QUEUE"},
    ),
    "the outer intention": (caused_by(Permanent("no"), RetryAfter(3)), {"retry_after": "3s"}),
    "no implicit context": (while_handling(Snooze(5)), {}),
    "no other task's intention": (caused_by(Permanent("no"), taskraft.TaskDead({"id": "2", "state": "DEAD"})), {}),
    "no failed try's intention": (caused_by(Snooze(5), taskraft.StepFailed("charge", "429")), {"permanent": True}),
    "causes in a circle": (circle(), {}),
}


@pytest.mark.parametrize("name", EFFECTS)
def test_effect_of_an_exception(name: str) -> None:
    error, want = EFFECTS[name]
    body = raised(Attempt({"task": "1", "fence": "1", "kind": "any", "queue": "any"}), error).body
    assert {field: value for field, value in body.items() if field not in ("task", "fence", "error")} == want


@taskraft.task(queue="intentions")
async def wraps_in_a_step(intention: str) -> None:
    async def call() -> None:
        await asyncio.sleep(0)
        raise caused_by(Snooze(5) if intention == "snooze" else Permanent("declined"))

    await taskraft.StepPolicy().step("call", call)


@taskraft.task(queue="intentions")
def wraps_in_a_saga() -> None:
    with taskraft.Saga() as saga:
        saga.on_failure("refund", lambda: None)
        raise caused_by(Permanent("declined"))


def history_of(task: Any) -> tuple[str, list[str]]:
    record = task.record_sync()
    return record.state, [step.name for step in record.steps]


def test_steps_and_sagas_find_the_intention_too() -> None:
    with testing.inline(raise_errors=False):
        assert history_of(wraps_in_a_step.submit_sync("snooze")) == ("SCHEDULED", [])
        assert history_of(wraps_in_a_step.submit_sync("permanent")) == ("DEAD", ["call"])
        state, steps = history_of(wraps_in_a_saga.submit_sync())
        assert state == "DEAD"
        assert "refund" in steps
