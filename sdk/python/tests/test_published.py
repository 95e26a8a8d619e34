"""Published values and requests, with one real master and in the test modes."""

import asyncio
import base64
import contextlib
import pickle
import threading
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

import taskraft
from mocks import Lossy, Mock
from taskraft import AskTimeout, NoAnswer, NoValue, RequestRejected, testing
from taskraft._client.client import use
from workers import until

LONG = 30  # waits. The masters advise keeping a handler from 20 on.

define = taskraft.task(queue="published", max_attempts=1)
did: Counter[str] = Counter()
winners: list[str] = []
may_continue = threading.Event()


@pytest.fixture(scope="module")
def master() -> Iterator[testing.Master]:
    with testing.Master(flags=["--raft-timing", "lan"]) as master:
        before = use(master.client)
        yield master
        use(before)


@contextlib.contextmanager
def working(*tasks: taskraft.Task[..., Any], **options: Any) -> Iterator[None]:
    did.clear()
    worker = taskraft.Worker(*tasks, slots=2, queues={"published": 1}, drain_timeout=0, **options)
    worker.start()
    try:
        yield
    finally:
        worker.stop()


@pytest.fixture(params=["master", "inline"])
def anywhere(request: pytest.FixtureRequest) -> Iterator[None]:
    if request.param == "master":
        request.getfixturevalue("master")
    with working() if request.param == "master" else testing.inline(raise_errors=False):
        yield


def version(task: taskraft.Submitted[Any], name: str) -> int:
    return max(step.index for step in task.record_sync().steps if (step.kind, step.name) == ("STEP_VALUE", name))


@dataclass
class Balance:
    total: int


@define
async def account(gated: bool = False) -> int:
    """Adds up what it is asked to, and ends with 0."""
    did["runs"] += 1
    if gated:
        await taskraft.wait_signal("open")
    total = 0
    while True:
        await taskraft.publish("balance", Balance(total))
        request = await taskraft.next_request("add", int)
        if request.value == 0:
            return total
        if request.value < 0:
            await request.reject("no debts")
            continue
        total += request.value
        await request.answer(Balance(total))
        await request.reject("only the first answer counts")


def _account_sync() -> int:
    did["runs"] += 1
    total = 0
    while True:
        taskraft.publish_sync("balance", Balance(total))
        request = taskraft.next_request_sync("add", int)
        if request.value == 0:
            return total
        if request.value < 0:
            request.reject_sync("no debts")
            continue
        total += request.value
        request.answer_sync(Balance(total))


account_on_thread = taskraft.task(kind="account_on_thread", queue="published", max_attempts=1)(_account_sync)
account_in_pool = taskraft.task(kind="account_in_pool", queue="published", max_attempts=1, process=True)(_account_sync)


@pytest.mark.parametrize("definition", [account, account_on_thread, account_in_pool], ids=lambda task: task.kind)
def test_answers_rejections_repeated_requests_and_no_answer(anywhere: None, definition: taskraft.Task[..., int]) -> None:
    task = definition.submit_sync()
    assert task.value_sync("balance", Balance, timeout=30) == Balance(0)
    assert task.ask_sync("add", 5, Balance, request_id="a") == Balance(5)
    with pytest.raises(RequestRejected) as rejected:
        task.ask_sync("add", -1)
    assert (rejected.value.id, rejected.value.error) == (task.id, "no debts")
    with pytest.raises(RequestRejected, match="cannot be decoded"):
        task.ask_sync("add", "five")
    task.signal_sync("add", 1)
    assert taskraft.client().ask_sync(task.id, "add", 2) == {"total": 8}
    assert task.ask_sync("add", 5, request_id="a") == {"total": 5}
    with pytest.raises(NoAnswer) as unanswered:
        task.ask_sync("add", 0)
    assert (unanswered.value.state, task.result_sync(), list(task.watch_value_sync("balance"))) == ("SUCCEEDED", 8, [{"total": 8}])
    assert version(task, "balance") == 5  # no replay has published again
    with pytest.raises(NoValue) as missing:
        task.value_sync("other", timeout=30)
    for error in (rejected.value, unanswered.value, missing.value):
        assert vars(pickle.loads(pickle.dumps(error))) == vars(error)


