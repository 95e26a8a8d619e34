"""retry_on and no_retry_on decide by their classes which errors are retried."""

import asyncio
import os
from collections import Counter

import pytest
from test_intentions import caused_by, group, while_handling

import taskraft
from taskraft import testing
from taskraft._client.task import registry

ONLY_CONNECTIONS = {"retry_on": (ConnectionError, TimeoutError)}
NO_VALUES = {"no_retry_on": ValueError}
DEAD_CHILD = taskraft.TaskDead({"id": "2", "state": "DEAD"})

# The options, the handler's error, and the number of attempts out of 3.
CASES = {
    "listed": (ONLY_CONNECTIONS, ConnectionResetError(), 3),
    "not listed": (ONLY_CONNECTIONS, KeyError("a"), 1),
    "nothing listed": ({"retry_on": []}, OSError(), 1),
    "listed cause": (ONLY_CONNECTIONS, caused_by(TimeoutError()), 3),
    "listed member": (ONLY_CONNECTIONS, group(KeyError(), ConnectionError()), 3),
    "listed context": (ONLY_CONNECTIONS, while_handling(ConnectionError()), 1),
    "excluded": (NO_VALUES, UnicodeError(), 1),
    "not excluded": (NO_VALUES, KeyError(), 3),
    "excluded cause": (NO_VALUES, caused_by(ValueError(), OSError()), 3),
    "both": (ONLY_CONNECTIONS | NO_VALUES, group(ConnectionError(), ValueError()), 1),
    "RetryAfter": (ONLY_CONNECTIONS | NO_VALUES, group(ValueError(), taskraft.RetryAfter(1)), 3),
    "Permanent": ({"retry_on": Exception}, taskraft.Permanent("no"), 1),
    "NoMaster": (ONLY_CONNECTIONS, taskraft.NoMaster("down"), 3),
    "NoMaster under a broad class": ({"no_retry_on": Exception}, taskraft.NoMaster("down"), 3),
    "NoMaster by name": ({"no_retry_on": taskraft.NoMaster}, taskraft.NoMaster("down"), 1),
    "a full queue": (ONLY_CONNECTIONS, taskraft.Refused(429, {"reason": "QUEUE_FULL"}), 3),
    "an invalid submit": (ONLY_CONNECTIONS, taskraft.Refused(400, {"reason": "INVALID_FIELD"}), 1),
    "another task's error": (ONLY_CONNECTIONS, caused_by(ConnectionError(), DEAD_CHILD), 1),
}


@pytest.fixture
def define():
    """Returns a decorator for tasks that exist only during the test."""
    before = dict(registry)
    yield lambda **options: taskraft.task(**{"queue": "rule", "max_attempts": 3, "backoff": (0.01, 0.01), **options})
    registry.clear()
    registry.update(before)


def run_inline(task):
    with testing.inline(raise_errors=False):
        return task.submit_sync().record_sync()


def throw(error):
    raise error


@pytest.mark.parametrize("name", CASES)
def test_attempts_of_an_error(define, name):
    options, error, attempts = CASES[name]
    record = run_inline(define(kind="rule.throw", **options)(lambda: throw(error)))
    assert (record.state, record.attempts) == ("DEAD", attempts)


def test_observers_and_the_record_have_the_original_error(define):
    seen = []

    class Observer(taskraft.Middleware):
        observer = True

        def handle(self, attempt):
            try:
                yield
            except Exception as e:
                seen.append(type(e))
                raise

    @define(**NO_VALUES)
    async def parse_amount():
        raise ValueError("no amount")

    taskraft.add_middleware(observer := Observer())
    try:
        record = run_inline(parse_amount)
    finally:
        taskraft.remove_middleware(observer)
    assert seen == [ValueError]
    assert record.error.startswith("ValueError: no amount\n\n  File") and "in parse_amount" in record.error


