"""The cases of sdk/conformance.md, by their numbers."""

import asyncio
import json
import os
import shutil
import subprocess
import sys
from collections import Counter
from datetime import datetime
from pathlib import Path

import jobs
import pytest
from cluster import NAMES, Cluster
from invariants import invariant
from mocks import Lossy, NoUpgrade
from places import CLUSTER, ROOT
from workers import CONT, STOP, TERM, KILL, Workers, until

import taskraft
from taskraft._client.client import use

pytestmark = pytest.mark.conformance


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory):
    """Three masters that wait 3 s for a silent worker."""
    directory = Path(tmp_path_factory.mktemp("cluster"))
    with Cluster(CLUSTER, directory, "--session-ttl", "3s") as c:
        yield c


@pytest.fixture
def client(cluster: Cluster):
    """What tasks are submitted with."""
    client = cluster.client()
    before = use(client)
    yield client
    use(before)


@pytest.fixture(autouse=True)
def no_old_workers(client: taskraft.Client):
    """The leader may not know yet that the last test's workers were killed, and would assign to them."""
    for worker in client.workers_sync():
        client.drain_worker_sync(worker.worker_id)


@pytest.fixture(autouse=True)
def no_old_tasks(client: taskraft.Client):
    """The tasks that a failed test left would run on the workers of all later tests."""
    client.cancel_all_sync(queue="sdk")


@pytest.fixture
def workers(cluster: Cluster, tmp_path: Path):
    """Worker processes, none at first."""
    with Workers(cluster.http, tmp_path) as w:
        yield w


def test_01_kills(cluster: Cluster, client: taskraft.Client, workers: Workers) -> None:
    """300 tasks while the leader and a worker are killed: none lost, none made or done twice."""
    first, second = workers.start("--slots", "8"), workers.start("--slots", "8")
    submitted = client.submit_many_sync([jobs.square.call(n) for n in range(150)])
    workers.wait("done", 50)
    leader = cluster.leader()
    cluster.kill(leader)
    submitted += [jobs.square.submit_sync(n) for n in range(150, 200)]
    workers.wait("done", 100)
    first.send_signal(KILL)
    first.wait()
    workers.start("--slots", "8")
    cluster.start(leader)
    submitted += client.submit_many_sync([jobs.square.call(n) for n in range(200, 300)])
    with invariant("S5"):
        assert [t.result_sync(timeout=60) for t in submitted] == [n * n for n in range(300)], "every result is right"

    with invariant("S3"):
        assert len({t.id for t in submitted}) == 300, "a task for each submit"
    assert set(Counter(task for task, _, _ in workers.journal("done")).values()) <= {1, 2}
    seen = Counter(task for task, _, _ in workers.journal("begun"))
    held = {task for task, _, pid in workers.journal("begun") if pid == first.pid}
    with invariant("S7"):
        assert {task for task, times in seen.items() if times > 1} <= held, "only the killed worker's tasks run again"
    # Each master serves its own copy of the events, which may be a moment behind the results.
    completions = "/v1/events?types=completed&queue=sdk&page_size=1000"
    ends = []

    def read_all() -> bool:
        ends[:] = client.masters.get(completions).get("events", [])
        return len(ends) >= 300

    until(read_all, "300 completions among the events")
    with invariant("S4"):
        assert Counter(int(e["task"]) for e in ends) == Counter(t.id for t in submitted), "each task completes once"
    second.send_signal(TERM)
    assert second.wait(timeout=30) == 0


def test_02_lost_answers(client: taskraft.Client, cluster: Cluster, tmp_path: Path) -> None:
    """Whatever answer gets lost, each task is made once and runs once."""
    with Lossy(cluster.http[0]) as lossy, Workers([lossy.address], tmp_path) as workers:
        through = taskraft.Client(taskraft.Settings((lossy.address,)))
        workers.start("--slots", "4")
        one = through.submit_sync(jobs.square.call(2))
        batch = through.batch_sync([jobs.square.call(n) for n in range(10)])
        many = through.submit_many_sync([jobs.square.call(n) for n in range(10)])
        assert one.result_sync() == 4
        assert sum(e.get() for e in batch.results_sync()) == 285
        assert sum(t.result_sync() for t in many) == 285
        assert {"/v1/tasks", "/v1/batches", "batch", "poll", "report"} <= set(lossy.lost)
        ids = {one.id} | {t.id for t in batch.tasks + many}
        with invariant("S7"):
            assert Counter(t for t, _, _ in workers.journal("begun")) == Counter(ids), "each task runs once"
        with invariant("S3"):
            assert len(ids) == 21, "a task for each submit"


