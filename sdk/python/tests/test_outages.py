"""Retries and snoozes while a provider is down, and what one attempt leaves to the next."""

import contextvars
import datetime
import logging
import math

import pytest

import taskraft
from workers import until

NOON = datetime.datetime(2030, 1, 1, 12, tzinfo=datetime.UTC)


@pytest.mark.parametrize(
    ("given", "seconds"),
    [
        ("120", 120),
        (b"120", 120),
        (0, 0),
        ("0", 0),
        (-5, 1),
        ("-5", 1),
        ("Tue, 01 Jan 2030 12:02:00 GMT", 120),
        (b"Tue, 01 Jan 2030 12:02:00 GMT", 120),
        ("Tue, 01 Jan 2030 11:00:00 GMT", 1),
        ("1893499320", 120),
        (1893499100, 1),
        (10**9, 10**9),
        (NOON + datetime.timedelta(minutes=2), 120),
        (NOON - datetime.timedelta(minutes=2), 1),
    ],
)
def test_delay_is_what_retry_after_holds(monkeypatch, given, seconds):
    monkeypatch.setattr("time.time", NOON.timestamp)
    assert taskraft.RetryAfter(given).seconds == taskraft.Snooze(given).seconds == seconds


@pytest.mark.parametrize("given", [None, "", "soon", math.nan, "Tue, 01 Jan 99999999999 12:02:00 GMT"])
def test_unreadable_delay_has_a_default(given):
    assert (taskraft.RetryAfter(given).seconds, taskraft.Snooze(given).seconds) == (None, 10)


def lack_the_header():
    raise taskraft.RetryAfter(None)


@taskraft.task(backoff=("1h", "1h"))
def retries_without_a_header(in_step: bool) -> None:
    if in_step:
        taskraft.StepPolicy(backoff=("1h", "1h")).step_sync("post", lack_the_header)
    lack_the_header()


def test_retry_without_a_delay_uses_the_backoff(taskraft_master):
    task, workflow = retries_without_a_header.submit_sync(False), retries_without_a_header.submit_sync(True)
    until(lambda: task.record_sync().state == "SCHEDULED" and workflow.parked_for_sync(), "both wait")
    record, wait = task.record_sync(), workflow.parked_for_sync()
    assert record.eligible_time - record.submit_time > datetime.timedelta(minutes=45)
    assert wait.until - wait.since > datetime.timedelta(minutes=45)


@taskraft.task(max_attempts=3)
def retries_until_dead() -> None:
    raise taskraft.RetryAfter(0)


def test_attempt_that_makes_a_task_dead_is_an_error(taskraft_master, caplog):
    retries_until_dead.submit_sync().wait_sync(60)
    logged = [(r.levelno, bool(r.exc_info)) for r in caplog.records if "again after" in r.getMessage()]
    assert logged == [(logging.WARNING, False), (logging.WARNING, False), (logging.ERROR, True)]


@taskraft.task(max_attempts=2, backoff=(0.001, 0.001))
def lacks_memory() -> None:
    raise taskraft.Unwell("out of memory")


def test_unwell_that_makes_a_task_dead_is_an_error(taskraft_master, caplog, monkeypatch):
    monkeypatch.setattr("taskraft._worker.poller.Poller.unwell", lambda self: None)  # the pauses would take minutes
    record = lacks_memory.submit_sync().wait_sync(60)
    assert (record.state, record.attempts) == ("DEAD", 12)
    errors = [r for r in caplog.records if r.levelno == logging.ERROR]
    assert [(r.taskraft_attempt, r.exc_info[0]) for r in errors][-1] == (12, taskraft.Unwell)
    assert min(r.taskraft_attempt for r in errors) > 6  # while a retry is left, there is none


def test_renamed_argument_is_an_error_in_the_end(taskraft_master, caplog):
    call = taskraft.Call("retries_until_dead", b'{"old":1}', {"max_attempts": 1}, None, "application/json; keys=exact")
    assert taskraft_master.client.submit_sync(call).wait_sync(60).state == "DEAD"
    assert [r.levelno for r in caplog.records if "no parameter old" in r.getMessage()] == [logging.ERROR]


@taskraft.task
def snoozes_briefly(times: int, fails_at: int = 0) -> None:
    number = taskraft.attempt().number
    if number == fails_at:
        raise taskraft.RetryAfter(0)
    if number <= times:
        raise taskraft.Snooze(0)


def test_series_of_short_snoozes_gets_one_warning(taskraft_master, warned):
    snoozes_briefly.run_sync(39, fails_at=20)
    assert warned("snoozed") == []
    snoozes_briefly.run_sync(45)
    assert len(warned("snoozed")) == 1


tenant = contextvars.ContextVar("tenant", default="none")


def swap_tenant():
    before = tenant.get()
    tenant.set("acme")
    return before


@taskraft.task
def tenant_on_thread() -> str:
    return swap_tenant()


@taskraft.task
async def tenant_on_loop() -> str:
    return swap_tenant()


@taskraft.task(process=True)
def tenant_in_process() -> str:
    return swap_tenant()


def test_no_attempt_inherits_context_variables(taskraft_master):
    for task in (tenant_on_thread, tenant_on_loop, tenant_in_process):
        assert [task.run_sync() for _ in range(3)] == ["none"] * 3, task
