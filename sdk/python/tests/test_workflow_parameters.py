"""Every parameter of the calls inside a workflow takes every sample, as test_parameters.py requires of the other calls.

A call either has its effect, which the masters accept, or raises an error in the handler that names the parameter.
"""

import contextlib
import math
import re
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from samples import SAMPLES, Sample

import taskraft
from taskraft.testing import Master

REJECTED = "an error that names the parameter"
ACCEPTED = "no error"
OPEN = "either of these"

Expectation = Callable[[Sample], Any]


def name(sample: Sample) -> str:
    return sample.text or REJECTED


def wait(sample: Sample) -> float | str:
    return max(sample.seconds, 0) if sample.seconds else REJECTED


def limit(sample: Sample) -> str:
    if sample.make() == math.inf:  # no limit
        return ACCEPTED
    return ACCEPTED if sample.seconds and sample.seconds > 0 else REJECTED


def count(sample: Sample) -> str:
    return ACCEPTED if sample.number and sample.number > 0 and sample.number % 1 == 0 else OPEN


def json_value(sample: Sample) -> str:
    if isinstance(sample.make(), dict):  # its keys need an annotation
        return OPEN
    return ACCEPTED if sample.has_json else REJECTED


def anything(sample: Sample) -> str:
    return ACCEPTED


def either(sample: Sample) -> str:
    return OPEN


def never(sample: Sample) -> str:
    return REJECTED


def text(sample: Sample) -> str:
    return ACCEPTED if sample.text else OPEN


SIGNAL_WAIT: dict[str, Expectation] = {"name": name, "want": either, "timeout": wait}
CHILD: dict[str, Expectation] = {"name": name, "inherit": anything, "cancel_signal": text}

IN_WORKFLOWS: dict[str, dict[str, Expectation]] = {
    "step": {"name": name, "do": never},
    "StepPolicy.step": {"name": name, "do": never},
    "StepPolicy.__init__": {"max_attempts": count, "backoff": either, "timeout": limit},
    "Saga.on_failure": {"name": name, "undo": never},
    "sleep": {"name": name, "seconds": wait},
    "wait_signal": SIGNAL_WAIT,
    "next_signal": SIGNAL_WAIT,
    "next_request": SIGNAL_WAIT,
    "may_finish": {"name": text},
    "publish": {"name": name, "value": json_value},
    "Request.validate": {"check": never},
    "Request.answer": {"value": json_value},
    "Request.reject": {"reason": anything},
    "Task.step": {"name": name},
    "Call.step": CHILD,
    "fan_out": CHILD | {"name": text, "calls": never, "limit": count, "return_exceptions": anything},
    "wait_for": {"name": text, "wait": never, "timeout": either},
    "wait_all": {"waits": never},
    "wait_any": {"waits": never},
    "inputs": {"task": never},
}

ERROR_TERMS = {"value": "answer", "cancel_signal": "signal"}  # other words for a parameter in errors

errors: dict[tuple[str, str, str], Exception] = {}  # by target, parameter and sample


@taskraft.task(queue="workflow-parameters")
def child() -> None:
    pass


def call_with(target: str, given: dict[str, Any]) -> None:
    """Calls a target inside a handler, with one unusual argument."""
    named = given.pop("name", "usual")
    match target:
        case "step":
            taskraft.step_sync(named, given.get("do", int))
        case "StepPolicy.step":
            taskraft.StepPolicy().step_sync(named, given.get("do", int))
        case "StepPolicy.__init__":
            taskraft.StepPolicy(**given).step_sync(named, int)
        case "Saga.on_failure":
            with contextlib.suppress(Compensate), taskraft.Saga() as saga:
                saga.on_failure(named, given.get("undo", int))
                raise Compensate
        case "sleep":
            taskraft.sleep_sync(named, given.get("seconds", 3600))
        case "wait_signal" | "next_signal" | "next_request":
            getattr(taskraft, f"{target}_sync")(named, given.pop("want", Any), **given)
        case "may_finish":
            taskraft.may_finish_sync(named)
        case "publish":
            taskraft.publish_sync(named, given.get("value", 1))
        case "Request.validate":
            taskraft.next_request_sync("request").validate_sync(**given)
        case "Request.answer":
            taskraft.next_request_sync("request").answer_sync(**given)
        case "Request.reject":
            taskraft.next_request_sync("request").reject_sync(**given)
        case "Task.step":
            child.step_sync(named)
        case "Call.step":
            child.call().step_sync(named, **given)
        case "fan_out":
            taskraft.fan_out_sync(named, **{"calls": [child.call()] * 8, **given})
        case "wait_for":
            taskraft.wait_for_sync(named, given["wait"] if "wait" in given else taskraft.wait_signal("never"), given.get("timeout", 3600))
        case "wait_all" | "wait_any":
            getattr(taskraft, f"{target}_sync")(given["waits"])
        case "inputs":
            list(taskraft.inputs_sync(given["task"]))


