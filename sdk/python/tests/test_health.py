"""Health checks, and workers that exit when a handler is stuck."""

import asyncio
import http.client
import pickle
import signal
import socket
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

import hung_jobs as jobs
import taskraft
from mocks import NoUpgrade
from taskraft._worker import run
from taskraft._worker.health import parse_address
from taskraft.testing import Master
from taskraft.testing.ports import reserve
from workers import Workers, until

OK = (200, "ok\n")


@pytest.fixture
def master() -> Iterator[Master]:
    jobs.release.clear()
    jobs.finish.clear()
    with Master(flags=["--session-ttl", "3s"]) as master:
        yield master
        jobs.release.set()
        jobs.finish.set()


@pytest.fixture(params=["stream", "poll"])
def client(request: pytest.FixtureRequest, master: Master) -> Iterator[taskraft.Client]:
    """The client of a worker that uses its stream, or has to poll."""
    if request.param == "stream":
        yield master.client
        return
    with NoUpgrade(master.http) as proxy:
        client = taskraft.Client(taskraft.Settings((proxy.address,)))
        yield client
        client.close()


@pytest.fixture
def port() -> Iterator[int]:
    with reserve() as port:
        yield port


def probe(port: int, path: str, method: str = "GET") -> tuple[int, str]:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
    try:
        connection.request(method, path)
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


def new_worker(client: taskraft.Client, **options: object) -> taskraft.Worker:
    return taskraft.Worker(jobs.hang, jobs.slow, jobs.send_receipt, client=client, **options)


def start_slow(master: Master) -> taskraft.Submitted:
    task = master.client.submit_sync(jobs.slow.call())
    until(lambda: task.record_sync().state == "RUNNING", "the slow task runs")
    return task


def test_live_until_all_slots_are_stuck(master: Master, client: taskraft.Client, port: int) -> None:
    worker = new_worker(client, slots=2, health_addr=f"127.0.0.1:{port}")
    worker.start()
    with socket.create_connection(("127.0.0.1", port)):  # a silent client
        try:
            until(lambda: probe(port, "/readyz") == OK, "ready")
            assert probe(port, "/livez?verbose", "HEAD") == (200, "")
            assert probe(port, "/")[0] == 404
            master.client.submit_sync(jobs.hang.call())
            until(lambda: worker.health().stuck == 1, "one slot is stuck")
            assert probe(port, "/livez") == OK
            master.client.submit_sync(jobs.hang.call())
            until(lambda: probe(port, "/livez") == (503, "all slots are stuck (2)\n"), "not live")
            assert worker.health() == taskraft.Health(live=False, ready=True, slots=2, stuck=2)
            jobs.release.set()
            until(lambda: probe(port, "/livez") == OK, "live again")
        finally:
            worker.stop()
        with pytest.raises(ConnectionRefusedError):
            probe(port, "/livez")


def test_not_ready_without_masters_or_while_draining(master: Master, client: taskraft.Client, port: int) -> None:
    worker = new_worker(client, health_addr=f"127.0.0.1:{port}")
    assert not worker.health().ready
    worker.start()
    stopping = threading.Thread(target=worker.stop)
    try:
        until(lambda: probe(port, "/readyz") == OK, "ready")
        master.stop(signal.SIGKILL)
        until(lambda: probe(port, "/readyz") == (503, "not attached to a leader\n"), "not ready")
        assert probe(port, "/livez") == OK
        master.start()
        until(lambda: probe(port, "/readyz") == OK, "ready again")
        start_slow(master)
        stopping.start()
        until(lambda: probe(port, "/readyz") == (503, "starting or shutting down\n"), "draining")
        assert probe(port, "/livez") == OK
        jobs.finish.set()
        stopping.join()
    finally:
        jobs.finish.set()
        worker.stop()


def test_stuck_worker_drains_the_other_tasks(master: Master, client: taskraft.Client) -> None:
    worker = new_worker(client, slots=2, exit_when_stuck="300ms", drain_timeout="1h")
    worker.start()
    slow = start_slow(master)
    until(lambda: worker.health().ready, "ready")
    hung = master.client.submit_sync(jobs.hang.call())
    until(lambda: not worker.health().ready, "the shutdown begins")
    assert worker.health().live
    jobs.finish.set()
    assert slow.wait_sync(30).state == "SUCCEEDED"
    until(lambda: not worker.health().live, "the worker has stopped by itself")
    with pytest.raises(taskraft.HandlerStuck) as raised:
        worker.stop()
    error = pickle.loads(pickle.dumps(raised.value))
    assert (error.id, error.kind) == (hung.id, jobs.hang.kind)


def test_async_with_raises_although_a_hook_hangs(master: Master, monkeypatch: pytest.MonkeyPatch) -> None:
    async def serve() -> None:
        async with new_worker(master.client, exit_when_stuck=0.3, drain_timeout=0) as worker:
            await master.client.submit(jobs.hang.call())
            await asyncio.to_thread(until, lambda: not worker.health().live, "the worker has stopped")

    monkeypatch.setattr(run, "STOP_GRACE", 0.1)
    hook = taskraft.on_worker_stop(lambda _: jobs.release.wait())
    try:
        with pytest.raises(taskraft.HandlerStuck):
            asyncio.run(serve())
    finally:
        taskraft.remove_hook(hook)


def test_command_exits_and_the_next_worker_continues(master: Master, tmp_path: Path, port: int) -> None:
    flags = ["hung_jobs", "--queue", "health", "--slots", "1", "--drain-timeout", "1h", "--exit-when-stuck", "1s"]
    flags += ["--health-addr", f"127.0.0.1:{port}"]
    hung = master.client.submit_sync(jobs.hang.call())
    mail = master.client.submit_sync(jobs.send_receipt.call())
    with Workers([master.http], tmp_path) as workers:
        assert workers.start(*flags).wait(30) == 1
        assert f"shuts down: the handler of task {hung.id}, kind {jobs.hang.kind}, is stuck" in workers.log()
        workers.start(*flags)
        assert mail.wait_sync(30).state == "SUCCEEDED"
        assert probe(port, "/livez") == OK
    assert hung.wait_sync(30).ended[0].cause == "timed_out"


def test_address_in_use_fails_the_start(master: Master) -> None:
    with pytest.raises(taskraft.TaskraftError, match=f"cannot listen on the health address {master.http}"):
        new_worker(master.client, health_addr=master.http).start()


def test_address_forms() -> None:
    assert [parse_address(text) for text in (":8080", "[::1]:1", "localhost:0")] == [("", 8080), ("::1", 1), ("localhost", 0)]


@pytest.mark.parametrize(
    ("option", "value"),
    [("health_addr", "8080"), ("health_addr", "::1"), ("health_addr", ":65536"), ("exit_when_stuck", -1), ("exit_when_stuck", "soon")],
)
def test_invalid_option(option: str, value: object) -> None:
    with pytest.raises(ValueError, match=option):
        taskraft.Worker(jobs.send_receipt, **{option: value})
