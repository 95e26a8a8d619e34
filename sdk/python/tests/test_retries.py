"""A manual retry does the whole job, or asks."""

import json

import pytest
from mocks import Mock

import taskraft

define = taskraft.task(queue="retries", max_attempts=1)
repaired = set()


@define
def load_source() -> None:
    if taskraft.attempt().task not in repaired:
        raise ConnectionError("the source is down")


@define
def report_on_source() -> None:
    pass


RETRIES = {
    "one": lambda client, task, **options: task.retry_sync(**options),
    "all": lambda client, task, **options: client.wait_sweep_sync(client.retry_all_sync(kind="load_source", **options).id),
    "dead": lambda client, task, **options: client.retry_dead_sync(kind="load_source", **options),
}


def test_a_retry_brings_back_the_dependents(taskraft_master):
    client = taskraft_master.client
    for name, retry in RETRIES.items():
        for options, state in (({}, "SUCCEEDED"), ({"dependents": False}, "CANCELLED")):
            repaired.clear()
            first, second = client.submit_many_sync([load_source.call(), report_on_source.using(after_items=[0]).call()])
            assert second.wait_sync(30).state == "CANCELLED"
            repaired.add(first.id)
            retry(client, first, **options)
            client.task(first.id).result_sync(30)
            assert client.task(second.id).wait_sync(30).state == state, (name, options)


@define
async def parcel_to(address: str) -> str:
    label = await taskraft.step("label", address.upper)
    if address == "unknown":
        raise taskraft.Permanent("no such address")
    return label


CHOICES = [({"keep_steps": True}, "UNKNOWN"), ({"keep_steps": False}, "NEW"), ({"from_step": "label"}, "NEW")]


@pytest.mark.parametrize(("choice", "label"), CHOICES)
def test_a_new_payload_says_which_steps_to_keep(taskraft_master, choice, label):
    task = parcel_to.submit_sync("unknown")
    task.wait_sync(30)
    with pytest.raises(taskraft.Refused, match="STEPS_RECORDED"):
        task.retry_sync(payload=parcel_to.call("new"))
    task.retry_sync(payload=parcel_to.call("new"), **choice)
    assert taskraft_master.client.task(task.id).result_sync(30) == label


def test_masters_of_earlier_versions_keep_the_steps():
    def answer(mock):
        if "keep_steps" in json.loads(mock.requests[-1][-1]):
            return 400, {"reason": "MALFORMED_REQUEST", "detail": 'unknown field "keep_steps"'}
        return 200, {"id": "7"}

    with Mock(answer) as mock:
        task = taskraft.Client(taskraft.Settings([mock.address])).task(7)
        assert task.retry_sync(keep_steps=True).id == 7
        assert json.loads(mock.requests[-1][-1])["dependents"] is True
        with pytest.raises(taskraft.Refused, match="needs feature level 8"):
            task.retry_sync(keep_steps=False)