class Compensate(taskraft.Permanent):
    pass


@taskraft.task(queue="workflows", max_attempts=1)
def calls_with_sample(target: str, parameter: str, sample: str) -> None:
    try:
        call_with(target, {parameter: SAMPLES[sample].make()})
    except taskraft.WaitTimeout:
        pass
    except Exception as e:
        errors[target, parameter, sample] = e


@pytest.fixture(scope="module")
def client() -> Iterator[taskraft.Client]:
    with Master(flags=["--raft-timing", "lan"]) as master:
        master.client.update_queue_sync("workflows", keep_steps=True)
        worker = taskraft.Worker(calls_with_sample, returns_sample_from_steps, client=master.client, slots=16)
        worker.start()
        yield master.client
        worker.stop()


def is_at_rest(record: taskraft.TaskRecord) -> bool:
    return record.state not in ("READY", "RUNNING") and not (record.parked_for and record.parked_for.name == "request")


def wait_of(record: taskraft.TaskRecord, wanted: float | str) -> float | str:
    """Returns the length of a task's wait. A short wait may be over already, and has then lasted at least as long as wanted."""
    if record.parked_for:
        return (record.parked_for.until - record.parked_for.since).total_seconds()
    elapsed = (record.finish_time - record.submit_time).total_seconds()
    return wanted if not isinstance(wanted, str) and elapsed >= wanted else elapsed


def observe(task: taskraft.Submitted[None], case: tuple[str, str, str], expectation: Expectation) -> Any:
    """Waits until the masters have accepted what the handler did, and returns that in the terms of the expectation."""
    record = next(u.task for u in task.follow_sync(output=False, timeout=30) if u.task and is_at_rest(u.task))
    outcome = errors.get(case)
    if record.state == "DEAD":
        return f"DEAD: {record.error}"
    if outcome is not None:
        parameter = case[1]
        words = f"{parameter}|{ERROR_TERMS.get(parameter, parameter)}"
        is_named = isinstance(outcome, (TypeError, ValueError, taskraft.Permanent)) and re.search(rf"\b({words})\b", str(outcome))
        return REJECTED if is_named else outcome
    if expectation is wait:
        return wait_of(record, wait(SAMPLES[case[2]]))
    if expectation is name:
        return record.parked_for.name if record.parked_for else record.steps[-1].name
    return ACCEPTED


@pytest.mark.parametrize("target", IN_WORKFLOWS)
def test_value_has_its_effect_or_the_error_names_the_parameter(client: taskraft.Client, target: str) -> None:
    cases = [(target, parameter, sample) for parameter in IN_WORKFLOWS[target] for sample in SAMPLES]
    tasks = client.submit_many_sync([calls_with_sample.call(*case) for case in cases])
    for task in tasks if target.startswith("Request.") else ():
        with contextlib.suppress(taskraft.AskTimeout, taskraft.NoAnswer, taskraft.RequestRejected):
            task.ask_sync("request", timeout=0)
    wrong = []
    for task, case in zip(tasks, cases, strict=True):
        _, parameter, sample = case
        expectation = IN_WORKFLOWS[target][parameter]
        if sample == "None":  # the default of an optional parameter
            expectation = either
        wanted = expectation(SAMPLES[sample])
        got = observe(task, case, expectation)
        if got not in ([ACCEPTED, REJECTED] if wanted == OPEN else [wanted]):
            wrong.append(f"{parameter}={sample}: got {got!r:.150}, want {wanted!r}")
    assert not wrong, "\n".join(wrong)


@taskraft.task(queue="workflows", max_attempts=1)
def returns_sample_from_steps(sample: str) -> None:
    def annotated() -> dict[str, Any]:
        return {"value": SAMPLES[sample].make()}

    assert taskraft.step_sync("annotated", annotated) == taskraft.step_sync("lambda", lambda: annotated())


def test_step_result_with_a_json_form_is_recorded(client: taskraft.Client) -> None:
    tasks = client.submit_many_sync([returns_sample_from_steps.call(sample) for sample in SAMPLES])
    dead = [sample for sample, task in zip(SAMPLES, tasks, strict=True) if task.wait_sync(60).state == "DEAD"]
    assert dead == [name for name, sample in SAMPLES.items() if not sample.has_json]
