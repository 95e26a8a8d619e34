"""Sentry reports a failed attempt, with no set-up besides sentry_sdk.init."""

import json
import os
import subprocess
import sys

import pytest
from places import ROOT

import taskraft
from taskraft._worker.processes.pool import START_SHARE

WORKER_TIME_LIMIT = 120  # seconds

JOBS = """
import contextlib, os, sys, time, sentry_mock, sentry_sdk, taskraft.otel
from opentelemetry.sdk.trace import TracerProvider

taskraft.otel.instrument(TracerProvider())

def fail():
    sentry_sdk.set_tag(taskraft.attempt().kind, 'own')
    try:
        {}["stock"]
    except KeyError as e:
        raise ValueError("out of stock") from e

@taskraft.task
def on_thread(): fail()

@taskraft.task
async def on_loop(): fail()

@taskraft.task(process=True)
def in_process(): fail()

@taskraft.task
def in_step():
    with contextlib.suppress(taskraft.StepFailed):
        taskraft.StepPolicy(max_attempts=1).step_sync("stock", fail)

@taskraft.task(process=True)
def dies(): os._exit(7)

@taskraft.task
def exits(): sys.exit(3)

@taskraft.task(process=True)
def too_large(): return "x" * (16 << 20)

@taskraft.task
def overruns():
    while not taskraft.attempt().stopping:
        time.sleep(0.01)

class Unprintable(Exception):
    def __str__(self): raise ValueError

@taskraft.task
def unprintable(): raise Unprintable

@taskraft.task
def later(): raise taskraft.RetryAfter(0)  # only its second and last attempt is an event
"""


@pytest.mark.parametrize("with_logging", ["", "yes"])
def test_each_failure_is_one_event(with_logging, tmp_path, taskraft_master):
    (tmp_path / "reported.py").write_text(JOBS)
    kinds = ("on_thread", "on_loop", "in_process", "in_step", "dies", "exits", "too_large", "overruns", "unprintable", "later")
    # An attempt is released if its pool process needs more than START_SHARE of the timeout to start. With this timeout,
    # no start within the worker's time limit is that slow.
    timeout = WORKER_TIME_LIMIT / START_SHARE
    calls = [taskraft.call(kind, queue="reported", max_attempts=1, timeout=0.1 if kind == "overruns" else timeout) for kind in kinds]
    calls[-1] = taskraft.call("later", queue="reported", max_attempts=2)
    ids = {kind: task.id for kind, task in zip(kinds, taskraft_master.client.submit_many_sync(calls), strict=True)}
    env = {"TASKRAFT_HTTP": taskraft_master.http, "PYTHONPATH": f"{ROOT}:{ROOT}/tests", "SENTRY_EVENTS": str(tmp_path / "events")}
    env["SENTRY_LOGGING"] = with_logging
    command = [sys.executable, "-B", "-m", "taskraft", "reported", "--queue", "reported", "--exit-when-done"]
    subprocess.run(command, cwd=tmp_path, env=os.environ | env, check=True, timeout=WORKER_TIME_LIMIT)

    events = [json.loads(line) for line in (tmp_path / "events").read_text().splitlines()]
    others = {"dies": "ProcessDied", "exits": "SystemExit", "too_large": "Permanent", "overruns": "Stopped"}
    others |= {"unprintable": "Unprintable", "later": "RetryAfter"}
    assert sorted(event["tags"]["taskraft.kind"] for event in events) == sorted(kinds)
    for event in events:
        kind = event["tags"]["taskraft.kind"]
        assert event["contexts"]["taskraft"] == {"task": ids[kind], "attempt": 2 if kind == "later" else 1}
        if kind in others:
            assert event["exception"]["values"][-1]["type"] == others[kind]
            continue
        assert [tag for tag in event["tags"] if tag in kinds] == [kind]
        cause, error = event["exception"]["values"]
        assert (cause["type"], error["type"], error["value"]) == ("KeyError", "ValueError", "out of stock")
        assert error["stacktrace"]["frames"][-1]["function"] == "fail"
