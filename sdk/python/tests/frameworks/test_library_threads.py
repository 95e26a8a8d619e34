"""The threads of anyio and asgiref count as part of a handler that has timed out."""

import asyncio
import time
from collections.abc import Iterator

import anyio.to_thread
import pytest
from asgiref.sync import async_to_sync, sync_to_async

import taskraft
from taskraft._worker import activity
from taskraft.testing import Master

define = taskraft.task(queue="library-threads", timeout=0.2, backoff=(0.01, 0.01))
effects: list[str] = []


def slow_job() -> None:
    effects.append("begun")
    if len(effects) == 1:
        for _ in range(20):
            time.sleep(0.1)
    effects.append("ended")


THREAD_CALLS = {
    "anyio": lambda: anyio.to_thread.run_sync(slow_job),
    "asgiref": sync_to_async(slow_job, thread_sensitive=False),
}


@define
async def awaits_a_library_thread(call: str) -> None:
    await THREAD_CALLS[call]()


@define
def waits_for_a_coroutine() -> int:
    async def rows() -> None:
        for _ in range(20):
            await asyncio.sleep(0.1)

    async_to_sync(rows)()
    return taskraft.attempt().number


@pytest.fixture(autouse=True)
def worker(_taskraft_process: Master, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setattr(activity, "HUNG", 0.7)
    effects.clear()
    worker = taskraft.Worker(awaits_a_library_thread, waits_for_a_coroutine, slots=4, client=_taskraft_process.client)
    worker.start()
    yield
    worker.stop()


@pytest.mark.parametrize("call", THREAD_CALLS)
def test_retry_waits_for_an_awaited_thread(call: str, _taskraft_process: Master, caplog: pytest.LogCaptureFixture) -> None:
    _taskraft_process.client.submit_sync(awaits_a_library_thread.call(call)).result_sync(30)
    assert effects[:2] == ["begun", "ended"]
    assert "the handler hangs" not in caplog.text


def test_handler_in_async_to_sync_does_not_hang(_taskraft_process: Master) -> None:
    assert _taskraft_process.client.submit_sync(waits_for_a_coroutine.call()).result_sync(30) == 1
