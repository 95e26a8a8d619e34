"""Workers on their stream, without it, and on the application's event loop."""

import asyncio
import sys
import threading

import pytest

import taskraft
from mocks import NoUpgrade
from taskraft._transport.background import Threads
from taskraft._transport.streams import Stream
from taskraft._worker.identity import Identity
from workers import until

mine = taskraft.task(queue="session", max_attempts=1, require={"for": "session"})
release = threading.Event()
begun = []


@mine
async def loop_id() -> int:
    return id(asyncio.get_running_loop())


@mine
async def nap(seconds: float) -> str:
    begun.append(taskraft.attempt().task)
    await asyncio.sleep(seconds)
    return "rested"


@mine
def deaf() -> None:
    begun.append(taskraft.attempt().task)
    release.wait(60)


@mine
async def exit_in_a_subtask() -> None:
    async def leave():
        sys.exit(3)

    await asyncio.create_task(leave())


@mine
def bad_report() -> str:
    return "x" * (16 << 20)


@pytest.fixture(autouse=True)
def forget_ids():
    """Each test has a new master, which gives out the same ids."""
    begun.clear()


def worker(**options):
    tasks = (loop_id, nap, deaf, exit_in_a_subtask, bad_report)
    return taskraft.Worker(*tasks, labels={"for": "session"}, **options)


@pytest.fixture(params=["stream", "pull"])
def single(request, taskraft_master):
    """A worker with one slot, which polls if a proxy drops its upgrade."""
    with NoUpgrade(taskraft_master.http) as proxy:
        address = proxy.address if request.param == "pull" else taskraft_master.http
        one = worker(slots=1, drain_timeout=0, client=taskraft.Client(taskraft.Settings((address,))))
        one.start()
        assert one.wait_known() and taskraft.client().worker_sync(one.id).mode == request.param
        yield one
        one.stop()


def test_a_stopped_worker_hands_its_task_back(single):
    task = nap.submit_sync(600)
    until(lambda: task.id in begun, "it has begun")
    single.stop()
    assert (task.record_sync().state, task.record_sync().failures) == ("READY", 0)
    assert taskraft.client().worker_sync(single.id).state == "WORKER_GONE"
    task.cancel_sync()


def test_a_goodbye_does_not_overtake_the_attach(taskraft_master, monkeypatch):
    send, note_answer, ask = Stream.send, Identity.note_answer, Identity.ask
    is_attaching, events, one = threading.Event(), [], worker()

    async def send_slowly(stream, message):
        if isinstance(message, dict) and message.get("attach", {}).get("worker_id") == one.id:
            is_attaching.set()
            threading.Event().wait(0.2)  # in which the worker begins to stop
        await send(stream, message)

    monkeypatch.setattr(Stream, "send", send_slowly)
    monkeypatch.setattr(Identity, "note_answer", lambda me, answer: events.append((me.id, "attached")) or note_answer(me, answer))
    monkeypatch.setattr(Identity, "ask", lambda me, verb, body, **more: events.append((me.id, verb)) or ask(me, verb, body, **more))
    one.start()
    assert is_attaching.wait(30)
    one.stop()
    assert [event for id, event in events if id == one.id and event != "heartbeat"] == ["attached", "report"]
    assert taskraft.client().worker_sync(one.id).state == "WORKER_GONE"


def test_a_poller_acknowledges_a_short_timeout_before_the_handler_begins(taskraft_master, monkeypatch):
    ask, promised, acknowledged = Identity.ask, threading.Event(), []

    def spy(me, verb, body, **options):
        if body.get("acknowledges"):
            promised.set()
        if verb == "heartbeat" and threading.current_thread().name == "taskraft-poller":
            acknowledged.append(len(begun))
        return ask(me, verb, body, **options)

    monkeypatch.setattr(Identity, "ask", spy)
    with NoUpgrade(taskraft_master.http) as proxy:
        one = worker(client=taskraft.Client(taskraft.Settings((proxy.address,))))
        one.start()
        assert nap.submit_sync(0).result_sync(60) and promised.is_set()
        begun.clear()
        acknowledged.clear()
        for timeout in (3600, 15):
            nap.using(timeout=timeout).submit_sync(0).result_sync(60)
        one.stop()
    assert acknowledged == [1]