def test_by_unique_key_also_after_the_task_has_finished(anywhere: None) -> None:
    client, keyed = taskraft.client(), account.using(unique_key="ada")
    assert client.ask_with_start_sync(keyed.call(), "add", 3, Balance, request_id="first") == Balance(3)
    assert keyed.ask_with_start_sync("add", 4, Balance) == Balance(7)
    ada = client.by_key("ada")
    with pytest.raises(NoAnswer):
        ada.ask_sync("add", 0)
    assert ada.value_sync("balance", Balance) == Balance(7)
    assert ada.ask_sync("add", 3, Balance, request_id="first") == Balance(3)
    assert client.ask_with_start_sync(keyed.call(), "add", 3, Balance, request_id="first") == Balance(3)
    with pytest.raises(taskraft.Refused, match="TASK_NOT_FOUND"):
        ada.ask_sync("add", 3)
    assert keyed.ask_with_start_sync("add", 1, Balance) == Balance(1)
    assert ada.ask_sync("add", 1, Balance) == Balance(2)
    assert ada.ask_sync("add", 3, Balance, request_id="first") == Balance(3)  # the new holder does not get it


def test_a_timeout_tells_how_to_repeat_the_request(anywhere: None) -> None:
    task = account.submit_sync(gated=True)
    for timeout in (None, "20ms"):
        with pytest.raises(NoValue):
            task.value_sync("balance", timeout=timeout)
    with pytest.raises(taskraft.CallTimeout):
        list(task.watch_value_sync("balance", timeout="20ms"))
    with pytest.raises(AskTimeout) as late:
        task.ask_sync("add", 5, timeout="20ms")
    assert (late.value.id, late.value.maybe) == (task.id, True)
    assert vars(pickle.loads(pickle.dumps(late.value))) == vars(late.value)
    task.signal_sync("open")
    assert task.ask_sync("add", 5, request_id=late.value.request_id) == {"total": 5}


@define
async def rounds(number: int) -> None:
    await taskraft.publish("round", number)
    if number == 0:
        await taskraft.publish("large", "x" * 200_000)
        await taskraft.wait_signal("next")
        await taskraft.restart(1)
    await (await taskraft.next_request("which")).answer([number] * 100_000)


def test_a_restart_keeps_values_and_unreceived_requests(anywhere: None) -> None:
    task = rounds.submit_sync(0)
    with pytest.raises(AskTimeout):
        task.ask_sync("which", request_id="r", timeout=0)
    task.signal_sync("next")
    assert task.ask_sync("which", request_id="r") == [1] * 100_000
    assert (task.value_sync("round"), version(task, "round"), task.value_sync("large")) == (1, 2, "x" * 200_000)


@taskraft.task(queue="published", max_attempts=2, backoff=("1ms", "1ms"))
async def fails_in_a_step() -> None:
    def work() -> None:
        taskraft.publish_sync("status", f"try {taskraft.attempt().number}")
        raise RuntimeError("no")

    await taskraft.publish("status", "started")
    await taskraft.step("work", work)


def test_values_in_a_step_are_always_sent_and_are_no_progress(anywhere: None) -> None:
    task = fails_in_a_step.submit_sync()
    assert task.wait_sync(30).state == "DEAD"
    assert (task.value_sync("status"), version(task, "status")) == ("try 2", 4)  # each attempt publishes what follows the last step


@pytest.mark.parametrize("definition", [account, account_on_thread], ids=lambda task: task.kind)
def test_a_kept_handler_continues_counting_and_a_replay_shows_nothing_older(master, definition: taskraft.Task[..., int]) -> None:
    async def main() -> list[int]:
        with working():
            task = await definition.submit()

            async def watch() -> list[int]:
                return [balance.total async for balance in task.watch_value("balance", Balance, timeout=60)]

            watching = asyncio.create_task(watch())
            for total in range(1, LONG + 1):
                assert await task.ask("add", 1, Balance) == Balance(total)
            assert did["runs"] < LONG
            until(task.parked_for_sync, "the suspension")
        with working(max_kept=0):
            assert await task.ask("add", 1, Balance) == Balance(LONG + 1)
            await task.signal("add", 0)
            seen = await watching
        assert version(task, "balance") == LONG + 2
        return seen

    seen = asyncio.run(main())
    assert (seen, seen[-1]) == (sorted(set(seen)), LONG + 1)


