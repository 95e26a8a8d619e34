"""The output of handlers: buffering, storing, reading and searching it."""

import ctypes
import os
import signal
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import taskraft
from cluster import Cluster
from places import CLUSTER
from taskraft._worker.identity import Identity
from taskraft._worker.output_buffer import CHUNK, MAX_STORED, OutputBuffer
from taskraft.testing import Master
from workers import until

LABELS = {"for": "output"}
OPTIONS: dict[str, Any] = {"queue": "output", "max_attempts": 1, "require": LABELS}


def block(n: int) -> bytes:
    return b"line %04d\n" % n * 5000


def write_blocks(count: int, gate: str) -> Iterator[None]:
    """Writes 50 kB at a time, and waits halfway until the gate exists."""
    for n in range(count):
        if n == count // 2:
            until(Path(gate).exists, "the gate", 120)
        taskraft.attempt().write(block(n), stderr=n % 3 == 0)
        yield


@taskraft.task(**OPTIONS)
def print_on_thread(count: int, gate: str = ".") -> None:
    list(write_blocks(count, gate))


@taskraft.task(process=True, **OPTIONS)
def print_in_pool(count: int, gate: str = ".") -> None:
    list(write_blocks(count, gate))


@taskraft.task(**OPTIONS)
async def print_on_loop(count: int, gate: str = ".") -> None:
    for _ in write_blocks(count, gate):
        await taskraft.attempt().drain_output()


@taskraft.task(**OPTIONS)
def print_and_fail() -> None:
    attempt = taskraft.attempt()
    print("attempt", attempt.number, file=attempt)
    attempt.write("No such host\n", stderr=True)
    raise taskraft.RetryAfter(0.001)


def numbered(count: int) -> list[tuple[bool, bytes]]:
    """Returns lines with their streams. Every 1,000th line is larger than a batch of a pool process."""
    return [(n % 7 == 0, b"%d\n" % n * (10_000 if n % 1000 == 500 else 1)) for n in range(count)]


@taskraft.task(process=True, **OPTIONS)
def print_lines_in_pool(count: int, then: str) -> None:
    attempt = taskraft.attempt()
    for n, (stderr, line) in enumerate(numbered(count)):
        attempt.write(line, stderr=stderr)
        attempt.progress_of(n + 1, count)
        if n % 2000 == 0:
            time.sleep(0.1)  # the worker reads a part of a batch early
    if then == "die":
        os.kill(os.getpid(), signal.SIGKILL)
    elif then == "hold the GIL":
        ctypes.PyDLL(None).sleep(600)


PRINTERS = print_on_thread, print_in_pool, print_on_loop


@pytest.fixture
def worker(taskraft_master: Master) -> Iterator[taskraft.Worker]:
    one = taskraft.Worker(*PRINTERS, print_and_fail, print_lines_in_pool, slots=3, labels=LABELS, drain_timeout=0)
    one.start()
    yield one
    one.stop()


def refuse_output(monkeypatch: pytest.MonkeyPatch, status: int) -> list[object]:
    """Has WriteOutput fail, and returns the list of its requests."""
    ask, requests = Identity.ask, []

    def refusing(self: Identity, verb: str, body: dict[str, Any], **options: Any) -> dict[str, Any]:
        if verb == "output":
            requests.append(body)
            raise taskraft.Refused(status, {"reason": "MOCKED", "detail": "not here"})
        return ask(self, verb, body, **options)

    monkeypatch.setattr(Identity, "ask", refusing)
    return requests


def assert_whole(task: taskraft.Submitted[None], count: int) -> None:
    task.result_sync(timeout=120)
    chunks = list(task.output_sync(complete=True))
    for stderr in (False, True):
        want = b"".join(block(n) for n in range(count) if (n % 3 == 0) == stderr)
        same = b"".join(c.data for c in chunks if c.stderr == stderr) == want
        assert same, f"task {task.id}, stderr={stderr}"


def test_complete_output_survives_the_leader(tmp_path: Path) -> None:
    gate = tmp_path / "gate"
    with Cluster(CLUSTER, tmp_path) as cluster:
        client = cluster.client()
        worker = taskraft.Worker(*PRINTERS, slots=3, labels=LABELS, client=client, drain_timeout=0)
        worker.start()
        try:
            tasks = client.submit_many_sync([t.using(complete_output=True).call(120, str(gate)) for t in PRINTERS])
            until(lambda: all(any(task.output_sync()) for task in tasks), "the first output", 120)
            cluster.kill(cluster.leader())
            gate.touch()
            for task in tasks:
                assert_whole(task, 120)
        finally:
            worker.stop()


