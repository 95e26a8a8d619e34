"""Large payloads, results and step results, on every path into and out of a real master."""

import asyncio
import os
import subprocess

import pytest

import taskraft
import taskraft.sealed
from large import KIB, MIB, collect, digest, effect, effects, produce, shout, text, working
from taskraft import testing
from taskraft._client.task import registry
from workers import until

LARGE = text(64 * KIB + 1)


@pytest.fixture(scope="module")
def client():
    with testing.Master(flags=["--raft-timing", "lan"]) as master:
        yield master.client


@pytest.mark.parametrize("size", [64 * KIB, 64 * KIB + 1, 16 * MIB])
def test_payload_and_result(client, size):
    with working(client):
        task = shout.submit_sync(text(size))
        assert digest(task.result_sync(60)) == digest(text(size).upper())
    record = task.record_sync()
    assert (len(record.spec.payload), len(record.result)) == (size, size)
    assert bool(record.spec.payload_blob) == bool(record.result_blob) == (size > 64 * KIB)


def test_every_way_to_submit_and_read(client):
    values = [LARGE, "small", text(200 * KIB, "b"), LARGE]
    calls, want = [shout.using(labels={"way": "all"}).call(value) for value in values], [value.upper() for value in values]

    async def concurrently():
        return await asyncio.gather(*map(shout.run, values))

    with working(client):
        assert digest(asyncio.run(concurrently())) == digest(want)
        assert digest([task.result_sync(60) for task in client.submit_many_sync(calls)]) == digest(want)
        for ends in (client.batch_sync(calls).results_sync(timeout=60), client.run_all_sync(calls, timeout=60)):
            assert digest([end.get() for end in sorted(ends, key=lambda end: end.place)]) == digest(want)
        task = shout.using(unique_key="large").signal_with_start_sync("go", None, text(99_000))
        assert len(list(task.follow_sync(timeout=60))[-1].task.result) == 99_000
        assert [target.value == LARGE for target in client.broadcast_sync(produce.call(64 * KIB + 1)).answers_sync(timeout=60)] == [True]
        task = shout.using(delay=3600).submit_sync("small")
        task.cancel_sync()
        task.retry_sync(payload=shout.call(text(98_000)), keep_start=False)
        assert digest(task.result_sync(60)) == digest(text(98_000).upper())
    assert [t.spec.payload.upper() == t.result != b"" for t in client.tasks_sync(labels={"way": "all"}, full=True)] == [True] * 12


def test_rejections_and_duplicates_cost_no_upload(client):
    first = client.submit_sync(taskraft.call("idle", unique_key="once"))
    used, value = client.status_sync().blobs.used, text(5 * MIB)
    assert client.submit_sync(taskraft.call("idle", value, unique_key="once")).id == first.id
    with pytest.raises(taskraft.Refused, match="priority"):
        client.submit_sync(taskraft.call("idle", value, priority=999))
    with pytest.raises(taskraft.Refused, match="got 16777217 bytes, want at most 16777216"):
        client.submit_many_sync([shout.call(value), shout.call(text(16 * MIB + 1))])
    assert client.status_sync().blobs.used <= used


@pytest.mark.parametrize("size", [64 * KIB + 1, MIB, 5 * MIB])
def test_payloads_that_cannot_be_blobs(client, size):
    call = shout.call(text(size))
    for send in (
        lambda: client.schedule_sync("large", "@daily", call),
        lambda: client.broadcast_sync(call),
        lambda: client.submit_sync(taskraft.call("idle", on_success=[call])),
        lambda: client.batch_sync([taskraft.call("idle")], follow_up=[call]),
        lambda: client.submit_sync(taskraft.call("idle")).signal_sync("go", text(size)),
    ):
        with pytest.raises(taskraft.Refused, match=r"at most 65536|(larger|longer) than \d"):
            send()


def test_a_removed_value_does_not_look_empty(client, monkeypatch):
    client.update_queue_sync("brief", retain_count=0, archive="all")
    with working(client, queues={"brief": 1}):
        task = shout.using(queue="brief").submit_sync(text(97_000))
        until(lambda: task.record_sync().archived, "the task is archived")
    assert len(task.record_sync().spec.payload) == 97_000

    async def removed_for_room(*_):
        raise taskraft.Refused(404, {"reason": "BLOB_GONE"})

    monkeypatch.setattr("taskraft._transport.blobs.download", removed_for_room)
    record = task.record_sync()
    assert "SUCCEEDED" in repr(record)
    with pytest.raises(LookupError, match="retention"):
        _ = record.spec.payload


@taskraft.task(queue="large")
async def large_inputs() -> list[bool]:
    return [one.payload().upper() == one.result() async for one in taskraft.inputs()]


@taskraft.task(queue="large", process=True)
def large_in_process(value: str, again: bool = True) -> str:
    value = taskraft.step_sync("grow", lambda: value + "".join(one.result() for one in taskraft.inputs_sync()))
    value = shout.step_sync("child", value)
    return taskraft.restart_sync(value, again=False) if again else value