@pytest.mark.parametrize("in_step", [False, True])
@pytest.mark.parametrize(
    ("error", "attempts", "refunds"), [(KeyError("seat"), 1, 1), (ConnectionError(), 3, 0), (group(KeyError(), ConnectionError()), 3, 0)]
)
def test_a_saga_compensates_a_permanent_error(define, in_step, error, attempts, refunds):
    did = Counter()

    @define(**ONLY_CONNECTIONS)
    async def book_trip():
        async with taskraft.Saga() as saga:
            await taskraft.step("charge", did.update, ["charge"])
            saga.on_failure("refund", did.update, ["refund"])
            await taskraft.step("book", throw, error) if in_step else throw(error)

    record = run_inline(book_trip)
    assert (record.state, record.attempts, did["charge"], did["refund"]) == ("DEAD", attempts, 1, refunds)
    if refunds:
        assert record.error.startswith("KeyError: 'seat'\n") and "in throw" in record.error


def test_a_failed_compensation_does_not_stop_the_others(define):
    did = []

    @define(**NO_VALUES)
    def book_hotel():
        with taskraft.Saga() as saga:
            saga.on_failure("refund", did.append, "refund")
            saga.on_failure("release", throw, ValueError("no such room"))
            taskraft.step_sync("book", throw, ValueError("sold out"))

    record = run_inline(book_hotel)
    assert (record.state, record.attempts, did) == ("DEAD", 1, ["refund"])
    assert record.error.startswith("compensation 'release' failed: ValueError: no such room\nValueError: sold out")


def test_a_step_with_a_policy_is_retried_by_that_policy(define):
    tries = []

    @define(**NO_VALUES)
    def import_rows():
        taskraft.StepPolicy(max_attempts=4, backoff=(0, 0)).step_sync("parse", lambda: tries.append(1) or int("x"))

    record = run_inline(import_rows)
    assert (record.state, len(tries)) == ("DEAD", 4)
    assert record.error.startswith("step 'parse' failed: ValueError: invalid literal")


def test_a_timeout_is_retried_whatever_it_causes(define, taskraft_master):
    @define(timeout=0.05, max_attempts=2, **NO_VALUES)
    async def slow_query():
        try:
            await asyncio.sleep(30)
        except asyncio.CancelledError:
            raise ValueError("the query was cancelled") from None

    worker = taskraft.Worker(slow_query)
    worker.start()
    try:
        record = slow_query.submit_sync().wait_sync(30)
    finally:
        worker.stop()
    assert (record.state, record.attempts) == ("DEAD", 2)


@taskraft.task(queue="rule-pool", process=True, max_attempts=2, backoff=(0.01, 0.01), no_retry_on=(Exception, taskraft.TaskraftError))
def break_rule_in_pool(crash: bool) -> None:
    os._exit(3) if crash else throw(KeyError("column"))


def test_a_pool_process_applies_the_rule_but_its_crash_is_retried(taskraft_master):
    failed, crashed = (break_rule_in_pool.submit_sync(crash).wait_sync(30) for crash in (False, True))
    assert (failed.attempts, failed.error.partition("\n")[0]) == (1, "KeyError: 'column'")
    assert (crashed.state, crashed.attempts) == ("DEAD", 2)


def test_a_collector_blames_no_task_for_a_shared_error(define, _taskraft_process):
    calls = []

    def insert(rows):
        calls.append(len(rows))
        return [int(row) for row in rows]

    inserts = taskraft.Collector(insert, size=2, wait=0.5)

    @define(max_attempts=2, **NO_VALUES)
    async def insert_row(row: str) -> int:
        return await inserts(row)

    client = _taskraft_process.client
    good, bad = client.submit_many_sync([insert_row.call("7"), insert_row.call("x")])
    taskraft.Worker(insert_row, slots=4, client=client, exit_when_done=True).run()
    assert (calls[0], good.result_sync(), bad.record_sync().state) == (2, 7, "DEAD")


@pytest.mark.parametrize("value", ["ValueError", ValueError(), [ValueError, None], KeyboardInterrupt])
@pytest.mark.parametrize("name", ["retry_on", "no_retry_on"])
def test_only_exception_classes_are_accepted(name, value):
    with pytest.raises(TypeError, match=f"^{name}: got .* want a subclass of Exception"):
        taskraft.task(**{name: value})


def test_a_submit_cannot_set_the_rule():
    with pytest.raises(TypeError, match="retry_on is not an option of a submit"):
        break_rule_in_pool.using(retry_on=OSError)
