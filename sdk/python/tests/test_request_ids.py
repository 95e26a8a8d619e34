"""A task's request id is its name, for lookups, handlers and callbacks."""

import asyncio
import datetime
import json
import uuid

import pytest
from test_version_check import assert_refused, released_binary

import taskraft
from taskraft.testing import Master

define = taskraft.task(queue="names", max_attempts=1)


@define
def day_after(day: datetime.date) -> datetime.date:
    return day + datetime.timedelta(days=1)


@define
def own_name() -> str:
    return taskraft.attempt().request_id


@taskraft.task(queue="names", process=True)
def own_name_in_pool() -> str:
    return taskraft.attempt().request_id


@pytest.fixture(params=["taskraft_master", "taskraft_inline"])
def client(request):
    request.getfixturevalue(request.param)
    return taskraft.client()


def reason_of(call):
    with pytest.raises(taskraft.Refused) as raised:
        call()
    return raised.value.reason


def test_a_uuid_finds_a_finished_task_with_its_typed_result(client):
    name = uuid.uuid4()
    submitted = day_after.using(request_id=name).submit_sync(datetime.date(2030, 1, 31))
    submitted.wait_sync(30)
    found = asyncio.run(client.by_request_id(name, day_after))
    assert (found.id, found.result_sync(30)) == (submitted.id, datetime.date(2030, 2, 1))
    assert reason_of(lambda: client.by_request_id_sync(uuid.uuid4())) == "TASK_NOT_FOUND"
    with pytest.raises(ValueError, match="want a request_id"):
        client.by_request_id_sync(None)


def test_a_queue_or_a_kind_narrows_a_name(client):
    name = "order 7&b=1"
    first = own_name.using(request_id=name, queue="names-other").submit_sync()
    second = day_after.using(request_id=name).submit_sync(datetime.date(2030, 1, 1))
    assert reason_of(lambda: client.by_request_id_sync(name)) == "KEY_AMBIGUOUS"
    assert client.by_request_id_sync(name, own_name).id == first.id
    assert client.by_request_id_sync(name, queue="names").id == second.id
    assert client.by_request_id_sync(name, kind="day_after").id == second.id


@pytest.mark.parametrize("task", [own_name, own_name_in_pool])
def test_a_handler_sees_its_name(client, task):
    assert [task.using(request_id=name).submit_sync().result_sync(30) for name in ("invoice-7", 7, None)] == ["invoice-7", "7", ""]


def test_a_lookup_searches_all_clusters(tmp_path):
    with Master() as one, Master() as two:
        file = tmp_path / "clusters.json"
        file.write_text(json.dumps({"clusters": {"a": {"http": [one.http]}, "b": {"http": [two.http]}}, "queues": {"far": "b", "*": "a"}}))
        client = taskraft.Client(taskraft.Settings(clusters=str(file)))
        client.submit_sync(own_name.using(request_id="x", queue="far").call())
        assert client.by_request_id_sync("x", own_name).cluster == "b"
        client.submit_sync(own_name.using(request_id="x").call())
        assert reason_of(lambda: client.by_request_id_sync("x")) == "KEY_AMBIGUOUS"
        assert client.by_request_id_sync("x", queue="names").cluster == "a"
        with pytest.raises(ValueError, match="what follows a task stays in its cluster, a"):
            client.submit_sync(own_name.using(follow_up=[own_name.using(queue="far").call()]).call())


def test_masters_of_level_7_reject_a_lookup_and_a_follow_up():
    with Master(released_binary("7b74943")) as master:
        detail = "by_request_id needs feature level 8: upgrade the masters and run taskraft cluster finalize"
        assert_refused(lambda: master.client.by_request_id_sync("x", own_name), detail)
        with pytest.raises(taskraft.Refused, match=r"follow_up.*upgrade them"):
            master.client.submit_sync(own_name.using(follow_up=[own_name.call()]).call())
