"""Workers of one real master."""

import asyncio
import os
import queue
import signal
import subprocess
import sys
import threading
import time

import pytest
from places import ROOT

import taskraft
from taskraft.testing import Master


@taskraft.task(queue="t", max_attempts=5)
async def send(to: str, text: str) -> int:
    return len(text)


@taskraft.task(queue="t", max_attempts=1)
def on_thread(what: str) -> str:
    if what == "fail":
        raise ValueError("as was asked")
    if what == "permanent":
        raise taskraft.Permanent("no such mailbox")
    if what == "exit":
        sys.exit(3)
    if what == "huge":
        return "x" * (16 << 20)
    if what == "unsendable":
        return object()  # type: ignore[return-value]
    return threading.current_thread().name


@taskraft.task(queue="t", max_attempts=1)
async def leaves() -> None:
    sys.exit(3)


@taskraft.task(queue="t", max_attempts=1, process=True)
def in_process(what: str) -> int:
    if what == "die":
        os.kill(os.getpid(), signal.SIGKILL)
    if what == "wait":
        taskraft.attempt().progress_of(1, 2, "waiting")
        taskraft.attempt().write("waiting\n")
        threading.Event().wait()
    return os.getpid()


@taskraft.task(queue="t")
async def again(how: str) -> int:
    """Succeeds at the second time."""
    number = taskraft.attempt().number
    if number == 1:
        raise {"later": taskraft.RetryAfter(0.01), "snooze": taskraft.Snooze(0.01)}[how]
    return number


elsewhere: list[int] = []


@taskraft.task(queue="t", max_attempts=1)
async def picky(why: str) -> int:
    """Runs at the second worker, or the second time."""
    elsewhere.append(taskraft.attempt().task)
    if elsewhere.count(taskraft.attempt().task) == 1:
        raise {"lacks": taskraft.CannotRun("no such device"), "unwell": taskraft.Unwell("disk")}[
            why
        ]
    return len(elsewhere)


stopped: queue.SimpleQueue[tuple[int, str]] = queue.SimpleQueue()


@taskraft.task(queue="t", max_attempts=1)
async def forever(n: int) -> None:
    attempt = taskraft.attempt()
    attempt.progress(0.25, "begun\n")
    attempt.write("hello")
    try:
        await asyncio.Event().wait()
    finally:
        stopped.put((attempt.task, attempt.stopping))


@taskraft.task(queue="t", max_attempts=1)
def forever_on_thread() -> None:
    attempt = taskraft.attempt()
    attempt.progress(0.5)
    while True:
        attempt.check()
        time.sleep(0.001)  # it simulates work


@pytest.fixture(autouse=True)
def forget_ids() -> None:
    """Each test has a new master, which gives out the same ids."""
    elsewhere.clear()
    while not stopped.empty():
        stopped.get()


def test_send(taskraft_master: Master) -> None:
    assert send.run_sync("ada@example.org", text="hi") == 2


def test_async(taskraft_master: Master) -> None:
    async def main() -> None:
        assert await send.run("ada@example.org", text="hi") == 2
        sizes = await asyncio.gather(*(send.run("a", text="x" * i) for i in range(100)))
        assert sizes == list(range(100))

    asyncio.run(main())


def test_where_handlers_run(taskraft_master: Master) -> None:
    assert on_thread.run_sync("").startswith("taskraft-slot")
    first = in_process.run_sync("")
    assert first not in (os.getpid(), 0)
    assert in_process.run_sync("") == first  # it is kept


@pytest.mark.parametrize(
    ("what", "reason", "error"),
    [
        ("fail", "max_attempts", "ValueError: as was asked\n\n.*test_worker.py"),
        ("permanent", "permanent", "no such mailbox"),
        ("exit", "max_attempts", "SystemExit: 3"),
        ("huge", "permanent", "cannot be sent.*at most 16777216"),
        ("unsendable", "permanent", "object has no form in JSON"),
    ],
)
def test_failures(taskraft_master: Master, what: str, reason: str, error: str) -> None:
    with pytest.raises(taskraft.TaskDead, match="(?s)" + error) as dead:
        on_thread.run_sync(what)
    assert dead.value.reason == reason


def test_an_exit_ends_its_task_alone(taskraft_master: Master) -> None:
    with pytest.raises(taskraft.TaskDead, match="SystemExit: 3"):
        leaves.run_sync()
    assert send.run_sync("a", "bc") == 2


def test_unwell(taskraft_master: Master) -> None:
    task = picky.submit_sync("unwell")
    assert task.result_sync(timeout=30) > 1
    assert task.record_sync()["ended"][0]["cause"] == "unwell"


def test_another_worker_can(taskraft_master: Master) -> None:
    task = picky.submit_sync("lacks")
    with pytest.raises(TimeoutError):
        task.result_sync(timeout=0.5)
    assert elsewhere.count(task.id) == 1  # this worker gets no more of the kind
    other = taskraft.Worker(picky, slots=1)
    other.start()
    assert task.result_sync(timeout=30) > 1
    other.stop()