@pytest.mark.parametrize("count", [3, 5000])
@pytest.mark.parametrize("then", ["return", "die", "hold the GIL"])
def test_a_pool_process_loses_and_reorders_no_line(worker: taskraft.Worker, count: int, then: str) -> None:
    task = print_lines_in_pool.submit_sync(count, then)
    want = [(stderr, byte) for stderr, line in numbered(count) for byte in line]

    def stored() -> list[tuple[bool, int]]:
        return [(chunk.stderr, byte) for chunk in task.output_sync() for byte in chunk.data]

    until(lambda: len(stored()) >= len(want), "the last line", 60)
    assert stored() == want
    if then == "die":
        with pytest.raises(taskraft.TaskDead, match="ended with code -9"):
            task.result_sync(60)
        assert task.record_sync().ended[0].progress.done == count


def test_attempts_are_read_and_searched(worker: taskraft.Worker) -> None:
    task = print_and_fail.using(max_attempts=2).submit_sync()
    task.wait_sync(timeout=60)
    assert b"".join(c.data for c in task.output_sync() if not c.stderr) == b"attempt 1\nattempt 2\n"
    assert b"".join(c.data for c in task.output_sync(attempt=2)) == b"attempt 2\nNo such host\n"
    want = {taskraft.OutputLine(task.id, n, "No such host", stderr=True) for n in (1, 2)}
    search = worker.client.search_output_sync
    until(lambda: set(search("no SUCH", ignore_case=True, queue="output")) == want, "both lines")
    assert not list(search("no SUCH")) + list(search("No such", queue="another"))


def test_ordinary_output_keeps_its_beginning_and_end(worker: taskraft.Worker) -> None:
    assert_whole(print_on_thread.submit_sync(15), 15)
    task = print_on_thread.submit_sync(100)
    task.result_sync(timeout=60)
    chunks = list(task.output_sync())
    data = b"".join(c.data for c in chunks)
    assert data.startswith(b"".join(map(block, range(20)))) and data.endswith(block(99))
    assert len(data) + sum(c.dropped for c in chunks) == 5_000_000
    with pytest.raises(taskraft.OutputIncomplete, match="of 5000000 bytes are missing"):
        list(task.output_sync(complete=True))


def test_no_success_without_the_output(worker: taskraft.Worker, monkeypatch: pytest.MonkeyPatch) -> None:
    complete = print_on_thread.using(complete_output=True)
    refuse_output(monkeypatch, 413)
    with pytest.raises(taskraft.TaskDead, match="refused the output: not here"):
        complete.run_sync(100)
    requests = refuse_output(monkeypatch, 500)
    tasks = [complete.submit_sync(1), complete.submit_sync(100)]  # one returns, and one blocks
    until(lambda: len(requests) > 2 and all(t.record_sync().state == "RUNNING" for t in tasks), "retries")
    worker.stop()
    for task in tasks:
        assert task.record_sync().ended[-1].cause == "released"
        task.cancel_sync()


def test_a_full_buffer_blocks_its_writer() -> None:
    output = OutputBuffer(True, CHUNK, lambda: None, lambda: False)
    want, got = b"".join(map(block, range(20))), b""
    threading.Thread(target=output.write, args=(want, False), daemon=True).start()
    while len(got) < len(want):
        until(lambda: output.unsent, "more output")
        data = b"".join(piece.data for piece in output.take(MAX_STORED))
        assert len(data) <= 2 * CHUNK
        got += data
    assert got == want


def test_a_new_leader_gets_the_end_again() -> None:
    output = OutputBuffer(False, CHUNK, lambda: None, lambda: False)
    output.write(b"before", False)
    output.sent(output.take(CHUNK), MAX_STORED, term=1)
    output.close()
    output.sent(output.take(CHUNK), MAX_STORED, term=2)
    assert not output.done
    assert [(p.offset, p.data, p.last) for p in output.take(CHUNK)] == [(0, b"before", False), (6, b"", True)]
