"""No task is dropped or moved in time by default, and the remaining warnings are logged."""

import asyncio
import datetime
import itertools

import pytest

import taskraft
import taskraft.testing
from mocks import Mock
from taskraft._core import notices
from workers import Workers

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


@pytest.mark.parametrize("mode", ["master", "recorder"])
def test_submit_that_could_never_run_is_rejected(client, mode):
    client = client if mode == "master" else taskraft.testing.LocalClient()
    later = datetime.datetime.now(datetime.UTC) + datetime.timedelta(hours=1)
    for submit, start, limit in itertools.product(SUBMITS.values(), [{"delay": 60}, {"run_at": later}], ["expires_in", "deadline"]):
        with pytest.raises(taskraft.Refused, match=f"{limit}: .*never run"):
            submit(client, taskraft.call("remind", **start, **{limit: 6}))
    with pytest.raises(taskraft.Refused, match="NEVER_RUNS"):
        client.submit_sync(taskraft.call("remind", expires_in=60)).update_sync(delay=3600)


@pytest.mark.parametrize("mode", ["master", "recorder"])
def test_unique_key_belongs_to_its_queue_and_kind(client, mode):
    client = client if mode == "master" else taskraft.testing.LocalClient()
    scopes = [("remind", "default"), ("labelled", "default"), ("remind", "staging")]
    remind, other, staging = (client.submit_sync(taskraft.call(kind, queue=queue, unique_key="customer-17")) for kind, queue in scopes)
    assert client.find_sync("customer-17", kind="labelled").id == other.id
    assert client.find_sync("customer-17", queue="default", kind="remind").id == remind.id
    assert client.signal_by_key_sync("customer-17", "go", queue="staging").id == staging.id
    assert client.signal_with_start_sync(taskraft.call("remind", unique_key="customer-17"), "go").id == remind.id
    with pytest.raises(taskraft.NoValue) as caught:
        client.by_key("customer-17", labelled).value_sync("progress")
    assert caught.value.id == other.id
    for look_up in (client.find_sync, lambda key: client.signal_by_key_sync(key, "go"), lambda key: client.by_key(key).value_sync("a")):
        with pytest.raises(taskraft.Refused, match="KEY_AMBIGUOUS"):
            look_up("customer-17")


def test_scope_is_left_out_for_masters_with_global_keys():
    answers = iter([(400, {"reason": "MALFORMED_REQUEST", "detail": '"kind" is not a parameter of this path'}), (200, {"id": "7"})])
    with Mock(lambda _: next(answers)) as mock:
        assert taskraft.Client(taskraft.Settings([mock.address])).find_sync("customer-17", kind="remind").id == 7


def test_schedule_of_another_queue(client, warned):
    for queue in ("shop", "shop", "blog"):
        client.schedule_sync("cleanup", "@daily", taskraft.call("cleanup", queue=queue))
    assert len(warned("give one schedule another name")) == 1


def test_retry_keeps_the_start_time(client):
    task = client.submit_sync(taskraft.call("remind", delay="7d"))
    due = task.record_sync().eligible_time
    task.cancel_sync()
    record = task.retry_sync()
    assert (record.state, record.eligible_time) == ("SCHEDULED", due)
    task.cancel_sync()
    assert task.retry_sync(keep_start=False).state == "READY"


def _submit_successors(many: bool) -> list[int]:
    call = taskraft.call(taskraft.attempt().kind, delay=3600, unique_key="sync-17")
    client = taskraft.client()
    tasks = client.submit_many_sync([call]) if many else [client.submit_sync(call), client.submit_sync(call)]
    return [task.id for task in tasks]


submits_its_successor = taskraft.task(kind="submits_its_successor", unique_key="sync-17")(_submit_successors)


@pytest.mark.parametrize("many", [False, True])
def test_handler_submits_its_successor_with_its_own_key(taskraft_master, warned, many):
    first = submits_its_successor.submit_sync(many)
    (successor,) = set(first.result_sync(30))
    assert first.id != successor == taskraft_master.client.find_sync("sync-17").id
    assert warned("") == []


CRAWLER = """
import concurrent.futures, taskraft

def crawl(many: bool) -> int:
    call = taskraft.call(taskraft.attempt().kind, delay=3600, unique_key="crawl")
    client = taskraft.client()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        return pool.submit(lambda: client.submit_many_sync([call])[0] if many else client.submit_sync(call)).result().id

taskraft.task(kind="in_thread")(crawl)
taskraft.task(kind="in_pool", process=True)(crawl)
"""


@pytest.mark.parametrize(("kind", "many"), [("in_thread", False), ("in_thread", True), ("in_pool", False)])
def test_helper_thread_submits_its_handlers_successor(taskraft_master, tmp_path, kind, many):
    (tmp_path / "jobs.py").write_text(CRAWLER)
    with Workers([taskraft_master.http], tmp_path) as workers:
        workers.start()
        first = taskraft_master.client.submit_sync(taskraft.call(kind, {"many": many}, unique_key="crawl"))
        assert first.id != first.result_sync(30) == taskraft_master.client.find_sync("crawl").id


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