def test_a_process_that_dies(taskraft_master: Master) -> None:
    with pytest.raises(taskraft.TaskDead, match="ended with code -9"):
        in_process.run_sync("die")
    assert in_process.run_sync("") > 0


def test_payload_that_does_not_fit(taskraft_master: Master) -> None:
    bad = taskraft.call("send", {"to": 7}, queue="t")
    with pytest.raises(taskraft.TaskDead, match="kind send: to: got 7, want str"):
        taskraft.client().submit_sync(bad).result_sync()


@pytest.mark.parametrize(("how", "attempts"), [("later", 2), ("snooze", 2)])
def test_again(taskraft_master: Master, how: str, attempts: int) -> None:
    task = again.submit_sync(how)
    assert task.result_sync() == attempts
    assert task.record_sync().get("failures", 0) == (how == "later")


def running(task: taskraft.Submitted[None]) -> dict:
    """Waits until the handler has reported progress."""
    end = time.monotonic() + 20
    while time.monotonic() < end:
        record = task.record_sync()
        if "progress" in record:
            return record["progress"]
    raise AssertionError(f"no progress: {record}")


def test_cancel_and_progress(taskraft_master: Master) -> None:
    calls = [forever.call(1), forever_on_thread.call(), in_process.call("wait")]
    tasks = [taskraft.client().submit_sync(call) for call in calls]
    for task in tasks:
        assert running(task)["fraction"] in (0.25, 0.5)
    for task in tasks:
        assert task.cancel_sync("not needed") is True
    for task in tasks:
        with pytest.raises(taskraft.TaskCancelled, match="not needed"):
            task.result_sync(timeout=20)


def test_output_and_timeout(taskraft_master: Master) -> None:
    task = forever.using(timeout=1).submit_sync(1)
    with pytest.raises(taskraft.TaskDead) as dead:
        task.result_sync(timeout=30)
    assert dead.value.record["ended"][0]["cause"] == "timed_out"
    answer = taskraft_master.client.masters.call("GET", f"/v1/tasks/{task.id}:follow?once=true")
    assert b'"data":"aGVsbG8="' in answer.data.replace(b" ", b"")
    while (end := stopped.get(timeout=10))[0] != task.id:
        pass  # of another test
    assert end[1] == "timed_out"


@taskraft.task(queue="t", max_attempts=1)
async def asks(blocks: bool) -> int:
    return send.run_sync("a", text="bc") if blocks else await send.run("a", text="bc")


def test_waiting_for_another_task(taskraft_master: Master) -> None:
    assert asks.run_sync(False) == 2
    with pytest.raises(taskraft.TaskDead, match="would block all async handlers"):
        asks.run_sync(True)


@taskraft.task(queue="talk")
async def talk() -> None:
    taskraft.attempt().write(b"x" * 65536)


def test_more_output_than_a_request_takes(taskraft_master: Master) -> None:
    call = talk.using(require={"role": "talk"}).call()
    tasks = taskraft.client().submit_many_sync([call] * 20)
    worker = taskraft.Worker(talk, slots=20, labels={"role": "talk"})
    worker.start()
    for task in tasks:
        task.result_sync(timeout=30)
        path = f"/v1/tasks/{task.id}:follow?once=true"
        assert len(taskraft_master.client.masters.call("GET", path).data) > 4 / 3 * 65536
    worker.stop()


most_at_once: list[int] = []
at_once: set[int] = set()


@taskraft.task(queue="cards")
def on_a_card(n: int) -> None:
    at_once.add(n)
    most_at_once.append(len(at_once))
    time.sleep(0.05)
    at_once.remove(n)


def test_tasks_share_what_the_worker_has(taskraft_master: Master) -> None:
    call = on_a_card.using(needs={"gpu": 1, "mem": "8GiB"})
    tasks = taskraft.client().submit_many_sync([call.call(n) for n in range(10)])
    worker = taskraft.Worker(on_a_card, slots=10, has={"gpu": 5, "mem": "16GiB"})
    worker.start()
    for task in tasks:
        task.result_sync(timeout=30)
    worker.stop()
    assert max(most_at_once) == 2


def test_a_task_learns_its_gpus(taskraft_master: Master) -> None:
    together = threading.Barrier(2, timeout=30)

    @taskraft.task(queue="gpus", needs={"gpu": 2})
    def which_gpus() -> list[int]:
        together.wait()
        return taskraft.attempt().gpus

    tasks = [which_gpus.submit_sync() for _ in range(2)]
    worker = taskraft.Worker(which_gpus, slots=2, has={"gpu": 4})
    worker.start()
    assert sorted(task.result_sync(timeout=30) for task in tasks) == [[0, 1], [2, 3]]
    worker.stop()


