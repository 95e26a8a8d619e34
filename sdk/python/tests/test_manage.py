"""Inspecting and managing tasks, queues, schedules, workers and the cluster."""

import asyncio
import dataclasses
import datetime
import inspect
import json
import pickle
import signal
import threading

import pytest

import taskraft
from places import NOBODY
from taskraft._admin.queues import QueueOptions
from taskraft.records import QueueSettings, TaskRecord

SECOND = datetime.timedelta(seconds=1)
broken = threading.Event()
go_on = threading.Event()


@taskraft.task(queue="manage", max_attempts=1)
def day(n: int) -> datetime.date:
    if broken.is_set():
        raise OSError(f"disk {n} is full")
    return datetime.date(2030, 1, n)


@taskraft.task(queue="manage")
def narrate() -> None:
    taskraft.attempt().progress_of(1, 2)
    taskraft.attempt().write("first\n")
    go_on.wait(60)
    taskraft.attempt().write("second\n")


@pytest.fixture
def client(taskraft_master):
    return taskraft_master.client


def test_every_method_has_a_twin_and_a_timeout():
    for kind in (taskraft.Client, taskraft.Submitted, taskraft.Batch, taskraft.Broadcast):
        for name, method in inspect.getmembers(kind, inspect.isfunction):
            yields = "AsyncIterator" in str(inspect.signature(method).return_annotation)
            if (inspect.iscoroutinefunction(method) or yields) and name[0] != "_":
                twin = getattr(kind, name.removesuffix("_sync") + "_sync")
                assert "timeout" in inspect.signature(twin).parameters, name


def test_records_are_typed_and_still_dicts(client):
    id = day.using(labels={"a": "b"}, timeout=90).submit_sync(2).id
    assert client.task(str(id)).result_sync() == "2030-01-02"
    assert client.task(id, day).result_sync(timeout=0) == datetime.date(2030, 1, 2)
    record = client.task(id).record_sync()
    assert (record.id, record["id"], record.state, record.failures) == (id, str(id), "SUCCEEDED", 0)
    assert (record.spec.labels, record.spec.timeout) == ({"a": "b"}, 90 * SECOND)
    assert (record.result, record.attempt, record.ended[0].cause) == (b'"2030-01-02"', None, "completed")
    assert record.submit_time <= record.finish_time and record.finish_time.utcoffset() == 0 * SECOND
    assert json.loads(json.dumps(record)) == pickle.loads(pickle.dumps(record)) == record
    assert repr(TaskRecord(id="7", state="NEWER", newer=1)) == "TaskRecord(id=7, state='NEWER')"


def test_listing_and_bulk_cancellation(client):
    began = datetime.datetime.now() - 3600 * SECOND
    odd = 'a b" kind=x'
    calls = [taskraft.call("idle", queue="listed", labels={"who": odd if n % 2 else "c"}) for n in range(450)]
    ids = [t.id for t in client.submit_many_sync(calls)]
    assert [t.id for t in client.tasks_sync(queue="listed", state=["READY", "DEAD"], since=began)] == ids[::-1]
    assert not list(client.tasks_sync("queue=listed", until=began))
    page, token = client.tasks_page_sync(queue="listed", size=2)
    assert client.tasks_page_sync(queue="listed", size=1, token=token)[0][0].id == page[1].id - 1
    assert client.cancel_all_sync(labels={"who": odd}, dry_run=True).matched == 225
    sweep = client.cancel_all_sync(labels={"who": odd}, reason="enough")
    assert client.wait_sweep_sync(sweep.id).cancelled == 225
    assert client.purge_queue_sync("listed", dry_run=True).matched == 225
    client.wait_sweep_sync(client.purge_queue_sync("listed").id)
    assert client.delete_queue_sync("listed", records=True) == 450
    for wrong in ({"kind": None}, {"kind": ""}, {"labels": {}}, {"state": []}, {"knd": "x"}):
        with pytest.raises((TypeError, ValueError)):
            client.cancel_all_sync(queue="listed", **wrong)


def test_dead_letters(client):
    async def main():
        broken.set()
        tasks = await client.submit_many([day.call(n) for n in (1, 2, 3)])
        assert {(await t.wait()).state for t in tasks} == {"DEAD"}
        broken.clear()
        (group,) = [g async for g in client.dead_groups(queue="manage", kind="day")]
        assert (group.count, group.error.startswith("OSError in ")) == (3, True)
        assert [t.id async for t in client.dead(group=group.id)] == [t.id for t in tasks[::-1]]
        assert [t async for t in client.dead(queue="manage", kind="other")] == []
        assert (await tasks[0].retry()).generation > (await tasks[1].record()).generation
        await tasks[1].delete()
        assert await client.retry_dead(queue="manage", dry_run=True) == 1
        assert await client.retry_dead(group=group.id) == 1
        assert [(await t.result()).day for t in tasks[::2]] == [1, 3]
        later = await day.using(delay=600).submit(4)
        assert await later.kill("by hand") and not await tasks[0].kill()
        await later.delete()

    asyncio.run(main())


