"""A call with a string enum as a label can repeat or find that of an earlier SDK version, which sent "Class.NAME"."""

import enum
from typing import Any

import pytest

import taskraft
from taskraft.testing import Master


class Plan(str, enum.Enum):  # noqa: UP042
    PRO = "pro"
    FREE = "free"


EARLIER = "Plan.PRO"


def call(plan: str, request_id: str | None = None, **options: Any) -> taskraft.Call[Any]:
    callback = taskraft.call("unserved", labels={"plan": plan})
    return taskraft.call("unserved", labels={"plan": plan}, require={"plan": plan}, on_dead=[callback], request_id=request_id, **options)


def test_single_submit(taskraft_master: Master) -> None:
    client = taskraft_master.client
    first = client.submit_sync(call(EARLIER, "old"))
    again = client.submit_sync(call(Plan.PRO, "old"))
    assert (again.id, again.existing) == (first.id, True)
    assert client.submit_sync(call(Plan.PRO, "new")).record_sync().spec.labels == {"plan": "pro"}
    with pytest.raises(taskraft.Refused, match="REQUEST_ID_CONFLICT"):
        client.submit_sync(call(Plan.FREE, "old"))


def test_many_submits_from_both_versions(taskraft_master: Master) -> None:
    client = taskraft_master.client
    plans = [Plan.PRO, EARLIER, EARLIER, Plan.PRO, EARLIER]
    first = client.submit_many_sync([call(plan, f"id-{i}") for i, plan in enumerate(plans)])
    repeated = [call(Plan.PRO, f"id-{i}") for i in range(len(plans))]
    assert [task.id for task in client.submit_many_sync(repeated)] == [task.id for task in first]
    with pytest.raises(taskraft.Refused) as refused:
        client.submit_many_sync([*repeated[:4], call(Plan.FREE, "id-4")])
    assert refused.value.metadata["item"] == "4"


@pytest.mark.parametrize("size", [1, 1001])  # in one message, and in two
def test_batch(taskraft_master: Master, size: int) -> None:
    def submit(plan: str) -> int:
        task = taskraft.call("unserved", labels={"plan": plan})
        return taskraft_master.client.batch_sync([task] * size, on_success=[task], follow_up=[task] * 2, request_id="old").id

    assert submit(EARLIER) == submit(Plan.PRO)
    with pytest.raises(taskraft.Refused, match="REQUEST_ID_CONFLICT"):
        submit(Plan.FREE)


def test_broadcast(taskraft_master: Master) -> None:
    calls = [taskraft.call("unserved", labels={"plan": plan}, request_id="old") for plan in (EARLIER, Plan.PRO)]
    first, again = (taskraft_master.client.broadcast_sync(one, late_joiners=True) for one in calls)
    assert first.id == again.id


@pytest.mark.parametrize(("earlier", "current"), [(3, 3), (3, 0), (0, 3), (0, 0)])
def test_filter_matches_both_texts(taskraft_master: Master, earlier: int, current: int) -> None:
    client = taskraft_master.client
    plans = [EARLIER] * earlier + [Plan.PRO] * current
    newest_first = [client.submit_sync(call(plan)).id for plan in plans][::-1]
    other = client.submit_sync(call(Plan.FREE))
    labels = {"plan": Plan.PRO}
    assert [task.id for task in client.tasks_sync(labels=labels)] == newest_first
    paged, token = client.tasks_page_sync(labels=labels, size=2)
    while token:
        page, token = client.tasks_page_sync(labels=labels, size=2, token=token)
        paged += page
    assert [task.id for task in paged] == newest_first
    assert client.update_all_sync(labels=labels, priority=3, dry_run=True).matched == len(plans)
    sweep = client.cancel_all_sync(labels=labels)
    assert sweep.matched == len(plans)
    if plans:
        client.wait_sweep_sync(sweep.id)
    assert [task.id for task in client.tasks_sync(state="READY")] == [other.id]