def test_inputs_children_and_a_restart_in_a_pool(client):
    with working(client, large_inputs, large_in_process):
        first = shout.submit_sync(LARGE)
        later = large_inputs.using(after=[first]).submit_sync()
        assert later.result_sync(60) == [True]
        assert digest(large_in_process.using(after=[first]).submit_sync(LARGE).result_sync(60)) == digest(3 * LARGE.upper())
    waiting = client.submit_sync(taskraft.call("idle", after=[first]))
    assert [(len(one.payload), len(one.result)) for one in waiting.inputs_sync()] == [(64 * KIB + 1,) * 2]


@pytest.mark.parametrize("parallel", [False, True])
def test_a_long_history(client, parallel):
    with working(client):
        task = collect.submit_sync(42, 50_000, parallel)
        assert task.result_sync(60) and sorted(effects) == list(range(42))


def test_the_limit_of_a_workflow(client):
    with working(client), pytest.raises(taskraft.TaskDead, match="'4' was not started.*64 MiB"):
        collect.submit_sync(5, 16 * MIB).result_sync(120)
    assert effects == [0, 1, 2, 3]


@taskraft.task(queue="large")
async def large_then_small() -> None:
    async def make(size: int) -> str:
        return text(size)

    await asyncio.gather(taskraft.step("large", make, 4 * MIB), taskraft.step("small", make, 10))
    await shout.step("too large", text(16 * MIB + 1))


def test_steps_keep_their_order_and_children_their_limit(client):
    with working(client, large_then_small), pytest.raises(taskraft.TaskDead, match="at most 16777216") as dead:
        large_then_small.submit_sync().result_sync(60)
    assert [(step.name, len(step.result)) for step in client.task(dead.value.id).record_sync().steps] == [("large", 4 * MIB), ("small", 10)]


@pytest.mark.parametrize(("size", "max_kept"), [(64 * KIB, 0), (64 * KIB, 10), (16 * MIB, 10)])
def test_sealed_workflow(client, tmp_path, size, max_kept):
    subprocess.run([os.environ["TASKRAFT_BINARY"], "key", "sealing", tmp_path / "keys"], check=True, capture_output=True)
    runs, stored = [], []

    @taskraft.task(queue="large", keys=taskraft.sealed.keys(str(tmp_path / "keys")))
    async def large_secret(value: str, /) -> str:
        runs.append(asyncio.create_task(asyncio.Event().wait()) if max_kept else None)  # a busy handler is kept
        assert digest(await taskraft.step("make", effect, size, "s")) == digest(text(size, "s"))
        for count in (1, 4):  # in a report, and ahead of it
            values = [text(90_000, i) for i in range(count)]
            assert await taskraft.fan_out(str(count), map(shout.call, values)) == [one.upper() for one in values]
        stored.append((await client.task(taskraft.attempt().task).record()).steps[0].result)  # success removes it
        return value.upper()

    with working(client, registry.pop("large_secret"), max_kept=max_kept):
        task = large_secret.submit_sync(text(size))
        assert digest(task.result_sync(120)) == digest(text(size).upper())
    assert effects == ["s"] and (len(runs) == 1) == bool(max_kept)
    record = task.record_sync()
    assert [len(data) > size and b"xxxxxxxx" not in data.lower() for data in (record.spec.payload, record.result, *stored)] == [True] * 3


@taskraft.task(queue="large")
async def large_fan_out() -> bool:
    values = [text(90_000, i) for i in range(6)]
    return await taskraft.fan_out("all", map(shout.using(queue="narrow").call, values)) == [value.upper() for value in values]


def test_children_that_wait_for_room(client):
    client.update_queue_sync("narrow", max_bytes=200_000)
    with working(client, large_fan_out, queues={"large": 1, "narrow": 1}):
        assert large_fan_out.submit_sync().result_sync(60)


def test_raised_limits_keep_values_inline():
    with testing.Master(flags=["--raft-timing", "lan", "--max-payload", "1MiB", "--max-result", "1MiB"]) as master, working(master.client):
        for size in (MIB, MIB + 1):
            task = shout.submit_sync(text(size))
            assert len(task.result_sync(60)) == size - 2
            assert bool(task.record_sync().spec.payload_blob) == bool(task.record_sync().result_blob) == (size > MIB)


def test_inline_mode_has_the_same_limits():
    with testing.inline():
        assert digest(shout.run_sync(text(2 * MIB))) == digest(text(2 * MIB).upper())
        assert collect.run_sync(50, 50_000)
        with pytest.raises(taskraft.Refused, match="at most 16777216"):
            shout.submit_sync(text(16 * MIB + 1))
        with pytest.raises(taskraft.TaskDead, match="at most 16777216"):
            produce.submit_sync(16 * MIB + 1)
        with pytest.raises(taskraft.Refused, match="at most 65536"):
            shout.using(on_success=[shout.call(LARGE)]).submit_sync("a")
