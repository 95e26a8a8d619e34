"""Periodic tasks that a decorator declares."""

import contextlib
import datetime
import queue
import sys
import threading
from decimal import Decimal

import pytest

import taskraft
from taskraft._client.task import registry
from workers import until

declared = sys.modules["taskraft._periodic"].declared


@pytest.fixture
def ticks():
    """Returns a task, and a queue of its arguments."""
    seen = queue.SimpleQueue()

    @taskraft.task(kind="Tick", queue="ticks")
    def tick(amount: Decimal = Decimal(0)) -> None:
        seen.put(amount)

    yield tick, seen
    del registry["Tick"]
    declared.clear()


def schedules():
    return {s.name: s for s in taskraft.client().schedules_sync()}


def run(task, done):
    worker = taskraft.Worker(task)
    worker.start()
    try:
        until(done, "the worker has applied its schedules")
    finally:
        worker.stop()


def test_workers_create_and_update_schedules(ticks, taskraft_master):
    tick, seen = ticks
    assert taskraft.periodic("@every 1s", kwargs={"amount": Decimal("1.10")})(tick) is tick
    taskraft.periodic("0 9 * * MON", name="weekly", time_zone="Europe/Berlin", overlap="skip")(tick)
    run(tick, lambda: len(schedules()) == 2)
    assert seen.get(timeout=30) == Decimal("1.10")
    assert (schedules()["weekly"].spec.time_zone, schedules()["weekly"].spec.overlap) == ("Europe/Berlin", "OVERLAP_SKIP")

    taskraft.client().pause_schedule_sync("weekly")
    declared.clear()
    taskraft.periodic("0 9 * * TUE", name="weekly")(tick)
    run(tick, lambda: schedules()["weekly"].spec.cron == "0 9 * * TUE")
    assert schedules()["weekly"].paused


def test_timedelta_is_an_interval(ticks, taskraft_master):
    tick = ticks[0]
    taskraft.periodic(datetime.timedelta(days=2))(tick)
    taskraft.apply_schedules_sync()
    taskraft.client().schedule_sync("edited", datetime.timedelta(minutes=90), tick.call())
    for name, seconds in (("tick", 172800), ("edited", 5400)):
        first, second = taskraft.client().get_schedule_sync(name, next=2).next_times
        assert (second - first).total_seconds() == seconds
    with pytest.raises(TypeError, match="cron: got int, .* or a timedelta"):
        taskraft.client().schedule_sync("edited", 30, tick.call())


def test_worker_starts_before_the_masters(ticks, taskraft_master):
    taskraft.periodic("@daily")(ticks[0])
    taskraft_master.stop()
    worker = taskraft.Worker(ticks[0])
    worker.start()
    try:
        taskraft_master.start()
        until(lambda: "tick" in schedules(), "the schedule exists")
    finally:
        worker.stop()


def test_invalid_declaration_fails_the_start(ticks, taskraft_master):
    tick = ticks[0]
    taskraft.periodic("61 * * * *")(tick)
    with pytest.raises(taskraft.TaskraftError, match="schedule tick .*61"):
        taskraft.Worker(tick).start()
    with pytest.raises(taskraft.Refused, match="61"):
        taskraft.apply_schedules_sync()
    declared.clear()
    taskraft.periodic("@daily", kwargs={"amount": object()})(tick)
    with pytest.raises(ValueError, match="schedule tick is invalid"):
        taskraft.Worker(tick).start()


def test_outage_delays_the_rejection(ticks, taskraft_master, monkeypatch):
    monkeypatch.setattr("taskraft._worker.schedules.START_TIME", 0.1)
    taskraft.periodic("61 * * * *")(ticks[0])
    taskraft_master.stop()
    restart = threading.Timer(0.5, taskraft_master.start)
    restart.start()
    with pytest.raises(taskraft.TaskraftError, match="schedule tick .*61"):
        taskraft.Worker(ticks[0]).run()
    restart.join()


def test_removed_declaration_stops_without_an_app(ticks, taskraft_master):
    tick = ticks[0]
    taskraft.periodic("@daily")(tick)
    run(tick, lambda: "tick" in schedules())
    assert (schedules()["tick"].app, schedules()["tick"].spec.overlap, schedules()["tick"].dormant_since) == ("*", "OVERLAP_LATEST", None)
    declared.clear()
    run(tick, lambda: schedules()["tick"].dormant_since)


