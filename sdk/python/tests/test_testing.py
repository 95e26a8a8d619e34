"""The test modes and the fixtures."""

import asyncio
import datetime
import os
import socket
import subprocess
import sys
import threading
from decimal import Decimal

import httptools
import pytest
from places import ROOT

import taskraft
from taskraft import testing


@taskraft.task(queue="local")
def doubled(amount: Decimal) -> Decimal:
    return 2 * amount


@taskraft.task(queue="local", process=True)
def thread_of_handler() -> int:
    return threading.get_ident()


@taskraft.task(queue="local")
async def loop_of_handler() -> int:
    await asyncio.sleep(0)
    return id(asyncio.get_running_loop())


@taskraft.task(queue="local", backoff=(3600, 3600))
def succeeds_at(number: int) -> int:
    if taskraft.attempt().number < number:
        raise ValueError("not yet")
    return number


@taskraft.task(queue="local")
async def submits_another() -> None:
    await doubled.submit(Decimal(1))


@taskraft.task(queue="local")
def polls() -> None:
    raise taskraft.Snooze(1)


charges = []


@taskraft.task(queue="local")
async def local_order() -> str:
    await taskraft.step("charge", charges.append, 1)
    await taskraft.sleep("cool off", 86400)
    total = await doubled.step("total", Decimal("1.10"))
    return f"{await taskraft.wait_signal('approve', str)} approves {total}"


@taskraft.task(queue="local")
def parent_of_order() -> str:
    return local_order.step_sync("order")


def test_inline_from_blocking_code(taskraft_inline):
    assert doubled.using(delay=3600).run_sync(Decimal("1.10")) == Decimal("2.20")
    assert thread_of_handler.run_sync() == threading.get_ident()
    assert loop_of_handler.run_sync()
    with pytest.raises(taskraft.EncodeError):
        doubled.submit_sync(object())
    with pytest.raises(LookupError, match="direct call"):
        taskraft.attempt()


def test_inline_from_asynchronous_code(taskraft_inline):
    async def main():
        assert await loop_of_handler.run() == id(asyncio.get_running_loop())
        assert await thread_of_handler.run() != threading.get_ident()
        assert loop_of_handler.run_sync() != id(asyncio.get_running_loop())

    asyncio.run(main())


def test_inline_retries_and_raises(taskraft_inline):
    assert succeeds_at.run_sync(3) == 3
    with pytest.raises(taskraft.TaskDead, match="ValueError: not yet"):
        succeeds_at.using(on_dead=[doubled.call(Decimal(7))]).submit_sync(4)
    assert taskraft_inline.of(doubled)[0].result_sync() == 14
    with testing.inline(raise_errors=False):
        assert len(succeeds_at.using(max_attempts=2).submit_sync(4).record_sync().ended) == 2
    assert taskraft.client() is taskraft_inline


def test_inline_workflow(taskraft_inline):
    charges.clear()
    task = local_order.submit_sync()
    with pytest.raises(taskraft.TaskraftError, match="snoozes or waits"):
        task.result_sync()
    taskraft.signal_sync(task.id, "approve", "Ada")
    assert (task.result_sync(), charges) == ("Ada approves 2.20", [1])


def test_inline_child_that_waits(taskraft_inline):
    parent = parent_of_order.submit_sync()
    taskraft_inline.of(local_order)[0].signal_sync("approve", "Ada")
    assert parent.result_sync() == "Ada approves 2.20"


def test_inline_batch():
    with testing.inline(raise_errors=False) as client:
        callbacks = {"on_success": [doubled.call(Decimal(1))], "follow_up": [doubled.call(Decimal(2))]}
        batch = client.batch_sync([succeeds_at.call(1), succeeds_at.call(9)], **callbacks)
    assert [(e.value, type(e.error)) for e in batch.results_sync()] == [(1, type(None)), (None, taskraft.TaskDead)]
    assert (batch.wait_sync().succeeded, batch.wait_sync().dead) == (1, 1)
    assert [task.result_sync() for task in client.of(doubled)] == [4]


def test_recorder(taskraft_recorder):
    first = doubled.using(delay=60).submit_sync(Decimal("1.10"))
    taskraft.client().submit_sync(taskraft.call("in-go", {"width": 800})).cancel_sync()
    submits_another.submit_sync()
    polls.submit_sync()
    assert (first.arguments, first.queue, first.options["delay"]) == ({"amount": Decimal("1.10")}, "local", 60)
    assert taskraft_recorder.submitted[1].arguments == {"width": 800}
    with pytest.raises(taskraft.TaskraftError, match="call drain_sync"):
        first.result_sync()

    taskraft_recorder.drain_sync()
    assert [task.state for task in taskraft_recorder.submitted] == ["SUCCEEDED", "CANCELLED", "SUCCEEDED", "SCHEDULED", "SUCCEEDED"]
    assert taskraft.client().task(first.id).result_sync() == Decimal("2.20")


