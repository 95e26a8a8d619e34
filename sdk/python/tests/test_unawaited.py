"""A submit that nobody awaits is sent, and an awaited one stays a lazy coroutine."""

import asyncio
import inspect

import pytest

import taskraft


@taskraft.task
def welcome_user(to: str) -> None:
    pass


def recipients(recorder):
    return [task.arguments["to"] for task in recorder.submitted]


def test_unawaited_submit_is_sent(taskraft_recorder):
    async def async_view():
        welcome_user.submit("async view")

    def callback():
        return welcome_user.submit("callback")

    welcome_user.submit("view")
    asyncio.run(async_view())
    callback()
    taskraft.client().submit(welcome_user.call("client"))
    taskraft.client().submit_many([welcome_user.call("many")])
    assert recipients(taskraft_recorder) == ["view", "async view", "callback", "client", "many"]


def test_unawaited_submit_reaches_a_master(taskraft_master):
    welcome_user.submit("view")
    assert len(list(taskraft_master.client.tasks_sync())) == 1


def test_failure_of_an_unawaited_submit_is_raised_or_logged(taskraft_recorder, caplog):
    invalid = welcome_user.using(priority=1000)
    with pytest.raises(taskraft.Refused, match="priority"):
        invalid.submit("view")
    kept = invalid.submit("kept")
    del kept
    assert "nobody has awaited" in caplog.text


def test_awaited_submit_is_sent_once_and_not_before_it_runs(taskraft_recorder):
    async def concurrently():
        await asyncio.gather(welcome_user.submit("gather"), asyncio.create_task(welcome_user.submit("task")))
        asyncio.create_task(welcome_user.submit("cancelled")).cancel()
        await asyncio.sleep(0)

    coroutine = welcome_user.submit("run")
    assert inspect.iscoroutine(coroutine) and taskraft_recorder.submitted == []
    assert asyncio.run(coroutine).id == 1
    del coroutine
    asyncio.run(concurrently())
    welcome_user.submit("closed").close()
    assert sorted(recipients(taskraft_recorder)) == ["gather", "run", "task"]
