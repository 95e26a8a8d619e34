"""A worker announces the limits of its kinds and queues, and never works without them."""

import argparse
import contextlib
import json
import time

import pytest
from mocks import Mock, NoUpgrade
from test_version_check import assert_refused, client_of, released_binary
from workers import until

import taskraft
from taskraft.__main__ import add_arguments, make_worker
from taskraft._client.limits import kind_limit
from taskraft._client.task import registry
from taskraft.testing import Master

UPGRADE = "needs feature level 8: upgrade the masters and run taskraft cluster finalize"


def occupy() -> list[float]:
    start = time.monotonic()
    time.sleep(0.1)
    return [start, time.monotonic()]


def define(kind, **options):
    """Returns a task that is in no registry, so that the workers of other tests announce no limit."""
    task = taskraft.task(kind=kind, **options)(occupy)
    del registry[kind]
    return task


partner = define("limits.partner", queue="limits", max_running=2)
throttled = define("limits.throttled", queue="limits", rate="5/s", burst=2)
video = define("limits.video", queue="limits-video")


@contextlib.contextmanager
def running(*workers):
    with contextlib.ExitStack() as stack:
        for worker in workers:
            worker.start()
            stack.callback(worker.stop)
        yield


def run_spans(client, task, count):
    return sorted(one.result_sync(30) for one in client.submit_many_sync([task.call()] * count))


def most_at_once(spans):
    return max(sum(start <= at < end for start, end in spans) for at, _ in spans)


@pytest.mark.parametrize(
    ("rate", "tokens", "period"),
    [
        ("10/s", 10, "1s"),
        ("10/m", 10, "60s"),
        ("100/min", 100, "60s"),
        ("5/2h", 5, "7200s"),
        (" 5 per minute ", 5, "60s"),
        ("1000 / 1ms", 1000, "0.001s"),
        (taskraft.Rate(3, "1d"), 3, "86400s"),
    ],
)
def test_spellings_of_a_rate(rate, tokens, period):
    assert kind_limit(None, rate, None) == {"rate": {"tokens": tokens, "period": period, "burst": 1}}


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"max_running": 0}, "max_running: got 0, want 1 to 1,000,000"),
        ({"max_running": 1_000_001}, "max_running: got 1000001"),
        ({"max_running": True}, "max_running: got True, want a whole number"),
        ({"max_running": 1.5}, "max_running: got 1.5"),
        ({"burst": 5}, "burst: given without a rate"),
        ({"rate": "1/s", "burst": 0}, "burst: got 0"),
        ({"rate": "0/s"}, "the count of rate: got 0"),
        *(({"rate": rate}, "rate: got .* want a Rate") for rate in (10, "10", "10/5", "10/M", "0.5/s", "1/0s")),
        *(({"rate": rate}, "rate: got .* want a period") for rate in ("1/2d", "1/us", "1001/ms")),
    ],
)
def test_a_definition_rejects_an_invalid_limit(options, message):
    with pytest.raises((TypeError, ValueError), match=f"^{message}"):
        taskraft.task(**options)


def test_a_submit_cannot_set_a_limit():
    with pytest.raises(TypeError, match=r"max_running is not an option of a submit: pass it to @taskraft\.task"):
        partner.using(max_running=5)


def test_queue_slots_need_a_served_queue_and_a_count():
    with pytest.raises(ValueError, match="does not serve queue 'vidoe': want one of limits-video"):
        taskraft.Worker(video, queue_slots={"vidoe": 2})
    with pytest.raises(ValueError, match="queue_slots of limits-video: got 0"):
        taskraft.Worker(video, queue_slots={"limits-video": 0})


def test_queue_slots_flag():
    parser = argparse.ArgumentParser(exit_on_error=False)
    add_arguments(parser)
    args = parser.parse_args(["--queue", "a", "--queue", "b", "--queue-slots", "a=2", "--queue-slots", "b=1"])
    taskraft.task(kind="limits.any", queue="limits-any")(occupy)
    assert make_worker(args)._queue_slots == {"a": 2, "b": 1}
    with pytest.raises(argparse.ArgumentError, match="want QUEUE=N"):
        parser.parse_args(["--queue-slots", "a"])


def test_a_worker_with_limits_does_not_start_at_level_7():
    with Master(released_binary("7b74943")) as master:
        assert_refused(taskraft.Worker(partner, client=master.client).start, f"max_running or rate of task limits.partner {UPGRADE}")
        assert_refused(taskraft.Worker(video, queue_slots={"limits-video": 1}, client=master.client).run, f"queue_slots {UPGRADE}")
        assert list(master.client.workers_sync()) == []


@pytest.mark.parametrize("level", [7, 8])
def test_a_worker_asks_for_tasks_only_when_it_knows_the_level(level):
    def polls():
        return [json.loads(body) for _, path, _, body in server.requests if path.endswith(":poll")]

    def answer(mock):
        time.sleep(0.01)
        return (404, {}) if mock.requests[-1][1].endswith(":work") else (200, {})

    with Mock(answer) as server:
        server.status = {"newest_feature_level": 8, "feature_level": 7, "role": "follower", "applied_index": "1", "commit_index": "9"}
        worker = taskraft.Worker(partner, throttled, video, queue_slots={"limits-video": 1}, client=client_of(server))
        with running(worker):
            until(lambda: server.checks > 3, "the worker reads the level again")
            assert polls() == []
            server.status = server.status | {"feature_level": level, "leader": {"name": "n2"}, "applied_index": "9"}
            until(lambda: polls() or worker._error, "the worker polls or gives up")
    if level == 7:
        assert (polls(), worker._error.reason) == ([], "LEVEL_REFUSED")
        return
    assert polls()[0]["queues"] == [{"queue": "limits", "weight": 1}, {"queue": "limits-video", "weight": 1, "slots": 1}]
    assert polls()[0]["limits"] == [
        {"kind": "limits.partner", "max_running": 2},
        {"kind": "limits.throttled", "rate": {"tokens": 5, "period": "1s", "burst": 2}},
    ]


def test_a_limit_holds_across_a_streaming_and_a_polling_worker(_taskraft_process):
    client = _taskraft_process.client
    with NoUpgrade(_taskraft_process.http) as proxy:
        with running(*(taskraft.Worker(partner, slots=4, client=one) for one in (client, client_of(proxy)))):
            until(lambda: len(list(client.workers_sync())) == 2, "both workers have sessions")
            assert most_at_once(run_spans(client, partner, 8)) == 2
            announced = [[(limit.kind, limit.max_running) for limit in worker.limits] for worker in client.workers_sync()]
            assert announced == [[("limits.partner", 2)]] * 2
            assert [(kind.kind, kind.max_running) for kind in client.kinds_sync().kinds] == [("limits.partner", 2)]


def test_a_rate_spaces_the_starts(_taskraft_process):
    client = _taskraft_process.client
    with running(taskraft.Worker(throttled, slots=8, client=client)):
        began = time.monotonic()
        assert run_spans(client, throttled, 5)[-1][0] - began >= 0.55  # two start immediately, and then one in 0.2 s


def test_a_queue_occupies_only_its_slots(_taskraft_process):
    client = _taskraft_process.client
    with running(taskraft.Worker(video, slots=8, queue_slots={"limits-video": 2}, client=client)):
        assert most_at_once(run_spans(client, video, 6)) == 2
