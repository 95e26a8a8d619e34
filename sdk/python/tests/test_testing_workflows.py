"""Workflows with several waits in the inline mode."""

import pytest

import taskraft


@taskraft.task(queue="local")
def squared(number: int) -> int:
    return number * number


@taskraft.task(queue="local")
async def races() -> list:
    winner, _ = await taskraft.wait_any(taskraft.sleep("long", 3600), taskraft.sleep("short", 60))
    return [winner, await taskraft.fan_out("squares", [squared.call(n) for n in range(4)])]


@taskraft.task(queue="local")
def collects(seen: list[str]) -> list[str]:
    seen = [*seen, taskraft.next_signal_sync("item", str).value]
    if len(seen) < 3:
        taskraft.restart_sync(seen)
    return seen


@taskraft.task(queue="local")
def endless() -> None:
    taskraft.restart_sync()


def test_race_and_fan_out(taskraft_inline):
    assert races.run_sync() == [1, [0, 1, 4, 9]]


def test_signals_survive_a_restart(taskraft_recorder):
    task = collects.submit_sync([])
    for item in "abc":
        task.signal_sync("item", item)
    taskraft_recorder.drain_sync()
    assert task.result_sync() == ["a", "b", "c"]


def test_endless_workflow_does_not_hang(taskraft_inline):
    with pytest.raises(taskraft.TaskraftError, match="endless"):
        endless.submit_sync()


@taskraft.task(queue="local")
async def reminds(times: int) -> str:
    for sent in range(times):
        try:
            return f"{(await taskraft.next_request('pay', str, timeout='24h')).value} after {sent}"
        except TimeoutError:
            await taskraft.publish("reminders", sent + 1)
    return "expired"


@taskraft.task(queue="local")
async def supervises(hours: int) -> list:
    return list(await taskraft.wait_any(reminds.step("remind", 2), taskraft.sleep("deadline", hours * 3600)))


@taskraft.task(queue="local")
def chats(seen: list[str]) -> list[str]:
    try:
        seen = [*seen, taskraft.wait_signal_sync("message", str, timeout=60)]
    except TimeoutError:
        if taskraft.may_finish_sync("message"):
            return seen
    taskraft.restart_sync(seen)


def test_timeouts_expire_one_by_one_and_only_on_demand(taskraft_inline):
    paid, unpaid = reminds.submit_sync(2), reminds.submit_sync(2)
    with pytest.raises(taskraft.TaskraftError, match=r"snoozes or waits.*expire_timer_sync"):
        paid.result_sync()
    for task in (paid, unpaid, unpaid):
        taskraft_inline.expire_timer_sync(task)
    paid.signal_sync("pay", "cash")
    assert (paid.result_sync(), unpaid.result_sync(), unpaid.value_sync("reminders")) == ("cash after 1", "expired", 2)
    for without_timer in (paid, collects.submit_sync([])):
        with pytest.raises(taskraft.TaskraftError, match="no sleep or timeout"):
            taskraft_inline.expire_timer_sync(without_timer)


@pytest.mark.parametrize(("hours", "result"), [(36, [1, None]), (60, [0, "expired"])])
def test_timers_of_parent_and_child_expire_in_order(taskraft_inline, hours, result):
    task = supervises.submit_sync(hours)
    taskraft_inline.expire_timer_sync(task)
    taskraft_inline.expire_timer_sync(task)
    assert task.result_sync() == result


def test_a_recorded_task_gets_its_timeout_in_a_drain(taskraft_recorder):
    task = chats.submit_sync([])
    task.signal_sync("message", "early")
    taskraft_recorder.drain_sync()
    taskraft_recorder.expire_timer_sync(task)
    task.signal_sync("message", "late")
    taskraft_recorder.drain_sync()
    taskraft_recorder.expire_timer_sync(task)
    taskraft_recorder.drain_sync()
    assert task.result_sync() == ["early", "late"]
