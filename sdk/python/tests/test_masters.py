"""Calls that go from master to master."""

import asyncio
import os
import threading

import pytest
from mocks import Mock
from places import NOBODY as NOBODY_PORT

import taskraft
from taskraft._transport import failover
from taskraft._transport.masters import Interrupted, Masters
from taskraft._transport.wire import Interrupt

DONE = (200, {"id": "7"})
NOBODY = f"127.0.0.1:{NOBODY_PORT}"


def masters(*addresses: str, patience: float = 10.0) -> Masters:
    found = Masters(taskraft.Settings(addresses), patience)
    found.version_check.has_passed = True  # so that the call under test makes the first request
    return found


def numbers(mock: Mock) -> list[list[str]]:
    return [headers["Taskraft-Call"].split()[1:] for _, _, headers, _ in mock.requests]


@pytest.mark.parametrize("first", [None, (502, {}), (503, {"reason": "NO_LEADER"}), (504, {})])
def test_next_master_gets_the_same_number(first: object) -> None:
    with Mock(lambda m: first) as bad, Mock(lambda m: DONE) as good:
        call = masters(NOBODY, bad.address, good.address)
        assert call.change("POST", "/v1/tasks", {}) == DONE[1]
        assert call.change("POST", "/v1/tasks", {}) == DONE[1]
        maybe = first != (503, {"reason": "NO_LEADER"})
        assert numbers(bad) == [["1", "1"]]
        assert numbers(good) == [["1", "1"] + ["again"] * maybe, ["2", "2"]]


def test_refusals_are_final() -> None:
    problem = {
        "reason": "QUEUE_FULL",
        "detail": "full",
        "fields": [{"field": "a", "description": "b"}],
    }
    with Mock(lambda m: (429, problem)) as one, Mock(lambda m: DONE) as two:
        with pytest.raises(taskraft.Refused, match="full") as refused:
            masters(one.address, two.address).change("POST", "/v1/tasks", {})
        assert (refused.value.reason, refused.value.fields) == ("QUEUE_FULL", {"a": "b"})
        assert not two.requests


def test_overloaded_masters_are_asked_again() -> None:
    answers = iter([(429, {"reason": "OVERLOADED"}), DONE])
    with Mock(lambda m: next(answers)) as one:
        assert masters(one.address).change("POST", "/v1/tasks", {}) == DONE[1]


def test_nobody_answers() -> None:
    with Mock(lambda m: (503, {"reason": "NO_LEADER", "detail": "no leader"})) as one:
        with pytest.raises(taskraft.NoMaster, match="refused.*no leader") as none:
            masters(NOBODY, one.address, patience=0.2).get("/")
        assert not none.value.maybe
    with Mock(lambda m: None) as one:
        with pytest.raises(taskraft.NoMaster) as none:
            masters(one.address, patience=0.2).get("/")
        assert none.value.maybe


def test_results_are_awaited_no_longer_than_asked() -> None:
    task: taskraft.Submitted[None] = taskraft.Submitted(masters(NOBODY, patience=1000), 7)
    with pytest.raises(TimeoutError, match="task 7: not within 0.1 s: no master.*refused"):
        task.result_sync(timeout=0.1)


def test_a_master_that_hangs_is_left_by_all() -> None:
    hangs = threading.Event()
    with Mock(lambda m: (hangs.wait(10), DONE)[1]) as one, Mock(lambda m: DONE) as two:
        call = masters(one.address, two.address)
        with pytest.raises(taskraft.NoMaster, match="does not answer"):
            call.call("GET", "/", patience=0, answer_time=0.1)
        assert call.call("GET", "/", patience=0.1, answer_time=5).status == 200
        hangs.set()


def test_patience_begins_with_the_first_failure() -> None:
    """A master may die while it lets a call wait: that is no reason not to ask the others."""
    with Mock(lambda m: DONE) as two:
        hangs = threading.Event()
        with Mock(lambda m: (hangs.wait(10), None)[1]) as one:
            call = masters(one.address, two.address)
            assert call.call("GET", "/", patience=0.1, answer_time=0.2).status == 200
            hangs.set()


