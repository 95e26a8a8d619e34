"""Queues in several clusters."""

import json
from pathlib import Path

import jobs
import pytest
from places import PAIR, ROOT
from workers import TERM, Workers

import taskraft
from taskraft._client.client import use
from taskraft._client.clusters import Clusters
from taskraft.testing import Master

CASES = json.loads((ROOT.parent / "testdata/clustermap.json").read_text())


def test_cases_of_all_sdks(tmp_path: Path) -> None:
    file = tmp_path / "clusters.json"
    file.write_text(json.dumps(CASES["map"]))
    found = Clusters.read(str(file))
    assert found.settings["main"] == taskraft.Settings(
        ("127.0.0.1:7402",), token_file=str(tmp_path / "main.token")
    )
    assert {queue: found.places(queue) for queue in CASES["places"]} == CASES["places"]
    missing = '{"clusters": {"a": {"masters": ["a:1"]}}, "queues": {"*": "a"}}'
    wrong = [("clusters:", "is no JSON: "), (missing, "clusters.a.http: missing"), *CASES["errors"]]
    for text, why in wrong:
        file.write_text(text)
        with pytest.raises(ValueError) as refused:
            Clusters.read(str(file))
        assert str(refused.value).startswith(f"{file}: {why}")


def test_environment() -> None:
    read = taskraft.Settings.from_environment
    assert read({"TASKRAFT_CLUSTERS": "c.json"}) == taskraft.Settings(clusters="c.json")
    for name in ("TASKRAFT_HTTP", "TASKRAFT_TOKEN_FILE"):
        with pytest.raises(ValueError, match=f"{name} and TASKRAFT_CLUSTERS are set"):
            read({"TASKRAFT_CLUSTERS": "c.json", name: "a"})


@pytest.mark.conformance
def test_21_a_queue_moves(tmp_path: Path) -> None:
    """Each task stays where it was submitted, and one worker serves both clusters."""

    def place(*sdk: str) -> taskraft.Client:
        """Says where the queue is, and returns a client that knows it."""
        clusters = {"old": {"http": [old.http]}, "new": {"http": [new.http]}}
        queues = {"sdk": list(sdk), "*": "old"}
        file.write_text(json.dumps({"clusters": clusters, "queues": queues}))
        return taskraft.Client(taskraft.Settings(clusters=str(file)))

    file, gate = tmp_path / "clusters.json", tmp_path / "gate"
    with Master(port=PAIR) as old, Master(port=PAIR + 3) as new:
        before = place("old", "new")
        submitted = before.submit_many_sync([jobs.square.call(n) for n in range(40)])
        with Workers([], tmp_path, clusters=str(file)) as workers:
            worker = workers.start("--slots", "3")
            after = place("new", "old")
            submitted += after.submit_many_sync([jobs.square.call(n) for n in range(40, 80)])
            assert [t.cluster for t in submitted] == ["old"] * 40 + ["new"] * 40
            assert [t.result_sync(timeout=60) for t in submitted] == [n * n for n in range(80)]
            running = most = 0
            for word, *_ in workers.lines():
                running += 1 if word == "begun" else -1
                most = max(most, running)
            assert most <= 3 and len(workers.journal("done")) == 80

            held = [c.submit_sync(jobs.hold.call(str(gate))) for c in (before, after)]
            workers.wait("begun", 82)
            assert held[0].cancel_sync("not needed")
            with pytest.raises(taskraft.TaskCancelled):
                held[0].result_sync(timeout=30)
            gate.touch()
            assert held[1].result_sync(timeout=30) == str(gate)
            worker.send_signal(TERM)
            assert worker.wait(timeout=30) == 0

        other = taskraft.call("other", queue="other")
        before_it = taskraft.call("other", queue="other", after=[held[1]])
        for act, why in (
            (lambda: after.batch_sync([other, jobs.square.call(1)]), "call 1, queue sdk"),
            (lambda: after.submit_sync(before_it), "in cluster new, and what waits for it in old"),
            (lambda: after.cluster("new").submit_sync(other), "this client is for new"),
            (lambda: after.signal_sync(1, "s"), "there are several clusters"),
            (lambda: after.cluster("none"), "there is no cluster 'none'"),
        ):
            with pytest.raises(ValueError, match=why):
                act()


@pytest.mark.conformance
def test_a_child_stays_in_its_cluster(tmp_path: Path) -> None:
    """A handler that calls a task of another cluster ends for good, and says why."""
    file = tmp_path / "clusters.json"
    with Master(port=PAIR) as one, Master(port=PAIR + 3) as other:
        clusters = {"one": {"http": [one.http]}, "other": {"http": [other.http]}}
        queues = {"sdk": "other", "*": "one"}
        file.write_text(json.dumps({"clusters": clusters, "queues": queues}))
        client = taskraft.Client(taskraft.Settings(clusters=str(file)))
        before = use(client)

        @taskraft.task(kind="parent")
        async def parent() -> int:
            return await jobs.square.step("square", 2)

        worker = taskraft.Worker(parent, jobs.square, client=client, slots=2)
        worker.start()
        try:
            with pytest.raises(taskraft.TaskDead, match="queue sdk is in cluster other"):
                parent.submit_sync().result_sync(timeout=30)
            assert jobs.square.run_sync(3) == 9
        finally:
            worker.stop()
            use(before)
