"""How steps reach the masters."""

import contextvars
import json
import threading

import pytest
from mocks import Answer, Mock

import taskraft
from taskraft._worker.attempt import Attempt
from taskraft._worker.identity import Identity
from taskraft._worker.recorder import Recorder


def attempt(fence: int, **more: object) -> Attempt:
    return Attempt({"task": "7", "fence": str(fence), **more})


def raise_error(error: Exception) -> None:
    raise error


def test_steps_share_requests_and_are_sent_again() -> None:
    """While a request is under way, which gets lost, others come: they share the next one."""
    more = threading.Event()

    def answer(mock: Mock) -> Answer:
        if len(mock.requests) == 1:
            more.wait(30)
            return None
        steps = json.loads(mock.requests[-1][3])["steps"]
        return 200, {"outcomes": [s["name"] for s in steps]}

    with Mock(answer) as mock:
        masters = taskraft.Client(taskraft.Settings((mock.address,))).masters
        recorder = Recorder(Identity(masters, {}, {"q": 1}, "w"))
        recorder.start_supervised(raise_error)
        answers = [recorder.record({"name": "0", "result": ""})]
        mock.wait(1)
        answers += [recorder.record({"name": str(n), "result": ""}) for n in range(1, 100)]
        more.set()
        assert [a.result(30) for a in answers] == [str(n) for n in range(100)]
        recorder.close()
        sent = [[s["name"] for s in json.loads(r[3])["steps"]] for r in mock.requests]
        assert sent == [["0"], ["0"], [str(n) for n in range(1, 100)]]
        assert mock.requests[0][1] == "/v1/workers/w:steps"


def test_a_bad_step_harms_no_other() -> None:
    def answer(mock: Mock) -> Answer:
        steps = json.loads(mock.requests[-1][3])["steps"]
        if any(s["name"] == "bad" for s in steps):
            return 400, {"reason": "INVALID_FIELD", "detail": "bad name"}
        return 200, {"outcomes": ["STEP_RECORDED"] * len(steps)}

    with Mock(answer) as mock:
        masters = taskraft.Client(taskraft.Settings((mock.address,))).masters
        recorder = Recorder(Identity(masters, {}, {"q": 1}, "w"))
        answers = [recorder.record({"name": n, "result": ""}) for n in ("a", "bad", "b")]
        recorder.start_supervised(raise_error)
        said = [a.result(30) for a in answers]
        assert said == ["STEP_RECORDED", "bad name (INVALID_FIELD)", "STEP_RECORDED"]
        recorder.close()


@pytest.mark.parametrize(
    ("said", "error", "why"),
    [
        ("STEP_VOID", taskraft.Stopped, "lost"),
        ("STEP_OTHER", taskraft.Permanent, "'a' is recorded with another result"),
        ("STEP_FULL", taskraft.Permanent, "limit on the number"),
        ("no such route", taskraft.TaskraftError, "'a' is not recorded: no such route"),
    ],
)
def test_steps_that_are_not_recorded(said: str, error: type[BaseException], why: str) -> None:
    one = attempt(1)
    with pytest.raises(error, match=why):
        one.steps.confirm("a", said)
    assert one.stopping == ("lost" if said == "STEP_VOID" else "")


def test_step_key_is_that_of_go() -> None:
    """worker.StepKey of a task with this time gives the same text."""
    for time, key in (
        ("2026-12-22T12:05:25.123456789Z", "7-dnr8xqc2b4t1"),
        ("2026-12-22T12:05:25.120Z", "7-dnr8xqc091j4"),
        ("2026-12-22T12:05:25Z", "7-dnr8xqa0t0xs"),
    ):
        context = contextvars.Context()
        context.run(attempt(1, submit_time=time).enter, None)
        assert context.run(taskraft.step_key) == key
        context.run(attempt(1, submit_time=time, revision=2).enter, None)
        assert context.run(taskraft.step_key) == key + "-p2"
