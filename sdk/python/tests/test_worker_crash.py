"""A worker whose own thread has failed stops, and hands its tasks back."""

import asyncio
import threading

import pytest

import taskraft
from taskraft._worker.clock import Clock
from taskraft._worker.heart import Heart
from taskraft._worker.poller import Poller
from taskraft._worker.reporter import Reporter
from workers import until

began = threading.Event()


@taskraft.task(queue="crashing")
async def outlives_a_thread(seconds: float) -> None:
    began.set()
    taskraft.attempt().progress(0.5)  # asks for a heartbeat
    await asyncio.sleep(seconds)


def break_method(monkeypatch, cls, name):
    """Has a method raise once the handler has begun."""
    method = getattr(cls, name)
    began.clear()

    def broken(*args):
        if began.is_set():
            raise ZeroDivisionError("a bug")
        return method(*args)

    monkeypatch.setattr(cls, name, broken)


@pytest.mark.parametrize(
    ("cls", "method", "seconds"),
    [(Clock, "_look", 3600), (Reporter, "_tell_last_news", 0), (taskraft.Worker, "_finish", 0)],
)
def test_worker_in_the_background_stops(_taskraft_process, monkeypatch, caplog, cls, method, seconds):
    monkeypatch.setattr("taskraft._worker.link.SETTLE", 0.1)
    monkeypatch.setattr("taskraft._worker.run.STOP_GRACE", 0.1)
    break_method(monkeypatch, cls, method)
    client = _taskraft_process.client
    task = client.submit_sync(outlives_a_thread.call(seconds))
    worker = taskraft.Worker(outlives_a_thread, client=client)
    worker.start()
    try:
        until(lambda: began.is_set() and task.record_sync().state != "RUNNING", "the task is handed back")
    finally:
        worker.stop()
    assert "has failed: ZeroDivisionError: a bug" in caplog.text


def test_run_raises(_taskraft_process, monkeypatch):
    monkeypatch.setattr("taskraft._worker.link.SETTLE", 0.1)
    break_method(monkeypatch, Heart, "_beat")
    client = _taskraft_process.client
    task = client.submit_sync(outlives_a_thread.call(3600))
    with pytest.raises(taskraft.TaskraftError, match="thread taskraft-heart has failed: ZeroDivisionError"):
        taskraft.Worker(outlives_a_thread, client=client).run()
    assert task.record_sync().state != "RUNNING"


def test_failed_poller_stops_a_worker_in_the_background(_taskraft_process, monkeypatch, caplog):
    monkeypatch.setattr(Poller, "_listen", lambda _: 1 / 0)
    caplog.set_level("INFO")
    worker = taskraft.Worker(outlives_a_thread, client=_taskraft_process.client)
    worker.start()
    try:
        until(lambda: f"worker {worker.id} has ended" in caplog.text, "the worker has stopped by itself")
    finally:
        worker.stop()