@pytest.mark.parametrize("task", [jobs.hold, jobs.hold_on_thread], ids=["async", "thread"])
def test_03_cancel(
    client: taskraft.Client, workers: Workers, tmp_path: Path, task: taskraft.Task
) -> None:
    """A running handler is told to end, and its task is CANCELLED."""
    workers.start()
    held = task.submit_sync(str(tmp_path / "never"))
    workers.wait("begun", 1)
    assert held.cancel_sync("not needed")
    with pytest.raises(taskraft.TaskCancelled, match="not needed"):
        held.result_sync(timeout=30)
    assert workers.wait("cancelled", 1)[0] == held.id


def test_04_timeout(client: taskraft.Client, workers: Workers, tmp_path: Path) -> None:
    """A handler is told to end when its time is over, and the task runs again."""
    workers.start()
    gate = tmp_path / "gate"
    held = jobs.hold.using(timeout=1, backoff=(0.1, 0.1)).submit_sync(str(gate))
    workers.wait("timed_out", 1)
    gate.touch()
    assert held.result_sync(timeout=30) == str(gate)
    assert held.record_sync()["ended"][0]["cause"] == "timed_out"


def test_05_drain(client: taskraft.Client, workers: Workers, tmp_path: Path) -> None:
    """At SIGTERM what ends in time counts, and the rest runs elsewhere, at no attempt's cost."""
    worker = workers.start("--slots", "2", "--drain-timeout", "2")
    gate, never = tmp_path / "gate", tmp_path / "never"
    ends = jobs.hold.submit_sync(str(gate))
    stays = jobs.hold.submit_sync(str(never))
    workers.wait("begun", 2)
    [id] = [w.worker_id for w in client.workers_sync() if w.pid == worker.pid]
    later = jobs.square.submit_sync(5)  # no worker takes it before the next one starts
    worker.send_signal(TERM)
    until(lambda: client.worker_sync(id).state == "WORKER_DRAINING", "the worker drains")
    gate.touch()
    assert ends.result_sync(timeout=30) == str(gate)
    assert worker.wait(timeout=30) == 0
    assert workers.journal("draining")[0][0] == stays.id
    record = stays.record_sync()
    assert (record["state"], record.get("failures", 0), record.get("crashes", 0)) == ("READY", 0, 0)
    assert later.record_sync()["state"] == "READY"
    never.touch()
    workers.start()
    assert (stays.result_sync(timeout=30), later.result_sync(timeout=30)) == (str(never), 25)


def test_05_drain_amid_a_backlog(client: taskraft.Client, workers: Workers, tmp_path: Path) -> None:
    """What was on its way to a worker that drains runs elsewhere while the worker still lives."""
    worker = workers.start("--slots", "8")
    gate = tmp_path / "gate"
    held = jobs.hold.submit_sync(str(gate))
    workers.wait("begun", 1)
    many = client.submit_many_sync([jobs.square.call(n) for n in range(300)])
    workers.wait("done", 40)
    worker.send_signal(TERM)
    workers.start("--slots", "8")
    assert [t.result_sync(timeout=15) for t in many] == [n * n for n in range(300)]
    assert worker.poll() is None
    gate.touch()
    assert held.result_sync(timeout=15) == str(gate)
    assert worker.wait(timeout=15) == 0
    assert len(workers.journal("begun")) == 301


