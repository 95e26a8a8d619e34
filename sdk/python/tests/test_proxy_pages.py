"""A proxy answers every request with a page of its own for a while."""

import threading

import pytest

import taskraft
from large import MIB, digest, effect, effects, text, working
from taskraft import testing
from taskraft._transport.wire import Answer, Connection
from workers import until

finish = threading.Event()


@taskraft.task(queue="large", max_attempts=1)
def report(size):
    result = effect(size, "a")
    finish.wait(60)
    return result


@pytest.mark.parametrize("status", [200, 403, 413])
def test_a_worker_outlasts_the_page(monkeypatch, status):
    request, failing, answered = Connection.request, threading.Event(), []

    async def through_proxy(self, method, path, headers, *args):
        if failing.is_set():
            answered.append(path)
            return Answer(status, {}, b"<html>")
        return Answer(400, {}) if "Upgrade" in headers else await request(self, method, path, headers, *args)

    monkeypatch.setattr(Connection, "request", through_proxy)
    finish.clear()
    with testing.Master() as master, working(master.client, report):
        task = report.submit_sync(2 * MIB)
        until(lambda: effects, "the handler runs")
        failing.set()
        finish.set()
        with pytest.raises(taskraft.Refused if status == 413 else taskraft.CallTimeout, match="a proxy"):
            task.record_sync(timeout=1)
        until(lambda: sum(path.startswith(("/v1/blobs", "/v1/cluster")) for path in answered) > 3, "the upload is retried")
        failing.clear()
        assert digest(task.result_sync(60)) == digest(text(2 * MIB))
        assert report.submit_sync(3).result_sync(60) == "a"
        assert effects == ["a", "a"]