@pytest.mark.parametrize("empty", ["", None])
def test_an_empty_filter_is_an_error(client, empty):
    for name in ("queue", "kind", "group"):
        for method in (client.retry_dead_sync, client.dead_sync):
            with pytest.raises(ValueError, match=f"filter {name} is"):
                list(method(**{name: empty}))
    with pytest.raises(ValueError, match="filter queue is"):
        list(client.dead_groups_sync(queue=empty))
    for method in (client.cancel_all_sync, client.update_all_sync, client.retry_all_sync):
        for expression in (empty, " "):
            with pytest.raises(ValueError, match="filter expression is"):
                method(expression, queue="manage", dry_run=True)
        for wrong in ({"state": [empty]}, {"state": iter(())}, {"labels": {"tenant": None}}):
            with pytest.raises(ValueError, match="filter (state|labels) is"):
                method(queue="manage", dry_run=True, **wrong)
    assert client.retry_dead_sync(dry_run=True) == len(list(client.dead_sync()))


def test_queues(client):
    rate = taskraft.Rate(100, period=60, burst=5)
    queue = client.update_queue_sync("tuned", max_running=2, rate=rate, task_timeout=9, backoff=(1, 2))
    settings = queue.settings
    assert (settings.max_running, settings.rate.period, settings.timeout) == (2, 60 * SECOND, 9 * SECOND)
    settings = client.update_queue_sync("tuned", max_running=None, rate=None).settings
    assert (settings.max_running, settings.rate, settings.backoff.max) == (None, None, 2 * SECOND)
    assert client.update_queue_sync("tuned", idempotency_window=90).settings.idempotency_window == 90 * SECOND
    assert client.update_queue_sync("tuned", stop_grace="2m").settings.stop_grace == 120 * SECOND
    assert client.pause_queue_sync("tuned").paused and client.queue_sync("tuned").paused
    assert not client.resume_queue_sync("tuned").paused
    assert "tuned" in [q.name for q in client.queues_sync()]
    with pytest.raises(TypeError, match="task_timeout"):
        client.update_queue_sync("tuned", timeout=9)


def test_a_change_counts_the_dead_letters_that_it_deletes(client):
    client.submit_many_sync([taskraft.call("book", queue="shrunk")])[0].kill_sync()
    client.pause_queue_sync("shrunk")
    assert client.resume_queue_sync("shrunk", dry_run=True).paused
    for dry_run in True, False:
        assert client.update_queue_sync("shrunk", retain_dead_count=0, dry_run=dry_run).dead_letters_deleted == 1


def test_a_change_that_shortens_retention_is_logged(client, caplog):
    assert not client.update_queue_sync("forgetful", retain="90d").warnings
    assert not caplog.messages
    warnings = client.update_queue_sync("forgetful", retain="1h").warnings
    assert "for 1h instead of 90d" in warnings[0]
    assert caplog.messages == list(warnings)
    client.set_retention_sync(1, dry_run=True)
    assert "the lower limit" in caplog.messages[-1]


def test_a_retry_takes_the_options_of_its_call(client):
    task = day.using(queue="unserved", max_attempts=6).submit_sync(1)
    task.kill_sync()
    with pytest.raises(TypeError, match="got a dict, want a call"):
        task.retry_sync(payload={"n": 2})
    with pytest.raises(TypeError, match="cannot change the option 'labels'"):
        task.retry_sync(payload=day.using(labels={"a": "b"}).call(2))
    sealed = dataclasses.replace(day.call(2), content_type="application/vnd.taskraft.sealed")
    with pytest.raises(ValueError, match="encrypted for another queue"):
        task.retry_sync(payload=sealed)
    call = day.using(priority=7, timeout=9, delay=3600).call(2)
    record = task.retry_sync(payload=call, task_timeout=8, run_at=datetime.datetime(2020, 1, 1))
    assert (record.state, record.spec.priority, record.spec.timeout) == ("READY", 7, 8 * SECOND)
    assert (record.spec.queue, record.spec.max_attempts) == ("unserved", 6)  # not the definition's
    task.cancel_sync()