@pytest.mark.skipif(sys.platform != "linux", reason="needs the threads' ids")
def test_sigterm_that_reaches_another_thread(workers: Workers) -> None:
    worker = workers.start()
    assert jobs.square.submit_sync(2).result_sync(timeout=30) == 4
    os.kill(int(os.listdir(f"/proc/{worker.pid}/task")[1]), TERM)  # the oldest thread after the main one
    assert worker.wait(timeout=30) == 0


@pytest.mark.parametrize(("how", "failures"), [("retry_after", 1), ("snooze", 0)])
def test_06_07_again(client: taskraft.Client, workers: Workers, how: str, failures: int) -> None:
    """The task runs again after the time that the handler gave; a snooze is no failure."""
    workers.start()
    task = jobs.second_time.submit_sync(how)
    assert task.result_sync(timeout=30) == 2
    record = task.record_sync()
    assert record.get("failures", 0) == failures
    assert record["ended"][0]["cause"] == {"retry_after": "failed", "snooze": "snoozed"}[how]


def test_08_permanent(client: taskraft.Client, workers: Workers) -> None:
    """A permanent failure is not tried again, and its submitter learns why."""
    workers.start()
    with pytest.raises(taskraft.TaskDead, match="never") as dead:
        jobs.second_time.submit_sync("permanent").result_sync(timeout=30)
    assert (dead.value.reason, dead.value.record["attempts"]) == ("permanent", 1)


