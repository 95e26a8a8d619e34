"""Large values when the leader dies, the cluster is full, or bytes are damaged."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from cluster import Cluster
from invariants import invariant
from large import MIB, collect, digest, effects, produce, shout, text, working
from mocks import Mock, NoUpgrade
from places import CLUSTER
from workers import until

import taskraft
from taskraft.testing import Master


def test_transfers_survive_the_leader(tmp_path):
    with Cluster(CLUSTER, tmp_path) as cluster, working(client := cluster.client()), ThreadPoolExecutor(2) as threads:
        flow = collect.submit_sync(6, 8 * MIB)
        results = threads.map(lambda i: digest(shout.submit_sync(text(8 * MIB, i)).result_sync(120)), range(4))
        for step in (1, 4):
            leader = cluster.leader()
            until(lambda step=step: step in effects, "a step's upload begins", 120)
            cluster.kill(leader)
            cluster.start(leader)
        assert list(results) == [digest(text(8 * MIB, i).upper()) for i in range(4)]
        assert flow.result_sync(120) and effects == list(range(6))
        count = len(list(client.tasks_sync()))
        with invariant("S1"):
            assert count == 5


def test_a_full_queue_rejects_only_its_producers():
    with Master(flags=["--raft-timing", "lan"]) as master, working(client := master.client):
        assert client.set_blob_bytes_sync(32 * MIB) == 32 * MIB
        with pytest.raises(taskraft.Refused, match="together"):  # it uploads nothing, so the next call has all the room
            client.batch_sync([taskraft.call("idle", text(11 * MIB, i)) for i in range(3)])
        client.submit_many_sync([taskraft.call("idle", text(16 * MIB, i)) for i in range(2)])
        for size in (MIB, 5 * MIB):
            with pytest.raises(taskraft.Refused, match="BLOBS_FULL"):
                client.submit_many_sync([taskraft.call("idle", text(size))])
        assert shout.run_sync(text(MIB)) == text(MIB).upper()
        tasks = [collect.submit_sync(1, 9 * MIB), produce.submit_sync(9 * MIB), produce.submit_sync(10 * MIB)]
        assert all(task.result_sync(60) for task in tasks)
        with invariant("S51"):
            assert len(effects) == 3


class LowDisk(NoUpgrade):
    """Has no room for 4 s, and shows the worker a timeout of 3 s, as if the master had extended each attempt."""

    first_upload = 0.0

    def answer(self, request):
        if request[1].startswith("/v1/blobs?"):
            self.first_upload = self.first_upload or time.monotonic()
            if time.monotonic() < self.first_upload + 4:
                return 429, {"reason": "DISK_LOW"}
        status, said = self.forward(request)
        for assignment in said.get("assignments", ()):
            assignment["timeout"] = "3s"
        return status, said


def test_uploads_outwait_the_timeout():
    @taskraft.task(kind="large.step", queue="large", max_attempts=1)
    async def one_step() -> int:
        return len(await taskraft.step("large", text, 100_000))

    with Master(flags=["--raft-timing", "lan"]) as master, LowDisk(master.http) as proxy:
        with working(taskraft.Client(taskraft.Settings((proxy.address,))), one_step):
            tasks = [master.client.submit_sync(call) for call in (produce.call(100_000), one_step.call())]
            assert [digest(task.result_sync(60)) for task in tasks] == [digest(text(100_000)), digest(99_998)]
            assert len(effects) == 1 and proxy.first_upload


@pytest.mark.parametrize(("download", "error"), [((200, {}), "another digest"), ((404, {"reason": "BLOB_GONE"}), "retention")])
def test_a_damaged_or_removed_blob_is_no_result(download, error):
    record = {"id": "1", "state": "SUCCEEDED", "result_blob": "0" * 64 + "-2"}
    with Mock(lambda mock: download if "/blobs/" in mock.requests[-1][1] else (200, record)) as mock:
        with pytest.raises(taskraft.TaskraftError, match=error):
            taskraft.Client(taskraft.Settings((mock.address,))).task(1).result_sync(60)


def test_a_large_value_or_answer_that_is_gone_is_named() -> None:
    value = {"name": "map", "result_blob": "00-1", "index": 1}
    answer = {"name": "book", "result_blob": "00-1", "request_id": "r"}
    response = {"id": "7", "value": value, "answer": answer}
    with Mock(lambda mock: (404, {"reason": "BLOB_GONE"}) if "/blobs/" in mock.requests[-1][1] else (200, response)) as mock:
        task = taskraft.Client(taskraft.Settings((mock.address,))).task(7)
        with pytest.raises(taskraft.Refused, match="the value 'map' of task 7 is gone") as no_value:
            task.value_sync("map")
        with pytest.raises(taskraft.Refused, match="the request 'book' was carried out, but the answer of task 7 is gone") as no_answer:
            task.ask_sync("book")
        assert no_value.value.reason == no_answer.value.reason == "BLOB_GONE"


def test_a_restricted_result_is_not_none():
    with Mock(lambda mock: (200, {"id": "1", "state": "SUCCEEDED", "result_restricted": True})) as mock:
        task = taskraft.Client(taskraft.Settings((mock.address,))).task(1)
        assert task.wait_sync(60).result_restricted
        with pytest.raises(taskraft.Refused, match="role read"):
            task.result_sync(60)