def test_fixture_creates_no_schedule(ticks, request):
    taskraft.periodic("@every 1s")(ticks[0])
    request.getfixturevalue("taskraft_master")
    ticks[0].run_sync()
    assert not schedules()
    assert taskraft.apply_schedules_sync() == ["tick"] == list(schedules())


def test_mistakes_are_found_at_import(ticks):
    tick = ticks[0]
    with pytest.raises(TypeError, match="needs a cron expression"):
        taskraft.periodic(tick)
    with pytest.raises(TypeError, match="above @taskraft.task"):
        taskraft.periodic("@daily")(tick.function)
    with pytest.raises(TypeError, match="colour"):
        taskraft.periodic("@daily", kwargs={"colour": 1})(tick)
    with pytest.raises(ValueError, match="up to 128"):
        taskraft.periodic("@daily", name="every day")(tick)
    taskraft.periodic("@daily")(tick)
    with pytest.raises(ValueError, match="two schedules named 'tick'"):
        taskraft.periodic("@hourly")(tick)


def test_name_can_be_an_id_of_another_system(ticks, taskraft_master):
    taskraft.periodic("@daily", name="sub_1MowQVLkdIwHu7ix" + "X" * 100)(ticks[0])
    assert taskraft.apply_schedules_sync() == list(schedules())


def test_worker_leaves_the_schedule_of_another_queue_alone(ticks, taskraft_master):
    taskraft_master.client.schedule_sync("tick", "@daily", taskraft.call("Tick", queue="shop"))
    taskraft.periodic("@daily")(ticks[0])
    run(ticks[0], lambda: len(schedules()) == 2)
    taskraft.apply_schedules_sync()
    assert {name: one.spec.task.queue for name, one in schedules().items()} == {"tick": "shop", "ticks.tick": "ticks"}


def test_start_end_and_first_run(ticks, taskraft_master):
    tick, seen = ticks
    start = datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC)
    end = datetime.datetime(2100, 1, 1, tzinfo=datetime.UTC)
    taskraft.periodic("@yearly", start=start, end=end, run_at_create=True)(tick)
    run(tick, lambda: not seen.empty())
    taskraft.apply_schedules_sync()
    schedule = schedules()["tick"]
    assert (schedule.spec.start_time, schedule.spec.end_time, schedule.fired_total) == (start, end, 1)


@pytest.mark.parametrize("polls", [False, True])
def test_application_follows_its_code(ticks, taskraft_master, monkeypatch, polls):
    tick = ticks[0]
    monkeypatch.setattr("taskraft._worker.schedules.REDECLARE", 0.05)
    if polls:
        monkeypatch.setattr("taskraft._worker.poller.Poller._listen", lambda self: None)
        monkeypatch.setattr("taskraft._worker.poller.LONG_WAIT", 0.05)

    def deploy(**crons):
        declared.clear()
        for name, cron in crons.items():
            taskraft.periodic(cron, name=name)(tick)
        worker = taskraft.Worker(tick, app="shop")
        worker.start()
        stack.callback(worker.stop)
        assert worker.wait_known()  # only a session defends the worker's schedules
        until(lambda: crons.keys() <= schedules().keys(), "the worker has declared its schedules")
        return worker

    with contextlib.ExitStack() as stack:
        old = deploy(report="@daily", purge="@daily")
        deploy(report="@hourly", audit="@daily")
        assert schedules()["report"].spec.cron == "@daily" and not schedules()["purge"].dormant_since
        old.stop()
        until(lambda: schedules()["report"].spec.cron == "@hourly", "the new worker has repeated its declaration")
        assert schedules()["purge"].dormant_since


def test_deployment_applies_schedules_for_its_application(ticks, taskraft_master):
    taskraft.periodic("@daily")(ticks[0])
    taskraft.apply_schedules_sync(app="shop")
    assert schedules()["tick"].app == "shop"
    with pytest.raises(taskraft.Refused, match="another application"):
        taskraft.apply_schedules_sync(app="blog")