@pytest.fixture(scope="module")
def peer(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The other side, in Go."""
    if shutil.which("go") is None:
        pytest.skip("there is no Go to build the other side with")
    peer = tmp_path_factory.mktemp("peer") / "gopeer"
    source = ROOT.parent / "testdata" / "gopeer"
    subprocess.run(["go", "build", "-o", str(peer), "."], cwd=source, check=True)
    return peer


def test_09_go(client: taskraft.Client, cluster: Cluster, workers: Workers, peer: Path) -> None:
    """Typed tasks of Go run here, and ours in Go."""
    workers.start()
    masters = ",".join(cluster.grpc)
    theirs = subprocess.run([peer, masters, "submit"], check=True, capture_output=True, timeout=60)
    assert json.loads(theirs.stdout) == {
        "sent": {"Bytes": 7, "Head": "/w=="},
        "greeting": "Hello, Ada",
    }
    with subprocess.Popen([peer, masters], stdin=subprocess.PIPE, stderr=subprocess.DEVNULL) as go:
        mail = {"to": "ada", "text": "hi", "copies": ["b"], "raw": b"\xff"}
        sent = client.submit_sync(taskraft.call("go-send", mail, queue="go"))
        greeting = client.submit_sync(taskraft.call("go-greet", "Ada", queue="go"))
        assert sent.result_sync(timeout=30) == {"Bytes": 7, "Head": "/w=="}
        assert greeting.result_sync(timeout=30) == "Hello, Ada"
        go.stdin.close()
        assert go.wait(timeout=60) == 0


def test_10_by_hand(client: taskraft.Client, workers: Workers) -> None:
    """A person's payload has no content type, and may lack what has a default."""
    workers.start()
    spec = {"queue": "sdk", "kind": "square", "text": '{"N": 7}'}
    task = taskraft.Submitted(
        client.masters, int(client.masters.change("POST", "/tasks", spec)["id"])
    )
    assert task.result_sync(timeout=30) == 49
    wrong = client.submit_sync(taskraft.call("square", {"n": "7"}, queue="sdk"))
    with pytest.raises(taskraft.TaskDead, match='got "7", want int') as dead:
        wrong.result_sync(timeout=30)
    assert dead.value.record["attempts"] == 1


def test_11_no_masters(
    cluster: Cluster, client: taskraft.Client, workers: Workers, tmp_path: Path
) -> None:
    """All masters die while a handler ends: its result waits for them."""
    workers.start()
    gate = tmp_path / "gate"
    held = jobs.hold.submit_sync(str(gate))
    workers.wait("begun", 1)
    for name in NAMES:
        cluster.kill(name)
    gate.touch()
    workers.wait("done", 1)
    for name in NAMES:
        cluster.start(name)
    assert held.result_sync(timeout=60) == str(gate)
    with invariant("S7"):
        assert len(workers.journal("begun")) == 1, "the task runs once"


def test_12_frozen_worker(client: taskraft.Client, workers: Workers, tmp_path: Path) -> None:
    """A worker that was silent for too long learns that its task runs elsewhere."""
    frozen = workers.start()
    gate = tmp_path / "gate"
    held = jobs.hold.submit_sync(str(gate))
    workers.wait("begun", 1)
    frozen.send_signal(STOP)
    workers.start()
    assert workers.wait("begun", 2)[0] == held.id
    frozen.send_signal(CONT)
    assert workers.wait("lost", 1)[2] == frozen.pid
    gate.touch()
    assert held.result_sync(timeout=30) == str(gate)
    assert len(workers.journal("done")) == 1


def test_12_a_frozen_worker_keeps_what_nobody_took(client: taskraft.Client, workers: Workers, tmp_path: Path) -> None:
    frozen = workers.start()
    gate = tmp_path / "gate"
    held = jobs.hold.submit_sync(str(gate))
    workers.wait("begun", 1)
    frozen.send_signal(STOP)
    until(lambda: held.record_sync().state != "RUNNING", "the session expires")
    frozen.send_signal(CONT)
    until(lambda: held.record_sync().state == "RUNNING", "the worker is back")
    gate.touch()
    assert held.result_sync(timeout=30) == str(gate)
    assert len(workers.journal("begun")) == 1


def test_12_a_poller_is_frozen_during_its_shutdown(client: taskraft.Client, cluster: Cluster, tmp_path: Path) -> None:
    with NoUpgrade(cluster.http[0]) as proxy, Workers([proxy.address], tmp_path) as workers:
        frozen = workers.start("--drain-timeout", "100")
        held = jobs.hold.submit_sync(str(tmp_path / "gate"))
        workers.wait("begun", 1)
        frozen.send_signal(TERM)
        until(lambda: "stopping" in workers.log(), "the shutdown begins")
        frozen.send_signal(STOP)
        until(lambda: held.record_sync().state != "RUNNING", "the session expires")
        held.cancel_sync()
        frozen.send_signal(CONT)
        workers.wait("lost", 1)


def test_12_a_handler_that_holds_the_gil_is_no_frozen_worker(
    client: taskraft.Client, workers: Workers
) -> None:
    """For twice the TTL no thread of the worker runs, and it keeps its session and its task."""
    workers.start()
    held = jobs.hold_the_gil.submit_sync(6)
    assert held.result_sync(timeout=60) == 1
    assert len(workers.journal("begun")) == 1


def test_stop_grace_covers_a_handler_that_holds_the_gil(client: taskraft.Client, workers: Workers) -> None:
    """The handler outlasts its timeout by twice the TTL, and its attempt still ends only when it returns."""
    client.update_queue_sync("sdk", stop_grace="5m")
    try:
        workers.start()
        held = jobs.hold_the_gil.using(timeout=1).submit_sync(9)
        attempt = held.wait_sync(timeout=120).ended[0]
        assert (attempt.end_time - attempt.start_time).total_seconds() >= 9
    finally:
        client.update_queue_sync("sdk", stop_grace=None)


def test_13_reasons(client: taskraft.Client) -> None:
    """Refusals carry the reason of the API, and what is wrong with which field."""
    with pytest.raises(taskraft.Refused) as refused:
        jobs.square.using(max_attempts=1000).submit_sync(1)
    assert refused.value.reason == "INVALID_FIELD" and "max_attempts" in refused.value.fields
    with pytest.raises(taskraft.Refused) as refused:
        taskraft.Submitted(client.masters, 10**9).record_sync()
    assert refused.value.reason == "TASK_NOT_FOUND"


def test_14_waiting_through_a_change_of_leader(
    cluster: Cluster, client: taskraft.Client, workers: Workers
) -> None:
    """Results come one by one, each once, while the leader is killed."""
    workers.start("--slots", "4")

    async def main() -> Counter[int]:
        batch = await client.batch([jobs.square.call(n) for n in range(100)])
        got: Counter[int] = Counter()
        async for ended in batch.results():
            got[ended.get()] += 1
            if len(got) == 30:
                leader = cluster.leader()
                cluster.kill(leader)
                cluster.start(leader)
        return got

    with invariant("S4"):
        assert asyncio.run(main()) == Counter(n * n for n in range(100)), "each result arrives once"


def test_15_handler_that_takes_its_worker_down(client: taskraft.Client, workers: Workers) -> None:
    """The very first handler kills the process: its task runs elsewhere after the TTL."""
    task = jobs.take_down.submit_sync()
    first = workers.start()
    assert first.wait(timeout=30) == -KILL
    workers.start()
    assert task.result_sync(timeout=30) == 2


def test_16_masters_are_away_for_long(
    cluster: Cluster, client: taskraft.Client, workers: Workers, tmp_path: Path
) -> None:
    """For longer than the TTL no master answers: handlers go on, but for those that self_fence."""
    client.masters.change("PATCH", "/v1/queues/fenced", {"self_fence": True})
    workers.start("--queue", "sdk", "--queue", "fenced", "--slots", "3")
    gate = tmp_path / "gate"
    goes_on = jobs.hold.submit_sync(str(gate))
    fenced = jobs.hold.using(queue="fenced").submit_sync(str(gate))
    timed = jobs.hold.using(timeout=6, backoff=(0.1, 0.1)).submit_sync(str(gate))  # twice the TTL
    workers.wait("begun", 3)
    for name in NAMES:
        cluster.kill(name)
    assert workers.wait("timed_out", 1)[0] == timed.id
    assert [task for task, _, _ in workers.journal("lost")] == [fenced.id]
    gate.touch()
    assert workers.wait("done", 1)[0] == goes_on.id
    for name in NAMES:
        cluster.start(name)
    for task, failures in ((goes_on, 0), (fenced, 0), (timed, 1)):
        assert task.result_sync(timeout=60) == str(gate)
        assert task.record_sync().get("failures", 0) == failures
    begun = Counter(task for task, _, _ in workers.journal("begun"))
    assert begun == {goes_on.id: 1, fenced.id: 2, timed.id: 2}


def test_17_lost_answers(cluster: Cluster, tmp_path: Path) -> None:
    """A step and a signal whose first answer gets lost count once."""
    with Lossy(cluster.http[0]) as lossy, Workers([lossy.address], tmp_path) as workers:
        through = taskraft.Client(taskraft.Settings((lossy.address,)))
        later = through.submit_sync(jobs.ask.using(delay=600).call())
        through.signal_sync(later.id, "answer", "yes")
        assert [step["name"] for step in later.record_sync()["steps"]] == ["answer"]
        assert later.cancel_sync()
        workers.start()
        receipts = through.submit_sync(jobs.journey.call(3)).result_sync(timeout=60)
        assert {"signal", "steps"} <= set(lossy.lost)
        assert [line[0].rpartition("-")[2] for line in workers.lines()] == receipts


def test_17_steps(cluster: Cluster, client: taskraft.Client, workers: Workers) -> None:
    """No recorded step is done again, though the leader and a worker are killed."""

    def booked() -> list[list[str]]:
        return [line for line in workers.lines() if line[0].startswith("booked-")]

    first = workers.start("--slots", "8")
    workers.start("--slots", "8")
    tasks = client.submit_many_sync([jobs.journey.call(9) for _ in range(40)])
    until(lambda: len(booked()) >= 60, "60 steps")
    leader = cluster.leader()
    cluster.kill(leader)
    until(lambda: len(booked()) >= 150, "150 steps")
    first.send_signal(KILL)
    first.wait()
    workers.start("--slots", "8")
    cluster.start(leader)
    results = {task.id: task.result_sync(timeout=60) for task in tasks}

    steps: dict[int, list[tuple[int, int, str]]] = {id: [] for id in results}
    for word, task, fence, _ in booked():
        _, place, receipt = word.split("-")
        steps[int(task)].append((int(fence), int(place), receipt))
    for id, receipts in results.items():
        done = sorted(steps[id], key=lambda step: step[:2])
        with invariant("S23"):
            assert [place for _, place, _ in done] == sorted(place for _, place, _ in done), "no recorded step runs again"
            assert len({step[:2] for step in done}) == len(done), "no step runs twice in one attempt"
            assert receipts == list({place: receipt for _, place, receipt in done}.values()), "each attempt gets the recorded value"


@pytest.mark.parametrize("kind", [jobs.ask, jobs.ask_on_thread], ids=["async", "thread"])
def test_18_waits(
    cluster: Cluster, client: taskraft.Client, workers: Workers, kind: taskraft.Task
) -> None:
    """A signal, a time and another task are waited for without a slot, whoever is killed."""
    early, late = kind.submit_sync(), kind.submit_sync()
    client.signal_sync(early.id, "answer", "yes")  # before any handler wants it
    worker = workers.start("--slots", "1")
    until(late.parked_for_sync, "wait for the signal")
    assert jobs.square.run_sync(3) == 9
    worker.send_signal(KILL)
    worker.wait()
    leader = cluster.leader()
    cluster.kill(leader)
    client.signal_sync(late.id, "answer", "no")
    workers.start("--slots", "1")
    cluster.start(leader)
    assert [t.result_sync(timeout=60) for t in (early, late)] == ["yes49", "no49"]
    for task in (early, late):
        record = task.record_sync()
        assert record.get("failures", 0) == 0
        steps = record["steps"]
        assert [step["name"] for step in steps] == ["answer", "think", "square"]
        signalled, slept = (datetime.fromisoformat(s["time"][:19]) for s in steps[:2])
        assert (slept - signalled).total_seconds() >= 1


def test_19_cancel_of_a_caller(client: taskraft.Client, workers: Workers, tmp_path: Path) -> None:
    """The task that a cancelled one waits for is cancelled, too."""
    workers.start("--slots", "1")
    caller = jobs.call_hold.submit_sync(str(tmp_path / "never"))
    called = workers.wait("begun", 1)[0]
    waits = caller.parked_for_sync()
    assert waits is not None and (waits.kind, waits.name, waits.task) == ("call", "hold", called)
    caller.cancel_sync()
    with pytest.raises(taskraft.TaskCancelled):
        taskraft.Submitted(client.masters, called).result_sync(timeout=30)
    assert workers.wait("cancelled", 1)[0] == called


def test_20_steps_of_go(
    client: taskraft.Client, cluster: Cluster, workers: Workers, peer: Path
) -> None:
    """One task runs here, in Go, and here again: each goes on where the other has stopped."""
    task = jobs.relay.submit_sync("Ada")
    worker = workers.start()
    until(task.parked_for_sync, "wait for the baton")
    worker.send_signal(TERM)
    assert worker.wait(timeout=60) == 0
    command = [peer, ",".join(cluster.grpc)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL) as go:
        client.signal_sync(task.id, "baton", "a stick")
        until(lambda: (w := task.parked_for_sync()) and w.name == "finish", "finish")
        workers.start()
        assert jobs.ask_go.run_sync("Ada") == "Hello, Ada"
        assert client.submit_sync(taskraft.call("go-ask", "Bob", queue="go")).result_sync() == (
            "Hello, Bob"
        )
        go.stdin.close()
        assert go.wait(timeout=60) == 0
    client.signal_sync(task.id, "finish")
    first, second, last = task.result_sync(timeout=60)
    assert first == jobs.Leg("Python", f"{last.Key}/first", b"\xff")
    by = "Go after Python with a stick"
    assert second == jobs.Leg(by, f"{last.Key}/second", b"\xff\0")
    assert (last.By, last.Raw) == ("a stick", b"Ada")
    assert len(workers.journal("ran")) == 1


def test_calls_go_to_the_leader(cluster: Cluster) -> None:
    """A follower would forward every one of them."""
    leader = cluster.http[NAMES.index(cluster.leader())]
    client = taskraft.Client(taskraft.Settings((*(a for a in cluster.http if a != leader), leader)))
    client.submit_sync(taskraft.call("idle", queue="nobody"))
    assert client.status_sync().role == "leader"
