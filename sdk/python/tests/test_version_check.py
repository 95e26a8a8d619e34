"""Masters and clusters below the SDK's lowest feature level are named once, before a call has any effect."""

import asyncio
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import taskraft
from mocks import Mock, NoUpgrade
from places import ROOT
from taskraft._transport import version_check
from taskraft._worker import workflow_requests
from taskraft._worker.identity import Identity
from taskraft.testing import Master
from workers import until

TOO_OLD = "master n1 runs version {}, which is too old for this SDK: upgrade the masters first (docs/operate/upgrade.md)"
NOT_FINALIZED = "the cluster is at feature level 6, and this SDK needs level 7: run taskraft cluster finalize"
OLD_STATUS = {"name": "n1", "version": "v6", "newest_feature_level": 6}


@taskraft.task(queue="version-check", kind="version-check.nothing")
def nothing() -> None:
    pass


def client_of(server, **options):
    return taskraft.Client(taskraft.Settings([server.address]), **options)


def assert_refused(call, detail):
    with pytest.raises(taskraft.Refused) as raised:
        call()
    assert (raised.value.reason, raised.value.detail) == ("LEVEL_REFUSED", detail)


def released_binary(commit):
    binary = ROOT.parent.parent / f"bin/taskraft-{commit}"
    subprocess.run([ROOT.parent.parent / "scripts/released.sh", binary, commit], check=True)
    if not binary.exists():
        pytest.skip("this clone lacks the release")
    return str(binary)


def test_real_masters_of_level_6():
    upgraded = released_binary("7b74943")
    with Master(released_binary("5ea68c9")) as master:
        client, detail = master.client, TOO_OLD.format("5ea68c9")
        assert_refused(lambda: client.submit_sync(nothing.call()), detail)
        assert_refused(taskraft.Worker(nothing, client=client).run, detail)
        status = client.masters.get("/v1/cluster/status", checks_version=False)
        assert not status.get("tasks") and not status.get("sessions")

        master.stop()
        master._program = upgraded
        master.start()
        assert_refused(taskraft.Worker(nothing, client=client).run, NOT_FINALIZED)
        assert client.finalize_sync(7) == 7
        task = client.submit_sync(nothing.call())
        taskraft.Worker(nothing, client=client, exit_when_done=True).run()
        assert task.record_sync().state == "SUCCEEDED"


@pytest.mark.parametrize(
    "call",
    [
        lambda client: client.submit_sync(nothing.call()),
        lambda client: client.task(1).signal_sync("go"),
        lambda client: asyncio.run(client.task(1).result()),  # on a WebSocket
    ],
)
def test_a_call_is_not_sent_or_retried(call):
    with Mock(lambda _: (200, {"id": "1"})) as server:
        server.status = OLD_STATUS
        assert_refused(lambda: call(client_of(server)), TOO_OLD.format("v6"))
        assert (server.checks, server.requests) == (1, [])


def test_submits_that_share_a_request_share_the_rejection():
    async def submit_all(client):
        return await asyncio.gather(*(client.submit(nothing.call()) for _ in range(20)), return_exceptions=True)

    with Mock(lambda _: (200, {})) as server:
        server.status = OLD_STATUS
        assert {error.reason for error in asyncio.run(submit_all(client_of(server)))} == {"LEVEL_REFUSED"}
        assert (server.checks, server.requests) == (1, [])


def test_a_worker_stops_and_says_so_once(caplog):
    with Mock(lambda _: (200, {})) as server:
        server.status = OLD_STATUS
        assert_refused(taskraft.Worker(nothing, client=client_of(server)).run, TOO_OLD.format("v6"))
        assert not server.requests and "too old" not in caplog.text  # run raises the error instead


def test_a_client_works_after_the_upgrade():
    with Mock(lambda _: (200, {"id": "1"})) as server:
        client, recent = client_of(server), server.status
        server.status = OLD_STATUS
        assert_refused(lambda: client.submit_sync(nothing.call()), TOO_OLD.format("v6"))
        server.status = recent
        assert [client.submit_sync(nothing.call()).id for _ in range(3)] == [1, 1, 1]
        assert server.checks == 2


def test_threads_and_coroutines_share_one_check(monkeypatch):
    waiting, pause = set(), version_check.pause

    async def noted_pause(seconds):
        waiting.add(threading.get_ident())
        await pause(seconds)

    async def read_twice(client):
        return await asyncio.gather(client.masters.read("/v1/a"), client.masters.read("/v1/b"))

    monkeypatch.setattr(version_check, "pause", noted_pause)
    monkeypatch.setattr(version_check, "SHARE_TIMEOUT", 60.0)
    with Mock(lambda _: (200, {})) as server, ThreadPoolExecutor(4) as threads:
        client = client_of(server)
        server.answers_checks.clear()
        calls = [threads.submit(client.masters.get, "/v1/a") for _ in range(3)] + [threads.submit(asyncio.run, read_twice(client))]
        until(lambda: len(waiting) >= 3, "the other calls wait for the first")
        server.answers_checks.set()
        assert [call.result() for call in calls] == [{}, {}, {}, [{}, {}]]
        assert (server.checks, len(server.requests)) == (1, 5)


def test_a_blocking_call_does_not_wait_for_the_loop_that_it_blocks(monkeypatch):
    async def main(client):
        first = asyncio.create_task(client.masters.read("/v1/a"))
        await asyncio.sleep(0)  # it begins the check
        return client.masters.get("/v1/b"), await first

    monkeypatch.setattr(version_check, "SHARE_TIMEOUT", 0.01)
    with Mock(lambda _: (200, {})) as server:
        assert asyncio.run(main(client_of(server))) == ({}, {})


def test_an_unanswered_check_leaves_no_doubt_about_the_call():
    with Mock(lambda _: (200, {"id": "1"})) as server:
        server.answers_checks.clear()
        with pytest.raises(taskraft.CallTimeout) as raised:
            client_of(server).submit_sync(nothing.call(), timeout=0.2)
        assert not raised.value.maybe and not server.requests


@pytest.mark.parametrize("polls", [False, True])
def test_a_worker_stops_in_a_cluster_that_was_not_finalized(_taskraft_process, monkeypatch, polls):
    monkeypatch.setattr(Identity, "read", lambda *_: {"feature_level": 6, "serving": True})
    with NoUpgrade(_taskraft_process.http) as proxy:
        worker = taskraft.Worker(nothing, client=client_of(proxy) if polls else _taskraft_process.client)
        assert_refused(worker.run, NOT_FINALIZED)
    assert worker.id not in [one.id for one in _taskraft_process.client.workers_sync()]


def test_only_the_leader_can_stop_a_worker(_taskraft_process, monkeypatch):
    """A follower that replays its log shows the levels of the past."""
    status = {"feature_level": 6}
    monkeypatch.setattr(Identity, "read", lambda *_: status)
    monkeypatch.setattr(workflow_requests, "RECHECK", 0.0)

    def run_a_task():
        _taskraft_process.client.submit_sync(nothing.call()).result_sync(60)
        status["serving"] = True

    with ThreadPoolExecutor(1) as thread:
        task_has_run = thread.submit(run_a_task)
        assert_refused(taskraft.Worker(nothing, client=_taskraft_process.client).run, NOT_FINALIZED)
        task_has_run.result()