def test_middleware_runs(taskraft_inline):
    seen = []

    class Spy(taskraft.Middleware):
        def submit(self, call):
            seen.append((yield call).id)

        def handle(self, attempt):
            seen.append((yield))

    taskraft.add_middleware(spy := Spy())
    try:
        doubled.submit_sync(Decimal(2))
    finally:
        taskraft.remove_middleware(spy)
    assert seen == [1, 4]


def test_other_calls_reach_no_cluster(taskraft_recorder):
    task = doubled.submit_sync(Decimal(1))
    for call in (task.retry_sync, lambda: taskraft.client().schedule_sync("a", "@daily", task.call)):
        with pytest.raises(taskraft.TaskraftError, match="needs a master"):
            call()


def test_missing_id_has_the_error_of_a_real_client(taskraft_recorder):
    with pytest.raises(TypeError, match="id: got None, want an integer"):
        taskraft.client().task(None)


def test_test_modes_reject_what_a_master_rejects(_taskraft_process):
    now, day = datetime.datetime.now(datetime.UTC), 86400
    cases = {
        "max_attempts": [0, 1, 100, 101, "3", 2.0, 1.5, True],
        "priority": [-101, -100, 101],
        "queue": ["", "a.b-c_1", "emailQueue", 7],
        "delay": [0, -1, 300 * day, 400 * day],
        "timeout": [0, 0.001, 31 * day],
        "expires_in": [0, 1],
        "retain": [0.5, 1],
        "deadline": [0, 1],
        "backoff": [(1, 1), (2, 1), (0, 1), (1, 31 * day)],
        "run_at": [now, now + datetime.timedelta(days=400)],
        "unique_key": ["a", "a" * 129, "a\n", 17],
        "unique_until": ["start"],
        "labels": [{"a": ""}, {"": "a"}, {"a": "b" * 257}, dict.fromkeys("abcdefghijklmnopq", "")],
        "on_dead": [[taskraft.call("a", **options)] for options in ({}, {"max_attempts": 0}, {"unique_key": "a"})],
    }
    combined = [{"delay": 5, "run_at": now}, {"delay": 5, "deadline": 5}]

    def accepts(client, options):
        try:
            return bool(client.submit_sync(taskraft.call("unserved", **options)).id)
        except taskraft.Refused:
            return False

    with testing.record() as local:
        every = [{name: value} for name, some in cases.items() for value in some] + combined
        assert [options for options in every if accepts(local, options) != accepts(_taskraft_process.client, options)] == []
        with pytest.raises(taskraft.Refused, match="max_attempts: got 0, want 1 to 100"):
            local.batch_sync([], follow_up=[taskraft.call("a", max_attempts=0)])


SUITE = """
import pytest, taskraft

@taskraft.task
def echo(text: str) -> str:
    return text

@pytest.mark.parametrize("text", ["a", "b"])
def test_leaves_a_mess(taskraft_master, text):
    assert not list(taskraft.client().tasks_sync()) + list(taskraft.client().schedules_sync())
    assert echo.using(request_id="once").submit_sync(text).result_sync(60) == text
    echo.using(delay=60).submit_sync(text)
    taskraft.client().schedule_sync("left", "@daily", echo.call(text))
    taskraft.client().pause_queue_sync("default")
    taskraft_master.stop()
"""


def test_fixture_isolates_tests(tmp_path):
    (tmp_path / "test_suite.py").write_text(SUITE)
    env = {**os.environ, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-B", "-m", "pytest", "-q", "-p", "taskraft.pytest_plugin"]
    done = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True)
    assert "2 passed" in done.stdout, done.stdout + done.stderr


def test_stopped_master_keeps_its_ports():
    """Linux assigns no port that has a socket. A bind without SO_REUSEADDR fails on the same ports."""
    with testing.Master() as master:
        master.stop()
        for address in (master._grpc, master._raft, master.http):
            with socket.socket() as other, pytest.raises(OSError, match="in use"):
                other.bind(("127.0.0.1", int(address.rpartition(":")[2])))
        master.start()


def test_binary_of_a_wheel_is_found_outside_path(tmp_path):
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", tmp_path], check=True)
    (tmp_path / "bin" / "taskraft").touch(0o755)
    code = "from taskraft.testing import find_binary; print(find_binary(), end='')"
    env = {"PYTHONPATH": os.path.dirname(httptools.__path__[0])}
    done = subprocess.run([tmp_path / "bin" / "python", "-B", "-c", code], cwd=ROOT, env=env, capture_output=True, text=True)
    assert done.stdout == str(tmp_path / "bin" / "taskraft"), done.stderr


