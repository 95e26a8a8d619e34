"""No task is dropped or moved in time without a warning."""

import asyncio

import pytest
from mocks import Mock

import taskraft
from taskraft import notices

SUBMITS = {
    "one": lambda client, call: client.submit_sync(call),
    "many": lambda client, call: client.submit_many_sync([call, call]),
    "batch": lambda client, call: client.batch_sync([call]),
    "shared request": lambda client, call: asyncio.run(submit_concurrently(client, call)),
}


async def submit_concurrently(client, call):
    await asyncio.gather(client.submit(call), client.submit(call))


@pytest.fixture
def client(_taskraft_process):
    return _taskraft_process.client


def test_each_kind_of_submit_logs_a_warning_once(client, warned):
    for number, (way, submit) in enumerate(SUBMITS.items()):
        for _ in range(2):
            submit(client, taskraft.call(f"remind{number}", delay=60, expires_in=6))
        assert len(warned("expires before it is due")) == number + 1, way


def test_unique_key_of_another_kind(client, warned):
    client.submit_sync(taskraft.call("remind", unique_key="customer-17"))
    client.submit_sync(taskraft.call("remind", unique_key="customer-17"))
    assert warned("") == []
    client.submit_sync(taskraft.call("sync", unique_key="customer-17"))
    assert len(warned("put the kind into the key")) == 1


def test_schedule_of_another_queue(client, warned):
    for queue in ("shop", "shop", "blog"):
        client.schedule_sync("cleanup", "@daily", taskraft.call("cleanup", queue=queue))
    assert len(warned("give one schedule another name")) == 1


def test_retry_can_keep_the_start_time(client, warned):
    task = client.submit_sync(taskraft.call("remind", delay="7d"))
    due = task.record_sync().eligible_time
    task.cancel_sync()
    client.retry_all_sync(state="CANCELLED", dry_run=True, keep_start=False)
    assert len(warned("before they are due")) == 1
    record = task.retry_sync(keep_start=True)
    assert (record.state, record.eligible_time) == ("SCHEDULED", due)


@taskraft.task
def submits_its_successor(options: dict, many: bool) -> list[bool]:
    call = taskraft.call("submits_its_successor", delay=3600, **options)
    client = taskraft.client()
    tasks = client.submit_many_sync([call]) if many else [client.submit_sync(call), client.submit_sync(call)]
    return [task.id == taskraft.attempt().task for task in tasks]


@pytest.mark.parametrize("many", [False, True])
def test_handler_that_holds_its_successors_key(taskraft_master, warned, many):
    remedies = [{"unique_key": "a", "unique_until": "start"}, {"unique_key": "b", "on_existing": "replace"}]
    for options in remedies:
        assert not any(submits_its_successor.using(**options).run_sync(options, many))
    assert warned("running task itself") == []
    assert all(submits_its_successor.using(unique_key="c").run_sync({"unique_key": "c"}, many))
    assert len(warned('unique_until="start"')) == 1


def test_memory_for_warnings_is_bounded(warned):
    for number in range(3 * notices.MAX_REMEMBERED):
        notices.warn_once(f"text {number}")
    assert len(notices._logged) <= notices.MAX_REMEMBERED


@taskraft.task(labels={"team": "mail"}, require={"gpu": "a100"}, needs={"gpu": 1}, on_dead=[taskraft.call("alert")])
def labelled() -> None:
    pass


def test_using_adds_to_the_mappings_and_lists_of_the_definition():
    given = {"labels": {"tenant": "7"}, "require": {"zone": "eu"}, "needs": {}, "on_dead": [taskraft.call("alert"), taskraft.call("undo")]}
    spec = labelled.using(**given).call().spec()
    assert (spec["labels"], spec["require"], spec["needs"]) == ({"team": "mail", "tenant": "7"}, {"gpu": "a100", "zone": "eu"}, {"gpu": 1})
    assert [callback["kind"] for callback in spec["on_dead"]] == ["alert", "undo"]
    spec = labelled.using(labels={"team": None}, require={"gpu": "h100"}, on_dead=None).call().spec()
    assert (spec["labels"], spec["require"], "on_dead" in spec) == ({}, {"gpu": "h100"}, False)


@pytest.mark.parametrize("options", [{"backoff": [60, 300, 1800]}, {"timeout": None}, {"max_attempts": None}, {"retain": None}])
def test_option_that_would_be_dropped_is_an_error(options, taskraft_recorder):
    with pytest.raises(TypeError, match=f"^{next(iter(options))}: got "):
        labelled.using(**options).submit_sync()
    assert taskraft_recorder.submitted == []


def test_method_of_another_queue_gets_a_hint():
    with pytest.raises(AttributeError, match="no attribute 'delay': use submit_sync"):
        labelled.delay()


def test_retry_and_update_of_one_task_log_the_header(warned):
    with Mock(lambda _: (200, {"id": "1"})) as mock:
        mock.headers["Taskraft-Warning"] = "the task starts early"
        task = taskraft.Client(taskraft.Settings([mock.address])).task(1)
        task.retry_sync()
        task.update_sync(delay=0)
    assert warned("") == ["the task starts early"] * 2