@define
async def beside_a_wait() -> None:
    async def after_io() -> None:
        await asyncio.to_thread(may_continue.wait)
        await taskraft.publish("n", 2)

    did["runs"] += 1
    try:
        await taskraft.publish("n", 1)
        await asyncio.gather(taskraft.wait_signal("end"), after_io())
    finally:
        await taskraft.publish("n", 3)


def test_a_kept_handler_resumes_to_publish_and_a_dropped_one_publishes_nothing(master) -> None:
    with working():
        task = beside_a_wait.submit_sync()
        until(task.parked_for_sync, "the suspension")
        may_continue.set()
        until(lambda: task.value_sync("n") == 2 and task.parked_for_sync(), "the second value")
        assert did["runs"] == 1
    assert task.value_sync("n") == 2
    task.cancel_sync()


@define
async def publishes_in_a_race() -> None:
    async def announce() -> Any:
        await taskraft.publish("status", "racing")
        return await taskraft.wait_signal("a")

    await taskraft.wait_signal("start")
    winners.append((await taskraft.wait_any(announce(), taskraft.wait_signal("b")))[1])
    await taskraft.wait_signal("end")


def test_publishing_decides_a_race_as_the_replay_does_which_skips_it(master) -> None:
    task = publishes_in_a_race.submit_sync()
    for name in ("a", "b", "start"):
        task.signal_sync(name, name)
    with working(max_kept=0):
        until(task.parked_for_sync, "the last wait")
        task.signal_sync("end")
        task.result_sync(30)
    assert winners == ["a", "a"]


@define
async def impatient() -> str:
    try:
        return str(await taskraft.next_request("add", int, timeout="50ms"))
    except taskraft.WaitTimeout:
        return "late"


@define
async def too_many_names() -> None:
    await asyncio.gather(*(taskraft.publish(f"v{i}", i) for i in range(1001)))


def test_limits_and_timeouts_of_a_handler(master) -> None:
    task = impatient.submit_sync()
    with pytest.raises(AskTimeout):
        task.ask_sync("add", "five", request_id="r", timeout=0)
    with working():
        assert task.result_sync(30) == "late"
        with pytest.raises(RequestRejected):
            task.ask_sync("add", "five", request_id="r")
        with pytest.raises(taskraft.TaskDead, match="1,000 names"):
            too_many_names.run_sync()


def test_a_request_whose_response_is_lost_is_delivered_once(master) -> None:
    with working(), Lossy(master.http) as proxy:
        task = taskraft.Client(taskraft.Settings([proxy.address])).task(account.submit_sync().id)
        assert [task.ask_sync("add", 5), task.ask_sync("add", 1), proxy.lost] == [{"total": 5}, {"total": 6}, ["ask"]]


def test_a_replay_test_names_only_new_values(anywhere: None) -> None:
    async def more() -> None:
        await taskraft.publish("owner", "ada")
        await account()

    task = account.submit_sync()
    task.ask_sync("add", 5)
    until(lambda: task.value_sync("balance") == {"total": 5}, "the value")
    assert testing.replay_sync(account, task.id).would_publish == []
    assert testing.replay_sync(taskraft.Task(more, "account", False, {}), task.id).would_publish == ["owner"]


def test_the_recording_mode_answers_after_a_drain(taskraft_recorder) -> None:
    task = account.submit_sync()
    with pytest.raises(AskTimeout, match="drain_sync") as late:
        task.ask_sync("add", 5)
    taskraft_recorder.drain_sync()
    assert task.ask_sync("add", 5, request_id=late.value.request_id) == task.value_sync("balance") == {"total": 5}


def test_a_replaced_large_value_is_read_again_and_a_silent_master_ends_in_a_timeout() -> None:
    versions = iter([{"result_blob": "00-1", "index": 1}, {"result": base64.b64encode(b"2").decode(), "index": 2}])

    def answer(mock: Mock) -> tuple[int, dict[str, Any]]:
        path = mock.requests[-1][1]
        if path.endswith(":ask"):
            mock.awake.clear()
            return 200, {"id": "7"}
        return (200, {"id": "7", "value": next(versions, None)}) if ":value" in path else (404, {"reason": "BLOB_GONE"})

    with Mock(answer) as mock:
        client = taskraft.Client(taskraft.Settings([mock.address]))
        assert client.value_sync(7, "v") == 2
        with pytest.raises(AskTimeout) as late:
            client.by_key("k").ask_sync("q", timeout=0.2)
        assert late.value.id == 7