def test_a_time_must_be_a_datetime(client):
    with pytest.raises(TypeError, match="got the date .* want a datetime"):
        client.backfill_sync("yearly", datetime.date(2020, 1, 1), datetime.date(2021, 1, 1))
    with pytest.raises(TypeError, match="got the str .* want a datetime"):
        day.using(run_at="2030-01-01").submit_sync(1)
    with pytest.raises(ValueError, match="run_at: got 0001-01-01"):
        day.using(run_at=datetime.datetime.min).submit_sync(1)


def test_updates_and_retries_with_changes(client):
    task = day.using(delay=3600).submit_sync(32)
    assert task.update_sync(priority=5, task_timeout=60).spec.timeout == 60 * SECOND
    assert task.update_sync(delay=0).state == "READY"
    assert task.wait_sync().state == "DEAD"
    with pytest.raises(taskraft.Refused, match="a retry takes the same changes"):
        task.update_sync(priority=1)
    with pytest.raises(TypeError, match="task_timeout"):
        task.update_sync(timeout=60)
    with pytest.raises(ValueError, match="has the kind"):
        task.retry_sync(payload=narrate.call())
    assert task.retry_sync(payload=day.call(2), max_attempts=4).spec.max_attempts == 4
    assert task.result_sync() == datetime.date(2030, 1, 2)

    tasks = client.submit_many_sync([taskraft.call("idle", n, queue="from") for n in range(3)])
    assert client.update_all_sync(queue="from", to_queue="to", dry_run=True).matched == 3
    preview = client.preview_sync("update", queue="from", to_queue="to")
    assert (preview.count, [(group.queue, group.count) for group in preview.affected]) == (3, [("from", 3)])
    client.submit_sync(taskraft.call("idle", 3, queue="from"))
    assert client.wait_sweep_sync(client.update_all_sync(preview.filter, to_queue="to").id).changed == 3
    tasks[0].kill_sync()
    assert client.wait_sweep_sync(client.retry_all_sync(queue="to", priority=9).id).changed == 1
    assert (tasks[0].record_sync().spec.priority, client.queue_sync("to").ready) == (9, 3)


def test_ordered_queues(client):
    assert client.update_queue_sync("ledger", ordered=True).settings.ordered == "ORDERING_ON"
    client.update_queue_sync("ledger", ordered="strict")
    first, second = client.submit_many_sync([taskraft.call("book", queue="ledger", concurrency_key="7")] * 2)
    first.kill_sync()
    assert second.record_sync().waits_behind == first.id
    assert [(k.key, k.task, k.behind) for k in client.queue_sync("ledger").blocked_keys] == [("7", first.id, 1)]
    first.delete_sync()
    assert second.record_sync().waits_behind == 0


def test_every_queue_setting_can_be_changed():
    assert {name.removeprefix("task_") for name in QueueOptions.__annotations__} == set(QueueSettings.__annotations__)


def test_unique_keys_signals_and_inputs(client):
    first = day.submit_sync(1)
    task = day.using(unique_key="order 7", delay=600, after=[first]).submit_sync(2)
    assert client.find_sync("order 7").id == client.signal_by_key_sync("order 7", "go", 1, request_id="a").id == task.id
    taskraft.signal_sync(task.id, "go", 1, request_id="a")
    task.signal_sync("go", 2)
    assert [step.result for step in task.record_sync().steps] == [b"1", b"2"]
    first.wait_sync()
    assert [(one.id, one.result) for one in task.inputs_sync()] == [(first.id, b'"2030-01-01"')]
    task.cancel_sync()
    with pytest.raises(taskraft.Refused, match="STEP_NOT_FOUND"):
        task.retry_sync(from_step="nowhere")
    with pytest.raises(taskraft.Refused) as refused:
        client.find_sync("order 7")
    assert refused.value.status == 404


def test_schedules_batches_and_idempotency_keys(client):
    made = client.schedule_sync("yearly", "@yearly", day.call(1), misfire="all", max_misfires=3)
    assert (made.spec.task.kind, made.spec.max_misfires) == ("day", 3)
    assert len(client.get_schedule_sync("yearly", next=2).next_times) == 2
    assert client.pause_schedule_sync("yearly").paused
    assert not client.resume_schedule_sync("yearly").paused
    assert "yearly" in [s.name for s in client.schedules_sync()]

    made = client.schedule_sync("yearly", "@yearly", day.call(1), overlap="queue", jitter=60)
    assert made.spec.jitter == 60 * SECOND
    years = [datetime.datetime(y, 1, 1, tzinfo=datetime.UTC) for y in (2020, 2021, 2022)]
    assert list(client.backfill_sync("yearly", years[0], years[2])) == years[:2]
    client.trigger_sync("yearly", fire_time=years[2]).result_sync(timeout=30)
    after = client.get_schedule_sync("yearly")
    assert [run.fire_time for run in reversed(after.history)] == years
    assert after.last_run.state == "SUCCEEDED"
    client.unschedule_sync("yearly")

    batch = client.batch_sync([day.call(5)], "days", request_id="days")
    assert client.batch_sync([day.call(5)], "days", request_id="days").id == batch.id
    assert [e.value for e in client.get_batch_sync(batch.id).results_sync()] == ["2030-01-05"]
    assert next(client.batches_sync()).name == "days" and batch.record_sync().succeeded == 1

    now, call = client.forget_requests_sync(), day.using(request_id="once").call(1)
    (first,) = client.submit_many_sync([call], until=now + 600 * SECOND)
    client.forget_requests_sync("once")
    assert client.submit_sync(call).id != first.id
    with pytest.raises(taskraft.Refused, match="TOO_LATE"):
        client.submit_many_sync([day.call(1)], until=now - SECOND)