def test_no_end_of_a_handler_costs_the_slot(single):
    for task, error in ((exit_in_a_subtask, "SystemExit: 3"), (bad_report, "cannot be sent")):
        with pytest.raises(taskraft.TaskDead, match=error):
            task.submit_sync().result_sync(60)
    for task in taskraft.client().submit_many_sync([nap.using(timeout=0.001).call(600)] * 3):
        assert task.wait_sync(60).state == "DEAD"
    assert nap.submit_sync(0).result_sync(60) == "rested"


def test_a_report_that_closes_the_stream_harms_no_other(taskraft_master, monkeypatch):
    monkeypatch.setattr(taskraft._worker.stream, "MAX_REPORT", 1 << 30)
    one = worker(slots=8)
    tasks = taskraft.client().submit_many_sync([bad_report.call()] + [nap.call(0)] * 50)
    one.start()
    records = [t.wait_sync(60) for t in tasks]
    one.stop()
    assert [(r.state, r.attempts) for r in records] == [("DEAD", 1)] + [("SUCCEEDED", 1)] * 50


@pytest.mark.conformance  # the masters count a slot as stuck after 10 s
def test_the_masters_learn_of_a_handler_that_does_not_stop(taskraft_master):
    one, client = worker(slots=1), taskraft.client()
    one.start()
    try:
        task = deaf.submit_sync()
        until(lambda: task.id in begun, "it has begun")
        task.cancel_sync()
        until(lambda: client.worker_sync(one.id).stuck == 1, "the slot is reported as stuck")
        later = nap.submit_sync(0)
    finally:
        release.set()
    assert later.wait_sync(60).attempts == 1
    until(lambda: client.worker_sync(one.id).stuck == 0, "the slot is free")
    one.stop()


def test_exit_when_done(taskraft_master):
    @taskraft.task(queue="last", require={"for": "last"})
    def last() -> None: ...

    tasks = taskraft.client().submit_many_sync([last.call()] * 5)
    taskraft.Worker(last, labels={"for": "last"}, exit_when_done=True).run()
    assert {t.record_sync().state for t in tasks} == {"SUCCEEDED"}


def test_a_worker_on_the_loop_of_the_application(taskraft_master):
    async def hook(stopping):
        if stopping in own:  # the fixture's worker stops too, when it makes way
            loops.append(id(asyncio.get_running_loop()))

    async def main():
        async with worker() as one:
            own.append(one)
            loops.append(await loop_id.run())
            for blocks in (one.stop, loop_id.run_sync):
                with pytest.raises(RuntimeError, match="would block"):
                    blocks()
            task = await nap.submit(0.2)
            await asyncio.to_thread(until, lambda: task.id in begun, "it has begun")
        assert task.result_sync(timeout=0) == "rested"
        assert loops == [id(asyncio.get_running_loop())] * 2

    loops, own = [], []
    taskraft.on_worker_stop(hook)
    try:
        asyncio.run(main())
    finally:
        taskraft.remove_hook(hook)


def test_a_cancelled_shutdown_stops_the_handlers(taskraft_master):
    async def serve():
        async with worker(drain_timeout=600):
            tasks.append(await nap.submit(600))
            await asyncio.to_thread(until, lambda: tasks[0].id in begun, "it has begun")
            asyncio.get_running_loop().call_soon(asyncio.current_task().cancel)

    tasks = []
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(serve())
    assert tasks[0].record_sync().state == "READY"
    tasks[0].cancel_sync()


def test_a_worker_that_is_rejected_says_so(taskraft_master, caplog):
    async def main():
        async with worker(queues={"Not a name": 1}):
            await asyncio.to_thread(until, lambda: "takes no more tasks" in caplog.text, "it is logged")

    with pytest.raises(taskraft.Refused, match="INVALID_FIELD"):
        asyncio.run(main())


def test_no_job_waits_for_one_that_blocks():
    threads, together, done = Threads("test-slot", 16), threading.Barrier(16), threading.Semaphore(0)
    for _ in range(20):
        threads.run(*[lambda: (together.wait(30), done.release())] * 16)
        assert all(done.acquire(timeout=30) for _ in range(16))
    threads.close()
    until(lambda: not any(t.name.startswith("test-slot") for t in threading.enumerate()), "they exit")
