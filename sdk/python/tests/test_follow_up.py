"""A follow_up is submitted however its task ends, and learns the outcome from its input."""

import pytest
from workers import until

import taskraft
import taskraft.testing

endings = []


@taskraft.task(queue="follow-up", max_attempts=1)
def end_as(outcome: str) -> int:
    if outcome == "DEAD":
        raise taskraft.Permanent("no stock")
    if outcome == "CANCELLED":
        taskraft.wait_signal_sync("never")
    return 7


@taskraft.task(queue="follow-up", max_attempts=1)
async def note_ending() -> None:
    endings.extend([one async for one in taskraft.inputs()])


followed = end_as.using(follow_up=[note_ending.call()], request_id="order-7")


@pytest.fixture(params=["master", "inline"])
def client(request):
    endings.clear()
    if request.param == "master":
        yield request.getfixturevalue("taskraft_master").client
    else:
        with taskraft.testing.inline(raise_errors=False) as local:
            yield local


@pytest.mark.parametrize("state", ["SUCCEEDED", "DEAD", "CANCELLED"])
def test_a_follow_up_learns_how_its_task_has_ended(client, state):
    task = followed.submit_sync(state)
    if state == "CANCELLED":
        assert client.by_request_id_sync("order-7").cancel_sync("withdrawn")
    until(lambda: endings, "the follow-up has run")
    (ending,) = endings
    assert (ending.id, ending.state, ending.request_id, ending.payload()) == (task.id, state, "order-7", {"outcome": state})
    if state == "SUCCEEDED":
        assert ending.result() == 7
    elif state == "DEAD":
        assert (ending.error, ending.reason) == ("no stock", "permanent")
    else:
        assert ending.reason == "withdrawn"


@taskraft.task(queue="follow-up", max_attempts=1)
async def call_child() -> int:
    return await end_as.using(follow_up=[note_ending.call()]).step("child", "SUCCEEDED")


def test_a_child_task_has_a_follow_up(client):
    assert call_child.run_sync() == 7
    until(lambda: endings, "the follow-up has run")
    assert [(one.kind, one.state) for one in endings] == [("end_as", "SUCCEEDED")]


def test_a_batch_is_the_input_of_its_follow_up(client):
    client.batch_sync([end_as.call("SUCCEEDED"), end_as.call("DEAD")], follow_up=[note_ending.call()])
    until(lambda: endings, "the follow-up has run")
    assert [one.state for one in endings] == ["SUCCEEDED", "DEAD"]


def test_a_debounce_submits_the_follow_up_of_the_replaced_version(taskraft_master):
    endings.clear()
    for name in ("first", "second"):
        followed.using(request_id=name, unique_key="cart", on_existing="replace", delay=3600).submit_sync("SUCCEEDED")
    until(lambda: endings, "the follow-up has run")
    assert [(one.state, one.reason, one.request_id) for one in endings] == [("CANCELLED", "replaced", "first")]


def test_using_adds_follow_ups_and_a_callback_has_none(taskraft_recorder):
    both = followed.using(follow_up=[end_as.call("a")])
    assert [spec["kind"] for spec in both.call("b").spec()["follow_up"]] == ["note_ending", "end_as"]
    with pytest.raises(taskraft.Refused, match=r"on_dead\[0\]\.follow_up: not allowed in a callback"):
        end_as.using(on_dead=[followed.using(request_id=None).call("a")]).submit_sync("b")