def test_test_mode_finds_and_updates_a_task(taskraft_recorder):
    in_two_years = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=731)
    task = taskraft_recorder.submit_sync(taskraft.call("remind", unique_key=17, delay=60))
    found = taskraft_recorder.task(taskraft_recorder.find_sync("17").id)
    assert taskraft_recorder.signal_by_key_sync(17, "moved") is found is task

    record = found.update_sync(run_at=in_two_years, to_queue="later", task_timeout=5)
    assert (record.spec.queue, record.spec.timeout.seconds, "delay" in record.spec) == ("later", 5, False)
    assert task.options == {"unique_key": 17, "run_at": in_two_years, "queue": "later", "timeout": 5}
    with pytest.raises(taskraft.Refused, match="priority"):
        task.update_sync(priority=101)

    task.cancel_sync()
    with pytest.raises(taskraft.Refused, match="TASK_NOT_FOUND"):
        taskraft_recorder.find_sync("17")
    with pytest.raises(taskraft.Refused, match="NOT_CHANGEABLE"):
        task.update_sync(delay=0)


@taskraft.task(max_attempts=2)
def fails_twice() -> None:
    raise KeyError(taskraft.attempt().number)


def test_cause_of_a_dead_task_is_its_last_exception():
    with taskraft.testing.inline(), pytest.raises(taskraft.TaskDead) as at_submit:
        fails_twice.submit_sync()
    task = taskraft.testing.LocalClient(inline=True, raise_errors=False).submit_sync(fails_twice.call())
    with pytest.raises(taskraft.TaskDead) as at_result:
        task.result_sync()
    assert repr(at_submit.value.__cause__) == repr(at_result.value.__cause__) == "KeyError(2)"


@taskraft.task(queue="local")
def polls_again(left: int) -> None:
    if left != 0:
        polls_again.using(delay=60).submit_sync(left - 1)


@taskraft.task(queue="local")
async def turns_pages(page: int) -> None:
    await turns_pages.submit(page + 1)


def test_an_endless_chain_of_successors_stops_at_a_waiting_task():
    with testing.inline() as tasks:
        polls_again.submit_sync(5)
        assert [task.state for task in tasks.submitted] == ["SUCCEEDED"] * 6
        tasks.clear()
        polls_again.submit_sync(-1)
        assert [task.state for task in tasks.submitted] == ["SUCCEEDED"] * 21 + ["READY"]
        tasks.clear()
        turns_pages.submit_sync(0)
        assert [task.state for task in tasks.submitted] == ["SUCCEEDED"] * 501 + ["READY"]
    with testing.record() as tasks:
        polls_again.submit_sync(-1)
        tasks.drain_sync()
        tasks.drain_sync()
        assert [task.state for task in tasks.submitted] == ["SUCCEEDED"] * 42 + ["READY"]


pages_read = []


@taskraft.task(queue="local")
def reads_page(page: int, bad: int) -> None:
    pages_read.append(page)
    if page == bad:
        raise KeyError(page)
    reads_page.submit_sync(page + 1, bad)


@taskraft.task(queue="local")
async def reads_page_async(page: int, bad: int) -> None:
    pages_read.append(page)
    if page == bad:
        raise KeyError(page)
    await reads_page_async.submit(page + 1, bad)


@pytest.mark.parametrize("mode", [testing.inline, testing.record])
@pytest.mark.parametrize("reader", [reads_page, reads_page_async], ids=["def", "async"])
def test_each_successor_runs_once(mode, reader):
    pages_read.clear()
    limit = sys.getrecursionlimit()
    with mode() as tasks:
        reader.submit_sync(0, bad=-1)
        if not tasks.inline:
            tasks.drain_sync()
    assert (pages_read, sys.getrecursionlimit()) == (list(range(501)), limit)


@pytest.mark.parametrize("reader", [reads_page, reads_page_async], ids=["def", "async"])
def test_a_dead_successor_fails_the_test_and_not_its_predecessors(reader):
    pages_read.clear()
    with testing.inline() as tasks, pytest.raises(taskraft.TaskDead) as dead:
        reader.submit_sync(0, bad=3)
    assert repr(dead.value.__cause__) == "KeyError(3)"
    assert (pages_read, [task.state for task in tasks.submitted]) == ([0, 1, 2, 3, 3, 3], ["SUCCEEDED"] * 3 + ["DEAD"])