def test_connections_that_were_closed_meanwhile() -> None:
    """A master that restarts has closed its connections: that is no reason to leave it."""
    with Mock(lambda m: None if len(m.requests) == 2 else DONE) as one, Mock(lambda m: DONE) as two:
        call = masters(one.address, two.address)
        for _ in range(2):
            call.get("/")
        assert len(one.requests) == 3 and not two.requests


def test_unanswered_numbers() -> None:
    """The lowest number without an answer tells masters what they may forget."""
    go_on = threading.Event()

    def answer(m: Mock) -> tuple[int, dict[str, str]]:
        if len(m.requests) == 1:
            go_on.wait(10)
        return DONE

    with Mock(answer) as one:
        call = masters(one.address)
        first = threading.Thread(target=call.change, args=("POST", "/"))
        first.start()
        one.wait(1)
        call.change("POST", "/")
        go_on.set()
        first.join()
        call.change("POST", "/")
        assert numbers(one) == [["1", "1"], ["2", "1"], ["3", "3"]]


def test_interrupt() -> None:
    waits = threading.Event()
    with Mock(lambda m: (waits.wait(10), DONE)[1]) as one:
        interrupt = Interrupt()
        ended: list[BaseException] = []

        def call() -> None:
            try:
                masters(one.address).get("/", interrupt=interrupt)
            except Interrupted as e:
                ended.append(e)

        thread = threading.Thread(target=call)
        thread.start()
        one.wait(1)
        interrupt.set()
        thread.join(5)
        waits.set()
        assert ended


def test_cancelled_coroutines_end_their_call() -> None:
    waits = threading.Event()
    with Mock(lambda m: (waits.wait(10), DONE)[1]) as one:
        client = taskraft.Client(taskraft.Settings((one.address,)))

        async def main() -> None:
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(client.submit(taskraft.call("a")), 0.05)

        asyncio.run(main())
        waits.set()


@pytest.mark.skipif(not hasattr(os, "fork"), reason="there is no fork here")
def test_after_a_fork_the_child_counts_anew() -> None:
    with Mock(lambda m: DONE) as one:
        client = taskraft.Client(taskraft.Settings((one.address,)))
        asyncio.run(client.submit(taskraft.call("a")))
        child = os.fork()
        if child == 0:
            try:
                asyncio.run(client.submit(taskraft.call("a")))
            finally:
                os._exit(0)
        os.waitpid(child, 0)
        ours, theirs = (headers["Taskraft-Call"] for _, _, headers, _ in one.requests)
        assert ours.split()[0] != theirs.split()[0] and theirs.split()[1:] == ["1", "1"]


def test_events_stop_at_another_cluster() -> None:
    def page(mock: Mock) -> tuple[int, dict[str, object]]:
        position = {"cluster_id": "old" if len(mock.requests) == 1 else "new"}
        return 200, {"events": [{"cursor": "5.1"}], "next": "6.0", "position": position}

    with Mock(page) as mock:
        events = taskraft.Client(taskraft.Settings((mock.address,))).events_sync(follow=True)
        assert next(events).cursor == "5.1"
        with pytest.raises(taskraft.Refused, match="COMPACTED"):
            next(events)


def test_an_outage_is_logged_once(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    monkeypatch.setattr(failover, "WARN_AFTER", 0.0)
    no_leader = (503, {"reason": "NO_LEADER", "detail": "no leader"})
    with Mock(lambda m: no_leader if len(m.requests) % 3 else DONE) as mock:
        call = masters(NOBODY, mock.address)
        for outages in (1, 2):
            assert call.get("/v1/tasks/7") == DONE[1]
            assert len(caplog.messages) == outages
        assert f"{NOBODY}: Connection refused" in caplog.messages[0]
        assert f"{mock.address}: no leader" in caplog.messages[0]