def test_many(taskraft_master: Master) -> None:
    client = taskraft.client()
    assert [
        t.result_sync()
        for t in client.submit_many_sync([send.call("a", "b" * i) for i in range(3)])
    ] == [0, 1, 2]
    calls = [on_thread.call(what) for what in ("", "fail", "")] * 20
    batch = client.batch_sync(calls, "mixed", follow_up=[send.call("report", "")])
    ended = list(batch.results_sync())
    assert sorted(e.place for e in ended) == list(range(60))
    assert all(isinstance(e.error, taskraft.TaskDead) == (e.place % 3 == 1) for e in ended)
    assert batch.wait_sync()["dead"] == "20"
    assert len(list(batch.results_sync())) == 60  # also later

    async def main() -> None:
        batch = await client.batch([send.call("a", "b" * i) for i in range(20)])
        assert {e.get() async for e in batch.results()} == set(range(20))
        empty = await client.batch([])
        assert [e async for e in empty.results()] == []

    asyncio.run(main())


def test_schedules(taskraft_master: Master) -> None:
    client = taskraft.client()
    for _ in range(2):
        client.schedule_sync(
            "nightly", "30 2 * * *", send.call("a", "bcd"), time_zone="Europe/Berlin"
        )
    assert client.trigger_sync("nightly").result_sync() == 3
    client.unschedule_sync("nightly")
    with pytest.raises(taskraft.Refused) as refused:
        client.trigger_sync("nightly")
    assert refused.value.reason == "SCHEDULE_NOT_FOUND"


def test_broadcast(taskraft_master: Master) -> None:
    broadcast = taskraft.client().broadcast_sync(send.call("all", "abc"))
    answers = broadcast.answers_sync()
    assert [(a.state, a.value) for a in answers] == [("TARGET_ACKED", 3)]


def test_broadcasts_need_no_slot(taskraft_master: Master) -> None:
    full = taskraft.Worker(send, forever, slots=1, labels={"role": "full"}, drain_timeout=0)
    full.start()
    full.wait_known()
    held = forever.using(require={"role": "full"}).submit_sync(1)
    running(held)
    broadcast = taskraft.client().broadcast_sync(send.call("all", "abc"), {"role": "full"})
    assert [(a.worker, a.value) for a in broadcast.answers_sync()] == [(full.id, 3)]
    held.cancel_sync()
    full.stop()


def test_options(taskraft_master: Master) -> None:
    first = send.using(unique_key="one", delay=60).submit_sync("a", "b")
    second = send.using(unique_key="one").submit_sync("a", "b")
    assert (second.id, second.existing) == (first.id, True)
    with pytest.raises(TimeoutError):
        first.result_sync(timeout=0.01)
    assert first.cancel_sync() and first.cancel_sync()
    waiting = send.using(unique_key="two", delay=60).submit_sync("a", "b")
    last = send.using(unique_key="two", on_existing="replace", at_latest=60).submit_sync("a", "bcd")
    assert (last.id, last.result_sync(timeout=20)) == (waiting.id, 3)
    after = send.using(after=[send.submit_sync("a", "b")], on_success=[again.call("later")])
    assert after.run_sync("a", "b") == 1
    with pytest.raises(taskraft.Refused) as refused:
        send.using(priority=300).submit_sync("a", "b")
    assert refused.value.fields == {"priority": "got 300, want -100 to 100"}


def test_command_line(taskraft_master: Master, tmp_path) -> None:
    (tmp_path / "jobs.py").write_text(
        "import taskraft\n@taskraft.task(queue='cli')\ndef double(n: int) -> int:\n    return 2 * n\n"
    )
    env = {**os.environ, "PYTHONPATH": str(ROOT), "TASKRAFT_HTTP": taskraft_master.http}
    command = [sys.executable, "-m", "taskraft", "jobs", "--slots", "2", "--label", "a=b"]
    with subprocess.Popen(command, cwd=tmp_path, env=env, stderr=subprocess.PIPE) as worker:
        try:
            call = taskraft.call("double", {"n": 4}, queue="cli", require={"a": "b"})
            assert taskraft.client().submit_sync(call).result_sync(timeout=30) == 8
            worker.terminate()
            log = worker.stderr.read().decode()
            assert worker.wait(timeout=30) == 0 and "has ended" in log
        finally:
            worker.kill()
    wrong = subprocess.run(
        [*command, "--slots", "5000"], cwd=tmp_path, env=env, capture_output=True
    )
    assert wrong.returncode == 1 and b"want 1 to 4096" in wrong.stderr


def test_master_restarts(taskraft_master: Master) -> None:
    taskraft_master.stop(signal.SIGKILL)
    submitted: list[taskraft.Submitted[int]] = []
    thread = threading.Thread(target=lambda: submitted.append(send.submit_sync("a", "bc")))
    thread.start()
    taskraft_master.start()
    thread.join(30)
    assert submitted[0].result_sync(timeout=30) == 2