def test_events(client):
    task = day.submit_sync(1)
    task.result_sync()
    events = list(client.events_sync(task=task.id))
    assert [e.type for e in events] == ["created", "assigned", "completed"]
    assert list(client.events_sync(task=task.id, since=events[0].cursor, types=["completed", "dead"])) == events[2:]
    live = client.events_sync(since=events[2].cursor, follow=True, queue="manage", types=["created"])
    assert day.submit_sync(1).id == next(live).task
    with pytest.raises(TimeoutError):
        next(client.events_sync(since="now", follow=True, queue="quiet", timeout=0.2))


def test_follow_across_a_restart(client, taskraft_master):
    task, text, done = narrate.submit_sync(), b"", set()
    for update in task.follow_sync(timeout=120):
        text += b"".join(chunk.data for chunk in update.output)
        if update.progress:
            done.add(update.progress.done)
        # Progress travels apart from output, and is gone once the task has finished.
        if text and done and not go_on.is_set():
            (now,) = task.follow_sync(wait=False)
            assert (now.task.state, now.done) == ("RUNNING", False)
            taskraft_master.stop(signal.SIGKILL)
            taskraft_master.start()
            go_on.set()
    assert (text, done, update.task.state) == (b"first\nsecond\n", {1}, "SUCCEEDED")
    with pytest.raises(taskraft.Refused, match="TASK_NOT_FOUND"):
        list(client.task(10**12).follow_sync())


def test_workers_and_the_cluster(client, taskraft_master):
    worker = taskraft.Worker(day, id="managed", slots=3)
    worker.start()
    worker.wait_known()
    assert client.worker_sync("managed").slots == 3
    assert client.drain_worker_sync("managed").drained
    assert not client.drain_worker_sync("managed", undo=True).drained
    worker.stop()
    assert "managed" in [w.worker_id for w in client.workers_sync(gone=True)]
    client.remove_worker_sync("managed", force=True)
    client.add_push_worker_sync(address := f"127.0.0.1:{NOBODY}")
    client.remove_worker_sync(address)

    status = client.status_sync(taskraft_master.http)
    assert status.leader.name == "n1" == client.members_sync()[0].name
    assert client.digest_sync().index >= status.applied_index and client.state_hash_sync().hash
    assert client.finalize_sync(status.feature_level, dry_run=True) == status.feature_level
    for refused in (
        lambda: client.hold_upgrade_sync(),  # there is no upgrade
        lambda: client.set_lock_sync(True, dry_run=True),  # it has no cluster key
        lambda: client.remove_member_sync("n1"),
        lambda: client.transfer_leadership_sync("n9"),
        lambda: client.add_member_sync("n1", address),
    ):
        with pytest.raises(taskraft.Refused) as why:
            refused()
        assert why.value.reason != "MALFORMED_REQUEST" and why.value.status != 405


def test_filters_take_tasks_and_durations(taskraft_master):
    client, task = taskraft_master.client, day.using(delay=3600).submit_sync(1)
    assert [found.id for found in client.tasks_sync(kind=day, since=3600 * SECOND)] == [task.id]
    assert not list(client.tasks_sync(until=3600 * SECOND))
    for wrong in ({"since": "2030"}, {"kind": day.function}, {"queue": ["a"]}):
        with pytest.raises(TypeError, match="filter .*: got"):
            list(client.tasks_sync(**wrong))


def test_retention_counts_the_dead_letters_that_it_deletes(client):
    for task in client.submit_many_sync([day.call(32)] * 3):
        task.wait_sync()
    default = client.status_sync().retain_count
    assert client.set_retention_sync(1, dry_run=True) == taskraft.Retention(default, 2)
    assert len(list(client.dead_sync())) == 3
    assert client.set_retention_sync(1) == taskraft.Retention(1, 2)
    assert client.set_retention_sync(0).retain_count == default
